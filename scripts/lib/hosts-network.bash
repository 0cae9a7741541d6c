# shellcheck shell=bash disable=SC2034
# The network and the SSH keys of a set of test hosts. scripts/testbed/manage-hosts and scripts/testbed/manage-systemd-hosts source this file.

net=${NET:-10.9.100}
# The name of the switch's network namespace, and of this machine's link to it.
switch=q${net//./-}
state=/run/quorate-hosts/$net
ssh_config=/etc/ssh/ssh_config.d/quorate-$switch.conf
cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorate

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

address_of() { echo "$net.$((200 + $1))"; }

# The bridge has a namespace of its own, so that this machine's firewall does not filter the traffic between hosts.
create_network() {
  [ -z "$(ip -4 route show root "$net.0/24")" ] || fail "this machine already uses $net.0/24; set NET to another network"
  mkdir -p "$state"
  mount -t tmpfs tmpfs "$state"
  # scripts/testbed/clean-up deletes the hosts of an interrupted run.
  echo "${0##*/} ${QUORATE_TEST_RUN:-}" >"$state/creator"
  ip netns add "$switch"
  ip -n "$switch" link add name switch up type bridge
  ip link add name "$switch" type veth peer name uplink netns "$switch"
  ip -n "$switch" link set uplink master switch up
  ip address add "$net.1/24" dev "$switch"
  ip link set "$switch" up

  ssh-keygen -q -t ed25519 -N '' -f "$state/client_key"
  ssh-keygen -q -t ed25519 -N '' -f "$state/host_key"
  echo "$net.* $(cat "$state/host_key.pub")" >"$state/known_hosts"
  printf '%s\n' "Host $net.*" '  User root' '  IdentitiesOnly yes' "  IdentityFile $state/client_key" \
    "  UserKnownHostsFile $state/known_hosts" '  UpdateHostKeys no' '  ConnectTimeout 10' >"$ssh_config"
}

# Connects a host to the switch. PID is a process in the host's network namespace.
plug_in() { # HOST PID
  # The MAC address survives a reboot, because peers keep it in their ARP caches.
  ip link add name eth0 address "$(printf '02:00:00:00:00:%02x' "$1")" netns "$2" type veth peer name "port$1" netns "$switch"
  ip -n "$switch" link set "port$1" master switch up
}

delete_network() {
  [ ! -e "/sys/class/net/$switch" ] || ip link delete "$switch"
  [ ! -e "/run/netns/$switch" ] || ip netns delete "$switch"
  ! mountpoint -q "$state" || umount --lazy "$state"
  rm -rf "$state" "$ssh_config"
}

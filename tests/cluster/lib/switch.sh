# The network between the nodes: a bridge in its own network namespace, where this machine's firewall does not apply.
# Each port is named after its node. network.sh lists the address ranges.

max_nodes=20
switch=$nodes_dir/switch
# This file has the nftables rules of the current network partitions.
partitions=$nodes_dir/partitions
# etcd checks the source address of a peer, so traffic from the Pods of node1 to other Pods must not be masqueraded.
no_masquerade=(POSTROUTING -s 10.244.0.0/16 -d 10.245.0.0/16 -j ACCEPT)

in_switch() { nsenter --net="$switch" "$@"; }

mac_address() { printf '02:00:0a:f3:00:%02x' "$1"; } # NUMBER

connect_to_switch() { # NUMBER DEVICE : connects the current network namespace as the node with this number
  local other
  ip link add "$2" address "$(mac_address "$1")" type veth peer name "node$1" netns "$switch"
  sysctl --ignore -qw "net.ipv6.conf.$2.disable_ipv6=1"
  in_switch ip link set "node$1" master nodes up
  ip address add "10.243.0.$1/24" dev "$2"
  ip link set "$2" up
  # With permanent neighbor entries, connections to a failed node time out instead of failing with "no route to host".
  for other in $(seq "$max_nodes"); do
    [ "$other" != "$1" ] || continue
    echo "neigh add 10.243.0.$other lladdr $(mac_address "$other") dev $2"
    [ "$other" = 1 ] || echo "route add 10.245.$other.0/24 via 10.243.0.$other"
  done | ip -batch -
}

create_switch() {
  local range
  for range in 10.243.0.0/24 10.245.0.0/16; do
    # The unreachable routes are the cluster's own.
    if ip -4 route show match "$range" | grep -Ev '^(default|unreachable) ' >&2; then die "this machine already uses $range"; fi
  done
  touch "$switch" "$partitions"
  unshare --net="$switch" ip link add nodes up type bridge
  connect_to_switch 1 quorate-nodes
  iptables -w -t nat -I "${no_masquerade[@]}"
}

delete_switch() {
  iptables -w -t nat -D "${no_masquerade[@]}" 2>/dev/null || true
  ip link delete quorate-nodes 2>/dev/null || true
  umount "$switch" 2>/dev/null || true
}

# The API server's traffic has mark 1 and DNS has mark 2, so that a partition from node1 affects neither.
apply_partitions() {
  in_switch nft -f - <<END
flush ruleset
table bridge nodes {
  chain forward {
    type filter hook forward priority 0;
    meta l4proto { tcp, udp } meta mark set th dport map { 6443 : 1, 10250 : 1, 53 : 2 }
    meta l4proto { tcp, udp } meta mark set th sport map { 6443 : 1, 10250 : 1, 53 : 2 }
    $(<"$partitions")
  }
}
END
}

disconnect() { # NODE [api|OTHER_NODE]
  case ${2:-} in
    '') printf '%s "%s" drop\n' iifname "$1" oifname "$1" ;;
    api) printf 'meta mark 1 %s "%s" drop\n' iifname "$1" oifname "$1" ;;
    *) printf 'meta mark 0 iifname "%s" oifname "%s" drop\n' "$1" "$2" "$2" "$1" ;;
  esac >>"$partitions"
  apply_partitions
}

reconnect() { # NODE
  sed -i "/\"$1\"/d" "$partitions"
  apply_partitions
}

# Configures this machine's network for the cluster: forwarding, DNS and the enforcement of NetworkPolicies.
#
#   10.96.0.0/16   Services, and the DNS server at 10.96.0.10
#   10.243.0.N     nodeN on the switch of the added nodes
#   10.244.0.0/16  the Pods of node1
#   10.245.N.0/24  the Pods of the added node nodeN

# AKS and kube-dns cache records for this many seconds.
default_dns_ttl=30

require_unused_network() {
  if [ -e /sys/class/net/cni0 ] || [ -n "$(ss -Hltn 'sport = :6443')" ]; then
    die 'the bridge cni0 or the port 6443 is in use; stop the other Kubernetes on this machine first'
  fi
}

# A client that outlives its Service or Pod must get an error instead of using the default route. These rules stay after `down`.
confine_traffic() {
  local chain range rule=(-d 10.96.0.0/16 ! -o lo -j REJECT)
  # The filter table sees a Service address only if kube-proxy did not translate it. The DNS server is on lo.
  for chain in OUTPUT FORWARD; do iptables -w -C "$chain" "${rule[@]}" 2>/dev/null || iptables -w -I "$chain" "${rule[@]}"; done
  for range in 10.243.0.0/24 10.244.0.0/15; do ip route replace unreachable "$range" metric 9999; done
}

# The first `ip netns add`, such as that of the test hosts, mounts /run/netns onto itself. containerd cannot delete a network
# namespace that is older than this mount, so the Pod would never terminate.
mount_namespace_directory() {
  ip netns add quorate-cluster
  ip netns delete quorate-cluster
}

configure_network() {
  confine_traffic
  mount_namespace_directory
  # Without br_netfilter, traffic between the Pods of one node bypasses the rules for Services and NetworkPolicies.
  [ -d /proc/sys/net/bridge ] || modprobe br_netfilter
  sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
  # Docker sets this policy to DROP.
  iptables -w -P FORWARD ACCEPT
  ip address replace 10.96.0.10/32 dev lo
}

delete_network() {
  ip link delete cni0 2>/dev/null || true
  ip address delete 10.96.0.10/32 dev lo 2>/dev/null || true
  rm -rf /var/lib/cni/networks/pods
}

dns_reloads() { grep -c 'Reloading complete' "$state/coredns.log" || true; }
dns_reloads_exceed() { [ "$(dns_reloads)" -gt "$1" ]; } # COUNT

set_dns_ttl() { # SECONDS : starts or reconfigures CoreDNS
  local pid reloads
  [[ $1 =~ ^[1-9][0-9]{0,3}$ && $1 -le 3600 ]] || die "the TTL must be 1 to 3600 seconds, not '$1'"
  if is_running "$state/coredns" && grep -qx " *ttl $1" "$state/Corefile"; then return 0; fi
  cat >"$state/Corefile" <<END
.:53 {
  bind 10.96.0.10
  errors
  kubernetes cluster.local in-addr.arpa ip6.arpa {
    kubeconfig $KUBECONFIG test
    pods insecure
    ttl $1
  }
  cache $1
}
END
  if pid=$(pid_of "$state/coredns"); then
    # A reload empties the cache and drops no queries.
    reloads=$(dns_reloads)
    kill -USR1 "$pid"
    wait_for_component "$state/coredns" dns_reloads_exceed "$reloads"
  else
    start "$state/coredns" "$bin/coredns" -conf "$state/Corefile"
    # CoreDNS prints its version once it serves.
    wait_for_component "$state/coredns" grep -q CoreDNS- "$state/coredns.log"
  fi
}

set_policies() { # on|off
  local enforcer
  case $1 in
    on)
      "$repository/scripts/setup" nft:nftables
      enforcer=$(output_of policies)
      compile policies "$enforcer" .
      start "$state/policies" "$enforcer" node1
      # The enforcer is ready when it has bound netfilter queue 100.
      wait_for_component "$state/policies" grep -q '^ *100 ' /proc/net/netfilter/nfnetlink_queue
      add_daemon policies "$enforcer"
      ;;
    off)
      remove_daemon policies
      stop "$state/policies"
      ;;
    *) usage ;;
  esac
}

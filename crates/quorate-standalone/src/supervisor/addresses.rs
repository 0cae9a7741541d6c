//! The IP addresses of this host, read from `/proc/net`.

use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, Ipv6Addr},
};

/// Returns every address that a connection from this host may originate from.
pub(crate) fn on_this_host() -> BTreeSet<IpAddr> {
    let read = |name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    listed(&read("fib_trie"), &read("if_inet6"))
}

/// Parses the kernel's address tables. Skips IPv6 link-local addresses, because every container that starts
/// adds one.
pub(crate) fn listed(fib_trie: &str, if_inet6: &str) -> BTreeSet<IpAddr> {
    let v4 = fib_trie
        .split("|-- ")
        .filter(|leaf| leaf.contains("/32 host LOCAL"))
        .filter_map(|leaf| leaf.lines().next()?.parse().ok());
    let v6 = if_inet6
        .lines()
        .filter_map(|line| u128::from_str_radix(line.get(..32)?, 16).ok())
        .map(Ipv6Addr::from)
        .filter(|address| !address.is_unicast_link_local())
        .map(IpAddr::V6);

    v4.chain(v6).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn network_and_link_local_addresses_are_skipped() {
        let routes = "Main:\n  |-- 10.9.17.0\n     /24 link UNICAST\n  |-- 10.9.17.201\n     /32 host LOCAL\n  |-- 10.9.17.255\n     /32 link BROADCAST\n";
        let six = "fd000000000000000000000000000007 02 40 00 80 eth0\nfe800000000000000000000000000001 02 40 20 80 eth0\n";
        let found: Vec<_> = super::listed(routes, six).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.9.17.201", "fd00::7"]);
    }
}

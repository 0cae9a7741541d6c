//! Discovers the operator's environment: the cluster domain, a replica identity and the open file limit.

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The cluster domain to assume if the search list contains none.
const DEFAULT_DOMAIN: &str = "cluster.local";

/// Returns the Kubernetes cluster domain from the DNS search list that the kubelet writes.
pub(super) fn cluster_domain() -> String {
    let text = fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    domain(&text).unwrap_or(DEFAULT_DOMAIN).to_owned()
}

/// Returns the part after `svc.` in the search list. As in the resolver, the last `search` line wins.
fn domain(resolv_conf: &str) -> Option<&str> {
    let search_line = resolv_conf
        .lines()
        .rfind(|line| line.split_whitespace().next() == Some("search"))?;
    search_line
        .split_whitespace()
        .map(|name| name.trim_end_matches('.'))
        .find_map(|name| name.strip_prefix("svc."))
        .filter(|domain| !domain.is_empty())
}

/// Returns the host name with a random suffix, which distinguishes replicas on the same host.
pub(super) fn identity() -> String {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let random = uuid::Uuid::new_v4().simple().to_string();
    let short = random.get(..8).unwrap_or(&random);
    match host.trim() {
        "" => format!("quorate-{short}"),
        host => format!("{host}-{short}"),
    }
}

/// Raises the open file limit to the hard limit and returns the resulting limit, or `None` if unlimited.
///
/// Most containers start with a soft limit of 1024. Each observed member needs three connections, and a
/// member would appear to be down if the operator ran out of file descriptors.
pub(super) fn raise_open_file_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    match setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum }) {
        Ok(()) => limit.maximum,
        Err(_) => limit.current,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_open_file_limit_is_raised_to_the_maximum() {
        let allowed = raise_open_file_limit();
        assert_eq!(getrlimit(Resource::Nofile).current, allowed);
    }

    #[test]
    fn the_domain_is_read_from_the_search_list() {
        for (text, expected) in [
            (
                "search default.svc.cluster.local svc.cluster.local cluster.local\nnameserver 10.96.0.10\noptions ndots:5\n",
                Some("cluster.local"),
            ),
            (
                "nameserver 10.0.0.1\nsearch a.svc.k8s.example.org svc.k8s.example.org k8s.example.org example.org",
                Some("k8s.example.org"),
            ),
            ("search\tns.svc.corp.  svc.corp. corp.\n", Some("corp")),
            ("search svc.old\nsearch x.svc.new svc.new new\n", Some("new")),
            // A host that is not in a Kubernetes cluster.
            ("search home.lan\nnameserver 192.168.0.1\n", None),
            ("# search svc.commented.out\n", None),
            ("search svc.\n", None),
            ("search\n", None),
            ("", None),
        ] {
            assert_eq!(domain(text), expected, "{text:?}");
        }
    }

    #[test]
    fn two_identities_differ() {
        assert_ne!(identity(), identity());
    }
}

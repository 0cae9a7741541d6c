//! Waits for DNS. etcd exits if a peer's name does not resolve on its first start, and a Pod's DNS record
//! appears shortly after the Pod gets its address.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use futures::future::join_all;
use hyper::Uri;

/// The delay before the first lookup. A premature lookup is costly, because negative responses are cached for
/// seconds.
const FIRST_LOOK_UP_DELAY: Duration = Duration::from_millis(300);
/// The initial lookup interval. Cluster DNS usually needs less than a second.
const FIRST_LOOK_UP_INTERVAL: Duration = Duration::from_millis(200);
/// How long the initial interval applies.
const FIRST_LOOK_UPS: Duration = Duration::from_secs(3);
/// The lookup interval after the initial period.
const LOOK_UP_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between warnings about unresolved names.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of one lookup. The resolver itself would keep trying for ten seconds or more.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// A host and port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Host {
    /// A DNS name or an IP address.
    pub name: String,
    pub port: u16,
}

impl Host {
    /// Parses the host and port of a URL. Returns `None` if either is missing.
    pub(crate) fn from_url(url: &str) -> Option<Self> {
        let uri: Uri = url.parse().ok()?;
        let name = uri.host()?.trim_start_matches('[').trim_end_matches(']');
        Some(Self { name: name.to_owned(), port: uri.port_u16()? })
    }

    /// Resolves the host. Returns no addresses if the lookup fails.
    pub(crate) async fn addresses(&self) -> Vec<SocketAddr> {
        match tokio::net::lookup_host((self.name.as_str(), self.port)).await {
            Ok(addresses) => addresses.collect(),
            Err(_) => Vec::new(),
        }
    }
}

/// Gives the DNS records of new Pods time to appear. Returns early if `peers`, the name of all members, already has
/// the addresses of `count` Pods.
pub(super) async fn allow_for_new_records(peers: &str, count: Option<usize>) {
    let published = async {
        if let Some(count) = count
            && count_pods(peers).await == count
        {
            return;
        }
        std::future::pending::<()>().await;
    };
    let _ = tokio::time::timeout(FIRST_LOOK_UP_DELAY, published).await;
}

/// Returns how many Pods a name resolves to. A dual-stack Pod has an address of each family.
async fn count_pods(name: &str) -> usize {
    let addresses = Host { name: name.to_owned(), port: 0 }.addresses().await;
    let v4 = addresses.iter().filter(|address| address.is_ipv4()).count();
    let v6 = addresses.len() - v4;
    v4.max(v6)
}

/// Waits until the hosts of all these URLs resolve.
pub(crate) async fn resolve(urls: impl Iterator<Item = &str>) {
    let mut missing: BTreeSet<Host> = urls.filter_map(Host::from_url).collect();
    let start = Instant::now();
    let mut last_warning = start;

    loop {
        missing = unresolved(missing).await;
        if missing.is_empty() {
            return;
        }

        if last_warning.elapsed() >= WARNING_INTERVAL {
            last_warning = Instant::now();
            let names: Vec<_> = missing.iter().map(|host| host.name.as_str()).collect();
            tracing::warn!(
                names = names.join(", "),
                waited_seconds = start.elapsed().as_secs(),
                "waiting for DNS names to resolve before starting etcd"
            );
        }

        let interval = if start.elapsed() < FIRST_LOOK_UPS {
            FIRST_LOOK_UP_INTERVAL
        } else {
            LOOK_UP_INTERVAL
        };
        tokio::time::sleep(interval).await;
    }
}

/// Returns whether one lookup finds `name`.
pub(super) async fn resolves(name: &str) -> bool {
    unresolved([Host { name: name.to_owned(), port: 0 }].into()).await.is_empty()
}

async fn unresolved(hosts: BTreeSet<Host>) -> BTreeSet<Host> {
    let lookups = join_all(hosts.into_iter().map(|host| async move {
        let addresses = tokio::time::timeout(LOOK_UP_TIMEOUT, host.addresses()).await;
        addresses.unwrap_or_default().is_empty().then_some(host)
    }));
    lookups.await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_is_extracted_from_a_url() {
        for (url, expected) in [
            ("http://demo-a.demo.ns.svc:2380", Some(("demo-a.demo.ns.svc", 2380))),
            ("http://10.1.2.3:2380/", Some(("10.1.2.3", 2380))),
            ("https://[fd00::1]:2380", Some(("fd00::1", 2380))),
            ("http://demo-a", None),
            ("nonsense", None),
            ("", None),
        ] {
            let found = Host::from_url(url);
            assert_eq!(found.as_ref().map(|host| (host.name.as_str(), host.port)), expected, "{url}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_lookup_is_delayed_unless_all_members_are_published() {
        for (count, delay) in
            [(Some(1), Duration::ZERO), (Some(3), FIRST_LOOK_UP_DELAY), (None, FIRST_LOOK_UP_DELAY)]
        {
            let start = tokio::time::Instant::now();
            allow_for_new_records("127.0.0.1", count).await;
            assert_eq!(start.elapsed(), delay, "{count:?}");
        }
    }

    #[tokio::test]
    async fn names_that_resolve_are_not_waited_for() {
        let hosts = ["http://localhost:1", "http://127.0.0.1:2", "http://[::1]:3", "http://no.invalid:4"];
        let missing = unresolved(hosts.iter().filter_map(|url| Host::from_url(url)).collect()).await;
        assert_eq!(missing.into_iter().map(|host| host.name).collect::<Vec<_>>(), ["no.invalid"]);
        let resolved = resolve(hosts.into_iter().take(3));
        tokio::time::timeout(Duration::from_secs(5), resolved).await.unwrap();
    }
}

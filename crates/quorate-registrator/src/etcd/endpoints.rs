//! Decides which etcd endpoints to try, and in which order. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use crate::{
    family::is_loopback_host,
    layout::{address_in, is_local},
};

/// A URL at which etcd may respond.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) url: String,
    /// The ID of the cluster whose member list named the URL, or `None` if the URL is configured.
    pub(super) discovered_in: Option<u64>,
}

/// Returns the configured endpoints, starting after the one that was used last.
pub(super) fn configured(urls: &[String], last: &str) -> Vec<Endpoint> {
    let mut endpoints: Vec<_> = urls
        .iter()
        .map(|url| Endpoint { url: url.clone(), discovered_in: None })
        .collect();

    if let Some(index) = urls.iter().position(|url| url == last) {
        endpoints.rotate_left(index + 1);
    }
    endpoints
}

/// Returns the advertised client URLs that may be used instead of the configured ones.
pub(super) fn discovered<'a>(
    configured: &[String],
    cluster_id: u64,
    advertised: impl Iterator<Item = &'a String>,
) -> Vec<Endpoint> {
    advertised
        .filter(|url| !configured.contains(url) && is_safe_alternative(url, configured))
        .map(|url| Endpoint { url: url.clone(), discovered_in: Some(cluster_id) })
        .collect()
}

/// Returns whether a URL keeps the TLS of the configured URLs, and leads to the same cluster.
fn is_safe_alternative(url: &str, configured: &[String]) -> bool {
    // An etcd with default settings advertises localhost, and all such clusters have the same ID.
    let is_on_this_host = configured.iter().any(|url| is_local(url));
    if is_local(url) && !is_on_this_host {
        return false;
    }

    let needs_tls = configured.iter().any(|url| url.starts_with("https://"));
    url.starts_with("https://") || (url.starts_with("http://") && !needs_tls)
}

/// Returns whether a member advertises only addresses that no other host can reach.
pub(super) fn is_on_loopback(peer_urls: &[String], client_urls: &[String]) -> bool {
    // etcd's gRPC proxy lists itself in place of the members, without a peer URL.
    if peer_urls.is_empty() {
        return false;
    }

    peer_urls.iter().chain(client_urls).all(|url| {
        let is_unix_socket = url.starts_with("unix:") || url.starts_with("unixs:");
        is_unix_socket || address_in(url).is_some_and(|host| is_loopback_host(&host))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_on_loopback_only_if_all_its_urls_are() {
        let urls = |list: &str| Vec::from_iter(list.split_whitespace().map(str::to_owned));
        for (peer_urls, client_urls, expected) in [
            ("http://localhost:2380", "http://localhost:2379", true),
            ("https://127.0.0.2:2380", "https://[::1]:2379 unix:///run/etcd.sock", true),
            // A member that has not started yet has no client URL.
            ("http://127.0.0.1:2380", "", true),
            ("http://10.0.0.2:2380", "", false),
            ("http://10.0.0.2:2380", "http://localhost:2379", false),
            ("http://localhost:2380", "http://localhost:2379 http://10.0.0.1:2379", false),
            ("http://localhost:2380", "http://0.0.0.0:2379", false),
            ("http://localhost:2380", "http://etcd:2379", false),
            ("", "127.0.0.1:23790", false),
        ] {
            let found = is_on_loopback(&urls(peer_urls), &urls(client_urls));
            assert_eq!(found, expected, "{peer_urls} and {client_urls}");
        }
    }

    #[test]
    fn discovery_never_drops_tls_or_leads_from_a_remote_cluster_to_this_host() {
        for (configured, advertised, is_used) in [
            ("http://a:1", "http://b:1", true),
            ("http://a:1", "https://b:1", true),
            ("https://a:1", "https://b:1", true),
            ("https://a:1", "http://b:1", false),
            ("http://a:1", "http://a:1", false),
            ("http://a:1", "unix://b:1", false),
            ("http://a:1", "http://localhost:1", false),
            ("http://a:1", "http://[::1]:1", false),
            ("http://a:1", "http://0.0.0.0:1", false),
            ("http://127.0.0.1:1", "http://127.0.0.1:2", true),
        ] {
            let found = discovered(&[configured.to_owned()], 7, [advertised.to_owned()].iter());
            assert_eq!(!found.is_empty(), is_used, "{advertised} for {configured}");
        }
    }
}

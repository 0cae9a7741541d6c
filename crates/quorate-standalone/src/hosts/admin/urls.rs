//! Compares the URLs of a manually started member with those of its replacement, which has one scheme and one port
//! for clients, for peers and for metrics.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

use quorate_api::manifest::hosts::HostSpec;
use quorate_plan::{Scheme, Side, Sides};

use super::configure::shell;
use crate::error::Result;

const SCRIPT: &str = include_str!("listen_urls.sh");

/// A URL that the replacement of a member does not listen on.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnservedUrl {
    pub url: String,
    /// Whether clients use the URL, as opposed to peers or monitoring.
    pub serves_clients: bool,
}

/// Returns the listen settings of the etcd on a host. They are empty if its process is hidden, as behind a proxy.
pub(super) async fn read(host: &HostSpec) -> Result<String> {
    shell(host, SCRIPT, &[&host.client_port().to_string()]).await
}

/// Returns the URLs in `settings` that a new member on `host` does not listen on.
pub(super) fn lost(settings: &str, host: &HostSpec, tls: Sides<bool>) -> Vec<UnservedUrl> {
    let client = host.listens_on(Side::Client);
    let peer = host.listens_on(Side::Peer);

    let mut lost = Vec::new();
    for (flag, urls) in settings.lines().filter_map(|line| line.split_once('=')) {
        let (is_tls, offset, restrictions) = match flag {
            "listen-client-urls" | "listen-client-http-urls" => (tls.client, 0, vec![&client]),
            "listen-peer-urls" => (tls.peer, 1, vec![&peer]),
            "listen-metrics-urls" => (false, 2, vec![&client, &peer]),
            _ => continue,
        };
        let scheme = if is_tls { Scheme::Https } else { Scheme::Http };
        let port = host.client_port().saturating_add(offset);

        // A configuration file may have a comment after the value.
        let urls = urls.split(" #").next().unwrap_or_default().split(',').map(str::trim);
        for url in urls.filter(|url| !url.is_empty()) {
            let is_kept = address_in(url, scheme, port)
                .is_some_and(|address| restrictions.iter().all(|addresses| covers(addresses, address)));
            if !is_kept {
                lost.push(UnservedUrl { url: url.to_owned(), serves_clients: offset == 0 });
            }
        }
    }

    lost
}

/// Returns the address in a listen URL, if the URL has this scheme and port.
fn address_in(url: &str, scheme: Scheme, port: u16) -> Option<IpAddr> {
    let host = url
        .strip_prefix(scheme.name())?
        .strip_prefix("://")?
        .strip_suffix(&format!(":{port}"))?;
    match host.trim_matches(['[', ']']) {
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        "" => Some(Ipv4Addr::UNSPECIFIED.into()),
        address => address.parse().ok(),
    }
}

fn covers(addresses: &BTreeSet<IpAddr>, address: IpAddr) -> bool {
    addresses.is_empty()
        || addresses
            .iter()
            .any(|listen_address| listen_address.is_unspecified() || *listen_address == address)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_url_is_kept_only_with_its_scheme_address_and_port() {
        let host = json!({ "name": "a", "address": "10.0.0.1", "listen": ["10.0.0.1", "127.0.0.1"] });
        let host: HostSpec = serde_json::from_value(host).unwrap();
        for (setting, retained, serves_clients) in [
            ("listen-client-urls=https://10.0.0.1:2379", true, true),
            ("listen-client-urls=https://localhost:2379", true, true),
            ("listen-client-urls=http://127.0.0.1:2379", false, true),
            ("listen-client-urls=https://10.0.0.1:4001", false, true),
            ("listen-client-urls=https://10.0.0.2:2379", false, true),
            ("listen-client-urls=https://0.0.0.0:2379", false, true),
            ("listen-client-urls=unix:///run/etcd.sock", false, true),
            ("listen-client-http-urls=https://10.0.0.1:2382", false, true),
            ("listen-peer-urls=http://10.0.0.1:2380", true, false),
            ("listen-peer-urls=http://10.0.0.1:7001", false, false),
            ("listen-metrics-urls=http://127.0.0.1:2381", true, false),
            ("listen-metrics-urls=https://127.0.0.1:2381", false, false),
        ] {
            let url = setting.split_once('=').unwrap().1.to_owned();
            let expected = Vec::from_iter((!retained).then_some(UnservedUrl { url, serves_clients }));
            assert_eq!(lost(setting, &host, Sides { peer: false, client: true }), expected, "{setting}");
        }
    }
}

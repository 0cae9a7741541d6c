//! The etcd command line in a Pod, which the guard runs and `quorate explain` prints.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};

use quorate_plan::{Admission, ClusterState, Peer, Scheme, Sides, transport::Channel};

use super::protocol::{
    Assignment, CLIENT_PORT, CLIENT_TLS_PORT, METRICS_PORT, PEER_PORT, PEER_TLS_PORT, authorities_file,
    certificate_file, key_file,
};
use crate::{Addresses, CertificateFiles, Launch, render};

/// Returns the wildcard address of the Pod's IP family. Defaults to IPv4 if the Pod has no address.
pub fn wildcard_address(pod_ip: Option<IpAddr>) -> IpAddr {
    match pod_ip {
        Some(IpAddr::V6(_)) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        _ => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    }
}

/// Returns the listen and advertise URLs of a member in a Pod.
pub fn addresses(assignment: &Assignment, pod_ip: Option<IpAddr>) -> Addresses {
    let ip = wildcard_address(pod_ip);
    let transport = &assignment.transport;
    Addresses {
        listen_client_url: listen_urls(&transport.client, ip, CLIENT_PORT, CLIENT_TLS_PORT),
        listen_peer_url: listen_urls(&transport.peer, ip, PEER_PORT, PEER_TLS_PORT),
        listen_metrics_url: listen_url(Scheme::Http, ip, METRICS_PORT),
        advertise_client_url: assignment.client_url.clone(),
        advertise_peer_url: assignment.peer_url.clone(),
    }
}

fn listen_urls(channel: &Channel, ip: IpAddr, plain_port: u16, tls_port: u16) -> String {
    let mut urls = Vec::new();
    if channel.listen.has(Scheme::Http) {
        urls.push(listen_url(Scheme::Http, ip, plain_port));
    }
    if channel.listen.has(Scheme::Https) {
        urls.push(listen_url(Scheme::Https, ip, tls_port));
    }
    urls.join(",")
}

fn listen_url(scheme: Scheme, ip: IpAddr, port: u16) -> String {
    format!("{}://{}", scheme.name(), SocketAddr::new(ip, port))
}

/// Replaces the wildcard addresses in listen URLs with loopback addresses.
pub(super) fn to_loopback(listen: &str) -> String {
    listen.replace("://0.0.0.0:", "://127.0.0.1:").replace("://[::]:", "://[::1]:")
}

/// Returns the URL of etcd's readiness check.
pub(super) fn readyz(addresses: &Addresses) -> String {
    format!("{}/readyz?exclude=data_corruption", to_loopback(&addresses.listen_metrics_url))
}

/// Returns the URL of etcd's metrics.
pub(super) fn metrics(addresses: &Addresses) -> String {
    format!("{}/metrics", to_loopback(&addresses.listen_metrics_url))
}

/// Returns `addresses` with every wildcard listener restricted to loopback.
pub(super) fn loopback_only(addresses: &Addresses) -> Addresses {
    Addresses {
        listen_client_url: to_loopback(&addresses.listen_client_url),
        listen_peer_url: to_loopback(&addresses.listen_peer_url),
        listen_metrics_url: to_loopback(&addresses.listen_metrics_url),
        ..addresses.clone()
    }
}

/// Returns the paths of the certificate files in `dir`, for each side that has a TLS listener.
pub(crate) fn certificates(assignment: &Assignment, dir: &Path) -> Sides<Option<CertificateFiles>> {
    CertificateFiles::for_transport(&assignment.transport, |side| {
        [certificate_file(side), key_file(side), authorities_file(side)].map(|name| dir.join(name))
    })
}

/// Returns the flags of a member's etcd. `admission` holds the bootstrap settings, if known. `data` is the
/// data directory, and `dir` is the directory of the certificates.
pub fn flags(
    assignment: &Assignment,
    admission: Option<Admission>,
    addresses: &Addresses,
    data: &Path,
    dir: &Path,
    first_start: bool,
    initial_check: bool,
) -> Vec<String> {
    // etcd ignores the bootstrap settings once it has data.
    let admission = admission.unwrap_or_else(|| Admission {
        state: ClusterState::Existing,
        initial_cluster: vec![Peer { name: assignment.name.0.clone(), url: assignment.peer_url.clone() }],
        token: String::new(),
        id: None,
    });

    // On its first start, etcd must advertise the peer URL that the initial cluster lists for it.
    let own_peer = admission.initial_cluster.iter().find(|peer| peer.name == assignment.name.0);
    let advertise_peer_url = match own_peer {
        Some(peer) if assignment.is_at(&peer.url) => peer.url.clone(),
        _ => addresses.advertise_peer_url.clone(),
    };
    let addresses = Addresses { advertise_peer_url, ..addresses.clone() };

    render(&Launch {
        name: &assignment.name,
        version: assignment.version,
        options: &assignment.options,
        admission: &admission,
        addresses: &addresses,
        certificates: &certificates(assignment, dir),
        data_dir: &data.display().to_string(),
        log_file: None,
        first_start,
        initial_check,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_addresses_become_loopback() {
        for (listen, expected) in [
            ("http://0.0.0.0:2379", "http://127.0.0.1:2379"),
            ("http://[::]:2379", "http://[::1]:2379"),
            ("http://0.0.0.0:2379,https://0.0.0.0:2384", "http://127.0.0.1:2379,https://127.0.0.1:2384"),
            ("http://10.0.0.0:2379", "http://10.0.0.0:2379"),
            ("http://127.0.0.1:12379", "http://127.0.0.1:12379"),
        ] {
            assert_eq!(to_loopback(listen), expected);
        }
    }
}

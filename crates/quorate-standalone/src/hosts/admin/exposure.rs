//! Finds out how clients reach a manually started member, so that its replacement accepts the same clients and
//! no others.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use quorate_api::manifest::hosts::HostSpec;
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use super::configure::kernel_tables;
use crate::error::{HostsError, Result};

/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// Fills in the listen addresses that the manifest omits with those of the member that runs on the host.
pub(super) async fn with_listen_addresses(mut host: HostSpec, peer_port: u16) -> Result<HostSpec> {
    if !host.listen.is_empty() {
        return Ok(host);
    }

    let (v4, v6) = kernel_tables(&host, ["tcp", "tcp6"]).await?;
    let tables = format!("{v4}{v6}");
    let clients = listening(&tables, host.client_port());
    let peers = listening(&tables, peer_port);
    if clients.is_empty() || (peers.is_empty() && host.listen_peer.is_empty()) {
        return Err(HostsError::Refused(format!(
            "cannot tell which addresses etcd listens on at {}: set listen for this host",
            host.name
        )));
    }

    let are_equivalent = peers == clients || (has_wildcard(&peers) && has_wildcard(&clients));
    if host.listen_peer.is_empty() && !are_equivalent {
        host.listen_peer = peers;
    }
    if !has_wildcard(&clients) {
        host.listen = clients;
    }
    Ok(host)
}

fn has_wildcard(addresses: &BTreeSet<IpAddr>) -> bool {
    addresses.iter().any(IpAddr::is_unspecified)
}

/// Returns the addresses on which `port` is open, from the lines of `/proc/net/tcp` and `/proc/net/tcp6`.
fn listening(tables: &str, port: u16) -> BTreeSet<IpAddr> {
    tables.lines().filter_map(|line| listen_address(line, port)).collect()
}

/// Returns the local address in a line of a socket table, if the socket listens on `port`.
fn listen_address(line: &str, port: u16) -> Option<IpAddr> {
    let mut fields = line.split_whitespace();
    let (address, local_port) = fields.nth(1)?.split_once(':')?;
    let state = fields.nth(1)?;
    if state != LISTEN || u16::from_str_radix(local_port, 16) != Ok(port) {
        return None;
    }

    // The kernel prints each 32-bit word in host byte order, which is little-endian on amd64 and arm64.
    let mut bytes = Vec::new();
    for start in (0..address.len()).step_by(8) {
        let word = u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_le_bytes());
    }
    ip_address(&bytes)
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(octets).into());
    }

    let octets = <[u8; 16]>::try_from(bytes).ok()?;
    Some(Ipv6Addr::from(octets).to_canonical())
}

/// Returns the DNS names and IP addresses in the certificate that a member presents to clients.
pub(super) async fn server_names(host: &HostSpec, config: Arc<ClientConfig>) -> Result<BTreeSet<String>> {
    let names = timeout(quorate_etcd::SLOW_PEER_TIMEOUT, read_server_names(host, config)).await;
    names.ok().flatten().ok_or_else(|| {
        HostsError::Failed(format!("cannot read the server certificate of etcd on {}: try again", host.name))
    })
}

async fn read_server_names(host: &HostSpec, config: Arc<ClientConfig>) -> Option<BTreeSet<String>> {
    let stream = TcpStream::connect(host.socket(host.client_port())).await.ok()?;
    let name = ServerName::try_from(host.host()).ok()?;
    let stream = TlsConnector::from(config).connect(name, stream).await.ok()?;

    let (_, connection) = stream.get_ref();
    let (_, certificate) = parse_x509_certificate(connection.peer_certificates()?.first()?).ok()?;
    let extension = certificate.subject_alternative_name().ok()??;

    let names = extension.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => Some(ip_address(bytes)?.to_string()),
        _ => None,
    });
    Some(names.collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_listening_sockets_on_the_port_count() {
        let tables = "  sl  local_address rem_address   st tx_queue
            0: 0100007F:094B 00000000:0000 0A 00000000:00000000
            1: C911090A:094B 00000000:0000 0A 00000000:00000000
            2: C912090A:094B CA12090A:D431 01 00000000:00000000
            3: 00000000:094C 00000000:0000 0A 00000000:00000000
            0: 000000FD000000000000000007000000:094B 00000000000000000000000000000000:0000 0A 00000000:00000000";
        let found: Vec<_> = super::listening(tables, 2379).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.9.17.201", "127.0.0.1", "fd00::7"]);
    }
}

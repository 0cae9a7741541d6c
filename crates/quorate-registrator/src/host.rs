//! Determines this host's name and the addresses at which clients reach it.
//!
//! The name is resolved at startup, and again when the host loses its address. gliderlabs/registrator queries
//! DNS for every port, and took 15 s for an initial sync of 100 containers.

use std::{
    fs,
    net::{IpAddr, SocketAddr, UdpSocket},
};

use super::{
    cli::Settings,
    docker::Listed,
    layout::address_in,
    rules::{Host, Rules},
};

/// An error determining the host's address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// The host has no address that clients can reach.
    #[error("cannot determine the address of host {0:?}; set it with -ip")]
    NoAddress(String),
    /// The registrator runs in a container with its own network.
    #[error(
        "the detected address {0} belongs to a container, so clients cannot reach this host's ports there; \
         set the host's address with -ip, and run the registrator with --net=host"
    )]
    OfContainer(String),
}

/// Returns the value of `-host-name`, or the system's host name as Go's `os.Hostname` reads it.
pub(super) fn name(settings: &Settings) -> String {
    let of_system = || fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
    settings.host_name.clone().unwrap_or_else(of_system)
}

/// Determines the host's addresses. An address of one of the `containers` is never accepted.
///
/// # Errors
/// Returns an error if published ports need a host address and none is found.
pub(super) async fn find(settings: &Settings, containers: &[Listed]) -> Result<Host, HostError> {
    let mut host = Host { name: name(settings), ..Host::default() };
    if settings.rules.ip.is_some() {
        return Ok(host);
    }
    let resolved: Vec<IpAddr> = match tokio::net::lookup_host((host.name.as_str(), 0)).await {
        Ok(all) => all.map(|address| address.ip()).filter(usable).collect(),
        Err(_) => Vec::new(),
    };
    let text = |found: Option<&IpAddr>| found.map(IpAddr::to_string);
    // Debian resolves the host's own name to 127.0.1.1. Fall back to the source address of the default route.
    host.ip4 = text(resolved.iter().find(|ip| ip.is_ipv4())).or_else(|| source("0.0.0.0:0", "192.0.2.1:9"));
    host.ip6 = text(resolved.iter().find(|ip| ip.is_ipv6())).or_else(|| source("[::]:0", "[2001:db8::1]:9"));
    // Without --net=host, both addresses belong to the registrator's own container.
    let of_container = |ip: &&String| containers.iter().any(|container| container.addresses.contains(ip));
    let taken = host.ip4.iter().chain(&host.ip6).find(of_container).cloned();
    if taken.is_some() {
        (host.ip4, host.ip6) = (None, None);
    }
    // With -internal or -useIpFromLabel, services can be registered without a host address.
    let is_needed = !settings.rules.internal && settings.rules.ip_label.is_none();
    match taken {
        _ if !is_needed || host.address().is_some() => Ok(host),
        Some(ip) => Err(HostError::OfContainer(ip)),
        None => Err(HostError::NoAddress(host.name)),
    }
}

/// Returns whether all addresses of `host` are assigned to this machine.
pub(super) fn is_local(host: &Host) -> bool {
    host.ip4.iter().chain(&host.ip6).all(|ip| is_local_ip(ip))
}

/// Returns whether a value holds the IP address of another machine. Always returns `false` with `-internal`
/// or `-useIpFromLabel`, because a container's address does not identify its host.
pub(super) fn points_elsewhere(value: &str, rules: &Rules) -> bool {
    let is_elsewhere =
        |ip: String| rules.ip.as_ref() != Some(&ip) && ip.parse::<IpAddr>().is_ok() && !is_local_ip(&ip);
    !rules.internal && rules.ip_label.is_none() && address_in(value).is_some_and(is_elsewhere)
}

fn is_local_ip(ip: &str) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

fn usable(ip: &IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_unspecified()
}

/// Returns the source address of packets to `to`. Nothing is sent: connecting a UDP socket only selects a
/// route.
fn source(from: &str, to: &str) -> Option<String> {
    let to: SocketAddr = to.parse().ok()?;
    let socket = UdpSocket::bind(from).ok()?;
    socket.connect(to).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    usable(&ip).then(|| ip.to_string())
}

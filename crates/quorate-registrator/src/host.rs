//! Determines this host's name and the addresses at which clients reach it.
//!
//! The name is resolved at startup, and again when the host loses its address. gliderlabs/registrator queries
//! DNS for every port, and took 15 s for an initial sync of 100 containers.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
};

use super::{
    cli::Settings,
    docker::Listed,
    family::{self, Family},
    layout::address_in,
    namespace,
    rules::{Host, Rules},
};

/// Documentation addresses, to which normally only the default routes lead.
const REMOTE_ADDRESSES: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];

/// An error determining the host's address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// The host has no address that clients can reach.
    #[error("cannot determine the address of host {0:?}; set it with -ip")]
    NoAddress(String),
    /// The registrator runs in a container with its own network, or in rootless Docker's network namespace.
    #[error(
        "the detected address {0} belongs to a container or to rootless Docker, so clients cannot reach this \
         host's ports there; set the host's address with -ip, and run the registrator with --net=host"
    )]
    OfContainer(String),
}

/// Returns the value of `-host-name`, or the system's host name as Go's `os.Hostname` reads it.
pub(super) fn name(settings: &Settings) -> String {
    let of_system = || {
        fs::read_to_string("/proc/sys/kernel/hostname")
            .unwrap_or_default()
            .trim()
            .to_owned()
    };
    settings.host_name.clone().unwrap_or_else(of_system)
}

/// Determines the host's addresses. An address of one of the `containers` is never accepted. With `-ip`, the
/// result holds that address if it is assigned to this machine, and no address otherwise.
///
/// # Errors
/// Returns an error if published ports need a host address and none is found.
pub(super) async fn find(settings: &Settings, containers: &[Listed]) -> Result<Host, HostError> {
    let (name, rules) = (name(settings), &settings.rules);
    if let Some(ip) = rules.forced_ip() {
        return Ok(with_addresses(name, family::ip(ip).filter(is_assigned).as_slice()));
    }
    let mut found: Vec<IpAddr> = match tokio::net::lookup_host((name.as_str(), 0)).await {
        Ok(all) => all.map(|address| address.ip()).collect(),
        Err(_) => Vec::new(),
    };
    // Debian resolves the host's own name to 127.0.1.1. Fall back to the source address of the default route.
    found.extend(REMOTE_ADDRESSES.into_iter().filter_map(source));
    found.retain(|ip| usable(ip) && rules.allows(if ip.is_ipv4() { Family::V4 } else { Family::V6 }));
    let mut taken = None;
    // The clients of -internal are containers, which can reach rootless Docker's namespace.
    if !rules.internal && namespace::is_rootless() {
        taken = found.iter().find(|ip| is_assigned(ip)).map(IpAddr::to_string);
        found.retain(|ip| !is_assigned(ip));
    }
    let mut host = with_addresses(name, &found);
    // Without --net=host, both addresses belong to the registrator's own container.
    let of_container = |ip: &&String| containers.iter().any(|container| container.addresses.contains(ip));
    if let Some(ip) = host.ip4.iter().chain(&host.ip6).find(of_container).cloned() {
        (taken, host.ip4, host.ip6) = (Some(ip), None, None);
    }
    // With -internal or -useIpFromLabel, services can be registered without a host address.
    let is_needed = !rules.internal && rules.ip_label.is_none();
    match taken {
        _ if !is_needed || host.address().is_some() => Ok(host),
        Some(ip) => Err(HostError::OfContainer(ip)),
        None => Err(HostError::NoAddress(host.name)),
    }
}

/// Returns a host with the first address of each family.
fn with_addresses(name: String, addresses: &[IpAddr]) -> Host {
    let first = |is_of_family: fn(&IpAddr) -> bool| addresses.iter().find(|ip| is_of_family(ip));
    let text = |ip: Option<&IpAddr>| ip.map(IpAddr::to_string);
    Host { name, ip4: text(first(IpAddr::is_ipv4)), ip6: text(first(IpAddr::is_ipv6)) }
}

/// Returns whether all addresses of `host` are assigned to this machine.
pub(super) fn is_local(host: &Host) -> bool {
    host.ip4.iter().chain(&host.ip6).all(|ip| is_local_ip(ip))
}

/// Returns whether the host's address is assigned to this machine, and is not one that every machine has.
pub(super) fn holds_address(host: &Host) -> bool {
    host.address()
        .and_then(family::ip)
        .is_some_and(|ip| usable(&ip) && is_assigned(&ip))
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

/// Returns whether an interface of this machine has the address.
pub(super) fn is_assigned(ip: &IpAddr) -> bool {
    let binds = |ip: &IpAddr| UdpSocket::bind((*ip, 0)).is_ok();
    // Hosts with floating addresses set `ip_nonlocal_bind`, and can then bind to any address.
    match REMOTE_ADDRESSES.iter().any(binds) {
        true => source(*ip) == Some(*ip),
        false => binds(ip),
    }
}

/// A link-local IPv6 address is useless without the name of the client's interface.
fn usable(ip: &IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_unspecified() && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Returns the source address of packets to `to`. Nothing is sent: connecting a UDP socket only selects a
/// route.
fn source(to: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect((to, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

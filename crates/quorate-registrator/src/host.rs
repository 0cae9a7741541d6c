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
    docker::{Engine, ListedContainer},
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
pub(crate) enum HostError {
    /// The host has no address that clients can reach.
    #[error("cannot determine the address of host {0:?}; set it with -ip")]
    NoAddress(String),
    /// The registrator runs in a container with its own network, or in rootless Docker's network namespace.
    #[error(
        "the detected address {0} belongs to a container or to rootless Docker, so clients cannot reach this \
         host's ports there; set the host's address with -ip, and run the registrator with --net=host"
    )]
    OfContainer(String),
    /// `DOCKER_HOST` leads to another machine, or to a proxy in front of one.
    #[error(
        "DOCKER_HOST leads to {0}, which is not this machine; set -ip to the address at which clients reach \
         Docker's host, and -host-name to its name"
    )]
    RemoteEngine(String),
}

/// Returns the value of `-host-name`, or the system's host name as Go's `os.Hostname` reads it.
pub(super) fn name(settings: &Settings) -> String {
    if let Some(name) = &settings.host_name {
        return name.clone();
    }

    let system_name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    system_name.trim().to_owned()
}

/// Determines the host's addresses. An address of one of the `containers` is never accepted. With `-ip`, the
/// result holds that address if it is assigned to this machine, and no address otherwise.
///
/// # Errors
/// Returns an error if published ports need a host address and none is found.
pub(super) async fn find(
    settings: &Settings,
    engine: &Engine,
    containers: &[ListedContainer],
) -> Result<Host, HostError> {
    let name = name(settings);
    let rules = &settings.rules;
    if let Some(ip) = rules.forced_ip() {
        let assigned_ip = family::ip(ip).filter(is_assigned);
        return Ok(with_addresses(name, assigned_ip.as_slice()));
    }

    // With -internal or -useIpFromLabel, services can be registered without a host address.
    let is_needed = !rules.internal && rules.ip_label.is_none();

    if let Some(engine_host) = engine.tcp_host()
        && !is_on_this_machine(&engine_host, containers).await
    {
        if is_needed {
            return Err(HostError::RemoteEngine(engine_host));
        }
        return Ok(with_addresses(name, &[]));
    }

    let mut addresses = candidate_addresses(&name, rules).await;
    let mut rejected_ip = None;

    // The clients of -internal are containers, which can reach rootless Docker's namespace.
    if !rules.internal && namespace::is_rootless() {
        rejected_ip = addresses.iter().find(|ip| is_assigned(ip)).map(IpAddr::to_string);
        addresses.retain(|ip| !is_assigned(ip));
    }

    // Without --net=host, both addresses belong to the registrator's own container.
    let mut host = with_addresses(name, &addresses);
    let container_ip = host
        .ip4
        .iter()
        .chain(&host.ip6)
        .find(|ip| containers.iter().any(|container| container.addresses.contains(ip)));
    if let Some(ip) = container_ip {
        rejected_ip = Some(ip.clone());
        host.ip4 = None;
        host.ip6 = None;
    }

    if !is_needed || host.address().is_some() {
        return Ok(host);
    }

    match rejected_ip {
        Some(ip) => Err(HostError::OfContainer(ip)),
        None => Err(HostError::NoAddress(host.name)),
    }
}

/// Returns whether a host name or address leads to this machine, or to a socket proxy among the `containers`.
async fn is_on_this_machine(host: &str, containers: &[ListedContainer]) -> bool {
    let Ok(mut sockets) = tokio::net::lookup_host((host, 0)).await else {
        return false;
    };

    sockets.any(|socket| {
        let ip = socket.ip();
        let is_container = containers.iter().any(|container| container.addresses.contains(&ip.to_string()));
        ip.is_loopback() || is_assigned(&ip) || is_container
    })
}

/// Returns the addresses that the host may have, the most likely first.
async fn candidate_addresses(name: &str, rules: &Rules) -> Vec<IpAddr> {
    let mut addresses: Vec<IpAddr> = match tokio::net::lookup_host((name, 0)).await {
        Ok(sockets) => sockets.map(|socket| socket.ip()).collect(),
        Err(_) => Vec::new(),
    };

    // Debian resolves the host's own name to 127.0.1.1. Fall back to the source address of the default route.
    addresses.extend(REMOTE_ADDRESSES.into_iter().filter_map(source));

    addresses.retain(|ip| {
        let family = if ip.is_ipv4() { Family::V4 } else { Family::V6 };
        is_usable(ip) && rules.allows(family)
    });
    addresses
}

/// Returns a host with the first address of each family.
fn with_addresses(name: String, addresses: &[IpAddr]) -> Host {
    Host {
        name,
        ip4: addresses.iter().find(|ip| ip.is_ipv4()).map(IpAddr::to_string),
        ip6: addresses.iter().find(|ip| ip.is_ipv6()).map(IpAddr::to_string),
    }
}

/// Returns whether all addresses of `host` are assigned to this machine.
pub(super) fn is_local(host: &Host) -> bool {
    host.ip4.iter().chain(&host.ip6).all(|ip| is_local_ip(ip))
}

/// Returns whether the host's address is assigned to this machine, and is not one that every machine has.
pub(super) fn holds_address(host: &Host) -> bool {
    host.address()
        .and_then(family::ip)
        .is_some_and(|ip| is_usable(&ip) && is_assigned(&ip))
}

/// Returns whether a value holds the IP address of another machine. Always returns `false` with `-internal`
/// or `-useIpFromLabel`, because a container's address does not identify its host.
pub(super) fn points_elsewhere(value: &str, rules: &Rules) -> bool {
    if rules.internal || rules.ip_label.is_some() {
        return false;
    }
    let Some(address) = address_in(value) else {
        return false;
    };

    let is_configured = rules.ip.as_ref() == Some(&address);
    let is_ip = address.parse::<IpAddr>().is_ok();
    !is_configured && is_ip && !is_local_ip(&address)
}

fn is_local_ip(ip: &str) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// Returns whether an interface of this machine has the address.
pub(super) fn is_assigned(ip: &IpAddr) -> bool {
    let can_bind = |ip: &IpAddr| UdpSocket::bind((*ip, 0)).is_ok();

    // Hosts with floating addresses set `ip_nonlocal_bind`, and can then bind to any address.
    if REMOTE_ADDRESSES.iter().any(can_bind) {
        source(*ip) == Some(*ip)
    } else {
        can_bind(ip)
    }
}

/// A link-local IPv6 address is useless without the name of the client's interface.
fn is_usable(ip: &IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_unspecified() && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Returns the source address of packets to `to`. Nothing is sent: connecting a UDP socket only selects a
/// route.
fn source(to: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect((to, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_engine_is_local_on_loopback_or_behind_one_of_its_containers() {
        let proxy =
            ListedContainer { id: "proxy".into(), fingerprint: 0, addresses: vec!["198.51.100.2".into()] };
        for (host, is_local) in [("localhost", true), ("198.51.100.2", true), ("198.51.100.3", false)] {
            assert_eq!(is_on_this_machine(host, std::slice::from_ref(&proxy)).await, is_local, "{host}");
        }
    }
}

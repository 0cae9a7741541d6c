//! What this host is called and where others reach it. Its name is looked up at the start, and again when the address is not
//! the host's any more: the original asks DNS for every port, which made a first look at 100 containers take 15 s.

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

/// Why the host can't be known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// Nobody could reach what would be registered.
    #[error(
        "no address is known that others reach this host at: its name {0:?} leads to none; give one with -ip"
    )]
    NoAddress(String),
    /// The registrator runs in a network of its own.
    #[error(
        "{0} is the address of a container, where nobody reaches the ports of this host: give the host's address with -ip, \
         and start the registrator with --net=host"
    )]
    OfContainer(String),
}

/// The name that was asked for, or that of the system, as Go's `os.Hostname` reads it.
pub(super) fn name(settings: &Settings) -> String {
    let of_system = || fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
    settings.host_name.clone().unwrap_or_else(of_system)
}

/// Finds out the addresses of a host that has these containers.
///
/// # Errors
/// When published ports could not be registered for want of an address.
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
    // Debian maps a host's own name to 127.0.1.1: then the address that leads out of the host is taken.
    host.ip4 = text(resolved.iter().find(|ip| ip.is_ipv4())).or_else(|| source("0.0.0.0:0", "192.0.2.1:9"));
    host.ip6 = text(resolved.iter().find(|ip| ip.is_ipv6())).or_else(|| source("[::]:0", "[2001:db8::1]:9"));
    // Without --net=host both are those of the registrator's own container.
    let of_container = |ip: &&String| containers.iter().any(|one| one.addresses.contains(ip));
    let taken = host.ip4.iter().chain(&host.ip6).find(of_container).cloned();
    if taken.is_some() {
        (host.ip4, host.ip6) = (None, None);
    }
    // Without ports at the host's address, or where labels give others, it can do without.
    let is_needed = !settings.rules.internal && settings.rules.ip_label.is_none();
    match taken {
        _ if !is_needed || host.address().is_some() => Ok(host),
        Some(ip) => Err(HostError::OfContainer(ip)),
        None => Err(HostError::NoAddress(host.name)),
    }
}

/// Whether the addresses of a host are those of this machine.
pub(super) fn is_here(host: &Host) -> bool {
    host.ip4.iter().chain(&host.ip6).all(|ip| is_of_this_machine(ip))
}

/// Whether a value leads to another machine. Addresses of containers don't tell.
pub(super) fn leads_elsewhere(value: &str, rules: &Rules) -> bool {
    let is_elsewhere = |ip: String| {
        rules.ip.as_ref() != Some(&ip) && ip.parse::<IpAddr>().is_ok() && !is_of_this_machine(&ip)
    };
    !rules.internal && rules.ip_label.is_none() && address_in(value).is_some_and(is_elsewhere)
}

fn is_of_this_machine(ip: &str) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

fn usable(ip: &IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_unspecified()
}

/// The address that packets to the outside would come from. Nothing is sent: connecting a UDP socket only chooses a route.
fn source(from: &str, to: &str) -> Option<String> {
    let to: SocketAddr = to.parse().ok()?;
    let socket = UdpSocket::bind(from).ok()?;
    socket.connect(to).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    usable(&ip).then(|| ip.to_string())
}

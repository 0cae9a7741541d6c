//! Which ports of a container others reach, and at which address.
//!
//! Pure. Published ports are at the host; a port that is only exposed is reached where the container's network is the
//! outside world itself: the host's (`--net=host`), a network of the LAN (macvlan, ipvlan), or, with `-internal`, any.

use core::net::IpAddr;

use super::{
    container::{Binding, Container, Network, Owner, Port, short, shown},
    ignored::Ignored,
    rules::{Host, Rules},
};

/// How one port is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reach {
    /// Where.
    pub place: Place,
    /// The port there, as text.
    pub port: String,
}

/// Where a port is reached, before `-ip` and labels are looked at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    /// At an address of the host; empty, `0.0.0.0` and `::` mean all of them.
    Host(String),
    /// At an address of the container, which neither `-ip` nor the host's address replaces.
    Own(String),
}

/// Networks of Swarm that carry no traffic of clients to one container. The first publishes ports at every node.
const PLUMBING: [&str; 2] = ["ingress", "docker_gwbridge"];

/// How a port of a container is reached by others.
///
/// # Errors
/// When it is not: why.
pub(super) fn reach(
    container: &Container,
    port: &Port,
    owner: Owner<'_>,
    rules: &Rules,
    host: &Host,
) -> Result<Reach, Ignored> {
    // A port of a container in the network of another one is reached as if it were that one's.
    let container = match (container.network_owner(), owner) {
        (None, _) => container,
        (Some(_), Owner::Known(owner)) => owner,
        (Some(name), _) => {
            let (port, name) = (&port.number, short(name));
            let why = format!("port {port}: the container {name}, whose network it uses, can't be inspected");
            return Err(Ignored::loud(why));
        }
    };
    let at = |place| Ok(Reach { place, port: port.number.clone() });
    if container.network_mode == "host" {
        return at(Place::Host(String::new()));
    }
    if rules.internal {
        return at(Place::Own(inside(container, rules)));
    }
    if let Some(bindings) = container.ports.get(port)
        && let Some(reach) = published(bindings, port, rules, host)?
    {
        return Ok(reach);
    }
    if let Some(ip) = in_the_lan(container, port) {
        return at(Place::Own(ip));
    }
    let hint = match container.networks.contains_key(PLUMBING[0]) {
        true => ": a service of Swarm is registered if its ports are published with mode=host",
        false => "",
    };
    Err(Ignored::quiet(format!("port {} not published on host{hint}", port.number)))
}

/// At the host, if a port is published there.
fn published(
    bindings: &[Binding],
    port: &Port,
    rules: &Rules,
    host: &Host,
) -> Result<Option<Reach>, Ignored> {
    let v6 = match &rules.ip {
        Some(ip) => ip.contains(':'),
        None => host.ip4.is_none() && host.ip6.is_some(),
    };
    let loopback = |binding: &Binding| binding.ip.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let all = if v6 { "::" } else { "0.0.0.0" };
    // Whether -ip leads past it.
    let elsewhere = |binding: &Binding| {
        let at_all = binding.ip.is_empty() || binding.ip == all;
        !at_all && rules.ip.as_ref().is_some_and(|ip| *ip != binding.ip)
    };
    // A port is open at its own address only, others don't reach the loopback, and the engine may give another port for
    // each family: the first that fits best.
    let misfit = |binding: &&Binding| (elsewhere(binding), loopback(binding), binding.ip.contains(':') != v6);
    let usable = bindings.iter().filter(|binding| !binding.port.is_empty());
    let Some(binding) = usable.min_by_key(misfit) else { return Ok(None) };
    if loopback(binding) && elsewhere(binding) {
        let words = "is published on the loopback address only, where -ip does not lead";
        return Err(Ignored::loud(format!("port {} {words}", port.number)));
    }
    Ok(Some(Reach { place: Place::Host(binding.ip.clone()), port: binding.port.clone() }))
}

/// The address clients use for a port.
///
/// # Errors
/// When there is none: why, and what helps.
pub(super) fn at(container: &Container, reach: &Reach, rules: &Rules, host: &Host) -> Result<String, String> {
    let label = rules.ip_label.as_ref().and_then(|label| container.labels.get_key_value(label));
    if let Some((label, value)) = label.filter(|(_, value)| !value.is_empty()) {
        // A value such as 10.50.0.7/24 is cut at its last slash.
        let place = value.rsplit_once('/').map_or(value.as_str(), |(place, _)| place);
        // Anything else would make a value that no client can read.
        return match is_place(place) {
            true => Ok(place.to_owned()),
            false => Err(format!("the label {label} is {}, no address and no name of a host", shown(value))),
        };
    }
    let ip = match (&reach.place, &rules.ip) {
        (Place::Own(ip), _) if ip.is_empty() => {
            let network = rules.network.as_ref().map(|name| format!(" in the network {name}"));
            return Err(format!(
                "the container has no address of its own{}, as -internal needs it; give one with -useIpFromLabel",
                network.unwrap_or_default()
            ));
        }
        (Place::Own(ip), _) | (Place::Host(_), Some(ip)) => Some(ip),
        (Place::Host(bound), None) => match bound.as_str() {
            "" | "0.0.0.0" => host.ip4.as_ref().or(host.ip6.as_ref()),
            "::" => host.ip6.as_ref(),
            _ => Some(bound),
        },
    };
    ip.cloned().ok_or_else(|| "there is no address that others reach it at; give one with -ip".to_owned())
}

/// The address of a container that is in the LAN itself, by macvlan or ipvlan.
fn in_the_lan(container: &Container, port: &Port) -> Option<String> {
    let is_in_lan = |(name, network): &(&String, &Network)| {
        // Of a container behind a bridge the engine says which ports are not published.
        let behind_bridge = *name == "bridge" || container.ports.contains_key(port);
        network.in_lan.unwrap_or(!behind_bridge && container.was_started_in(name, network))
    };
    let (_, network) = container.networks.iter().find(is_in_lan)?;
    Some(any_address(network)).filter(|ip| !ip.is_empty())
}

/// Whether a text is an address or the name of a host. A name that ends in a number is a mistyped address.
pub(super) fn is_place(text: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(fits);
    let last = text.rsplit('.').next().unwrap_or_default();
    let is_name = text.len() <= 253 && text.split('.').all(is_label);
    text.parse::<IpAddr>().is_ok() || is_name && !last.bytes().all(|byte| byte.is_ascii_digit())
}

/// The address of a container in its own network, or empty.
///
/// Which network: the one asked for, the one it was started in, then the one that leads out, then by name.
fn inside(container: &Container, rules: &Rules) -> String {
    if let Some(name) = &rules.network {
        return container.networks.get(name).map(any_address).unwrap_or_default();
    }
    let candidates = container
        .networks
        .iter()
        .filter(|(name, network)| !PLUMBING.contains(&name.as_str()) && !any_address(network).is_empty());
    let first = candidates.min_by_key(|(name, network)| {
        (!container.was_started_in(name, network), -network.gateway_priority, *name)
    });
    first.map(|(_, network)| any_address(network)).unwrap_or_default()
}

fn any_address(network: &Network) -> String {
    if network.ip.is_empty() { network.ip6.clone() } else { network.ip.clone() }
}

//! Determines which ports of a container clients can reach, and at which address. Does no I/O.
//!
//! A published port is reached at the host's address. A port that is only exposed is reachable if the
//! container uses the host network (`--net=host`) or a LAN network (macvlan, ipvlan). With `-internal`, every
//! network counts as reachable.

use core::net::IpAddr;

use super::{
    container::{Binding, Container, Network, Owner, Port, quoted, short},
    ignored::Ignored,
    rules::{Host, Rules},
};

/// The location and port number at which clients reach a container port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reach {
    pub place: Place,
    pub port: String,
}

/// The location of a port, before `-ip` and `-useIpFromLabel` are applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    /// An address of the host. An empty string, `0.0.0.0` and `::` mean all addresses.
    Host(String),
    /// An address of the container. Neither `-ip` nor the host's address replaces it.
    Own(String),
}

/// Swarm networks that carry no client traffic to a specific container. `ingress` is the routing mesh, which
/// publishes ports on every node.
const SWARM_NETWORKS: [&str; 2] = ["ingress", "docker_gwbridge"];

/// Returns how clients reach a port of a container.
///
/// # Errors
/// Returns the reason if the port is not reachable.
pub(super) fn reach(
    container: &Container,
    port: &Port,
    owner: Owner<'_>,
    rules: &Rules,
    host: &Host,
) -> Result<Reach, Ignored> {
    // A container that shares another container's network is reached through that container.
    let container = match (container.network_owner(), owner) {
        (None, _) => container,
        (Some(_), Owner::Known(owner)) => owner,
        (Some(name), _) => {
            let (port, name) = (&port.number, short(name));
            let why = format!("port {port}: cannot inspect the container {name}, whose network it shares");
            return Err(Ignored::warning(why));
        }
    };
    let at = |place| Ok(Reach { place, port: port.number.clone() });
    if container.network_mode == "host" {
        return at(Place::Host(String::new()));
    }
    if rules.internal {
        return at(Place::Own(internal_address(container, rules)));
    }
    if let Some(bindings) = container.ports.get(port)
        && let Some(reach) = published(bindings, port, rules, host)?
    {
        return Ok(reach);
    }
    if let Some(ip) = lan_address(container, port) {
        return at(Place::Own(ip));
    }
    let hint = match container.networks.contains_key(SWARM_NETWORKS[0]) {
        true => ": to register a Swarm service, publish its ports with mode=host",
        false => "",
    };
    Err(Ignored::info(format!("port {} not published on host{hint}", port.number)))
}

/// Selects the best host binding of a port. Returns `None` if the port is not published.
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
    // Whether the binding is limited to an address other than that of `-ip`.
    let elsewhere = |binding: &Binding| {
        let at_all = binding.ip.is_empty() || binding.ip == all;
        !at_all && rules.ip.as_ref().is_some_and(|ip| *ip != binding.ip)
    };
    // Prefer a binding that `-ip` reaches, then one that is not on loopback, then one of the right address
    // family, because Docker may assign a different port to each family. The first binding wins a tie.
    let rank = |binding: &&Binding| (elsewhere(binding), loopback(binding), binding.ip.contains(':') != v6);
    let usable = bindings.iter().filter(|binding| !binding.port.is_empty());
    let Some(binding) = usable.min_by_key(rank) else { return Ok(None) };
    if loopback(binding) && elsewhere(binding) {
        let message = "is published only on a loopback address, so it is not reachable at the -ip address";
        return Err(Ignored::warning(format!("port {} {message}", port.number)));
    }
    Ok(Some(Reach { place: Place::Host(binding.ip.clone()), port: binding.port.clone() }))
}

/// Returns the address that clients use for a port.
///
/// # Errors
/// Returns a message with the cause and the fix if there is no usable address.
pub(super) fn at(container: &Container, reach: &Reach, rules: &Rules, host: &Host) -> Result<String, String> {
    let label = rules.ip_label.as_ref().and_then(|label| container.labels.get_key_value(label));
    if let Some((label, value)) = label.filter(|(_, value)| !value.is_empty()) {
        // A value such as 10.50.0.7/24 is cut at its last slash.
        let place = value.rsplit_once('/').map_or(value.as_str(), |(place, _)| place);
        // Reject anything else, because clients could not parse the registered value.
        return match is_ip_or_host_name(place) {
            true => Ok(place.to_owned()),
            false => Err(format!("the label {label} is not an IP address or host name: {}", quoted(value))),
        };
    }
    let ip = match (&reach.place, &rules.ip) {
        (Place::Own(ip), _) if ip.is_empty() => {
            let network = rules.network.as_ref().map(|name| format!(" in the network {name}"));
            return Err(format!(
                "the container has no IP address{}, which -internal requires; set one with -useIpFromLabel",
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
    ip.cloned().ok_or_else(|| "cannot determine the host's address; set it with -ip".to_owned())
}

/// Returns the container's address on a macvlan or ipvlan network, if it is attached to one.
fn lan_address(container: &Container, port: &Port) -> Option<String> {
    let is_in_lan = |(name, network): &(&String, &Network)| {
        // If the network's driver is unknown, infer it: Docker lists unpublished ports only behind a bridge.
        let behind_bridge = *name == "bridge" || container.ports.contains_key(port);
        network.in_lan.unwrap_or(!behind_bridge && container.was_started_in(name, network))
    };
    let (_, network) = container.networks.iter().find(is_in_lan)?;
    Some(any_address(network)).filter(|ip| !ip.is_empty())
}

/// Returns whether `text` is an IP address or a host name. A name whose last label is a number is rejected as
/// a mistyped address.
pub(super) fn is_ip_or_host_name(text: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(fits);
    let last = text.rsplit('.').next().unwrap_or_default();
    let is_name = text.len() <= 253 && text.split('.').all(is_label);
    text.parse::<IpAddr>().is_ok() || is_name && !last.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the container's address for `-internal`, or an empty string if it has none.
///
/// Uses the network of `-network` if that is set. Otherwise prefers the network that the container was
/// started in, then the highest gateway priority, then the first name in alphabetical order.
fn internal_address(container: &Container, rules: &Rules) -> String {
    if let Some(name) = &rules.network {
        return container.networks.get(name).map(any_address).unwrap_or_default();
    }
    let candidates = container.networks.iter().filter(|(name, network)| {
        !SWARM_NETWORKS.contains(&name.as_str()) && !any_address(network).is_empty()
    });
    let first = candidates.min_by_key(|(name, network)| {
        (!container.was_started_in(name, network), -network.gateway_priority, *name)
    });
    first.map(|(_, network)| any_address(network)).unwrap_or_default()
}

fn any_address(network: &Network) -> String {
    if network.ip.is_empty() { network.ip6.clone() } else { network.ip.clone() }
}

//! Determines which ports of a container clients can reach, and at which address. Does no I/O.
//!
//! A published port is reached at the host's address, or at the container's address if its network is routed.
//! A port that is only exposed is reachable if the container uses the host network (`--net=host`) or a LAN
//! network (macvlan, ipvlan). With `-internal`, every network counts as reachable.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use core::net::IpAddr;

use super::{
    container::{Binding, Container, Network, Owner, Port, quoted, short},
    family::{self, Family, is_loopback, is_unspecified},
    ignored::Ignored,
    rules::{Host, Rules},
};

/// The location and port number at which clients reach a container port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReachablePort {
    pub location: Location,
    pub port: String,
    /// Whether the port is routed, and is not also mapped to a host port.
    pub is_only_routed: bool,
}

/// The location of a port, before `-ip` and `-useIpFromLabel` are applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Location {
    /// An address of the host. `0.0.0.0` and `::` mean all addresses of one family, and an empty string means
    /// all addresses of both.
    Host(String),
    /// An address of the container, or an empty string if it has no usable address. Neither `-ip` nor the
    /// host's address replaces it.
    Container(String),
    /// The network namespace that rootless Docker provides as the host network.
    Rootless,
}

/// The default address of rootless Docker's network namespace. Only the daemon's containers can reach it.
const ROOTLESS_ADDRESS: &str = "10.0.2.100";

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
) -> Result<ReachablePort, Ignored> {
    let is_labelled = label(container, rules).is_some();

    // A container that shares another container's network is reached through that container.
    let container = match (container.network_owner(), owner) {
        (None, _) => container,
        (Some(_), Owner::Known(owner)) => owner,
        (Some(name), _) => {
            let port = &port.number;
            let name = short(name);
            return Err(Ignored::warning(format!(
                "port {port}: the container {name}, whose network it shares, is not running or cannot be \
                 inspected; start that container, and then restart this one"
            )));
        }
    };

    let unmapped = |location| ReachablePort { location, port: port.number.clone(), is_only_routed: false };
    if container.has_isolated_host_network() {
        return Ok(unmapped(Location::Rootless));
    }
    if container.uses_host_network() {
        return Ok(unmapped(Location::Host(String::new())));
    }
    if rules.internal {
        return Ok(unmapped(Location::Container(internal_address(container, rules))));
    }

    let bindings = container.ports.get(port).map(Vec::as_slice).unwrap_or_default();
    let mapped = best_mapped_binding(bindings, is_labelled, rules, host);
    let routed = routed_address(container, bindings, rules, host);

    // A host port comes first if other hosts can use it, because it needs no route to the container.
    if let Some(binding) = mapped
        && (routed.is_none() || is_labelled || serves_other_hosts(binding, rules, host))
    {
        let location = Location::Host(binding.ip.clone());
        return Ok(ReachablePort { location, port: binding.port.clone(), is_only_routed: false });
    }

    if let Some(ip) = routed {
        let location = Location::Container(ip.to_owned());
        return Ok(ReachablePort { location, port: port.number.clone(), is_only_routed: mapped.is_none() });
    }

    if bindings.iter().any(|binding| !binding.is_routed()) {
        let port = &port.number;
        return Err(Ignored::warning(format!(
            "port {port} is published only on a loopback address, so it is not reachable at the -ip address; \
             publish it on that address too, or skip it with the label SERVICE_{port}_IGNORE=1"
        )));
    }

    if let Some(network) = lan_network(container, port) {
        let ip = container_address(network, Family::V4, rules).unwrap_or_default();
        return Ok(unmapped(Location::Container(ip.to_owned())));
    }

    if !bindings.is_empty() {
        let reason = "is routed, but the container's address is unknown or excluded by -ip-family; if a socket \
                   proxy is in use, allow /networks/ID";
        return Err(Ignored::warning(format!("port {} {reason}", port.number)));
    }

    let hint = if container.networks.contains_key(SWARM_NETWORKS[0]) {
        ": to register a Swarm service, publish its ports with mode=host"
    } else {
        ""
    };
    Err(Ignored::info(format!("port {} not published on host{hint}", port.number)))
}

fn serves_other_hosts(binding: &Binding, rules: &Rules, host: &Host) -> bool {
    let address = host_address(&binding.ip, rules, host);
    address.is_ok_and(|ip| rules.forced_ip().is_some() || !is_loopback(ip))
}

/// Returns the family that wins when a port is published on both.
fn preferred_family(rules: &Rules, host: &Host) -> Family {
    let is_ipv6_only = rules.ip.is_none() && host.ip4.is_none() && host.ip6.is_some();
    rules.family().unwrap_or(if is_ipv6_only { Family::V6 } else { Family::V4 })
}

/// Selects the best binding to a host port. Skips loopback bindings that `-ip` does not name.
fn best_mapped_binding<'a>(
    bindings: &'a [Binding],
    is_labelled: bool,
    rules: &Rules,
    host: &Host,
) -> Option<&'a Binding> {
    let preferred = preferred_family(rules, host);
    let usable = bindings.iter().filter(|binding| {
        let is_unreachable = is_loopback(&binding.ip) && excludes_forced_ip(binding, preferred, rules);
        !binding.is_routed() && !is_unreachable
    });

    // Prefer a binding that works for other hosts, then one that `-ip` reaches without NAT, then one of the
    // right address family, because Docker may assign a different port to each. The first binding wins a tie.
    usable.min_by_key(|binding| {
        let is_on_loopback = is_loopback(&binding.ip);
        let is_local_only = is_on_loopback && rules.forced_ip().is_none();
        let lacks_address = !is_labelled && host_address(&binding.ip, rules, host).is_err();
        let needs_nat = excludes_forced_ip(binding, preferred, rules);
        let is_other_family = binding_family(binding) != preferred;
        (is_local_only, lacks_address, needs_nat, is_on_loopback, is_other_family)
    })
}

fn binding_family(binding: &Binding) -> Family {
    Family::from_address(&binding.ip).unwrap_or(Family::V4)
}

/// Returns whether a binding is limited to addresses other than that of `-ip`.
fn excludes_forced_ip(binding: &Binding, preferred: Family, rules: &Rules) -> bool {
    let covers_family = is_unspecified(&binding.ip) && binding_family(binding) == preferred;
    if binding.ip.is_empty() || covers_family {
        return false;
    }

    rules.forced_ip().is_some_and(|ip| family::ip(ip) != family::ip(&binding.ip))
}

/// Returns the container's address at which a routed binding opens a port.
fn routed_address<'a>(
    container: &'a Container,
    bindings: &[Binding],
    rules: &Rules,
    host: &Host,
) -> Option<&'a str> {
    let preferred = preferred_family(rules, host);
    bindings
        .iter()
        .filter(|binding| binding.is_routed())
        .filter_map(|binding| unambiguous_address(container, binding, rules))
        .min_by_key(|ip| Family::from_address(ip) != Some(preferred))
}

/// Returns the container's address that matches a routed binding, if exactly one does.
fn unambiguous_address<'a>(container: &'a Container, binding: &Binding, rules: &Rules) -> Option<&'a str> {
    let family = Family::from_address(&binding.ip)?;
    if !rules.allows(family) {
        return None;
    }

    let mut candidates = container
        .networks
        .values()
        .filter_map(|network| network.address(family))
        .filter(|ip| is_unspecified(&binding.ip) || *ip == binding.ip);
    match (candidates.next(), candidates.next()) {
        (Some(ip), None) => Some(ip),
        // Of several networks, any could be the routed one, and the port is closed in the others.
        _ => None,
    }
}

/// Returns the name and value of the `-useIpFromLabel` label, if the container sets it.
fn label<'a>(container: &'a Container, rules: &Rules) -> Option<(&'a String, &'a String)> {
    container
        .labels
        .get_key_value(rules.ip_label.as_ref()?)
        .filter(|(_, value)| !value.is_empty())
}

/// Returns the address that clients use for a port.
///
/// # Errors
/// Returns a message with the cause and the fix if there is no usable address.
pub(super) fn client_address(
    container: &Container,
    reach: &ReachablePort,
    rules: &Rules,
    host: &Host,
) -> Result<String, String> {
    if let Some((label, value)) = label(container, rules) {
        // A value such as 10.50.0.7/24 is cut at its last slash.
        let location = value.rsplit_once('/').map_or(value.as_str(), |(location, _)| location);
        // Reject anything else, because clients could not parse or use the registered value.
        if !is_ip_or_host_name(location) || is_unspecified(location) {
            return Err(format!("the label {label} is not an IP address or host name: {}", quoted(value)));
        }
        return Ok(location.to_owned());
    }

    match &reach.location {
        Location::Container(ip) if ip.is_empty() => Err(missing_address(rules)),
        Location::Container(ip) => Ok(ip.clone()),
        Location::Host(bound) => host_address(bound, rules, host).map(str::to_owned),
        Location::Rootless => match host_address("", rules, host) {
            Ok(ROOTLESS_ADDRESS) => Ok(ROOTLESS_ADDRESS.to_owned()),
            _ => {
                Err("--net=host does not open ports on the host with this rootless Docker; publish the port \
                      with -p instead"
                    .to_owned())
            }
        },
    }
}

/// Explains why a container has no address of its own to register.
fn missing_address(rules: &Rules) -> String {
    let network = match &rules.network {
        Some(name) if rules.internal => format!(" in the network {name}"),
        _ => String::new(),
    };

    match rules.family() {
        Some(family) if rules.forced_ip().is_none() => format!(
            "the container has no {family} address{network}, which -ip-family requires; attach it to a \
             network with {family}"
        ),
        _ => format!(
            "the container has no IP address{network}, which -internal requires; set one with -useIpFromLabel"
        ),
    }
}

/// Returns the address at which clients reach a port that is bound to the host address `bound`.
fn host_address<'a>(bound: &'a str, rules: &'a Rules, host: &'a Host) -> Result<&'a str, String> {
    let family = Family::from_address(bound);
    if let (Some(family), Some(desired)) = (family, rules.family())
        && family != desired
    {
        let flag = if rules.forced_ip().is_some() {
            "-ip"
        } else {
            "-ip-family"
        };
        return Err(format!(
            "published on {family}, but {flag} selects {desired}; publish it on {desired} too"
        ));
    }

    let is_specific = !bound.is_empty() && !is_unspecified(bound);
    match rules.forced_ip() {
        // An -ip that is not the host's own may be translated to any of the host's addresses.
        Some(ip) if is_specific && host.has(ip) && family::ip(ip) != family::ip(bound) => Err(format!(
            "published on {bound}, so it is not reachable at the -ip address; publish it on {ip} too"
        )),
        Some(ip) => Ok(ip),
        None if is_loopback(bound) && !rules.is_etcd_on_loopback => Err(format!(
            "published only on {bound}, which other hosts cannot reach; publish it on another address, or set \
             -ip={bound} if all clients run on this host"
        )),
        None if is_specific => Ok(bound),
        None => detected_host_address(family, rules, host),
    }
}

/// Returns the host's address for a port that is bound to all addresses of `family`, or of both families.
fn detected_host_address<'a>(
    family: Option<Family>,
    rules: &Rules,
    host: &'a Host,
) -> Result<&'a str, String> {
    let address = match family.or(rules.family()) {
        Some(Family::V4) => host.ip4.as_deref(),
        Some(Family::V6) => host.ip6.as_deref(),
        None => host.address(),
    };
    if let Some(address) = address {
        return Ok(address);
    }

    let qualifier = match family {
        Some(family) if host.address().is_some() => format!("{family} "),
        _ => String::new(),
    };
    Err(format!("cannot determine the host's {qualifier}address; set it with -ip"))
}

/// Returns the macvlan or ipvlan network in which the container has an address, if there is one.
fn lan_network<'a>(container: &'a Container, port: &Port) -> Option<&'a Network> {
    let (_, network) = container
        .networks
        .iter()
        .find(|(name, network)| is_in_lan(container, port, name, network))?;
    if network.ip.is_empty() && network.ip6.is_empty() {
        return None;
    }

    Some(network)
}

fn is_in_lan(container: &Container, port: &Port, name: &str, network: &Network) -> bool {
    if let Some(in_lan) = network.in_lan {
        return in_lan;
    }

    // The network's driver is unknown, so infer it: Docker lists unpublished ports only behind a bridge.
    let is_behind_bridge = name == "bridge" || container.ports.contains_key(port);
    !is_behind_bridge && container.was_started_in(name, network)
}

/// Returns whether `text` is an IP address or a host name. A name whose last label is a number is rejected as
/// a mistyped address.
pub(super) fn is_ip_or_host_name(text: &str) -> bool {
    if text.parse::<IpAddr>().is_ok() {
        return true;
    }

    let last_label = text.rsplit('.').next().unwrap_or_default();
    let ends_in_number = last_label.bytes().all(|byte| byte.is_ascii_digit());
    text.len() <= 253 && text.split('.').all(is_host_name_label) && !ends_in_number
}

fn is_host_name_label(label: &str) -> bool {
    (1..=63).contains(&label.len())
        && label
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

/// Returns the container's address for `-internal`, or an empty string if it has none.
///
/// Uses the network of `-network` if that is set. Otherwise prefers the network that the container was
/// started in, then the highest gateway priority, then the first name in alphabetical order.
fn internal_address(container: &Container, rules: &Rules) -> String {
    let preferred = rules.family().unwrap_or(Family::V4);
    let address = |network| container_address(network, preferred, rules);

    let network = match &rules.network {
        Some(name) => container.networks.get(name),
        None => {
            let candidates = container.networks.iter().filter(|(name, network)| {
                !SWARM_NETWORKS.contains(&name.as_str()) && address(network).is_some()
            });
            let first = candidates.min_by_key(|(name, network)| {
                (!container.was_started_in(name, network), -network.gateway_priority, *name)
            });
            first.map(|(_, network)| network)
        }
    };

    network.and_then(address).unwrap_or_default().to_owned()
}

/// Returns the container's address in a network: that of the preferred family, or else any that `-ip-family`
/// allows.
fn container_address<'a>(network: &'a Network, preferred: Family, rules: &Rules) -> Option<&'a str> {
    [preferred, Family::V4, Family::V6]
        .into_iter()
        .filter(|family| rules.allows(*family))
        .find_map(|family| network.address(family))
}

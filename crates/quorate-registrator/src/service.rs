//! Converts a container into services: which ports are registered, and under which name and ID. Does no I/O.
//!
//! The rules follow gliderlabs/registrator (`bridge/bridge.go`) and are described in
//! docs/reference/registrator.md.
//! They deviate only where that project writes a key that no client can use, and a comment gives the reason.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};

use super::{
    address::{self, ReachablePort},
    address_mode::AddressMode,
    container::{Container, Owner, Port},
    ignored::Ignored,
    metadata::{self, Metadata},
    rules::{Host, Rules},
    tags,
};

/// One registered port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// The service name.
    pub name: String,
    /// The service ID, which must be unique across hosts. Defaults to `HOST:CONTAINER:PORT`.
    pub id: String,
    /// The address that clients connect to.
    pub ip: String,
    /// The port that clients connect to.
    pub port: u16,
    /// The port inside the container.
    pub exposed_port: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    /// The tags, in the same order as in gliderlabs/registrator.
    pub tags: Vec<String>,
    /// The remaining `SERVICE_*` metadata.
    pub attributes: BTreeMap<String, String>,
    /// The container's full ID.
    pub container_id: String,
    /// The container's name.
    pub container_name: String,
}

/// The services of a container, and the reasons for its unregistered ports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Services {
    /// The services to register.
    pub services: Vec<Service>,
    /// The reasons why ports are not registered.
    pub ignored: Vec<Ignored>,
}

impl Services {
    fn skipped(reason: Ignored) -> Self {
        Self { services: Vec::new(), ignored: vec![reason] }
    }
}

/// The limit for the names, IDs, tags and attributes of all services of one container. Each port repeats them,
/// so a few labels and a port range could otherwise exhaust the registrator's memory.
const METADATA_LIMIT: usize = 2 * 1024 * 1024;

/// The error for a container that exceeds that limit.
#[derive(Debug, thiserror::Error)]
#[error(
    "the names, IDs, tags and attributes of the container's services exceed 2 MiB in total; shorten them, or \
     skip ports with a label such as SERVICE_8000-9000_IGNORE=1"
)]
pub struct TooLarge;

fn metadata_size(service: &Service) -> usize {
    let attributes = service.attributes.iter().flat_map(|(name, value)| [name, value]);
    [&service.name, &service.id]
        .into_iter()
        .chain(&service.tags)
        .chain(attributes)
        .map(String::len)
        .sum()
}

/// Returns the services that a container has while its state allows keys.
pub fn services(
    container: &Container,
    owner: Owner<'_>,
    rules: &Rules,
    host: &Host,
) -> Result<Services, TooLarge> {
    if container.is_pod_infra() {
        return Ok(Services::skipped(Ignored::info("infra container of a pod")));
    }

    let ports: BTreeSet<&Port> = container.exposed.iter().chain(container.ports.keys()).collect();
    let attached = match owner {
        Owner::Known(owner) => owner,
        Owner::None | Owner::Missing => container,
    };
    let mode = match AddressMode::for_container(container, attached, rules) {
        Ok(mode) => mode,
        Err(reason) if ports.iter().any(|port| select(container, port, rules).is_ok()) => {
            return Ok(Services::skipped(reason));
        }
        Err(_) => return Ok(Services::default()),
    };
    let rules = &mode.rules;

    let mut ignored = missing_ports(container, attached.uses_host_network(), &ports, rules);
    let mut reachable_ports = Vec::new();
    for port in ports {
        match address::reach(container, port, owner, rules, host) {
            Ok(_) if mode.published_only && !attached.publishes(port) => {
                ignored.push(Ignored::info(format!("port {} not published on host", port.number)));
            }
            Ok(_) if container.is_one_off() && !container.publishes(port) => {
                let reason = format!("port {} not published by `docker compose run`", port.number);
                ignored.push(Ignored::info(reason));
            }
            Ok(reach) => reachable_ports.push((port, reach)),
            // A port that the user has excluded deserves no warning.
            Err(reason) if reason.warn => {
                ignored.push(select(container, port, rules).err().unwrap_or(reason))
            }
            Err(reason) => ignored.push(reason),
        }
    }

    // With several ports, names need a suffix. gliderlabs/registrator does not see a port that is only
    // routed, so such a port must not change the names of the others.
    let unrouted_count = reachable_ports.iter().filter(|(_, reach)| !reach.is_only_routed).count();

    let mut services = Vec::new();
    let mut remaining_bytes = METADATA_LIMIT;
    for (port, reach) in &reachable_ports {
        let needs_suffix = if reach.is_only_routed {
            reachable_ports.len() > 1
        } else {
            unrouted_count > 1
        };
        match service(container, port, reach, needs_suffix, rules, host) {
            Ok(service) => {
                remaining_bytes = remaining_bytes.checked_sub(metadata_size(&service)).ok_or(TooLarge)?;
                services.push(service);
            }
            Err(reason) => ignored.push(reason),
        }
    }

    if !services.is_empty()
        && let Some(reason) = lost_network(container, owner)
    {
        return Ok(Services::skipped(reason));
    }

    deduplicate_ids(&mut services, &mut ignored);
    Ok(Services { services, ignored })
}

/// Returns a warning if the owner of a container's network has restarted. Each start creates a new network
/// namespace, and the container stays in the old one.
fn lost_network(container: &Container, owner: Owner<'_>) -> Option<Ignored> {
    let Owner::Known(owner) = owner else {
        return None;
    };
    if owner.uses_host_network() || !container.started_before(owner) {
        return None;
    }

    Some(Ignored::warning(format!(
        "container lost its network when {} restarted; restart {} too",
        owner.name, container.name
    )))
}

/// Returns the metadata of a port, or the reason if `SERVICE_IGNORE` or `-explicit` excludes the port.
fn select(container: &Container, port: &Port, rules: &Rules) -> Result<Metadata, Ignored> {
    let metadata = Metadata::for_port(container, port);
    if metadata.is_ignored() {
        return Err(Ignored::info(format!("service on port {}", port.number)));
    }
    if rules.explicit && metadata.get("name").is_none() {
        return Err(Ignored::info(format!("service on port {}: -explicit requires a name", port.number)));
    }

    Ok(metadata)
}

/// Returns a port of a container on the host network whose service name has a port suffix.
pub(super) fn suffixed_host_port<'a>(container: &'a Container, rules: &Rules) -> Option<&'a str> {
    if !container.uses_host_network() || container.exposed.len() < 2 {
        return None;
    }

    let port = container.exposed.iter().find(|port| {
        select(container, port, rules).is_ok_and(|metadata| !metadata.has_port_specific_name())
    })?;
    Some(&port.number)
}

/// Explains that a container has no ports, or lacks a port that its metadata names.
fn missing_ports(
    container: &Container,
    on_host: bool,
    ports: &BTreeSet<&Port>,
    rules: &Rules,
) -> Vec<Ignored> {
    let mut reasons = Vec::new();

    // In these modes a port works without being declared, so nothing else reveals the omission.
    if on_host || rules.internal {
        let mut undeclared_ports = metadata::named_ports(container);
        undeclared_ports.retain(|port| !ports.iter().any(|known| known.number == port.number));

        for Port { number, protocol } in undeclared_ports {
            let port = if protocol == "tcp" {
                number
            } else {
                format!("{number}/{protocol}")
            };
            reasons.push(Ignored::warning(format!(
                "port {port} has a service name but is not exposed; add --expose {port}, or \
                 \"expose: [{port}]\" in Compose"
            )));
        }
    }

    if ports.is_empty() && reasons.is_empty() {
        let hint = ": with host networking, declare each port with --expose, or with \"expose\" in Compose";
        reasons.push(Ignored::info(format!("no published ports{}", if on_host { hint } else { "" })));
    }

    reasons
}

fn service(
    container: &Container,
    port: &Port,
    reach: &ReachablePort,
    needs_suffix: bool,
    rules: &Rules,
    host: &Host,
) -> Result<Service, Ignored> {
    let metadata = select(container, port, rules)?;

    let mut name = metadata.get("name").map_or_else(|| default_name(container), str::to_owned);
    if needs_suffix && !metadata.has_port_specific_name() {
        name = format!("{name}-{}", port.number);
    }

    let ip = address::client_address(container, reach, rules, host)
        .map_err(|error| Ignored::warning(format!("port {}: {error}", port.number)))?;
    let (Some(exposed_port), Some(public_port)) = (port_number(&port.number), port_number(&reach.port))
    else {
        return Err(Ignored::warning(format!("port {}: invalid port number {:?}", port.number, reach.port)));
    };

    let id = match metadata.get("id") {
        Some(id) => id.to_owned(),
        None => default_id(container, port, host),
    };

    let mut tags = tags::split(metadata.get("tags").unwrap_or_default());
    if rules.trim_service_tags {
        tags = tags::trim(&tags);
    }
    tags.extend(tags::split(&container.extra_tags));
    if port.protocol == "udp" {
        tags.push("udp".to_owned());
    }

    Ok(Service {
        name,
        id,
        ip,
        port: public_port,
        exposed_port,
        protocol: port.protocol.clone(),
        tags,
        attributes: metadata.attributes(),
        container_id: container.id.clone(),
        container_name: container.name.clone(),
    })
}

fn port_number(text: &str) -> Option<u16> {
    text.parse().ok().filter(|number| *number > 0)
}

fn default_id(container: &Container, port: &Port, host: &Host) -> String {
    let host_name = if host.name.is_empty() { "0.0.0.0" } else { &host.name };
    let suffix = if port.protocol == "udp" { ":udp" } else { "" };
    format!("{host_name}:{}:{}{suffix}", container.name, port.number)
}

/// Returns the default service name, which is the name of the container's image.
fn default_name(container: &Container) -> String {
    let image = &container.image;
    let name = container.image_name();

    // An image that is referenced by ID has no name. gliderlabs/registrator calls all such services "sha256".
    let is_id = image.len() >= 12 && image.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_id || name.is_empty() || image.starts_with("sha256:") {
        let compose = container.labels.get("com.docker.compose.service");
        return compose.unwrap_or(&container.name).clone();
    }

    name.to_owned()
}

/// Appends the protocol to the IDs of a container's services that would share a key. TCP keeps the plain ID.
///
/// Two protocols may use the same port number, and `SERVICE_ID` replaces the part of the ID that
/// distinguishes them. gliderlabs/registrator writes both to one key, and map iteration order decides which
/// one is kept.
fn deduplicate_ids(services: &mut Vec<Service>, ignored: &mut Vec<Ignored>) {
    services.sort_by_key(|service| (service.protocol != "tcp", service.exposed_port));

    let mut taken = BTreeSet::new();
    for mut service in std::mem::take(services) {
        if taken.contains(&(service.name.clone(), service.id.clone())) {
            service.id = format!("{}:{}", service.id, service.protocol);
        }

        let is_unique = taken.insert((service.name.clone(), service.id.clone()));
        if is_unique {
            services.push(service);
        } else {
            ignored.push(Ignored::warning(format!(
                "port {}: another port of this container has the same ID {:?}; set a unique SERVICE_{}_ID",
                service.exposed_port, service.id, service.exposed_port
            )));
        }
    }
}

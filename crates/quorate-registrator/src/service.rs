//! Container to services: which ports of a container are registered, under which name and ID.
//!
//! Pure. The rules are those of gliderlabs/registrator (`bridge/bridge.go`), told in docs/registrator.md; where they
//! lead to a key that no client can use, the rule that can be used stands here, with its reason.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    address::{self, Reach},
    container::{Container, Health, Owner, Port},
    ignored::Ignored,
    metadata::Metadata,
    rules::{Host, Rules},
    tags,
};

/// One registered port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// Its name.
    pub name: String,
    /// Its ID, alike on no other host: `HOST:CONTAINER:PORT` unless the container gives another.
    pub id: String,
    /// The address clients reach it at.
    pub ip: String,
    /// The port clients reach it at.
    pub port: u16,
    /// The port inside the container.
    pub exposed_port: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    /// Its tags, in the order of the original.
    pub tags: Vec<String>,
    /// What else the container says of it.
    pub attributes: BTreeMap<String, String>,
    /// The container.
    pub container_id: String,
    /// The container's name.
    pub container_name: String,
}

/// All services of a container, and what of it is not registered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Services {
    /// To be registered.
    pub services: Vec<Service>,
    /// Not to be registered.
    pub ignored: Vec<Ignored>,
}

/// The services of a container.
pub fn services(container: &Container, owner: Owner<'_>, rules: &Rules, host: &Host) -> Services {
    let mut found = Services::default();
    let why = match &container.state {
        // What has ended serves nobody, whatever ports its image declares.
        state if !state.running => Some("container is not running"),
        state if rules.unless_paused && state.paused => Some("container is paused"),
        state if rules.healthy_only && !matches!(state.health, None | Some(Health::Healthy)) => {
            Some("container is not healthy")
        }
        _ if container.holds_a_pod() => Some("its ports are those of the other containers of its pod"),
        _ => None,
    };
    let ports: BTreeSet<&Port> = container.exposed.iter().chain(container.ports.keys()).collect();
    if let Some(why) = why.or(ports.is_empty().then_some("no published ports")) {
        found.ignored.push(Ignored::quiet(why));
        return found;
    }
    let mut reached = Vec::new();
    for port in ports {
        match address::reach(container, port, owner, rules, host) {
            Ok(reach) => reached.push((port, reach)),
            Err(why) => found.ignored.push(why),
        }
    }
    // With several ports, names need a suffix.
    let group = reached.len() > 1;
    for (port, reach) in &reached {
        match service(container, port, reach, group, rules, host) {
            Ok(service) => found.services.push(service),
            Err(why) => found.ignored.push(why),
        }
    }
    separate(&mut found);
    found
}

fn service(
    container: &Container,
    port: &Port,
    reach: &Reach,
    group: bool,
    rules: &Rules,
    host: &Host,
) -> Result<Service, Ignored> {
    let metadata = Metadata::of(container, port);
    if metadata.ignores() {
        return Err(Ignored::quiet(format!("service on port {}", port.number)));
    }
    let given = metadata.get("name");
    if given.is_none() && rules.explicit {
        return Err(Ignored::quiet(format!("service on port {}: no name is given", port.number)));
    }
    let mut name = given.map_or_else(|| default_name(container), str::to_owned);
    if group && !metadata.names_the_port() {
        name = format!("{name}-{}", port.number);
    }
    let ip = address::at(container, reach, rules, host)
        .map_err(|why| Ignored::loud(format!("port {}: {why}", port.number)))?;
    let number = |text: &str| text.parse().ok().filter(|number| *number > 0_u16);
    let (Some(exposed_port), Some(public)) = (number(&port.number), number(&reach.port)) else {
        return Err(Ignored::loud(format!(
            "port {}: {:?} is not the number of a port",
            port.number, reach.port
        )));
    };
    let udp = port.protocol == "udp";
    let id = metadata.get("id").map_or_else(
        || {
            let host_name = if host.name.is_empty() { "0.0.0.0" } else { &host.name };
            format!("{host_name}:{}:{}{}", container.name, port.number, if udp { ":udp" } else { "" })
        },
        str::to_owned,
    );
    let mut all = tags::split(metadata.get("tags").unwrap_or_default());
    all.extend(tags::split(&container.extra_tags));
    all.extend(udp.then(|| "udp".to_owned()));
    Ok(Service {
        name,
        id,
        ip,
        port: public,
        exposed_port,
        protocol: port.protocol.clone(),
        tags: all,
        attributes: metadata.attributes(),
        container_id: container.id.clone(),
        container_name: container.name.clone(),
    })
}

/// The name of a service whose container gives none: that of its image.
fn default_name(container: &Container) -> String {
    let (image, name) = (&container.image, container.image_name());
    // An image given by its ID has no name; the original calls all of them "sha256".
    let is_id = image.len() >= 12 && image.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_id || name.is_empty() || image.starts_with("sha256:") {
        let compose = container.labels.get("com.docker.compose.service");
        return compose.unwrap_or(&container.name).clone();
    }
    name.to_owned()
}

/// Gives services of one container that would share a key IDs of their own: TCP keeps the plain one.
///
/// Two protocols may listen on one port number, and `SERVICE_ID` replaces the part that tells them apart. The original
/// writes both to one key, and the order of a map decides who is seen.
fn separate(found: &mut Services) {
    found.services.sort_by_key(|service| (service.protocol != "tcp", service.exposed_port));
    let mut taken = BTreeSet::new();
    for mut service in std::mem::take(&mut found.services) {
        if taken.contains(&(service.name.clone(), service.id.clone())) {
            service.id = format!("{}:{}", service.id, service.protocol);
        }
        match taken.insert((service.name.clone(), service.id.clone())) {
            true => found.services.push(service),
            false => found.ignored.push(Ignored::loud(format!(
                "port {}: another port of this container has the ID {:?} too; give each its own with SERVICE_{}_ID",
                service.exposed_port, service.id, service.exposed_port
            ))),
        }
    }
}

//! The parts of `docker inspect` that determine a container's service names, ports and addresses.
//!
//! Environment variables other than `SERVICE_*` never reach these types. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::family::Family;

/// The labels with which Compose marks a container's project, and the containers of `docker compose run`.
pub(super) const PROJECT_LABEL: &str = "com.docker.compose.project";
pub(super) const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";

/// A container on this host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Container {
    /// The full ID of 64 hexadecimal digits.
    pub id: String,
    /// The name, without the leading slash.
    pub name: String,
    /// The image reference that the container was created with, including any registry, tag or digest.
    pub image: String,
    /// The run state and health.
    pub state: State,
    /// The `SERVICE_*` environment variables as `KEY=VALUE`, in their original order.
    pub env: Vec<String>,
    /// The `SERVICE_*` and `registrator.*` labels, some of Compose's labels, and that of `-useIpFromLabel`.
    pub labels: BTreeMap<String, String>,
    /// `Config.ExposedPorts`.
    pub exposed: Vec<Port>,
    /// `NetworkSettings.Ports`: an exposed port that is not published has no bindings.
    pub ports: BTreeMap<Port, Vec<Binding>>,
    /// `HostConfig.NetworkMode`: `default`, `bridge`, `host`, `none`, `container:ID` or a network's name.
    pub network_mode: String,
    /// `NetworkSettings.Networks` by name.
    pub networks: BTreeMap<String, Network>,
    /// The `-tags` template rendered for this container, not yet split at commas.
    pub extra_tags: String,
}

/// The run state and health of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// Whether the container is running. A paused container counts as running.
    pub running: bool,
    /// Whether the container is paused.
    pub paused: bool,
    /// The result of the health check, or `None` if the container has no health check.
    pub health: Option<Health>,
    /// Whether Docker reports `unhealthy` without such a result, as it does after a pause. It then sends no
    /// event when the health check does fail.
    pub hides_failures: bool,
    /// The exit code, once the container has exited.
    pub exit_code: i64,
    /// The start time as Docker reports it. It distinguishes one run of the container from the next.
    pub started_at: String,
    /// The number of the stop signal.
    pub stop_signal: i64,
    /// The grace period between the stop signal and SIGKILL, in seconds.
    pub stop_timeout: i64,
}

/// The status of a container's health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// The check has no result yet.
    Starting,
    /// A check has passed, and too few have failed since.
    Healthy,
    /// Several checks in a row failed.
    Unhealthy,
}

/// A port of a container.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    /// The port number as a string, such as `8080`.
    pub number: String,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
}

impl Port {
    /// Parses a port such as `80/tcp`. The protocol defaults to TCP.
    pub fn parse(text: &str) -> Self {
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        Self { number: number.to_owned(), protocol: protocol.to_owned() }
    }
}

/// Where a port of a container is published on the host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Binding {
    /// The host address. An empty string means all addresses of both families. For a routed port, this is the
    /// container's address, or `0.0.0.0` or `::` if only the family is known.
    pub ip: String,
    /// The host port, or an empty string if the port is routed.
    pub port: String,
}

impl Binding {
    /// Returns whether Docker opens the port at the container's own address and maps no host port to it, as
    /// it does in a network whose gateway mode is `routed`.
    pub(super) fn is_routed(&self) -> bool {
        self.port.is_empty()
    }
}

/// A container's attachment to one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Network {
    /// The ID of the network.
    pub id: String,
    /// Whether the network is part of the LAN (macvlan, ipvlan), or `None` if that is unknown. The host
    /// network of rootless Docker is not part of the LAN.
    pub in_lan: Option<bool>,
    /// The container's IPv4 address, or an empty string.
    pub ip: String,
    /// The container's IPv6 address, or an empty string.
    pub ip6: String,
    /// The gateway priority. The network with the highest priority provides the default route.
    pub gateway_priority: i64,
}

impl Network {
    /// Returns the container's address of one family.
    pub(super) fn address(&self, family: Family) -> Option<&str> {
        let ip = match family {
            Family::V4 => &self.ip,
            Family::V6 => &self.ip6,
        };
        if ip.is_empty() { None } else { Some(ip) }
    }
}

/// The container whose network another container shares (`--network container:…`).
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    /// The container has its own network.
    None,
    /// The container shares the network of this owner.
    Known(&'a Container),
    /// The owner could not be inspected.
    Missing,
}

impl Container {
    /// Returns the ID or name of the container whose network this container shares.
    pub fn network_owner(&self) -> Option<&str> {
        self.network_mode.strip_prefix("container:")
    }

    /// Returns the trimmed value of a label. An empty label counts as unset.
    pub(super) fn label(&self, name: &str) -> Option<&str> {
        self.labels.get(name).map(|text| text.trim()).filter(|text| !text.is_empty())
    }

    /// Returns whether the container runs a service of a Compose project.
    pub(super) fn serves_project(&self, project: &str) -> bool {
        self.labels.get(PROJECT_LABEL).is_some_and(|label| label == project) && !self.is_one_off()
    }

    /// Returns whether `docker compose run` created the container, for a command other than its service's.
    pub(super) fn is_one_off(&self) -> bool {
        self.labels.get(ONE_OFF_LABEL).is_some_and(|label| label == "True")
    }

    /// Returns whether this container's run is known to be older than that of another container.
    pub(super) fn started_before(&self, other: &Self) -> bool {
        match (self.state.started_at.parse::<Timestamp>(), other.state.started_at.parse::<Timestamp>()) {
            (Ok(own), Ok(others)) => own < others,
            _ => false,
        }
    }

    pub(super) fn publishes(&self, port: &Port) -> bool {
        self.ports.get(port).is_some_and(|bindings| !bindings.is_empty())
    }

    pub(super) fn uses_host_network(&self) -> bool {
        self.network_mode == "host"
    }

    /// Returns whether `--net=host` put the container into rootless Docker's namespace instead of the host's.
    pub(super) fn has_isolated_host_network(&self) -> bool {
        self.uses_host_network() && self.networks.get("host").is_some_and(|host| host.in_lan == Some(false))
    }

    /// Returns whether the container is running and exposes a port that is not published.
    pub(super) fn has_unpublished_ports(&self) -> bool {
        self.state.running && self.exposed.iter().any(|port| !self.publishes(port))
    }

    /// Returns whether the container was started in a network. The network mode may hold a name or an ID.
    pub(super) fn was_started_in(&self, name: &str, network: &Network) -> bool {
        match self.network_mode.as_str() {
            "" | "default" => name == "bridge",
            mode => name == mode || network.id.starts_with(mode),
        }
    }

    /// Returns whether this is a pod's infra container. It only holds the network, but Podman lists the pod's
    /// published ports on it.
    pub(super) fn is_pod_infra(&self) -> bool {
        let named_by_podman = self.name.strip_suffix("-infra").is_some_and(is_short_id);
        named_by_podman || ["pause", "podman-pause"].contains(&self.image_name())
    }

    /// Returns the last component of the image name, without tag and digest.
    pub(super) fn image_name(&self) -> &str {
        let last = self.image.rsplit('/').next().unwrap_or_default();
        last.split(['@', ':']).next().unwrap_or_default()
    }

    /// Returns the first 12 digits of the ID, as `docker ps` shows them.
    pub(crate) fn short_id(&self) -> &str {
        short(&self.id)
    }
}

/// Returns whether `text` looks like a short container ID.
pub(super) fn is_short_id(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the first 12 digits of an ID, as `docker ps` shows them.
pub fn short(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

/// Quotes untrusted text for a message. Escapes control characters and truncates to 60 characters.
pub(super) fn quoted(text: &str) -> String {
    let head: String = text.chars().take(60).collect();
    let ellipsis = if head.len() < text.len() { "…" } else { "" };
    format!("{head:?}{ellipsis}")
}

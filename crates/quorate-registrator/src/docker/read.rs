//! Converts bollard's models into the registrator's own types. A missing value counts as empty.

use std::collections::{BTreeMap, HashMap};

use bollard::models::{
    ContainerInspectResponse, ContainerSummary, EndpointSettings, EventMessage, EventMessageTypeEnum,
    PortBinding,
};
use serde::Deserialize;

use crate::{
    address_mode::{MODE_LABEL, NETWORK_LABEL},
    container::{Binding, Container, Network, ONE_OFF_LABEL, PROJECT_LABEL, Port, State},
    layout::key::digest,
    serving::HEALTH_LABEL,
};

/// Docker's defaults for a container that sets no stop signal or stop timeout.
const SIGTERM: i64 = 15;
const STOP_TIMEOUT: i64 = 10;

/// An entry of the container list.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "ContainerSummary")]
pub(crate) struct ListedContainer {
    /// The full container ID.
    pub id: String,
    /// A hash of the listed fields that affect services. The container needs no new inspection while it is
    /// unchanged.
    pub fingerprint: u64,
    /// The container's IP addresses on all its networks.
    pub addresses: Vec<String>,
}

impl From<ContainerSummary> for ListedContainer {
    fn from(summary: ContainerSummary) -> Self {
        // The order of names and ports in the list is not stable.
        let mut names = summary.names.unwrap_or_default();
        names.sort();
        let mut ports: Vec<String> = summary.ports.iter().flatten().map(|port| format!("{port:?}")).collect();
        ports.sort();

        // In "Up 3 minutes (healthy)", only the part in parentheses is a change worth an inspection.
        let health = summary
            .status
            .as_deref()
            .and_then(|status| status.split_once('('))
            .map(|(_, rest)| rest);
        let networks = networks(summary.network_settings.and_then(|settings| settings.networks));

        Self {
            id: summary.id.unwrap_or_default(),
            fingerprint: digest(&format!("{names:?} {:?} {health:?} {ports:?} {networks:?}", summary.state)),
            addresses: networks.into_values().flat_map(|network| [network.ip, network.ip6]).collect(),
        }
    }
}

/// A container event. Each variant holds the ID of the container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ContainerEvent {
    /// The container may have changed.
    Container(String),
    /// The container started.
    Began(String),
    /// The container was sent the signal with this number.
    Signal(String, i64),
    /// The container exited with this code.
    Exited(String, i64),
}

/// Returns the filters of the event subscription. Podman calls `die` and `destroy` `died` and `remove`.
pub(super) fn event_filters() -> HashMap<&'static str, Vec<&'static str>> {
    let actions = "start restart die died stop kill oom pause unpause rename health_status update destroy remove \
                   connect disconnect";
    HashMap::from([("type", vec!["container", "network"]), ("event", actions.split(' ').collect())])
}

/// Converts a Docker event. Returns `None` if it does not concern a container.
pub(super) fn container_event(event: EventMessage) -> Option<ContainerEvent> {
    let actor = event.actor?;
    let mut attributes = actor.attributes.unwrap_or_default();
    if event.typ == Some(EventMessageTypeEnum::NETWORK) {
        return attributes
            .remove("container")
            .filter(|id| !id.is_empty())
            .map(ContainerEvent::Container);
    }

    let id = actor.id.filter(|id| !id.is_empty())?;
    match event.action.as_deref() {
        Some("start") => Some(ContainerEvent::Began(id)),
        Some("kill") => {
            let signal = signal_number(attributes.get("signal")?)?;
            Some(ContainerEvent::Signal(id, signal))
        }
        Some("die" | "died") => {
            let code = attributes.get("exitCode").or(attributes.get("containerExitCode"));
            Some(ContainerEvent::Exited(id, code.and_then(|code| code.parse().ok()).unwrap_or(0)))
        }
        _ => Some(ContainerEvent::Container(id)),
    }
}

/// Returns whether a label can affect the services of a container.
pub(super) fn is_service_label(label: &str) -> bool {
    label.starts_with("SERVICE_")
        || [MODE_LABEL, NETWORK_LABEL, HEALTH_LABEL].contains(&label)
        || ["com.docker.compose.service", PROJECT_LABEL, ONE_OFF_LABEL].contains(&label)
}

/// Converts an inspected container. The caller fills in the health, and the tags of `-tags`.
pub(super) fn container(response: ContainerInspectResponse) -> Container {
    let state = response.state.unwrap_or_default();
    let config = response.config.unwrap_or_default();
    let settings = response.network_settings.unwrap_or_default();
    let ports = settings.ports.into_iter().flatten().map(|(port, bindings)| {
        let bindings = bindings.into_iter().flatten().map(binding).collect();
        (Port::parse(&port), bindings)
    });

    Container {
        id: response.id.unwrap_or_default(),
        name: response.name.unwrap_or_default().trim_start_matches('/').to_owned(),
        image: config.image.unwrap_or_default(),
        state: State {
            running: state.running == Some(true)
                && state.restarting != Some(true)
                && state.dead != Some(true),
            paused: state.paused == Some(true),
            exit_code: state.exit_code.unwrap_or(0),
            started_at: state.started_at.unwrap_or_default(),
            stop_signal: config.stop_signal.as_deref().and_then(signal_number).unwrap_or(SIGTERM),
            stop_timeout: config.stop_timeout.unwrap_or(STOP_TIMEOUT),
            ..State::default()
        },
        env: config.env.unwrap_or_default(),
        labels: config.labels.into_iter().flatten().collect(),
        exposed: exposed(config.exposed_ports.unwrap_or_default()),
        ports: ports.collect(),
        network_mode: response.host_config.and_then(|host| host.network_mode).unwrap_or_default(),
        networks: networks(settings.networks),
        extra_tags: String::new(),
    }
}

/// Sorts the exposed ports. bollard returns them in hash map order, and two inspections of an unchanged
/// container must be equal.
fn exposed(mut ports: Vec<String>) -> Vec<Port> {
    ports.sort();
    ports.iter().map(|port| Port::parse(port)).collect()
}

fn binding(binding: PortBinding) -> Binding {
    Binding { ip: binding.host_ip.unwrap_or_default(), port: binding.host_port.unwrap_or_default() }
}

fn networks(endpoints: Option<HashMap<String, EndpointSettings>>) -> BTreeMap<String, Network> {
    endpoints
        .into_iter()
        .flatten()
        .map(|(name, endpoint)| (name, network(endpoint)))
        .collect()
}

fn network(endpoint: EndpointSettings) -> Network {
    Network {
        id: endpoint.network_id.unwrap_or_default(),
        in_lan: None,
        ip: endpoint.ip_address.unwrap_or_default(),
        ip6: endpoint.global_ipv6_address.unwrap_or_default(),
        gateway_priority: endpoint.gw_priority.unwrap_or(0),
    }
}

/// Parses a signal number or name.
fn signal_number(text: &str) -> Option<i64> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }

    let name = text.to_ascii_uppercase();
    Some(match name.strip_prefix("SIG").unwrap_or(&name) {
        "HUP" => 1,
        "INT" => 2,
        "QUIT" => 3,
        "KILL" => 9,
        "USR1" => 10,
        "USR2" => 12,
        "TERM" => 15,
        "WINCH" => 28,
        "PWR" => 30,
        "RTMIN+3" => 37,
        _ => return None,
    })
}

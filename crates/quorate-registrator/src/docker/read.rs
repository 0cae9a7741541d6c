//! What the engine says, as deciding sees it.
//!
//! Each value is taken from where it stands in the answer, and one that is missing or odd counts as empty: Docker and Podman
//! differ in both from version to version.
//!
//! Environment variables other than `SERVICE_*` hold passwords of other people: they are dropped here, on reading, and
//! never get further, not even into a template.

use std::time::Duration;

use quorate_etcd::http::Http;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    container::{Binding, Container, Health, Network, Port, State, short},
    layout::key::digest,
    template::{Answers, Template, TemplateError},
};

/// A text of an answer, or an empty one; `at` is its path, as in `/State/Status`.
pub(super) fn text<'a>(answer: &'a Value, at: &str) -> &'a str {
    answer.pointer(at).and_then(Value::as_str).unwrap_or_default()
}

fn flag(answer: &Value, at: &str) -> bool {
    answer.pointer(at).and_then(Value::as_bool).unwrap_or(false)
}

fn number(answer: &Value, at: &str) -> Option<i64> {
    answer.pointer(at).and_then(Value::as_i64)
}

fn list<'a>(answer: &'a Value, at: &str) -> impl Iterator<Item = &'a Value> {
    answer.pointer(at).and_then(Value::as_array).into_iter().flatten()
}

fn map<'a>(answer: &'a Value, at: &str) -> impl Iterator<Item = (&'a String, &'a Value)> {
    answer.pointer(at).and_then(Value::as_object).into_iter().flatten()
}

/// A container as the list shows it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "Summary")]
pub struct Listed {
    /// Its ID.
    pub id: String,
    /// A digest of all in the list that services follow from: the same means that there is nothing new to inspect.
    pub fingerprint: u64,
    /// Its addresses in its networks.
    pub addresses: Vec<String>,
}

/// What is read of an entry of the list. Lists are long, and most of them is labels.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Summary {
    id: String,
    names: Value,
    state: Value,
    status: Value,
    ports: Value,
    network_settings: Value,
}

impl From<Summary> for Listed {
    fn from(one: Summary) -> Self {
        // Engines give both in any order.
        let sorted = |all: &Value| {
            let mut all: Vec<String> = list(all, "").map(Value::to_string).collect();
            all.sort();
            all
        };
        // "Up 3 minutes (healthy)": the time passes, what stands in brackets is news.
        let health = text(&one.status, "").split_once('(').map(|(_, rest)| rest);
        let (names, ports, networks) = (sorted(&one.names), sorted(&one.ports), &one.network_settings);
        let fingerprint = digest(&format!("{names:?} {} {health:?} {ports:?} {networks}", one.state));
        let ips = map(networks, "/Networks")
            .flat_map(|(_, network)| [text(network, "/IPAddress"), text(network, "/GlobalIPv6Address")]);
        Self { id: one.id, fingerprint, addresses: ips.map(str::to_owned).collect() }
    }
}

/// What an event says: where to look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Heard {
    /// Something happened to this container.
    Container(String),
    /// Its process began.
    Began(String),
    /// It was sent this signal.
    Signal(String, i64),
}

/// The events that are subscribed to. Podman says `died` and `remove` for `die` and `destroy`.
pub(super) fn wanted_events() -> Value {
    json!({
        "type": ["container", "network"],
        "event": [
            "start", "restart", "die", "died", "stop", "kill", "oom", "pause", "unpause", "rename", "health_status",
            "update", "destroy", "remove", "connect", "disconnect",
        ],
    })
}

/// What an event says, if it says anything about a container.
pub(super) fn heard(event: &Value) -> Option<Heard> {
    let filled = |at: &str| Some(text(event, at)).filter(|text| !text.is_empty()).map(str::to_owned);
    if text(event, "/Type") == "network" {
        return filled("/Actor/Attributes/container").map(Heard::Container);
    }
    let id = filled("/Actor/ID")?;
    match text(event, "/Action") {
        "start" => Some(Heard::Began(id)),
        "kill" => Some(Heard::Signal(id, signal_number(text(event, "/Actor/Attributes/signal"))?)),
        _ => Some(Heard::Container(id)),
    }
}

/// Reads containers for one set of settings.
#[derive(Debug, Clone)]
pub(super) struct Reader {
    tags: Template,
    ip_label: Option<String>,
    /// For `httpGet` in tags.
    http: Http,
}

/// How many answers of other servers one rendering may need, and how long each may take: a container is not registered
/// before.
const MOST_ANSWERS: usize = 8;
const HTTP_GET_TIMEOUT: Duration = Duration::from_secs(2);

/// What an engine uses when the image does not say otherwise.
const SIGTERM: i64 = 15;
const STOP_TIMEOUT: i64 = 10;

impl Reader {
    pub(super) fn new(tags: Template, ip_label: Option<String>) -> Self {
        Self { tags, ip_label, http: Http::new() }
    }

    /// A container, cut down from what `docker inspect` says.
    pub(super) async fn container(&self, mut found: Value) -> Container {
        if let Some(env) = found.pointer_mut("/Config/Env").and_then(Value::as_array_mut) {
            env.retain(|entry| entry.as_str().is_some_and(|entry| entry.starts_with("SERVICE_")));
        }
        let wanted = |label: &str| {
            label.starts_with("SERVICE_")
                || label == "com.docker.compose.service"
                || self.ip_label.as_deref() == Some(label)
        };
        let labels = map(&found, "/Config/Labels").filter(|(label, _)| wanted(label));
        let owned = |at: &str| text(&found, at).to_owned();
        Container {
            id: owned("/Id"),
            name: text(&found, "/Name").trim_start_matches('/').to_owned(),
            image: owned("/Config/Image"),
            state: State {
                running: flag(&found, "/State/Running")
                    && !flag(&found, "/State/Restarting")
                    && !flag(&found, "/State/Dead"),
                paused: flag(&found, "/State/Paused"),
                health: match text(&found, "/State/Health/Status") {
                    "healthy" => Some(Health::Healthy),
                    "unhealthy" => Some(Health::Unhealthy),
                    "starting" => Some(Health::Starting),
                    _ => None,
                },
                exit_code: number(&found, "/State/ExitCode").unwrap_or(0),
                started_at: owned("/State/StartedAt"),
                stop_signal: signal_number(text(&found, "/Config/StopSignal")).unwrap_or(SIGTERM),
                stop_timeout: number(&found, "/Config/StopTimeout").unwrap_or(STOP_TIMEOUT),
            },
            env: list(&found, "/Config/Env").filter_map(Value::as_str).map(str::to_owned).collect(),
            labels: labels.map(|(label, value)| (label.clone(), text(value, "").to_owned())).collect(),
            exposed: map(&found, "/Config/ExposedPorts").map(|(port, _)| Port::parse(port)).collect(),
            ports: map(&found, "/NetworkSettings/Ports")
                .map(|(port, all)| (Port::parse(port), list(all, "").map(binding).collect()))
                .collect(),
            network_mode: owned("/HostConfig/NetworkMode"),
            networks: map(&found, "/NetworkSettings/Networks")
                .map(|(name, one)| (name.clone(), network(one)))
                .collect(),
            extra_tags: self.extra_tags(&found).await,
        }
    }

    /// The tags of `-tags` for a container. A template that does not fit this one costs its tags, not its service.
    async fn extra_tags(&self, found: &Value) -> String {
        self.rendered(found).await.unwrap_or_else(|error| {
            tracing::warn!("no tags of -tags for the container {}: {error}", short(text(found, "/Id")));
            String::new()
        })
    }

    async fn rendered(&self, found: &Value) -> Result<String, String> {
        let mut answers = Answers::new();
        loop {
            match self.tags.render(found, &answers) {
                Ok(tags) => return Ok(tags),
                Err(TemplateError::Needs(url)) if answers.len() < MOST_ANSWERS => {
                    let answer = self.ask(&url).await.map_err(|why| format!("httpGet {url}: {why}"))?;
                    answers.insert(url, answer);
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    async fn ask(&self, url: &str) -> Result<String, String> {
        let reply = self.http.get(url, HTTP_GET_TIMEOUT).await.map_err(|fault| fault.to_string())?;
        match reply.status {
            200..=299 => Ok(String::from_utf8_lossy(&reply.body).into_owned()),
            status => Err(format!("it answered with status {status}")),
        }
    }
}

fn binding(one: &Value) -> Binding {
    Binding { ip: text(one, "/HostIp").to_owned(), port: text(one, "/HostPort").to_owned() }
}

fn network(one: &Value) -> Network {
    Network {
        id: text(one, "/NetworkID").to_owned(),
        in_lan: None,
        ip: text(one, "/IPAddress").to_owned(),
        ip6: text(one, "/GlobalIPv6Address").to_owned(),
        gateway_priority: number(one, "/GwPriority").unwrap_or(0),
    }
}

/// The number of a signal that is given by number or by name.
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

//! A fake Docker engine on a Unix socket. It serves only the API calls that the registrator may use.

use std::{
    collections::BTreeMap,
    path::{Path as FilePath, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
};

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{Path, Request, State},
    http::{Method, StatusCode, Uri, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::get,
};
use futures::StreamExt;
use serde_json::{Value, json};
use tokio::{net::UnixListener, sync::mpsc, task::JoinHandle};

/// The number of failed health checks in a row that make a container unhealthy.
const HEALTH_RETRIES: u64 = 3;

type Chunk = Result<Bytes, std::io::Error>;

/// A fake Docker engine whose containers and events are controlled by the test.
#[derive(Clone)]
pub struct Engine {
    inner: Arc<Mutex<EngineState>>,
    path: PathBuf,
    serving: Arc<Mutex<Option<JoinHandle<()>>>>,
    /// While set, containers change state but no events are sent.
    pub silent: Arc<AtomicBool>,
}

#[derive(Default)]
struct EngineState {
    containers: BTreeMap<String, Value>,
    listeners: Vec<mpsc::UnboundedSender<Chunk>>,
    /// The number of requests, by kind.
    requests: BTreeMap<String, usize>,
    /// The containers that cannot be inspected, by ID.
    broken: BTreeMap<String, InspectFailure>,
    /// The requests that the registrator should not have sent.
    forbidden: Vec<String>,
    /// The component name in `/version`, or `None` for Docker.
    kind: Option<String>,
    /// The reply to `/version`, if the test sets all of it.
    version: Option<Value>,
    /// The replies to `/networks/ID`, by ID.
    networks: BTreeMap<String, Value>,
    /// The number of event streams that were opened.
    streams: usize,
    clock: u64,
}

/// The way in which inspecting a container fails.
#[derive(Debug, Clone, Copy)]
pub enum InspectFailure {
    /// The engine returns HTTP status 500.
    Fails,
    /// The engine never responds.
    Hangs,
    /// The engine returns Podman's error for a container that is being removed.
    Removing,
    /// The response is truncated in the middle of an environment variable.
    Truncated,
}

/// The configuration of a container.
#[derive(Debug, Clone)]
pub struct Run {
    pub id: String,
    pub name: String,
    pub image: String,
    pub env: Vec<String>,
    pub labels: Vec<(String, String)>,
    /// Each container port, such as `80/tcp`, with its host port.
    pub ports: Vec<(String, u16)>,
    pub network: (String, String),
    pub health: Option<String>,
}

impl Run {
    /// Returns a container with one published port and an ID derived from its name.
    pub fn new(name: &str, host_port: u16) -> Self {
        Self {
            id: id_of(name),
            name: name.into(),
            image: "web:1".into(),
            env: vec!["PATH=/bin".into(), "PASSWORD=hidden-word".into()],
            labels: Vec::new(),
            ports: vec![("80/tcp".into(), host_port)],
            network: ("bridge".into(), "172.17.0.2".into()),
            health: None,
        }
    }

    pub fn env(mut self, entry: &str) -> Self {
        self.env.push(entry.into());
        self
    }

    pub fn health(mut self, status: &str) -> Self {
        self.health = Some(status.into());
        self
    }

    pub fn label(mut self, key: &str, value: &str) -> Self {
        self.labels.push((key.into(), value.into()));
        self
    }
}

/// Derives a container ID of 64 hexadecimal digits from a name.
pub fn id_of(name: &str) -> String {
    let hash = quorate_registrator::layout::key::digest(name);
    format!("{hash:016x}").repeat(4)
}

impl Engine {
    /// Starts an engine without containers, with its socket in the given directory.
    pub fn start(dir: &FilePath) -> Self {
        let engine = Self {
            inner: Arc::default(),
            path: dir.join("docker.sock"),
            serving: Arc::default(),
            silent: Arc::default(),
        };
        engine.serve();
        engine
    }

    pub fn host(&self) -> String {
        format!("unix://{}", self.path.display())
    }

    fn lock(&self) -> MutexGuard<'_, EngineState> {
        self.inner.lock().unwrap()
    }

    /// Sets the engine name that `/version` reports.
    pub fn set_kind(&self, kind: &str) {
        self.lock().kind = Some(kind.to_owned());
    }

    /// Sets the whole reply to `/version`.
    pub fn set_version(&self, reply: Value) {
        self.lock().version = Some(reply);
    }

    /// Sets the reply to `/networks/ID`.
    pub fn put_network(&self, id: &str, network: Value) {
        self.lock().networks.insert(id.to_owned(), network);
    }

    /// Creates the socket and starts serving. Also restarts the engine after [`Self::stop`].
    pub fn serve(&self) {
        let _ = std::fs::remove_file(&self.path);
        let listener = UnixListener::bind(&self.path).unwrap();

        let router = Router::new()
            .route("/version", get(version))
            .route("/events", get(events))
            .route("/containers/json", get(list))
            .route("/containers/{id}/json", get(inspect))
            .route("/networks/{id}", get(network))
            .fallback(forbidden)
            .with_state(self.clone());

        let task = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        *self.serving.lock().unwrap() = Some(task);
    }

    /// Stops serving and closes all event streams, as when the daemon exits.
    pub fn stop(&self) {
        if let Some(task) = self.serving.lock().unwrap().take() {
            task.abort();
        }
        let _ = std::fs::remove_file(&self.path);
        self.close_streams();
    }

    /// Closes all event streams cleanly.
    pub fn close_streams(&self) {
        self.lock().listeners.clear();
    }

    /// Aborts all event streams with an error.
    pub fn abort_streams(&self) {
        for listener in self.lock().listeners.drain(..) {
            let _ = listener.send(Err(std::io::Error::other("reset")));
        }
    }

    pub fn streams(&self) -> usize {
        self.lock().streams
    }

    pub fn forbidden(&self) -> Vec<String> {
        self.lock().forbidden.clone()
    }

    pub fn requests(&self) -> BTreeMap<String, usize> {
        self.lock().requests.clone()
    }

    /// Waits for this many further full syncs.
    pub async fn wait_for_lists(&self, count: usize) {
        let before = self.requests()["list"];
        super::eventually("more full syncs", async || self.requests()["list"] >= before + count).await;
    }

    /// Sends an event to all subscribers.
    pub fn event(&self, kind: &str, action: &str, id: &str, attributes: Value) {
        if self.silent.load(Ordering::Relaxed) {
            return;
        }

        let line = json!({"Type": kind, "Action": action, "Actor": {"ID": id, "Attributes": attributes}, "scope": "local",
            "time": 1, "timeNano": 1});
        let line = Bytes::from(format!("{line}\n"));
        self.lock().listeners.retain(|listener| listener.send(Ok(line.clone())).is_ok());
    }

    fn container_event(&self, action: &str, id: &str, more: &[(&str, &str)]) {
        let mut attributes = json!({"image": "web:1", "name": "x"});
        for (key, value) in more {
            attributes[*key] = json!(value);
        }
        self.event("container", action, id, attributes);
    }

    /// Adds a running container, then sends its `start` event.
    pub fn run(&self, run: &Run) {
        self.put(run);
        self.container_event("start", &run.id, &[]);
    }

    /// Adds a running container without sending an event.
    pub fn put(&self, run: &Run) {
        let mut inner = self.lock();
        inner.clock += 1;
        let started = format!(
            "2026-11-22T{:02}:{:02}:{:02}.{:09}Z",
            inner.clock / 3600 % 24,
            inner.clock / 60 % 60,
            inner.clock % 60,
            // No two engines start a container at the same time.
            quorate_registrator::layout::key::digest(&self.host()) % 1_000_000_000
        );

        let mut ports = json!({});
        let mut exposed = json!({});
        for (port, host_port) in &run.ports {
            ports[port] = json!([{"HostIp": "0.0.0.0", "HostPort": host_port.to_string()}]);
            exposed[port] = json!({});
        }

        let mut labels = json!({});
        for (key, value) in &run.labels {
            labels[key] = json!(value);
        }

        let mut state = json!({"Status": "running", "Running": true, "Paused": false, "Restarting": false,
            "Dead": false, "Pid": 1, "ExitCode": 0, "StartedAt": started});
        if let Some(health) = &run.health {
            let failures = if health == "unhealthy" { HEALTH_RETRIES } else { 0 };
            state["Health"] = json!({"Status": health, "FailingStreak": failures, "Log": []});
        }

        let (network, ip) = &run.network;
        let mut networks = json!({});
        networks[network] = json!({"IPAddress": ip, "NetworkID": network});
        let mode = if network == "bridge" { "default" } else { network };

        let container = json!({
            "Id": run.id, "Name": format!("/{}", run.name), "Image": "sha256:abc", "Created": "2026-11-22T00:00:00Z",
            "State": state,
            "HostConfig": {"NetworkMode": mode, "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0}},
            "Config": {"Hostname": run.id[..12], "Image": run.image, "Env": run.env, "Labels": labels, "ExposedPorts": exposed},
            "NetworkSettings": {"Ports": ports, "Networks": networks},
        });
        inner.containers.insert(run.id.clone(), container);
    }

    /// Modifies a container without sending an event.
    pub fn change(&self, id: &str, change: impl FnOnce(&mut Value)) {
        if let Some(container) = self.lock().containers.get_mut(id) {
            change(container);
        }
    }

    /// Makes inspections of a container fail, or succeed again if `failure` is `None`.
    pub fn fail_inspect(&self, id: &str, failure: Option<InspectFailure>) {
        let mut inner = self.lock();
        match failure {
            Some(failure) => inner.broken.insert(id.to_owned(), failure),
            None => inner.broken.remove(id),
        };
    }

    fn exit(&self, id: &str, code: i64) {
        self.change(id, |container| {
            container["State"]["Running"] = json!(false);
            container["State"]["Status"] = json!("exited");
            container["State"]["ExitCode"] = json!(code);
            container["NetworkSettings"]["Ports"] = json!({});
        });
    }

    /// Marks a container as exited, then sends its `die` event.
    pub fn die(&self, id: &str, code: i64) {
        self.exit(id, code);
        self.container_event("die", id, &[("exitCode", &code.to_string())]);
    }

    /// Simulates `docker stop`.
    pub fn stop_container(&self, id: &str) {
        self.container_event("kill", id, &[("signal", "15")]);
        self.die(id, 0);
        self.container_event("stop", id, &[]);
    }

    /// Pauses or unpauses a container. Like Docker, reports a paused container as unhealthy until a check passes.
    pub fn set_paused(&self, id: &str, is_paused: bool) {
        self.change(id, |container| {
            let state = &mut container["State"];
            state["Paused"] = json!(is_paused);
            state["Status"] = json!(if is_paused { "paused" } else { "running" });
            if is_paused && state.get("Health").is_some() {
                state["Health"]["Status"] = json!("unhealthy");
            }
        });
        self.container_event(if is_paused { "pause" } else { "unpause" }, id, &[]);
    }

    /// Records one health check. Like Docker, sends an event only if the status changes.
    pub fn check_health(&self, id: &str, has_passed: bool) {
        let mut new_status = None;
        self.change(id, |container| {
            let check = json!({"Start": container["State"]["StartedAt"], "ExitCode": i32::from(!has_passed)});
            let health = &mut container["State"]["Health"];
            health["Log"].as_array_mut().unwrap().push(check);

            let failures = if has_passed {
                0
            } else {
                health["FailingStreak"].as_u64().unwrap() + 1
            };
            health["FailingStreak"] = json!(failures);

            let status = if has_passed { "healthy" } else { "unhealthy" };
            let is_result = has_passed || failures >= HEALTH_RETRIES;
            if is_result && health["Status"] != status {
                health["Status"] = json!(status);
                new_status = Some(status);
            }
        });

        if let Some(status) = new_status {
            self.container_event(&format!("health_status: {status}"), id, &[]);
        }
    }

    /// Removes a container without sending an event.
    pub fn remove_silently(&self, id: &str) {
        self.lock().containers.remove(id);
    }

    /// Sends a container event without changing the container.
    pub fn emit(&self, action: &str, id: &str, more: &[(&str, &str)]) {
        self.container_event(action, id, more);
    }
}

/// A JSON response body.
struct Json(Value);

impl IntoResponse for Json {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, "application/json")], self.0.to_string()).into_response()
    }
}

fn count(engine: &Engine, kind: &str) {
    *engine.lock().requests.entry(kind.to_owned()).or_default() += 1;
}

async fn version(State(engine): State<Engine>) -> Json {
    count(&engine, "version");
    if let Some(reply) = engine.lock().version.clone() {
        return Json(reply);
    }

    let kind = engine.lock().kind.clone().unwrap_or_default();
    Json(json!({
        "Components": [{"Name": kind, "Version": "29.3.1"}], "Version": "29.3.1", "ApiVersion": "1.52", "MinAPIVersion": "1.44",
        "Os": "linux", "Arch": "amd64",
    }))
}

async fn events(State(engine): State<Engine>, uri: Uri) -> Response {
    count(&engine, "events");
    assert!(uri.query().unwrap_or_default().contains("filters"), "the events request has no filter");

    let (sender, receiver) = mpsc::unbounded_channel();
    let mut inner = engine.lock();
    inner.streams += 1;
    inner.listeners.push(sender);
    drop(inner);

    let stream = futures::stream::unfold(receiver, |mut receiver| async {
        receiver.recv().await.map(|chunk| (chunk, receiver))
    });
    Body::from_stream(stream.boxed()).into_response()
}

/// Lists the running containers. Like Podman, omits paused containers unless the request asks for them.
async fn list(State(engine): State<Engine>, uri: Uri) -> Json {
    count(&engine, "list");

    let inner = engine.lock();
    let includes_paused = uri.query().unwrap_or_default().contains("paused");
    let containers = inner.containers.values().filter(|container| {
        let is_running = container["State"]["Running"] == json!(true);
        let is_paused = container["State"]["Paused"] == json!(true);
        is_running && (!is_paused || includes_paused)
    });

    Json(containers.map(summary).collect())
}

/// Converts an inspected container into its entry in the list.
fn summary(item: &Value) -> Value {
    let ports = item["NetworkSettings"]["Ports"].as_object().unwrap();
    let ports: Vec<Value> = ports.iter().map(|(port, bindings)| port_summary(port, bindings)).collect();
    let health = item["State"]["Health"]["Status"].as_str().map(|health| format!(" ({health})"));

    json!({
        "Id": item["Id"],
        "Names": [item["Name"]],
        "Image": item["Config"]["Image"],
        "ImageID": "sha256:abc",
        "Command": "/web",
        "Created": 1,
        "Labels": item["Config"]["Labels"],
        "State": item["State"]["Status"],
        "Status": format!("Up 3 minutes{}", health.unwrap_or_default()),
        "Ports": ports,
        "HostConfig": {"NetworkMode": item["HostConfig"]["NetworkMode"]},
        "NetworkSettings": {"Networks": item["NetworkSettings"]["Networks"]},
        "Mounts": [],
    })
}

fn port_summary(port: &str, bindings: &Value) -> Value {
    let (number, protocol) = port.split_once('/').unwrap();
    let private: u16 = number.parse().unwrap();
    let public = bindings[0]["HostPort"].as_str().and_then(|port| port.parse::<u16>().ok());
    json!({"IP": "0.0.0.0", "PrivatePort": private, "PublicPort": public, "Type": protocol})
}

async fn inspect(State(engine): State<Engine>, Path(id): Path<String>) -> Response {
    count(&engine, "inspect");

    let failure = engine.lock().broken.get(&id).copied();
    match failure {
        None => {}
        Some(InspectFailure::Hangs) => return std::future::pending().await,
        Some(InspectFailure::Fails) => {
            count(&engine, "failed inspect");
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        }
        Some(InspectFailure::Removing) => {
            let message =
                json!({"message": format!("container {id} does not exist in database: no such container")});
            return (StatusCode::INTERNAL_SERVER_ERROR, Json(message)).into_response();
        }
        Some(InspectFailure::Truncated) => return r#"{"Config": {"Env": ["A=hidden-word"#.into_response(),
    }

    match engine.lock().containers.get(&id) {
        Some(container) => Json(container.clone()).into_response(),
        None => (StatusCode::NOT_FOUND, Json(json!({"message": format!("No such container: {id}")})))
            .into_response(),
    }
}

/// Returns a network that the test has set, or else one whose driver name is the same as its ID.
async fn network(State(engine): State<Engine>, Path(id): Path<String>) -> Json {
    let network = engine.lock().networks.get(&id).cloned();
    Json(network.unwrap_or_else(|| json!({"Id": id, "Driver": id})))
}

async fn forbidden(State(engine): State<Engine>, request: Request) -> StatusCode {
    if request.method() == Method::GET && request.uri().path() == "/_ping" {
        return StatusCode::OK;
    }

    let description = format!("{} {}", request.method(), request.uri().path());
    engine.lock().forbidden.push(description);
    StatusCode::FORBIDDEN
}

//! The client of the container engine: Docker, or Podman through its Docker-compatible API.
//!
//! The registrator sends only `GET` requests: `/version`, `/events`, `/containers/json`, `/containers/ID/json` and
//! `/networks/ID`. A socket proxy may refuse the last one. The paths carry no API version, because no single version is
//! accepted by both Docker 20 and Docker 29.

mod normalize;
mod read;
mod socket;
mod tags;
mod transport;

use std::{
    collections::{BTreeMap, HashMap},
    fmt, fs,
    os::unix::fs::MetadataExt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bollard::{
    Docker,
    errors::Error,
    models::EventMessage,
    query_parameters::{EventsOptionsBuilder, ListContainersOptionsBuilder},
};
use futures::{StreamExt, stream::BoxStream};
use hyper::StatusCode;
use parking_lot::Mutex;
use quorate_etcd::chain;
use tokio::time::timeout;

use super::{
    container::{Container, short, shown},
    template::Template,
};
use crate::cli::DockerAccess;
pub use read::{Heard, Listed};
use tags::Tags;

/// A client of the container engine.
#[derive(Debug, Clone)]
pub struct Engine {
    connection: socket::Connection,
    tags: Tags,
    /// The label of `-useIpFromLabel`.
    ip_label: Option<String>,
    /// Whether each network, by ID, is part of the LAN.
    in_lan: Arc<Mutex<BTreeMap<String, bool>>>,
}

/// Why the engine gave no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// No socket is there.
    #[error("there is no Docker socket: none of {0} exists; mount one there, or set DOCKER_HOST")]
    NoSocket(String),
    /// The socket was mounted into this container, and deleted where it came from.
    #[error(
        "the Docker socket {0} is not the engine's any more, which makes it anew outside of this container: start the \
         container again, or mount the socket's folder instead"
    )]
    OldSocket(String),
    /// `DOCKER_HOST` is no address.
    #[error("DOCKER_HOST {0:?} is no unix://, tcp:// or http:// address")]
    Host(String),
    /// TLS was asked for, and can't be spoken.
    #[error("cannot speak TLS to the Docker engine: {0}")]
    Certificates(String),
    /// The engine can't be asked, or said no.
    #[error("the Docker engine at {engine} does not answer: cannot {question}: {why}")]
    Failed {
        /// What was asked.
        question: String,
        /// Where.
        engine: String,
        /// What it said.
        why: String,
    },
}

/// How long the engine may take for an answer. One that is starting hundreds of containers takes several seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the engine may take to inspect a container: those that changed meanwhile wait for it.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// What is said of an answer that only somebody else would give.
const NO_ENGINE: &str = "whoever answers there is no Docker engine, or lets nobody ask it";

impl Engine {
    /// Prepares a connection; nothing is asked yet.
    ///
    /// # Errors
    /// When there is no socket, `DOCKER_HOST` is no address, or a certificate can't be used.
    pub fn new(access: &DockerAccess, tags: Template, ip_label: Option<String>) -> Result<Self, EngineError> {
        Ok(Self {
            connection: socket::find(access)?,
            tags: Tags::new(tags),
            ip_label,
            in_lan: Arc::default(),
        })
    }

    /// What kind of engine it is, and its version, as it says itself.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn version(&self) -> Result<(String, String), EngineError> {
        let action = "ask the version";
        let client = self.connection.client(normalize::version);
        let version = self.call(action, ANSWER_TIMEOUT, async { client?.version().await }).await?;
        let version = version.ok_or_else(|| self.failed(action, NO_ENGINE.into()))?;
        // Podman gives its own name there.
        let kind = version.components.into_iter().flatten().next().map(|component| component.name);
        let kind = kind.filter(|name| !["", "Engine"].contains(&name.as_str()));
        Ok((kind.unwrap_or_else(|| "Docker Engine".to_owned()), version.version.unwrap_or_default()))
    }

    /// The containers that run, also those that are paused: Podman leaves them out unless it is asked for them.
    ///
    /// # Errors
    /// When the engine does not answer.
    pub async fn list(&self) -> Result<Vec<Listed>, EngineError> {
        let action = "list the containers";
        let filters = HashMap::from([("status", vec!["running", "paused"])]);
        let options = ListContainersOptionsBuilder::new().filters(&filters).build();
        let client = self.connection.client(normalize::list);
        let all = self.call(action, ANSWER_TIMEOUT, async { client?.list_containers(Some(options)).await });
        let all = all.await?.ok_or_else(|| self.failed(action, NO_ENGINE.into()))?;
        Ok(all.into_iter().map(Listed::from).collect())
    }

    /// A container as it is now; nothing when there is none of this ID.
    ///
    /// # Errors
    /// When the engine does not answer.
    pub async fn inspect(&self, id: &str) -> Result<Option<Container>, EngineError> {
        // Templates may name any field of the reply, including those that bollard's model lacks.
        let document = Arc::new(OnceLock::new());
        let (slot, ip_label) = (Arc::clone(&document), self.ip_label.clone());
        let client = self.connection.client(move |reply| {
            let reply = normalize::without_environment(reply)?;
            let is_read = |label: &str| read::is_service_label(label) || ip_label.as_deref() == Some(label);
            Ok(normalize::container(slot.get_or_init(|| reply), is_read))
        });
        let action = format!("inspect the container {}", short(id));
        let found =
            self.call(&action, INSPECTION_TIMEOUT, async { client?.inspect_container(id, None).await });
        let (Some(found), Some(document)) = (found.await?, document.get()) else { return Ok(None) };
        let mut container = read::container(found);
        container.extra_tags = self.tags.of(&container.id, document).await;
        if container.has_unpublished_ports() {
            for network in container.networks.values_mut() {
                network.in_lan = self.is_in_lan(&network.id).await;
            }
        }
        Ok(Some(container))
    }

    /// Whether a network is a part of the LAN; nothing if the engine does not say.
    async fn is_in_lan(&self, id: &str) -> Option<bool> {
        if let Some(known) = self.in_lan.lock().get(id) {
            return Some(*known);
        }
        let client = self.connection.client(normalize::network);
        let inspect = async { client?.inspect_network(id, None).await };
        let network = self.call("inspect a network", INSPECTION_TIMEOUT, inspect).await.ok()??;
        let in_lan = matches!(network.driver.as_deref(), Some("macvlan" | "ipvlan"));
        self.in_lan.lock().insert(id.to_owned(), in_lan);
        Some(in_lan)
    }

    /// What happens from now on; it is subscribed to when the first event is waited for.
    pub fn events(&self) -> Events {
        Events { engine: self.clone(), stream: Mutex::default() }
    }

    /// Awaits a call with a deadline. Returns `None` if the requested object does not exist.
    async fn call<T>(
        &self,
        action: &str,
        deadline: Duration,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, EngineError> {
        match timeout(deadline, call).await {
            Ok(Ok(reply)) => Ok(Some(reply)),
            Ok(Err(error)) if is_missing(&error) => Ok(None),
            Ok(Err(error)) => Err(self.failed(action, describe(&error))),
            Err(_) => Err(self.failed(action, format!("no answer within {} s", deadline.as_secs()))),
        }
    }

    fn failed(&self, action: &str, why: String) -> EngineError {
        // A file that was mounted and has no name any more was deleted where it came from.
        if let Some(socket) = &self.connection.socket
            && fs::metadata(socket).is_ok_and(|file| file.nlink() == 0)
        {
            return EngineError::OldSocket(socket.display().to_string());
        }
        EngineError::Failed { question: action.to_owned(), engine: self.connection.host.clone(), why }
    }
}

/// The engine's event stream.
pub struct Events {
    engine: Engine,
    /// `None` until the first event is awaited. The mutex only keeps this type `Sync`.
    stream: Mutex<Option<BoxStream<'static, Result<EventMessage, Error>>>>,
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("engine", &self.engine).finish_non_exhaustive()
    }
}

impl Events {
    /// The next event that concerns a container, or `None` once the stream has ended.
    ///
    /// # Errors
    /// If the subscription fails or the stream breaks.
    pub async fn next(&mut self) -> Result<Option<Heard>, EngineError> {
        self.read().await.map_err(|error| self.engine.failed("read the events", describe(&error)))
    }

    async fn read(&mut self) -> Result<Option<Heard>, Error> {
        let stream = match self.stream.get_mut() {
            Some(stream) => stream,
            unset => unset.insert(subscribe(&self.engine.connection.streaming_client()?)),
        };
        while let Some(event) = stream.next().await {
            if let Some(heard) = read::heard(event?) {
                return Ok(Some(heard));
            }
        }
        Ok(None)
    }
}

fn subscribe(client: &Docker) -> BoxStream<'static, Result<EventMessage, Error>> {
    client.events(Some(EventsOptionsBuilder::new().filters(&read::event_filters()).build())).boxed()
}

/// Podman answers with status 500 instead of 404 while it removes a container.
fn is_missing(error: &Error) -> bool {
    matches!(error, Error::DockerResponseServerError { status_code, message }
        if *status_code == StatusCode::NOT_FOUND || message.ends_with("no such container"))
}

/// The cause of a failed call. A parser's own message is left out, because it may quote a password.
fn describe(error: &Error) -> String {
    let unreadable = |column: usize| format!("what it says can't be read, near byte {column}");
    match error {
        Error::JsonDataError { column, .. } => unreadable(*column),
        Error::JsonSerdeError { err } => unreadable(err.column()),
        // A socket proxy may send a whole web page.
        Error::DockerResponseServerError { status_code, message } if message.contains('\n') => {
            format!("it answered with status {status_code} {}", shown(message))
        }
        Error::DockerResponseServerError { status_code, message } => {
            format!("it answered with status {status_code} {message}").trim_end().to_owned()
        }
        other => chain(other),
    }
}

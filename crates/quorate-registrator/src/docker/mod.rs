//! The client of the container engine: Docker, or Podman through its Docker-compatible API.
//!
//! The registrator sends only `GET` requests: `/version`, `/events`, `/containers/json`,
//! `/containers/ID/json` and `/networks/ID`. A socket proxy may deny the last request. The paths carry no API
//! version, because no single version is accepted by both Docker 20 and Docker 29.

mod flavor;
mod health;
mod legacy;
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
    container::{Container, quoted, short},
    family::Family,
    layout::address_in,
    namespace,
    template::Template,
};
use crate::cli::DockerAccess;
use flavor::Flavor;
pub(crate) use read::ContainerEvent;
pub(crate) use read::ListedContainer;
use tags::Tags;

/// A client of the container engine.
#[derive(Debug, Clone)]
pub(crate) struct Engine {
    connection: socket::Connection,
    tags: Tags,
    /// The label of `-useIpFromLabel`.
    ip_label: Option<String>,
    /// The inspected networks, by ID. A network's driver and options never change.
    networks: Arc<Mutex<BTreeMap<String, NetworkKind>>>,
    /// What the last reply to `/version` revealed.
    flavor: Arc<Mutex<Flavor>>,
}

/// The properties of a network that determine where its containers are reachable.
#[derive(Debug, Clone)]
struct NetworkKind {
    in_lan: bool,
    /// The families whose gateway mode is `routed`.
    routed: Vec<Family>,
}

/// An error communicating with the container engine.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EngineError {
    /// None of the default sockets exists.
    #[error(
        "cannot find a Docker socket (tried {0}); start Docker, and run the registrator with \
         -v /var/run:/var/run:ro, or with -v SOCKET:/tmp/docker.sock for Docker Desktop, rootless Docker and \
         Podman; outside a container, set DOCKER_HOST"
    )]
    NoSocket(String),
    /// The socket is bind-mounted into this container and was deleted on the host.
    #[error(
        "the Docker socket {0} is stale because it was deleted or recreated on the host; restart this \
         container, or mount the socket's directory instead"
    )]
    OldSocket(String),
    /// `DOCKER_HOST` has an unsupported scheme.
    #[error("invalid DOCKER_HOST {0:?}: use a unix://, tcp://, http:// or https:// address")]
    Host(String),
    /// The TLS certificates cannot be loaded.
    #[error("cannot set up TLS for Docker: {0}")]
    Certificates(String),
    /// A request failed or was rejected.
    #[error("cannot {question} (Docker at {engine}): {reason}")]
    Failed {
        /// The failed action, worded to follow "cannot".
        question: String,
        /// The address of the container engine.
        engine: String,
        /// The cause.
        reason: String,
    },
}

/// The request timeout. Docker takes several seconds to respond while it starts hundreds of containers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout of an inspection. It is short because it delays every container that changes in the meantime.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The cause that is reported when an endpoint that every container engine has is not found.
const NO_ENGINE: &str = "not found; the server is not a Docker API, or a proxy blocks the request";

impl Engine {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// Returns an error if no socket exists, `DOCKER_HOST` is invalid, or a certificate cannot be loaded.
    pub(crate) fn new(
        access: &DockerAccess,
        tags: Template,
        ip_label: Option<String>,
    ) -> Result<Self, EngineError> {
        Ok(Self {
            connection: socket::find(access)?,
            tags: Tags::new(tags),
            ip_label,
            networks: Arc::default(),
            flavor: Arc::default(),
        })
    }

    /// Returns the host name or address of the container engine, unless it is reached through a Unix socket.
    pub(crate) fn tcp_host(&self) -> Option<String> {
        match self.connection.socket {
            Some(_) => None,
            None => address_in(&self.connection.base),
        }
    }

    /// Returns the product name and the version of the container engine.
    ///
    /// # Errors
    /// Returns an error if the request fails.
    pub(crate) async fn version(&self) -> Result<(String, String), EngineError> {
        let action = "get the version";
        let flavor = Arc::clone(&self.flavor);
        let is_inside = namespace::is_rootless();
        let client = self.connection.client(move |reply| {
            *flavor.lock() = Flavor::from_version(&serde_json::from_slice(reply)?, is_inside);
            normalize::version(reply)
        });

        let version = self.call(action, REQUEST_TIMEOUT, async { client?.version().await }).await?;
        let version = version.ok_or_else(|| self.failed(action, NO_ENGINE.into()))?;

        // Podman reports its own name as the first component.
        let product = match version.components.into_iter().flatten().next() {
            Some(component) if !matches!(component.name.as_str(), "" | "Engine") => component.name,
            _ => "Docker Engine".to_owned(),
        };
        Ok((product, version.version.unwrap_or_default()))
    }

    /// Lists the running and paused containers. Podman omits paused containers unless the filter names them.
    ///
    /// # Errors
    /// Returns an error if the request fails.
    pub(crate) async fn list(&self) -> Result<Vec<ListedContainer>, EngineError> {
        let action = "list the containers";
        let filters = HashMap::from([("status", vec!["running", "paused"])]);
        let options = ListContainersOptionsBuilder::new().filters(&filters).build();
        let client = self.connection.client(normalize::list);

        let list = async { client?.list_containers(Some(options)).await };
        let Some(summaries) = self.call(action, REQUEST_TIMEOUT, list).await? else {
            return Err(self.failed(action, NO_ENGINE.into()));
        };

        Ok(summaries.into_iter().map(ListedContainer::from).collect())
    }

    /// Inspects a container. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the request fails.
    pub(crate) async fn inspect(&self, id: &str) -> Result<Option<Container>, EngineError> {
        // Templates may name any field of the reply, including those that bollard's model lacks.
        let document = Arc::new(OnceLock::new());
        let slot = Arc::clone(&document);
        let ip_label = self.ip_label.clone();
        let client = self.connection.client(move |reply| {
            let mut reply = normalize::without_environment(reply)?;
            legacy::restore(&mut reply);
            let reply = slot.get_or_init(|| reply);
            Ok(normalize::container(reply, |label| {
                read::is_service_label(label) || ip_label.as_deref() == Some(label)
            }))
        });

        let action = format!("inspect the container {}", short(id));
        let inspect = async { client?.inspect_container(id, None).await };
        let response = self.call(&action, INSPECTION_TIMEOUT, inspect).await?;
        let (Some(response), Some(document)) = (response, document.get()) else {
            return Ok(None);
        };

        let mut container = read::container(response);
        health::read(&mut container.state, document);
        container.extra_tags = self.tags.render(&container.id, document).await;

        if container.uses_host_network() && self.flavor().is_rootless_docker(document) {
            // A Docker upgrade may have changed the host network. On failure, the last reply still applies.
            let _ = timeout(INSPECTION_TIMEOUT, self.version()).await;
        }
        self.flavor().correct(&mut container, document);

        if container.has_unpublished_ports() && !container.uses_host_network() {
            for network in container.networks.values_mut() {
                network.in_lan = self.network(&network.id).await.map(|kind| kind.in_lan);
            }
        }
        self.resolve_routed_bindings(&mut container).await;

        Ok(Some(container))
    }

    /// Returns whether a container exists and is running.
    pub(crate) async fn is_running(&self, id: &str) -> Result<bool, EngineError> {
        let client = self
            .connection
            .client(|reply| Ok(normalize::container(&normalize::without_environment(reply)?, |_| false)));

        let inspect = async { client?.inspect_container(id, None).await };
        let response = self
            .call("inspect a registrator's container", INSPECTION_TIMEOUT, inspect)
            .await?;

        Ok(response.and_then(|container| container.state?.running) == Some(true))
    }

    fn flavor(&self) -> Flavor {
        *self.flavor.lock()
    }

    /// Sets each routed binding to the container's address in a routed network. Docker reports only the
    /// family.
    async fn resolve_routed_bindings(&self, container: &mut Container) {
        let mut bindings: Vec<_> = container
            .ports
            .values_mut()
            .flatten()
            .filter(|binding| binding.is_routed())
            .collect();
        if bindings.is_empty() {
            return;
        }

        let mut addresses = Vec::new();
        for network in container.networks.values() {
            let routed = self.network(&network.id).await.map(|kind| kind.routed).unwrap_or_default();
            addresses.extend(routed.into_iter().filter_map(|family| network.address(family)));
        }

        for binding in &mut bindings {
            if let Some(ip) = addresses
                .iter()
                .find(|ip| Family::from_address(ip) == Family::from_address(&binding.ip))
            {
                binding.ip = (*ip).to_owned();
            }
        }
    }

    /// Inspects a network. Returns `None` if that fails.
    async fn network(&self, id: &str) -> Option<NetworkKind> {
        if let Some(known) = self.networks.lock().get(id) {
            return Some(known.clone());
        }

        let client = self.connection.client(normalize::network);
        let inspect = async { client?.inspect_network(id, None).await };
        let network = self.call("inspect a network", INSPECTION_TIMEOUT, inspect).await.ok()??;

        let kind = NetworkKind {
            in_lan: matches!(network.driver.as_deref(), Some("macvlan" | "ipvlan")),
            routed: routed_families(&network.options.unwrap_or_default()),
        };

        self.networks.lock().insert(id.to_owned(), kind.clone());
        Some(kind)
    }

    /// Returns the event stream. The subscription starts when the first event is awaited.
    pub(crate) fn events(&self) -> Events {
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
            Err(_) => Err(self.failed(action, format!("no response within {} s", deadline.as_secs()))),
        }
    }

    fn failed(&self, action: &str, reason: String) -> EngineError {
        // A bind-mounted file with no links left was deleted on the host.
        if let Some(socket) = &self.connection.socket
            && fs::metadata(socket).is_ok_and(|file| file.nlink() == 0)
        {
            return EngineError::OldSocket(socket.display().to_string());
        }

        EngineError::Failed { question: action.to_owned(), engine: self.connection.host.clone(), reason }
    }
}

/// Returns the families whose gateway mode is `routed` in the options of a network.
fn routed_families(options: &HashMap<String, String>) -> Vec<Family> {
    let mut families = Vec::new();
    for (family, name) in [(Family::V4, "ipv4"), (Family::V6, "ipv6")] {
        let mode = options.get(&format!("{}{name}", normalize::GATEWAY_MODE));
        if mode.is_some_and(|mode| mode == "routed") {
            families.push(family);
        }
    }
    families
}

/// The container engine's event stream.
pub(crate) struct Events {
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
    /// Returns the next event that concerns a container, or `None` once the stream has ended.
    ///
    /// # Errors
    /// Returns an error if the subscription fails or the stream breaks.
    pub(crate) async fn receive(&mut self) -> Result<Option<ContainerEvent>, EngineError> {
        self.read()
            .await
            .map_err(|error| self.engine.failed("read the events", describe(&error)))
    }

    async fn read(&mut self) -> Result<Option<ContainerEvent>, Error> {
        let stream = match self.stream.get_mut() {
            Some(stream) => stream,
            unset => unset.insert(subscribe(&self.engine.connection.streaming_client()?)),
        };

        while let Some(event) = stream.next().await {
            if let Some(container_event) = read::container_event(event?) {
                return Ok(Some(container_event));
            }
        }
        Ok(None)
    }
}

fn subscribe(client: &Docker) -> BoxStream<'static, Result<EventMessage, Error>> {
    client
        .events(Some(EventsOptionsBuilder::new().filters(&read::event_filters()).build()))
        .boxed()
}

/// Returns whether an error means "not found". Podman responds with status 500 instead of 404 while it
/// removes a container.
fn is_missing(error: &Error) -> bool {
    matches!(error, Error::DockerResponseServerError { status_code, message }
        if *status_code == StatusCode::NOT_FOUND || message.ends_with("no such container"))
}

/// Describes the cause of a failed call. Omits the JSON parser's message, which may quote a password.
fn describe(error: &Error) -> String {
    let unreadable = |column: usize| format!("cannot parse the response near byte {column}");
    match error {
        Error::JsonDataError { column, .. } => unreadable(*column),
        Error::JsonSerdeError { err } => unreadable(err.column()),
        // A socket proxy may send a whole web page.
        Error::DockerResponseServerError { status_code, message } if message.contains('\n') => {
            format!("HTTP status {status_code} {}", quoted(message))
        }
        Error::DockerResponseServerError { status_code, message } => {
            format!("HTTP status {status_code} {message}").trim_end().to_owned()
        }
        other => chain(other),
    }
}

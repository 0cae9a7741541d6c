//! The released forms of items that have changed.

use crate::{
    cli::{self, Invocation, Options, Refusal, Settings},
    container::{Container, Owner},
    docker::{ContainerEvent, EngineError, Events},
    etcd::{CallError, writer::Writer},
    ignored::Ignored,
    rules::{Host, Rules},
    run::RunError,
    service::{self, Services},
    tracked_containers::{DesiredKeys, TrackedContainers},
};

/// The action that the command line requests.
#[derive(Debug)]
pub enum Asked {
    /// Print the version.
    Version,
    /// Run the registrator.
    Run(Box<Settings>),
}

/// Parses the arguments that follow the binary's name.
///
/// # Errors
/// Returns the exit code and the text to print for `-help` or an invalid command line.
pub fn parse(arguments: &[String], environment: &dyn Fn(&str) -> Option<String>) -> Result<Asked, Refusal> {
    match cli::parse(arguments, environment)? {
        Invocation::Version => Ok(Asked::Version),
        Invocation::Run(_, Options { published_only: true, .. }) => {
            Err(Refusal { code: 2, message: "only quorate-registrator supports -published-only".into() })
        }
        Invocation::Run(_, Options { compose_project: Some(_), .. }) => {
            Err(Refusal { code: 2, message: "only quorate-registrator supports -compose-project".into() })
        }
        Invocation::Run(settings, _) => Ok(Asked::Run(settings)),
    }
}

/// Runs the registrator until `stop` resolves. Uses only the configured etcd endpoints.
///
/// # Errors
/// Returns an error if startup still fails after `-retry-attempts` retries, or if the Docker socket becomes
/// stale.
pub async fn run(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), RunError> {
    crate::run::run(settings, Options::default(), stop).await
}

/// Returns the services of a container.
pub fn services(container: &Container, owner: Owner<'_>, rules: &Rules, host: &Host) -> Services {
    service::services(container, owner, rules, false, host).unwrap_or_else(|error| Services {
        services: Vec::new(),
        ignored: vec![Ignored::warning(error.to_string())],
    })
}

/// A container event. Each variant holds the ID of the container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Heard {
    /// The container may have changed.
    Container(String),
    /// The container started.
    Began(String),
    /// The container was sent the signal with this number.
    Signal(String, i64),
}

impl Events {
    /// Returns the next event that concerns a container, or `None` once the stream has ended.
    ///
    /// # Errors
    /// Returns an error if the subscription fails or the stream breaks.
    pub async fn next(&mut self) -> Result<Option<Heard>, EngineError> {
        Ok(self.receive().await?.map(|event| match event {
            ContainerEvent::Container(id) | ContainerEvent::Exited(id, _) => Heard::Container(id),
            ContainerEvent::Began(id) => Heard::Began(id),
            ContainerEvent::Signal(id, signal) => Heard::Signal(id, signal),
        }))
    }
}

impl Writer {
    /// Acquires the lease and reads this host's existing keys. `host` distinguishes this host and its
    /// container engine from others with the same host name.
    ///
    /// # Errors
    /// Returns an error if an etcd call fails, or if a registrator with different containers uses the same
    /// host name.
    pub async fn begin(&mut self, host: String) -> Result<(), CallError> {
        self.set_place(host);
        self.prepare().await
    }
}

impl TrackedContainers {
    #[doc(hidden)]
    pub fn wish(&self) -> DesiredKeys {
        self.desired_keys()
    }
}

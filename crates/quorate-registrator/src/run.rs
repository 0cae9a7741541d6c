//! The registrator's lifecycle: connects to Docker and etcd, runs the tasks, and shuts them down.

use std::time::Duration;

use quorate_telemetry::http;
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot, watch},
    task::JoinSet,
    time::timeout,
};

use super::{
    attempts::Attempts,
    cli::{Access, Settings},
    container::is_short_id,
    docker::{Engine, EngineError},
    etcd::{
        CallError, Diagnosis, Kind, diagnose,
        writer::{DesiredKeysReceiver, Exit, Source, Writer},
    },
    host,
    listen::listen,
    metrics::Metrics,
    namespace,
    report::Report,
    sync::{Channels, SyncLoop, inspect},
    tracked_containers::{KeyMapping, TrackedContainers},
    warnings,
};

/// How long a registrator that leaves its keys in place follows the containers after its own stop signal. When
/// Docker shuts down, the other containers receive their stop signals at about the same time.
const LINGER_TIME: Duration = Duration::from_secs(1);

/// How long `-dry-run` waits for etcd's member list.
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// Names the flag that would have outlasted an outage of Docker or etcd.
const RETRY_ADVICE: &str = "; to keep trying at startup, set -retry-attempts=-1";

/// A fatal error of the registrator.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    /// The host's address cannot be determined.
    #[error(transparent)]
    Host(#[from] host::HostError),
    /// Docker is unreachable at startup, or its socket became stale.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// An etcd call failed at startup.
    #[error(transparent)]
    Etcd(#[from] CallError),
    /// The address of `-listen` cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen { address: std::net::SocketAddr, source: std::io::Error },
    /// The writer task or the sync loop stopped.
    #[error("the task that syncs keys to etcd stopped unexpectedly")]
    WriterEnded,
}

/// Runs the registrator until `stop` resolves.
///
/// # Errors
/// Returns an error if startup still fails after `-retry-attempts` retries, or if the Docker socket becomes
/// stale.
pub(crate) async fn run(mut settings: Settings, stop: impl Future<Output = ()>) -> Result<(), RunError> {
    let metrics = Metrics::default();
    // Dropping the set on return aborts the HTTP server.
    let mut serving = JoinSet::new();
    if let Some(address) = settings.listen {
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|source| RunError::Listen { address, source })?;
        serving.spawn(http::serve(listener, metrics.clone()));
    }

    tokio::pin!(stop);
    let mut attempts = Attempts::new(&settings);
    let source = tokio::select! {
        started = begin(&settings, &mut attempts) => started?,
        () = &mut stop => return Ok(()),
    };
    let has_own_network = source.has_own_network;
    let engine = source.engine.clone();

    let (runs, run_updates) = watch::channel(Vec::new());
    let mut writer = Writer::for_engine(&settings, &source, run_updates, metrics.clone());

    // The member list precedes the containers, so that the first keys hold no wrong loopback address.
    tokio::select! {
        listed = list_members(&mut writer, &settings, has_own_network, &mut attempts) => listed?,
        () = &mut stop => return Ok(()),
    }
    let is_etcd_on_loopback = writer.watch_loopback();
    settings.rules.is_etcd_on_loopback = *is_etcd_on_loopback.borrow();

    let warnings = warnings::find(&settings, has_own_network).await;
    let containers = track_containers(&settings, source);
    if settings.dry_run {
        log_warnings(&warnings);
        return dry_run(&engine, containers).await;
    }

    let (desired, updates) = watch::channel(None);
    let (event_sender, events) = mpsc::unbounded_channel();
    let listening = listen(engine.clone(), event_sender, metrics.clone());
    let channels = Channels { events, is_etcd_on_loopback, desired, runs };
    let sync_loop = SyncLoop::new(settings.clone(), engine, containers, metrics, channels);
    let following = async {
        tokio::select! {
            error = listening => RunError::from(error),
            () = sync_loop.run() => RunError::WriterEnded,
        }
    };
    tokio::pin!(following);

    tokio::select! {
        () = &mut stop => return Ok(()),
        error = &mut following => return Err(error),
        claimed = claim_host(&mut writer, &updates, &settings.etcd, has_own_network, &mut attempts) => claimed?,
    }
    // Any earlier, these would distract from the error of a failed startup.
    log_warnings(&warnings);

    let (shutdown, on_shutdown) = oneshot::channel();
    let mut writing = JoinSet::new();
    writing.spawn(writer.run(updates, on_shutdown));
    let result = tokio::select! {
        () = &mut stop => Ok(()),
        error = &mut following => Err(error),
        _ = writing.join_next() => return Err(RunError::WriterEnded),
    };

    if result.is_ok() && settings.policy.removes_stopping && !settings.on_exit {
        let _ = timeout(LINGER_TIME, following).await;
    }

    // The writer stops within a second.
    let _ = shutdown.send(if result.is_ok() { Exit::Requested } else { Exit::Failed });
    writing.join_next().await;
    result
}

fn track_containers(settings: &Settings, source: Source) -> TrackedContainers {
    let mapping = KeyMapping {
        rules: settings.rules.clone(),
        policy: settings.policy,
        outputs: settings.outputs_of(&source.host.name),
        host: source.host,
    };
    TrackedContainers::new(mapping).running_in(source.container)
}

fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
}

/// Reads etcd's member list at startup, if it decides what becomes of a loopback address.
async fn list_members(
    writer: &mut Writer,
    settings: &Settings,
    has_own_network: bool,
    attempts: &mut Attempts,
) -> Result<(), RunError> {
    if !settings.rules.depends_on_members() {
        return Ok(());
    }

    // A preview must also work without etcd.
    if settings.dry_run {
        if !matches!(timeout(PREVIEW_TIMEOUT, writer.list_members()).await, Ok(Ok(()))) {
            tracing::warn!("cannot list etcd's members, so this preview assumes that they are on loopback");
        }
        return Ok(());
    }

    while let Err(error) = writer.list_members().await {
        wait_for_retry(error, &settings.etcd, has_own_network, attempts).await?;
    }
    Ok(())
}

/// Claims the host name in etcd. The containers are synced first, because they identify a predecessor.
async fn claim_host(
    writer: &mut Writer,
    updates: &DesiredKeysReceiver,
    access: &Access,
    has_own_network: bool,
    attempts: &mut Attempts,
) -> Result<(), RunError> {
    writer.wait_for_keys(updates).await;

    while let Err(error) = writer.prepare().await {
        wait_for_retry(error, access, has_own_network, attempts).await?;
    }
    Ok(())
}

/// Waits for the next attempt after an etcd call has failed at startup. If there is none, returns the error with
/// its diagnosis.
async fn wait_for_retry(
    mut error: CallError,
    access: &Access,
    has_own_network: bool,
    attempts: &mut Attempts,
) -> Result<(), CallError> {
    let mut cause = error.to_string();
    let mut may_be_outage = false;
    if error.kind == Kind::Away {
        let diagnosis = diagnose(access, &error.endpoint, has_own_network).await;
        may_be_outage = diagnosis.may_be_outage();
        cause = diagnosis.to_string();
        error.what = "connect to etcd";
        error.message = match diagnosis {
            Diagnosis::NotServing => format!("{}; {cause}", error.message),
            _ => cause.clone(),
        };
    }

    if may_be_outage && attempts.redial("etcd").await {
        return Ok(());
    }
    if attempts.retry(&cause, &error.to_string()).await {
        return Ok(());
    }

    if may_be_outage {
        error.message.push_str(RETRY_ADVICE);
    }
    Err(error)
}

/// Connects to Docker, with the configured retries.
async fn connect_with_retries(settings: &Settings, attempts: &mut Attempts) -> Result<Source, RunError> {
    loop {
        let mut error = match connect(settings).await {
            Ok(source) => return Ok(source),
            // Retrying cannot help, because only a restart of the container mounts the new socket.
            Err(error @ RunError::Engine(EngineError::OldSocket(_))) => return Err(error),
            Err(error) => error,
        };

        let message = error.to_string();
        if let RunError::Engine(EngineError::Failed { reason, .. }) = &mut error {
            if attempts.redial("Docker").await {
                continue;
            }
            reason.push_str(RETRY_ADVICE);
        }
        if !attempts.retry(&message, &message).await {
            return Err(error);
        }
    }
}

/// Logs the configuration, and connects to Docker.
async fn begin(settings: &Settings, attempts: &mut Attempts) -> Result<Source, RunError> {
    if let Some(ip) = settings.rules.forced_ip() {
        tracing::info!("Forcing host IP to {ip}");
    }
    let name = host::name(settings);
    tracing::info!("Using etcd adapter: {}", settings.uri);
    for (format, prefix) in &settings.outputs {
        tracing::info!(%format, prefix = ?prefix.as_str(), host = name, "configured output");
    }

    attempts.announce();
    let source = connect_with_retries(settings, attempts).await?;

    if settings.rules.forced_ip().is_none()
        && let Some(address) = source.host.address()
    {
        tracing::info!(address, "detected this host's address; set -ip if clients use another one");
    }
    if is_short_id(&name) {
        log_unstable_host_name(&name, settings);
    }

    Ok(source)
}

fn log_unstable_host_name(name: &str, settings: &Settings) {
    if settings.lease_ttl.is_none() {
        tracing::warn!(
            "the host name {name:?} looks like a container ID and the keys have no lease, so they stay forever \
             if the container is recreated after a reboot; run with --net=host, or set -host-name"
        );
    } else {
        tracing::info!(
            "the host name {name:?} looks like a container ID, so the keys will change when the container is \
             recreated; run with --net=host, or set -host-name"
        );
    }
}

async fn connect(settings: &Settings) -> Result<Source, RunError> {
    let engine = Engine::new(&settings.docker, settings.tags.clone(), settings.rules.ip_label.clone())?;
    let (kind, version) = engine.version().await?;

    // Check that listing works too, because a socket proxy may allow only some requests.
    let containers = engine.list().await?;
    let host = host::find(settings, &engine, &containers).await?;

    let container = match namespace::container_id() {
        Some(id) if engine.is_running(&id).await == Ok(true) => Some(id),
        _ => None,
    };

    let own = containers.iter().find(|listed| Some(&listed.id) == container.as_ref());
    let has_own_address = own.is_some_and(|own| own.addresses.iter().any(|address| !address.is_empty()));
    let has_own_network = has_own_address || namespace::is_rootless();

    tracing::info!("connected to {kind} {version}");
    Ok(Source { engine, kind, host, container, has_own_network })
}

/// Prints the keys and values that would be written.
async fn dry_run(engine: &Engine, mut containers: TrackedContainers) -> Result<(), RunError> {
    let ids = engine.list().await?.into_iter().map(|container| container.id);
    for (_, result) in inspect(engine, ids).await {
        match result {
            Ok(None) => {}
            Ok(Some(container)) => containers.put(container, 0),
            // The container's keys are missing from the output, as they would be from etcd.
            Err(error) => tracing::warn!("{error}"),
        }
    }

    Report::default().update(&mut containers);
    for (key, desired) in containers.desired_keys().entries {
        println!("{key} = {}", desired.value);
    }
    Ok(())
}

//! The registrator's lifecycle: connects to Docker and etcd, runs the tasks, and shuts them down.

use quorate_telemetry::http;
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot, watch},
    task::JoinSet,
    time::sleep,
};

use super::{
    cli::Settings,
    container::is_short_id,
    docker::{Engine, EngineError},
    etcd::writer::Writer,
    host,
    listen::listen,
    metrics::Metrics,
    rules::Host,
    sync::{SyncLoop, inspect, log_problems},
    tracked_containers::{Frame, TrackedContainers},
};

/// A fatal error of the registrator.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The host's address cannot be determined.
    #[error(transparent)]
    Host(#[from] host::HostError),
    /// Docker is unreachable at startup, or its socket became stale.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// An etcd call failed at startup.
    #[error(transparent)]
    Etcd(#[from] super::etcd::CallError),
    /// The address of `-listen` cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    #[expect(missing_docs, reason = "the field names are self-explanatory")]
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
pub async fn run(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), RunError> {
    let metrics = Metrics::default();
    // Dropping the set on return aborts the HTTP server.
    let mut serving = JoinSet::new();
    if let Some(address) = settings.listen {
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|source| RunError::Listen { address, source })?;
        serving.spawn(http::serve(listener, metrics.clone()));
    }
    tokio::pin!(stop);
    let Started { engine, writer, frame } = tokio::select! {
        started = begin(&settings, &metrics) => started?,
        () = &mut stop => return Ok(()),
    };
    if settings.dry_run {
        return dry_run(&engine, frame).await;
    }
    let (desired, updates) = watch::channel(None);
    let (shutdown, on_shutdown) = oneshot::channel();
    let mut writing = tokio::spawn(writer.run(updates, on_shutdown));
    let (event_sender, events) = mpsc::unbounded_channel();
    let listening = listen(engine.clone(), event_sender, metrics.clone());
    let sync_loop = SyncLoop::new(settings, engine, frame, metrics, desired);
    tokio::select! {
        () = &mut stop => {}
        error = listening => return Err(error.into()),
        () = sync_loop.run(events) => return Err(RunError::WriterEnded),
        _ = &mut writing => return Err(RunError::WriterEnded),
    }
    // The writer stops within a second.
    let _ = shutdown.send(());
    let _ = writing.await;
    Ok(())
}

struct Started {
    engine: Engine,
    writer: Writer,
    frame: Frame,
}

/// Connects to Docker and etcd, with the configured retries.
async fn begin(settings: &Settings, metrics: &Metrics) -> Result<Started, RunError> {
    if let Some(ip) = settings.rules.forced_ip() {
        tracing::info!("Forcing host IP to {ip}");
    }
    let name = host::name(settings);
    let mut writer = Writer::new(settings, &name, metrics.clone());
    tracing::info!("Using etcd adapter: {}", settings.uri);
    for (format, prefix) in &settings.outputs {
        tracing::info!(%format, prefix = ?prefix.as_str(), host = name, "configured output");
    }
    let mut attempt: u64 = 0;
    let (engine, host) = loop {
        let of = settings.retry_attempts.map_or("infinity".to_owned(), |most| most.to_string());
        tracing::info!("Connecting to backend ({attempt}/{of})");
        let error = match connect(settings, &mut writer).await {
            Ok(found) => break found,
            Err(error) => error,
        };
        // Retrying cannot help, because only a restart of the container mounts the new socket.
        let is_permanent = matches!(error, RunError::Engine(EngineError::OldSocket(_)));
        if is_permanent || settings.retry_attempts.is_some_and(|most| attempt >= most) {
            return Err(error);
        }
        tracing::warn!("{error}");
        attempt += 1;
        sleep(settings.retry_interval).await;
    };
    if is_short_id(&name) {
        tracing::warn!(
            "the host name {name:?} looks like a container ID, so the keys will change when the container is \
             recreated; run with --net=host, or set -host-name"
        );
    }
    let failed_container_ttl = settings.on_success.then(|| {
        // Without a lease, keep the keys of failed containers forever, as gliderlabs/registrator does.
        settings.lease_ttl.map_or(u64::MAX, |ttl| ttl.unsigned_abs().saturating_mul(1000))
    });
    let frame = Frame {
        rules: settings.rules.clone(),
        host,
        outputs: settings.outputs_of(&name),
        corpses: failed_container_ttl,
    };
    Ok(Started { engine, writer, frame })
}

async fn connect(settings: &Settings, writer: &mut Writer) -> Result<(Engine, Host), RunError> {
    let engine = Engine::new(&settings.docker, settings.tags.clone(), settings.rules.ip_label.clone())?;
    let (kind, version) = engine.version().await?;
    // Check that listing works too, because a socket proxy may allow only some requests.
    let containers = engine.list().await?;
    let host = host::find(settings, &containers).await?;
    if !settings.dry_run {
        let address = settings.rules.forced_ip().or(host.address()).unwrap_or("-");
        writer.begin(format!("{} {address} {kind}", host.name)).await?;
    }
    tracing::info!("connected to {kind} {version}");
    Ok((engine, host))
}

/// Prints the keys and values that would be written.
async fn dry_run(engine: &Engine, frame: Frame) -> Result<(), RunError> {
    let mut known = TrackedContainers::new(frame);
    let ids = engine.list().await?.into_iter().map(|container| container.id);
    for (_, found) in inspect(engine, ids).await {
        match found {
            Ok(None) => {}
            Ok(Some(container)) => {
                let id = container.id.clone();
                let update = known.put(container, 0);
                log_problems(&known, &id, &update);
            }
            // The container's keys are missing from the output, as they would be from etcd.
            Err(error) => tracing::warn!("{error}"),
        }
    }
    for (key, desired) in known.desired_keys().entries {
        println!("{key} = {}", desired.value);
    }
    Ok(())
}

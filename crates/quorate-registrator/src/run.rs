//! From the start to the end: reaches engine and etcd, lets the tasks run, and ends them when it is told to.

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
    known::{Frame, Known},
    listen::listen,
    look::{Looking, inspect, tell},
    metrics::Metrics,
    rules::Host,
};

/// Why the program ends by itself.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// This host can't be known to others.
    #[error(transparent)]
    Host(#[from] host::HostError),
    /// The engine did not answer, or can't be reached any more.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// etcd did not answer.
    #[error(transparent)]
    Etcd(#[from] super::etcd::Trouble),
    /// The address of `-listen` can't be opened.
    #[error("cannot listen at {address}: {source}")]
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// Why not.
        source: std::io::Error,
    },
    /// Nothing more is done for the host.
    #[error("the task that writes to etcd ended")]
    WriterEnded,
}

/// Runs until `stop` ends.
///
/// # Errors
/// When the engine or etcd can't be reached at the start as often as was asked for, and when the engine's socket is not the
/// engine's any more.
pub async fn run(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), RunError> {
    let metrics = Metrics::default();
    // What is in it ends with this function.
    let mut serving = JoinSet::new();
    if let Some(address) = settings.listen {
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|source| RunError::Listen { address, source })?;
        serving.spawn(http::serve(listener, metrics.clone()));
    }
    tokio::pin!(stop);
    let Begun { engine, writer, frame } = tokio::select! {
        begun = begin(&settings, &metrics) => begun?,
        () = &mut stop => return Ok(()),
    };
    if settings.dry_run {
        return dry_run(&engine, frame).await;
    }
    let (wishes, wish) = watch::channel(None);
    let (leave, left) = oneshot::channel();
    let mut writing = tokio::spawn(writer.run(wish, left));
    let (hear, heard) = mpsc::unbounded_channel();
    let listening = listen(engine.clone(), hear, metrics.clone());
    let looking = Looking::new(settings, engine, frame, metrics, wishes);
    tokio::select! {
        () = &mut stop => {}
        error = listening => return Err(error.into()),
        () = looking.run(heard) => return Err(RunError::WriterEnded),
        _ = &mut writing => return Err(RunError::WriterEnded),
    }
    // The writer ends by itself within a second.
    let _ = leave.send(());
    let _ = writing.await;
    Ok(())
}

struct Begun {
    engine: Engine,
    writer: Writer,
    frame: Frame,
}

/// Reaches etcd and the engine for the first time.
async fn begin(settings: &Settings, metrics: &Metrics) -> Result<Begun, RunError> {
    if let Some(ip) = &settings.rules.ip {
        tracing::info!("Forcing host IP to {ip}");
    }
    let name = host::name(settings);
    let mut writer = Writer::new(settings, &name, metrics.clone());
    tracing::info!("Using etcd adapter: {}", settings.uri);
    for (format, prefix) in &settings.outputs {
        tracing::info!("Writing {format} below {prefix} as host {name:?}");
    }
    let mut attempt: u64 = 0;
    let (engine, host) = loop {
        let of = settings.retry_attempts.map_or("infinity".to_owned(), |most| most.to_string());
        tracing::info!("Connecting to backend ({attempt}/{of})");
        let error = match reach(settings, &mut writer).await {
            Ok(found) => break found,
            Err(error) => error,
        };
        // No try of this process will ever find the new socket.
        let is_hopeless = matches!(error, RunError::Engine(EngineError::OldSocket(_)));
        if is_hopeless || settings.retry_attempts.is_some_and(|most| attempt >= most) {
            return Err(error);
        }
        tracing::warn!("{error}");
        attempt += 1;
        sleep(settings.retry_interval).await;
    };
    if is_short_id(&name) {
        tracing::warn!(
            "the host name {name:?} looks like the ID of a container, so keys will have another name after the next start: \
             run with --net=host, or give a name with -host-name"
        );
    }
    let corpses = settings.on_success.then(|| {
        // Without a lease nothing would ever end them; the original keeps them for ever, and so does this.
        settings.lease_ttl.map_or(u64::MAX, |ttl| ttl.unsigned_abs().saturating_mul(1000))
    });
    let frame = Frame { rules: settings.rules.clone(), host, outputs: settings.outputs_of(&name), corpses };
    Ok(Begun { engine, writer, frame })
}

async fn reach(settings: &Settings, writer: &mut Writer) -> Result<(Engine, Host), RunError> {
    let engine = Engine::new(&settings.docker, settings.tags.clone(), settings.rules.ip_label.clone())?;
    let (kind, version) = engine.version().await?;
    // The list has to work too: a socket proxy may allow less.
    let containers = engine.list().await?;
    let host = host::find(settings, &containers).await?;
    if !settings.dry_run {
        let address = settings.rules.ip.as_deref().or(host.address()).unwrap_or("-");
        writer.begin(format!("{} {address} {kind}", host.name)).await?;
    }
    tracing::info!("the engine is {kind} {version}");
    Ok((engine, host))
}

/// Prints what would be written.
async fn dry_run(engine: &Engine, frame: Frame) -> Result<(), RunError> {
    let mut known = Known::new(frame);
    let ids = engine.list().await?.into_iter().map(|one| one.id);
    for (_, found) in inspect(engine, ids).await {
        match found {
            Ok(None) => {}
            Ok(Some(container)) => {
                let id = container.short_id().to_owned();
                tell(&id, &known.put(container, 0));
            }
            // Its keys are missing below, as they would be in etcd.
            Err(error) => tracing::warn!("{error}"),
        }
    }
    for (key, wanted) in known.wish().entries {
        println!("{key} = {}", wanted.value);
    }
    Ok(())
}

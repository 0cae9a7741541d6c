//! `quorate up` in local mode: runs a cluster on this machine until it is stopped.

use std::{io::IsTerminal, net::SocketAddr, sync::Arc, time::Duration};

use jiff::Timestamp;
use tokio::{net::TcpListener, sync::watch};
use tracing::{error, info};

use super::{
    UpArgs,
    backup::{
        policy,
        restore::{self, PlaceArgs},
    },
    client::local_restorer,
    cluster_dir::open,
    exit::CommandError,
    join::inspect_source,
    live::LiveView,
    site::Site,
};
use crate::{
    api::{manifest::Manifest, validate},
    engine::Engine,
    files,
    plan::{
        self, Decision, Policy, Record, Scheme,
        auth::ADMIN,
        status::{AUTH_READY, ClusterStatus},
    },
    process::{
        ProcessPlatform,
        binaries::Binaries,
        folder::Folder,
        lock::{Lock, LockError},
        setup,
        state::RecordFile,
    },
    shutdown,
    telemetry::{
        complaint::Complaint,
        health::{Health, Stage},
        http,
        logs::{self, Above, LogFormat},
        metrics::Metrics,
    },
};

/// The delay after a failed reconcile pass.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(
    args: UpArgs,
    wanted: (String, Manifest),
    format: LogFormat,
) -> Result<(), CommandError> {
    let folder = Folder::new(&args.dir.dir);
    let (lock, mut record) = open(&folder, &wanted, args.file.as_deref())?;
    let (_, manifest) = wanted;
    if manifest.spec.join().is_some() && record.record == Record::default() {
        record = Box::pin(begin_join(&args, &manifest, &folder)).await?;
    }
    let binaries = find_binaries(&args, &record).await?;
    let metrics = Metrics::default().of_cluster("", &manifest.name);
    let listener = listen(args.http).await?;

    let from = record.spec.bootstrap.as_ref().and_then(|bootstrap| bootstrap.from.as_ref());
    if let Some(from) = from.filter(|_| record.record.cluster_id.is_none()) {
        let origin = restore::find(from, &record.name).await?;
        local_restorer::replace_data(
            &folder,
            &record,
            &origin,
            &PlaceArgs { etcd: args.etcd.clone(), port: args.port },
        )
        .await?;
    }

    let view = (std::io::stderr().is_terminal() && format == LogFormat::Text).then(LiveView::new);
    logs::init(format, Above(view.as_ref().map(LiveView::lines)));
    let published = files::read_yaml::<ClusterStatus>(&folder.status()).ok().flatten();
    let platform = ProcessPlatform::new(folder.clone(), binaries, args.port);
    let recording = Arc::clone(&platform.recording);
    let engine = Engine::new(platform, Policy::default(), Arc::clone(&metrics), published);
    let health = Arc::new(Health::default());
    let (serves, generation) = watch::channel(None);
    let passes = reconcile_loop(engine, lock, view, Arc::clone(&health), serves);
    let site = Site::Machine(folder);
    let backups = Box::pin(policy::follow(&site, generation, &recording));
    let work = async { tokio::join!(passes, backups).0 };
    match listener {
        None => work.await,
        Some(listener) => tokio::select! {
            result = work => result,
            // Exit if the HTTP server does, because its failure would otherwise go unnoticed.
            result = http::serve(listener, (metrics, health)) => Err(CommandError::failed(format!("the HTTP server exited unexpectedly: {result:?}"))),
        },
    }
}

async fn begin_join(args: &UpArgs, manifest: &Manifest, folder: &Folder) -> Result<RecordFile, CommandError> {
    let (joiner, old, access) = inspect_source(manifest, folder, true).await?;
    let (binaries, version) = (Binaries::find(&args.etcd).await?, joiner.check(&old, &access)?.join.version);
    binaries.get(version).ok_or_else(|| CommandError::failed(binaries.missing(version)))?;
    let begun = joiner.begin(&old, &access).await?;
    let record = RecordFile::of_join(manifest, begun.join);
    setup::record_join(folder, &begun.authorities, &record)?;
    Ok(record)
}

/// Binds the address of `--http`, if one is given.
pub(super) async fn listen(address: Option<SocketAddr>) -> Result<Option<TcpListener>, CommandError> {
    let Some(address) = address else { return Ok(None) };
    let bound = TcpListener::bind(address).await.map(Some);
    bound.map_err(|error| {
        CommandError::failed(format!("cannot listen on --http {address}: {error}; choose another address"))
    })
}

/// Finds the etcd binaries. A missing version is an error for a new cluster, whereas an existing cluster
/// reports it in its status.
async fn find_binaries(args: &UpArgs, record: &RecordFile) -> Result<Binaries, CommandError> {
    let binaries = Binaries::find(&args.etcd).await?;
    let desired =
        validate::check(&record.name, &record.spec).map_err(|problems| CommandError::refused(&problems))?;
    if record.record.cluster_id.is_none() && binaries.get(desired.version).is_none() {
        return Err(CommandError::failed(binaries.missing(desired.version)));
    }
    Ok(binaries)
}

/// Reconciles until a stop signal or `quorate down` arrives, and then stops the members.
async fn reconcile_loop(
    mut engine: Engine<ProcessPlatform>,
    mut lock: Lock,
    mut view: Option<LiveView>,
    health: Arc<Health>,
    serves: watch::Sender<Option<i64>>,
) -> Result<(), CommandError> {
    let mut signals = shutdown::StopSignals::listen()?;
    let mut available = false;
    let mut complaint = Complaint::default();
    loop {
        let pass = match lock.keep(engine.platform().folder()) {
            // Canceling a pass is as safe as a crash between two steps: the next pass continues the work.
            Ok(()) => {
                let _watched = health.pass("the cluster");
                tokio::select! {
                    pass = engine.pass() => pass.map_err(|error| error.to_string()),
                    () = signals.received() => break,
                }
            }
            Err(LockError::Held { .. }) => break,
            // Keep the members running: their open files are the only remaining copy of the data.
            Err(gone @ LockError::Gone { .. }) => Err(format!(
                "{gone}: the members are still running, and their data will be lost when they stop. If the cluster \
                 does not use TLS, save a copy with `etcdctl snapshot save` (with TLS, the certificates were \
                 deleted too). Then press Ctrl-C"
            )),
            Err(error) => Err(error.to_string()),
        };
        let rest = match pass {
            Ok(pass) => {
                complaint.settle();
                health.stage(Stage::Synced);
                available = announce(&pass.status, engine.platform().folder(), available);
                if available && *serves.borrow() != pass.status.observed_generation {
                    serves.send_replace(pass.status.observed_generation);
                }
                if let Some(view) = &mut view {
                    view.show(&pass.status);
                }
                pass.rest
            }
            Err(error) => {
                let status = engine.pass_failed(&error);
                if let Some(view) = &mut view {
                    view.show(&status);
                }
                if complaint.is_new(&error) {
                    error!(%error, "reconcile pass failed");
                }
                publish_failure(&mut engine, status).await;
                RETRY_INTERVAL
            }
        };
        if engine.platform().folder().down_request().exists() {
            break;
        }
        tokio::select! {
            () = engine.rest(rest) => {}
            () = signals.received() => break,
        }
    }
    // Stop the backups before the members.
    drop(serves);
    if let Some(view) = &view {
        view.in_progress("stopping the members".into());
    }
    // If the lock is lost, the directory may belong to another process. Write nothing to it, and stop only
    // the members that this process knows.
    if let Err(error) = lock.keep(engine.platform().folder()) {
        engine.platform().members.stop_known().await?;
        return Err(CommandError::failed(format!("stopped the members: {error}")));
    }
    info!("stopping the members, the leader last; their data is kept");
    stop(engine).await?;
    drop(view);
    info!("stopped all members; run `quorate up` to start them again");
    Ok(())
}

/// Publishes the status of a failed pass.
///
/// If the disk is full, the outdated status is deleted to free space. If writing still fails, the error is
/// ignored, because the log already has the cause.
async fn publish_failure(engine: &mut Engine<ProcessPlatform>, status: ClusterStatus) {
    if engine.publish(status.clone()).await.is_err() {
        let _ = files::remove(&engine.platform().folder().status());
        let _ = engine.publish(status).await;
    }
}

/// Logs the client settings when the cluster becomes available. Returns whether it is available.
fn announce(status: &ClusterStatus, folder: &Folder, before: bool) -> bool {
    let available = status.is("Available");
    if available && !before {
        info!("the cluster is ready: {}", etcdctl(status, folder));
    }
    available
}

/// Returns a shell `export` command with the variables that etcdctl needs to reach the cluster.
pub(super) fn etcdctl(status: &ClusterStatus, folder: &Folder) -> String {
    let urls: Vec<_> =
        status.members.iter().filter(|one| one.ready).map(|one| one.client_url.as_str()).collect();
    let mut variables = vec![format!("ETCDCTL_ENDPOINTS={}", urls.join(","))];
    if urls.iter().any(|url| Scheme::of(url) == Scheme::Https) {
        let files = [("CACERT", "ca.crt"), ("CERT", "client.crt"), ("KEY", "client.key")];
        let path = |file: &str| folder.tls().join(file).display().to_string();
        variables.extend(files.map(|(variable, file)| format!("ETCDCTL_{variable}={}", path(file))));
    }
    if variables.len() == 1 && status.condition(AUTH_READY).is_some() {
        variables.push(format!("ETCDCTL_USER={ADMIN}:$(cat {})", folder.login().join("password").display()));
    }
    format!("export {}", variables.join(" "))
}

async fn stop(mut engine: Engine<ProcessPlatform>) -> Result<(), CommandError> {
    engine.platform().members.stop_all().await?;
    files::remove(&engine.platform().folder().down_request())?;
    let (world, generation) = engine.observe().await?;
    let stopped =
        Decision::Wait { operation: None, reason: "`quorate up` was stopped".into(), again: RETRY_INTERVAL };
    let status = plan::status::describe(&world, &stopped, generation, engine.status(), Timestamp::now());
    Ok(engine.publish(status).await?)
}

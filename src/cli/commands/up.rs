//! `quorate up` in local mode: runs a cluster on this machine until it is stopped.

use std::{io::IsTerminal, net::SocketAddr, path::Path, sync::Arc};

use futures::future::OptionFuture;
use quorate_api::{defaults_among, manifest::Manifest, validate};
use quorate_pki::Password;
use quorate_plan::Record;
use quorate_standalone::{
    hosts::changes,
    local::{
        LocalPlatform,
        daemon::{self, Update},
        manifest::follow_in,
        restore::{clear_abandoned, observe},
        setup,
    },
    restorer::{Purpose, local::Cluster},
    supervisor::{
        binaries::Binaries, cluster_dir::ClusterDir, first_member::try_spec, lock::Lock, logins::Logins,
        own_files, state::RecordFile,
    },
};
use quorate_telemetry::{
    health::Health,
    logs::{self, LogFormat, LogWriter},
    metrics::Metrics,
};
use quorate_util::{
    files,
    shutdown::{AbortSignals, StopSignals},
};
use tokio::net::TcpListener;
use tracing::info;

use super::{
    backup::{
        local_restorer,
        restore::{self, Receiver},
    },
    confirmation::confirm_changes,
    dry_run,
    join::inspect_source,
};
use crate::cli::{
    UpArgs,
    cluster_dir::{formed_record, open, read_own_manifest, refuse_foreign_files},
    manifest, metrics_server,
    ui::{
        exit::{self, CommandError},
        live::LiveView,
        timeout::Deadline,
    },
};

pub(crate) async fn run(
    args: UpArgs,
    desired: (String, Manifest),
    format: LogFormat,
) -> Result<(), CommandError> {
    let dir = ClusterDir::new(&args.dir.dir);
    // A mistake in an optional part keeps only a new cluster from starting. For any other, the status reports it.
    let is_new = formed_record(&dir).is_none();
    if is_new {
        check_logins(&desired)?;
    } else if let Some(file) = &args.file {
        confirm_overwrite(&dir, &desired.1, file, args.yes)?;
    }

    let (lock, mut record) = open(&dir, &desired, args.file.as_deref(), &args.etcd).await?;
    clear_abandoned(&dir);

    let (_, manifest) = desired;
    if manifest.spec.join().is_some() && record.record == Record::default() {
        record = Box::pin(begin_join(&args, &manifest, &dir)).await?;
    }

    let binaries = find_binaries(&args, &record).await?;
    let metrics = Metrics::default().for_cluster("", &manifest.name);
    if is_new && let Some(address) = args.http {
        listen(address).await.map_err(CommandError::failed)?;
    }

    if record.record.cluster_id.is_none() {
        try_spec(&dir, &binaries, &record)
            .await
            .map_err(CommandError::from_first_trial)?;
        restore_first_data(&args, &dir, &record).await?;
    }

    let is_interactive = std::io::stderr().is_terminal() && format == LogFormat::Text;
    let mut view = is_interactive.then(LiveView::new);
    logs::init(format, LogWriter(view.as_ref().map(LiveView::lines)));
    let mut show = move |update: Update<'_>| match (&mut view, update) {
        (Some(view), Update::Status(status)) => view.show(status),
        (Some(view), Update::Stopping) => view.in_progress("stopping the members".into()),
        (None, _) => {}
    };

    let mut signals = StopSignals::listen()?;
    let mut abort = AbortSignals::listen()?;
    let platform = LocalPlatform::new(dir, binaries, args.port);
    let telemetry = (metrics, Arc::new(Health::default()));
    let failures = platform.failures().clone();
    let pages = telemetry.clone();
    let server = args
        .http
        .map(|address| metrics_server::serve(async move || listen(address).await, pages, &failures));

    // `quorate down` may delete the data, and tells its user what is left.
    let mut advice = "";
    let stop = async {
        signals.received().await;
        advice = "; run `quorate up` to start them again";
    };

    tokio::select! {
        result = Box::pin(daemon::run(platform, lock, telemetry, stop, &mut show)) => result?,
        // Exiting this way deletes the temporary data of a scheduled backup.
        () = abort.received() => {
            let message = "interrupted; the members keep running until you run `quorate down`";
            return Err(CommandError::failed(message));
        }
        Some(never) = OptionFuture::from(server) => match never {},
    }

    // Clear the live view before the last line.
    drop(show);
    info!(target: logs::SUMMARY, "stopped all members{advice}");
    Ok(())
}

/// Lists what the manifest from `-f` changes in the directory's copy, which the user may have edited.
fn confirm_overwrite(
    dir: &ClusterDir,
    desired: &Manifest,
    file: &Path,
    yes: bool,
) -> Result<(), CommandError> {
    let Some(mut current) = formed_record(dir) else {
        return Ok(());
    };

    // An edit that was made while the cluster was stopped is not in the record.
    if let Ok((_, copy)) = read_own_manifest(dir)
        && let Ok(spec) = follow_in(dir, &current, &copy)
    {
        current = RecordFile { spec, users: copy.users, ..current };
    }

    // The next step refuses such a manifest, and says why.
    let Ok(spec) = follow_in(dir, &current, desired) else {
        return Ok(());
    };
    let changes = changes::to_spec(&current, &spec, &desired.users);
    if changes.is_empty() || desired.name != current.name || Lock::is_held(dir) {
        return Ok(());
    }

    confirm_changes(&current.name, &changes, file, yes)
}

/// Restores `spec.bootstrap.from` into a cluster that has not formed yet, or prepares it to start empty.
async fn restore_first_data(
    args: &UpArgs,
    dir: &ClusterDir,
    record: &RecordFile,
) -> Result<(), CommandError> {
    let receiver = Receiver { name: &record.name, spec: &record.spec, current: (None, None) };
    let origin = match record.spec.source() {
        Some(from) => restore::find_optional(from, receiver).await?,
        None => None,
    };

    let cluster = Cluster { dir, record, etcd: &args.etcd, port: Some(args.port) };
    match origin {
        Some(origin) => {
            local_restorer::replace_data(cluster, &origin, Purpose::Bootstrap, Deadline::after(None)).await
        }
        // The members of an interrupted start already use the credentials.
        None if record.record.serial > 0 => Ok(()),
        None => restore::print_notes(&cluster.start_empty().await?),
    }
}

/// Prints what `quorate up` would change, without creating or locking the directory.
pub(crate) async fn dry_run(args: &UpArgs, manifest: &(String, Manifest)) -> Result<(), CommandError> {
    let logins = check_logins(manifest)?;
    let (text, desired) = manifest;
    let dir = ClusterDir::new(&args.dir.dir);
    let file = args.file.clone().unwrap_or_else(|| dir.manifest());

    match files::read_yaml::<RecordFile>(&dir.record())? {
        Some(record) => {
            let spec = follow_in(&dir, &record, desired)
                .map_err(|problems| manifest::refused(text, &file, &problems))?;
            let mut changes = changes::to_spec(&record, &spec, &desired.users);
            changes.extend(changes::to_logins(&Logins::read(&dir)?, &logins.sealed_for(&dir)?));
            crate::cli::manifest::show_changes(&record.name, &changes)?;

            let observed = Box::pin(observe(&dir)).await;
            dry_run::check_edit(&RecordFile { spec, ..record }, observed)?;
        }
        None => {
            manifest::check_new(text, desired, &file)?;
            refuse_foreign_files(own_files::in_the_way(&dir, args.file.as_ref().and(Some(text)))?)?;

            // A migration takes an unset version from the source cluster.
            if desired.spec.version.is_some() || desired.spec.join().is_none() {
                let offered = Binaries::find(&args.etcd).await.unwrap_or_default();
                dry_run::check_new(&RecordFile::new(desired, defaults_among(offered.versions())))?;
            }

            let name = &desired.name;
            let size = desired.spec.size;
            let root = dir.root().display();
            exit::print(&format!("creating cluster {name} with {size} members in {root}\n"))?;
        }
    }

    exit::print("dry run: nothing was changed\n")
}

fn check_logins((text, manifest): &(String, Manifest)) -> Result<Logins<Password>, CommandError> {
    Logins::from_manifest(text, &manifest.name).map_err(|error| CommandError::refused(&[error]))
}

async fn begin_join(
    args: &UpArgs,
    manifest: &Manifest,
    dir: &ClusterDir,
) -> Result<RecordFile, CommandError> {
    let (joiner, source, access) = inspect_source(manifest, dir, true).await?;
    let binaries = Binaries::find(&args.etcd).await?;
    let join = joiner.check(&source, &access)?.join;

    if binaries.get(join.version).is_none() {
        return Err(CommandError::failed(binaries.missing(join.version)));
    }
    try_spec(dir, &binaries, &RecordFile::from_join(manifest, join))
        .await
        .map_err(CommandError::from_first_trial)?;

    let migration = joiner.begin(&source, &access).await?;
    let record = RecordFile::from_join(manifest, migration.join);
    setup::record_join(dir, &migration.authorities, &record)?;
    Ok(record)
}

/// Binds the address of `--http`.
async fn listen(address: SocketAddr) -> Result<TcpListener, String> {
    TcpListener::bind(address)
        .await
        .map_err(|error| format!("cannot listen on --http {address}: {error}; choose another address"))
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

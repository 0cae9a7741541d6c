//! `quorate restore` in local mode, and the arguments and prompts that all platforms share.

use std::{
    io::{IsTerminal, stdin},
    path::PathBuf,
    sync::Arc,
};

use clap::Args;
use jiff::Timestamp;

use super::store::StoreArgs;
use crate::{
    api::{BackupPolicy, BackupSource, manifest::Manifest, validate},
    backup::{
        FindError, Origin, Programs, RestoreError, Restored, Seed, Source, layout::Until, store::environment,
    },
    cli::{
        ClusterArgs, Dir, cluster_dir,
        exit::{self, CommandError, ExitCode},
        progress::{Progress, stoppable},
        status,
    },
    engine::Engine,
    files,
    plan::{self, MemberName, Policy, Step},
    process::{Members, ProcessPlatform, binaries::Binaries, folder::Folder, restore, state::RecordFile},
    telemetry::metrics::Metrics,
};

/// The arguments of `quorate restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// A backup store, a file from `etcdctl snapshot save`, or the data directory of a stopped etcd. Defaults
    /// to the store in spec.backup.
    #[arg(long = "from", value_name = "URL|FILE")]
    url: Option<String>,
    /// Restore a backup of another cluster. Use NAME alone for a cluster in local mode or on hosts.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: Option<String>,
    /// The point to restore to: a time such as 2026-12-19T10:04:59Z, or a revision. Without
    /// spec.backup.continuous, the newest backup at or before that point is restored.
    #[arg(long, default_value = "latest", value_name = "TIME|REVISION", value_parser = moment)]
    at: Moment,
    /// The manifest of a new cluster to create from the backup (not on Kubernetes). Defaults to cluster.yaml
    /// in the cluster directory.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub place: PlaceArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

impl RestoreArgs {
    /// Returns the backup source for the cluster `own`. Another cluster's backup is used only if `--of` is
    /// given.
    pub fn source(&self, own: &str, policy: Option<&BackupPolicy>) -> Result<BackupSource, CommandError> {
        let of = self.of.as_deref().unwrap_or(own);
        Ok(BackupSource {
            store: self.store.store(self.url.as_deref(), policy)?,
            cluster: Some(if of.contains('/') { of.to_owned() } else { format!("_/{of}") }),
            at: self.at.0.map(|until| until.to_string()),
        })
    }
}

/// The etcd binary and port for the first member of a restored cluster.
#[derive(Debug, Args)]
pub struct PlaceArgs {
    /// An etcd binary, with etcdutl in the same directory. Repeat for each version. Defaults to `etcd` in
    /// PATH.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    pub etcd: Vec<PathBuf>,
    /// The first port to try for the restored member (local mode).
    #[arg(long, default_value_t = 2379, value_name = "PORT")]
    pub port: u16,
}

impl PlaceArgs {
    /// Returns the etcd and etcdutl binaries of the cluster's desired version, and all etcd binaries found.
    pub async fn programs(&self, record: &RecordFile) -> Result<(Programs, Binaries), CommandError> {
        let desired = validate::check(&record.name, &record.spec)
            .map_err(|problems| CommandError::refused(&problems))?;
        let binaries = Binaries::find(&self.etcd).await?;
        let etcd = binaries.get(desired.version);
        let etcd = etcd.ok_or_else(|| CommandError::failed(binaries.missing(desired.version)))?;
        Ok((Programs::beside(etcd)?, binaries))
    }
}

/// The value of `--at`: a time or revision, or `None` for `latest`.
#[derive(Debug, Clone, Copy)]
struct Moment(Option<Until>);

fn moment(text: &str) -> Result<Moment, String> {
    match text {
        "latest" => Ok(Moment(None)),
        time => time.parse().map(|time| Moment(Some(time))).map_err(|error| {
            format!(
                "{error}; use `latest`, a revision, or a time with a time zone, such as 2026-12-19T10:04:59Z"
            )
        }),
    }
}

pub async fn run(dir: &Dir, args: &RestoreArgs, wanted: &(String, Manifest)) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    let cluster = &wanted.1.name;
    let origin = find(&args.source(cluster, wanted.1.spec.backup.as_ref())?, cluster).await?;
    if !files::names(&folder.members())?.is_empty() {
        let root = folder.root().display();
        let what = prompt(&format!("cluster {cluster} in {root}"), &origin);
        // A damaged cluster record is reported below, when the directory is opened.
        let record = files::read_yaml::<RecordFile>(&folder.record()).ok().flatten();
        warn_about_migration(record.is_some_and(|file| file.record.open_join().is_some()));
        confirm(&what, args.yes)?;
    }
    let (_lock, record) = cluster_dir::open(&folder, wanted, args.file.as_deref())?;
    replace_data(&folder, &record, &origin, &args.place).await?;
    print_next(&folder)
}

/// Returns the confirmation prompt for restoring `cluster` from `origin`, in local mode or on hosts.
pub fn prompt(cluster: &str, origin: &Origin) -> String {
    format!(
        "all data of {cluster} will be REPLACED\n  restore from: {origin}\n\
         the current data will be moved aside, not deleted"
    )
}

/// Warns that a restore during a migration splits the cluster in two.
pub fn warn_about_migration(open: bool) {
    if open {
        exit::note(
            "warning: a migration is in progress and the source members keep their data, so a restore leaves two \
             clusters; run `quorate join finish` first to avoid that",
        );
    }
}

/// Finds the data to restore for the cluster `own`, using the store settings in this process's environment.
pub async fn find(from: &BackupSource, own: &str) -> Result<Origin, CommandError> {
    let at = from.at.as_deref().map(str::parse).transpose().map_err(CommandError::failed)?;
    let source = Source {
        own: own.to_owned(),
        url: quorate_hosts::backups::store_url(&from.store)?,
        cluster: from.cluster.clone(),
        at,
        seen: None,
    };
    Origin::find(&source, &environment()).await.map_err(|error| match error {
        RestoreError::Find(FindError::Choice(..)) | RestoreError::Several(_) => {
            CommandError::new(ExitCode::NotFound, error.to_string())
        }
        error => error.into(),
    })
}

/// Prints `what`, which may have several lines, and asks for confirmation unless `yes` is set.
///
/// Fails without asking if standard input is not a terminal.
pub fn confirm(what: &str, yes: bool) -> Result<(), CommandError> {
    if yes {
        return Ok(());
    }
    if !stdin().is_terminal() {
        let message = format!("{what}\nconfirmation required: run the command again with --yes to continue");
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    what.lines().for_each(exit::note);
    exit::note("continue? [y/N]");
    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(CommandError::new(ExitCode::Refused, "canceled, no data was changed")),
    }
}

/// Replaces a cluster's data with `origin` and prints a summary. The caller must hold the directory lock.
pub async fn replace_data(
    folder: &Folder,
    record: &RecordFile,
    origin: &Origin,
    place: &PlaceArgs,
) -> Result<(), CommandError> {
    let Restored { mut notes, .. } = stoppable(stage(folder, record, origin, place)).await?;
    if let Some(former) = restore::commit(folder)? {
        notes.push((
            "old data".into(),
            format!("moved to {}; delete it after you have checked the cluster", former.display()),
        ));
    }
    print_notes(&notes)
}

/// Prints the summary of a restore, one labeled line for each note.
pub fn print_notes(notes: &[(String, String)]) -> Result<(), CommandError> {
    notes.iter().try_for_each(|(label, text)| exit::print(&format!("{label:<10}{text}\n")))
}

/// Prints the command that starts the restored cluster.
pub fn print_next(folder: &Folder) -> Result<(), CommandError> {
    exit::print(&format!("next      quorate up --dir {}\n", folder.root().display()))
}

/// Restores the first member into a staging directory. The existing data is untouched until that succeeds.
async fn stage(
    folder: &Folder,
    record: &RecordFile,
    origin: &Origin,
    place: &PlaceArgs,
) -> Result<Restored, CommandError> {
    let (programs, binaries) = place.programs(record).await?;
    let (work, fresh) = restore::prepare(folder, record)?;
    let platform = ProcessPlatform::new(fresh, binaries, place.port);
    let mut engine = Engine::new(platform, Policy::default(), Arc::new(Metrics::default()), None);
    let name = first_member(&mut engine).await?;
    let (place, peer_url) = engine.platform().place(&name)?;
    let token = format!("{}-{}", record.uid, name);
    let seed = Seed { name: &name, peer_url: &peer_url, token: &token, folder: &place };
    let shown = status::read(folder).ok().and_then(|status| status.revision);
    let seen = shown.max(record.restored.as_ref().map(|restored| restored.revision));
    let progress = Progress::new();
    let restored =
        origin.restore(&programs, &seed, seen, &|what, done, total| progress.show(what, done, total)).await?;
    engine.platform().record_restored(&name, &token, &restored, record)?;
    // Stop members that a killed `quorate up` left running, but only once their replacement is ready.
    Members::new(folder.clone(), Binaries::default()).stop_all().await?;
    work.keep();
    Ok(restored)
}

/// Reserves the first member by running the planner as for a new cluster.
async fn first_member(engine: &mut Engine<ProcessPlatform>) -> Result<MemberName, CommandError> {
    loop {
        let (world, _) = engine.observe().await?;
        let decision = plan::decide(&world, Timestamp::now());
        if decision.steps().is_empty() {
            return Err(CommandError::failed(decision.reason()));
        }
        for step in decision.steps() {
            engine.carry_out(&world, step).await?;
            if let Step::Reserve { name, .. } = step {
                return Ok(name.clone());
            }
        }
    }
}

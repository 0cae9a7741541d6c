//! `quorate restore`: the cluster of a folder from a backup.

use std::{
    io::{IsTerminal, stdin},
    path::PathBuf,
    sync::Arc,
};

use clap::Args;
use jiff::Timestamp;

use super::store::{self, StoreArgs};
use crate::{
    api::{BackupPolicy, BackupSource, manifest::Manifest, validate},
    backup::{
        FindError, Origin, Programs, RestoreError, Restored, Seed, Source, layout::Until, store::environment,
    },
    cli::{
        ClusterArgs, Dir,
        exit::{self, CommandError, ExitCode},
        folder,
        progress::{Progress, stoppable},
        status,
    },
    engine::Engine,
    files,
    plan::{self, MemberName, Policy, Step},
    process::{Members, ProcessPlatform, binaries::Binaries, folder::Folder, restore, state::RecordFile},
    telemetry::metrics::Metrics,
};

/// `quorate restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The store that `quorate backup` wrote to, a file of `etcdctl snapshot save`, or the data folder of an etcd that does not
    /// run; without it, the store of spec.backup.
    #[arg(long = "from", value_name = "URL|FILE")]
    url: Option<String>,
    /// Whose backup, if not the cluster's own; NAME alone is a cluster of one machine.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: Option<String>,
    /// The data as it was then: a time such as 2026-12-19T10:04:59Z, or a revision. Without spec.backup.continuous that is the
    /// newest backup of then or before.
    #[arg(long, default_value = "latest", value_name = "TIME|REVISION", value_parser = moment)]
    at: Moment,
    /// The EtcdCluster manifest of a new cluster; without it, the folder's cluster.yaml.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub place: PlaceArgs,
    /// Replace the data that is there without a question.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

impl RestoreArgs {
    /// What is to be restored into the cluster `own`. It is never another cluster's backup unless a person said so.
    pub fn source(&self, own: &str, policy: Option<&BackupPolicy>) -> Result<BackupSource, CommandError> {
        let of = self.of.as_deref().unwrap_or(own);
        Ok(BackupSource {
            store: self.store.store(self.url.as_deref(), policy)?,
            cluster: Some(if of.contains('/') { of.to_owned() } else { format!("_/{of}") }),
            at: self.at.0.map(|until| until.to_string()),
        })
    }
}

/// What the first member of a folder's cluster is made with.
#[derive(Debug, Args)]
pub struct PlaceArgs {
    /// An etcd binary, with etcdutl beside it; repeatable, one a version. Without it, `etcd` in PATH.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    pub etcd: Vec<PathBuf>,
    /// The first port to try for the first member.
    #[arg(long, default_value_t = 2379, value_name = "PORT")]
    pub port: u16,
}

impl PlaceArgs {
    /// The programs of the version that a cluster wants, and all that there are.
    pub async fn programs(&self, record: &RecordFile) -> Result<(Programs, Binaries), CommandError> {
        let desired = validate::check(&record.name, &record.spec)
            .map_err(|problems| CommandError::refused(&problems))?;
        let binaries = Binaries::find(&self.etcd).await?;
        let etcd = binaries.get(desired.version);
        let etcd = etcd.ok_or_else(|| CommandError::failed(binaries.missing(desired.version)))?;
        Ok((Programs::beside(etcd)?, binaries))
    }
}

/// `latest`, or up to a time or revision.
#[derive(Debug, Clone, Copy)]
struct Moment(Option<Until>);

fn moment(text: &str) -> Result<Moment, String> {
    match text {
        "latest" => Ok(Moment(None)),
        time => time.parse().map(|time| Moment(Some(time))).map_err(|error| {
            format!("{error}; use latest, a revision, or a time with its zone such as 2026-12-19T10:04:59Z")
        }),
    }
}

pub async fn run(dir: &Dir, args: &RestoreArgs, wanted: &(String, Manifest)) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    let cluster = &wanted.1.name;
    let origin = find(&args.source(cluster, wanted.1.spec.backup.as_ref())?, cluster).await?;
    if !files::names(&folder.members())?.is_empty() {
        let root = folder.root().display();
        let what = format!(
            "the data of cluster {cluster} in {root} will be replaced by {origin}; what is there now is set aside, not deleted"
        );
        // A record that is damaged is told of next.
        let record = files::read_yaml::<RecordFile>(&folder.record()).ok().flatten();
        warn_of_join(record.is_some_and(|file| file.record.open_join().is_some()));
        confirm(&what, args.yes)?;
    }
    let (_lock, record) = folder::open(&folder, wanted, args.file.as_deref())?;
    put(&folder, &record, &origin, &args.place).await?;
    print_next(&folder)
}

/// Says what a restore means while a join is open.
pub fn warn_of_join(open: bool) {
    if open {
        exit::note(
            "warning: the old members keep their data, so there will be two clusters; `quorate join finish` avoids that",
        );
    }
}

/// Finds the data for a cluster of this machine.
pub async fn find(from: &BackupSource, own: &str) -> Result<Origin, CommandError> {
    let at = from.at.as_deref().map(str::parse).transpose().map_err(CommandError::failed)?;
    let source = Source {
        own: own.to_owned(),
        url: store::url(&from.store)?,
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

/// Asks before data is replaced.
pub fn confirm(what: &str, yes: bool) -> Result<(), CommandError> {
    if yes {
        return Ok(());
    }
    if !stdin().is_terminal() {
        return Err(CommandError::new(ExitCode::Refused, format!("{what}. Add --yes if you mean it")));
    }
    exit::note(&format!("{what}. Go on? [y/N]"));
    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(CommandError::new(ExitCode::Refused, "nothing was changed")),
    }
}

/// Puts data in the place of that of a cluster, whose folder is locked, and says what came back.
pub async fn put(
    folder: &Folder,
    record: &RecordFile,
    origin: &Origin,
    place: &PlaceArgs,
) -> Result<(), CommandError> {
    let Restored { mut notes, .. } = stoppable(make(folder, record, origin, place)).await?;
    if let Some(former) = restore::commit(folder)? {
        notes.push((
            "before".into(),
            format!("the former data is in {}; delete it when you are sure", former.display()),
        ));
    }
    print_notes(&notes)
}

/// Says what came back.
pub fn print_notes(notes: &[(String, String)]) -> Result<(), CommandError> {
    notes.iter().try_for_each(|(word, text)| exit::print(&format!("{word:<10}{text}\n")))
}

/// Says what is left to do after that.
pub fn print_next(folder: &Folder) -> Result<(), CommandError> {
    exit::print(&format!("next      quorate up --dir {}\n", folder.root().display()))
}

/// Makes the first member beside what is there, which is not touched before all is done.
async fn make(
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
    // Of an `up` that was killed: only now, when there is something to take their place.
    Members::new(folder.clone(), Binaries::default()).stop_all().await?;
    work.keep();
    Ok(restored)
}

/// Makes the place of the first member as the rules make it for a new cluster.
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

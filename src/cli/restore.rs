//! `quorate restore`: the cluster of a folder from a backup.

use std::{
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use jiff::Timestamp;

use super::{
    ClusterArgs,
    exit::{self, CommandError, ExitCode},
    kubernetes,
    progress::{Progress, stoppable},
    target, up,
};
use crate::{
    api::validate,
    backup::{
        self, Fetched, FindError, Found, Programs, Restored, Seed, Source, Watch, data_in, find,
        layout::Until,
        log::Replayed,
        salvage,
        store::{Store, environment},
    },
    engine::Engine,
    etcd::snapshot::check_room,
    files,
    plan::{self, MemberName, Policy, Step},
    process::{ProcessPlatform, binaries::Binaries, folder::Folder, restore, state::RecordFile},
    telemetry::metrics::Metrics,
};

/// `quorate restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub(super) which: ClusterArgs,
    /// The store that `quorate backup` wrote to. On one machine also a file of `etcdctl snapshot save`, or the data folder of an
    /// etcd that does not run.
    #[arg(long, required_unless_present = "claim", value_name = "URL|FILE")]
    pub(super) from: Option<String>,
    /// The data as it was then: a time such as 2026-12-19T10:04:59Z, or a revision. Without `quorate backup --continuous` that is
    /// the newest backup of then or before.
    #[arg(long, default_value = "latest", value_name = "TIME|REVISION", value_parser = moment)]
    pub(super) at: Moment,
    /// The EtcdCluster manifest of a new cluster; without it, the folder's cluster.yaml.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    place: PlaceArgs,
    /// Replace the data that is there without a question.
    #[arg(long)]
    pub(super) yes: bool,
    /// The Secret with the settings of the store, such as AWS_ACCESS_KEY_ID.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME")]
    pub(super) secret: Option<String>,
    /// A claim on whose volume the backup is, or the data of a member, in place of --from.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME", conflicts_with_all = ["from", "secret"])]
    pub(super) claim: Option<String>,
}

/// What the first member of a folder's cluster is made with.
#[derive(Debug, Args)]
pub struct PlaceArgs {
    /// An etcd binary, with etcdutl beside it; repeatable, one a version. Without it, `etcd` in PATH.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    etcd: Vec<PathBuf>,
    /// The first port to try for the first member.
    #[arg(long, default_value_t = 2379, value_name = "PORT")]
    port: u16,
}

impl PlaceArgs {
    /// The programs of the version that a cluster wants, and all that there are.
    pub(super) async fn programs(&self, record: &RecordFile) -> Result<(Programs, Binaries), CommandError> {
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
pub(super) struct Moment(pub(super) Option<Until>);

fn moment(text: &str) -> Result<Moment, String> {
    match text {
        "latest" => Ok(Moment(None)),
        time => time.parse().map(|time| Moment(Some(time))).map_err(|error| {
            format!("{error}; use latest, a revision, or a time with its zone such as 2026-12-19T10:04:59Z")
        }),
    }
}

/// Where the data comes from.
pub(super) enum Data {
    /// A file of `etcdctl snapshot save`.
    File(PathBuf),
    /// The data folder of an etcd.
    Folder(PathBuf),
    /// A snapshot of what a member of this cluster had.
    Survivor(MemberName, PathBuf),
    /// A backup.
    Backup(Store, Box<Found>),
}

impl Data {
    /// Looks whether it is there and whole, as far as that can be told before it is fetched.
    async fn find(from: &str, until: Option<Until>, cluster: &str) -> Result<Self, CommandError> {
        let file = Path::new(from.strip_prefix("file://").unwrap_or(from));
        if file.is_file() {
            backup::check(file)?;
            return Ok(Self::File(std::path::absolute(file)?));
        }
        match &data_in(file)[..] {
            [] => {}
            [data] => return Ok(Self::Folder(std::path::absolute(data)?)),
            several => {
                let names: Vec<_> = several.iter().map(|one| one.display().to_string()).collect();
                let message =
                    format!("{from} has the data of several members: name one of {}", names.join(", "));
                return Err(CommandError::new(ExitCode::NotFound, message));
            }
        }
        let store = Store::open(from, &environment())?;
        let source = Source { own: cluster.to_owned(), url: from.to_owned(), cluster: None, at: until };
        let found = find(&store, &source).await.map_err(|error| match error {
            FindError::Choice(..) => CommandError::new(ExitCode::NotFound, error.to_string()),
            FindError::Store(error) => error.into(),
        })?;
        Ok(Self::Backup(store, Box::new(found)))
    }

    fn describe(&self) -> String {
        match self {
            Self::File(path) | Self::Folder(path) => path.display().to_string(),
            Self::Survivor(name, _) => format!("what {name} had"),
            Self::Backup(store, found) => {
                let log =
                    if found.chain.segments.is_empty() { "" } else { " and what was recorded after it" };
                let missing = found.missing().map(|what| format!("; {what}")).unwrap_or_default();
                format!(
                    "{} (cluster {}, {:.0}, revision {}{}){log}{missing}",
                    store.address(&found.place),
                    found.place.owner,
                    found.manifest.time,
                    found.manifest.revision,
                    if found.manifest.verified.is_some() { "" } else { ", NOT VERIFIED" }
                )
            }
        }
    }

    /// The file with the data; made in `folder`, unless there is one.
    async fn file(
        &self,
        programs: &Programs,
        folder: &Path,
        watch: Watch<'_>,
    ) -> Result<Fetched, CommandError> {
        let fetched = match self {
            Self::File(file) | Self::Survivor(_, file) => Fetched { file: file.clone(), replayed: None },
            Self::Folder(data) => {
                Fetched { file: salvage(programs, data, folder, watch).await?.file, replayed: None }
            }
            Self::Backup(store, found) => backup::fetch(store, found, programs, folder, watch).await?,
        };
        let size = fetched.file.metadata()?.len();
        check_room(folder, size)?;
        watch("restoring", size, size);
        Ok(fetched)
    }
}

pub(super) async fn run(args: RestoreArgs) -> Result<(), CommandError> {
    let Some(dir) = args.which.target.folder() else { return kubernetes::restore(&args).await };
    let Some(from) = args.from.as_ref().filter(|_| args.secret.is_none()) else {
        return Err(CommandError::failed("--secret and --claim are for Kubernetes: add -n NAMESPACE"));
    };
    let folder = Folder::new(&dir.dir);
    let wanted = up::wanted(&folder, args.file.as_deref())?;
    let cluster = &wanted.1.name;
    let source = Data::find(from, args.at.0, cluster).await?;
    if !files::names(&folder.members())?.is_empty() {
        let root = folder.root().display();
        let what = format!(
            "the data of cluster {cluster} in {root} will be replaced by {}; what is there now is set aside, not deleted",
            source.describe()
        );
        confirm(&what, args.yes)?;
    }
    let (_lock, record) = up::open(&folder, &wanted, args.file.as_deref())?;
    put(&folder, &record, &source, &args.place).await
}

/// Asks before data is replaced.
pub(super) fn confirm(what: &str, yes: bool) -> Result<(), CommandError> {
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

/// Puts data in the place of that of a cluster, whose folder is locked.
pub(super) async fn put(
    folder: &Folder,
    record: &RecordFile,
    source: &Data,
    place: &PlaceArgs,
) -> Result<(), CommandError> {
    let (programs, binaries) = place.programs(record).await?;
    let made = stoppable(make(folder, record, source, &programs, binaries, place.port)).await?;
    let former = restore::commit(folder)?;
    exit::print(&described(folder, source, &made, former.as_deref()))
}

/// What was made.
struct Made {
    name: MemberName,
    restored: Restored,
    replayed: Option<Replayed>,
}

/// Makes the first member beside what is there, which is not touched before all is done.
async fn make(
    folder: &Folder,
    record: &RecordFile,
    source: &Data,
    programs: &Programs,
    binaries: Binaries,
    port: u16,
) -> Result<Made, CommandError> {
    let (work, fresh) = restore::prepare(folder, record)?;
    let progress = Progress::new();
    let watch = |what, done, total| progress.show(what, done, total);
    let Fetched { file, replayed } = source.file(programs, work.folder(), &watch).await?;
    let platform = ProcessPlatform::new(fresh, binaries, port);
    let mut engine = Engine::new(platform, Policy::default(), Arc::new(Metrics::default()), None);
    let name = first_member(&mut engine).await?;
    let (place, peer_url) = engine.platform().place(&name)?;
    let token = format!("{}-{}", record.uid, name);
    let seed = Seed { name: &name, peer_url: &peer_url, token: &token, folder: &place };
    let newest = match source {
        Data::File(_) | Data::Folder(_) | Data::Survivor(..) => None,
        Data::Backup(_, found) => Some(found.newest),
    };
    let known: Vec<_> = record.first_revision.into_iter().chain(newest).collect();
    let restored = backup::restore(programs, &file, &seed, &known).await?;
    engine.platform().record_restored(&name, &token, &restored, record)?;
    if matches!(source, Data::Backup(..) | Data::Folder(_)) {
        files::remove(&file)?;
    }
    // Of an `up` that was killed: only now, when there is something to take their place.
    ProcessPlatform::new(folder.clone(), Binaries::default(), 0).stop_all().await?;
    work.keep();
    Ok(Made { name, restored, replayed })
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

fn described(folder: &Folder, source: &Data, made: &Made, former: Option<&Path>) -> String {
    let Restored { revision, disarmed, leases, authentication, .. } = &made.restored;
    let mut text = format!("restored  {} as member {}\n", source.describe(), made.name);
    text.extend(made.replayed.as_ref().map(|replayed| format!("moment    {replayed}\n")));
    text.push_str(&format!("revision  {revision}: clients that watch are told to read anew\n"));
    if !disarmed.is_empty() {
        text.push_str(&format!("alarms    {} came with the data and was disarmed\n", disarmed.join(", ")));
    }
    if *leases > 0 {
        text.push_str(&format!(
            "leases    {leases} came back with their full time; keys of those that nobody renews go when that is over\n"
        ));
    }
    if *authentication {
        text.push_str("users     authentication is on, with the users and passwords of the backup\n");
    }
    if let Some(former) = former {
        text.push_str(&format!(
            "before    the former data is in {}; delete it when you are sure\n",
            former.display()
        ));
    }
    text.push_str(&format!("next      quorate up --dir {}\n", folder.root().display()));
    text
}

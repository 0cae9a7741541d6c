//! `quorate backup`: from a cluster into a store, and what a store has.

use std::sync::Arc;

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use jiff::Timestamp;

use super::{
    ClusterArgs, Dir,
    backup_pod::{self, MemberArgs, PodArgs},
    exit::{self, CommandError, ExitCode},
    kubernetes,
    progress::{Progress, stoppable},
    record::record,
    table, target,
};
use crate::{
    backup::{
        self, Programs,
        layout::{Manifest, Owner, Place},
        store::{Store, environment},
    },
    engine::{Clients, look},
    etcd::{MemberClient, http::Http},
    plan::{MemberName, Policy},
    process::{ProcessPlatform, binaries::Binaries, folder::Folder, work::Work},
    telemetry::metrics::Metrics,
};

/// `quorate backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    pub(super) command: Option<BackupCommand>,
    #[command(flatten)]
    pub(super) which: ClusterArgs,
    /// Where to: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or a folder.
    #[arg(long, required_unless_present = "claim", value_name = "URL")]
    pub(super) to: Option<String>,
    /// Record what happens from now on, until this is stopped, so that the data comes back as it was at any moment. It goes on from
    /// the newest backup.
    #[arg(long, conflicts_with_all = ["skip_verification", "keep"])]
    pub(super) continuous: bool,
    /// Do not prove the backup by a restore. It may then turn out to be worth nothing when it is needed.
    #[arg(long)]
    pub(super) skip_verification: bool,
    /// Delete other backups of this cluster that are older than this, such as 14d or 36h, once the new one is proven.
    #[arg(long, value_name = "TIME", value_parser = keep, conflicts_with = "skip_verification")]
    pub(super) keep: Option<String>,
    /// The Secret with the settings of the store, such as AWS_ACCESS_KEY_ID.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME")]
    pub(super) secret: Option<String>,
    /// A claim on whose volume the backup is kept, in place of --to.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME", conflicts_with_all = ["to", "secret"])]
    pub(super) claim: Option<String>,
}

/// What else there is to do with backups.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// List the backups that a store has.
    List {
        /// Where they are; with /NAMESPACE/NAME behind it, those of one cluster (`_` is the namespace on one machine).
        #[arg(long, value_name = "URL")]
        from: String,
    },
    /// Make a backup, as the Pod of an EtcdBackup does.
    #[command(hide = true)]
    Pod(PodArgs),
    /// Record a cluster, as the Pod for `spec.backup.continuous` does.
    #[command(hide = true)]
    Record(MemberArgs),
}

/// Reads how long backups are kept.
pub(super) fn keep(text: &str) -> Result<String, &'static str> {
    let known = backup::oldest(text, Timestamp::now()).map(|_| text.to_owned());
    known.ok_or("write a number of hours or days, such as 36h or 14d")
}

/// Deletes older backups once one is proven, and says what became of them.
pub(super) async fn delete_older(store: &Store, proven: &Place, keep: Option<&str>) -> Option<String> {
    let keep = keep?;
    let deleted = store.delete_older(proven, backup::oldest(keep, Timestamp::now())?).await;
    Some(match deleted {
        Ok(count) => format!("{count} older than {keep} deleted"),
        Err(error) => format!("not deleted: {error}"),
    })
}

pub(super) async fn run(args: BackupArgs) -> Result<(), CommandError> {
    match &args.command {
        Some(BackupCommand::List { from }) => list(from).await,
        Some(BackupCommand::Pod(args)) => backup_pod::run(args).await,
        Some(BackupCommand::Record(args)) => backup_pod::record(args).await,
        None => match args.which.target.folder() {
            None if args.continuous => {
                Err(CommandError::failed("on Kubernetes the operator records: set spec.backup.continuous"))
            }
            None => kubernetes::backup(&args).await,
            Some(_) if args.secret.is_some() || args.claim.is_some() => {
                Err(CommandError::failed("--secret and --claim are for Kubernetes: add -n NAMESPACE"))
            }
            Some(dir) if args.continuous => follow(dir, &args).await,
            Some(dir) => stoppable(take(dir, &args)).await,
        },
    }
}

/// The cluster of a folder, and the store.
fn open(dir: &Dir, args: &BackupArgs) -> Result<(Folder, ProcessPlatform, Store), CommandError> {
    let folder = Folder::new(&dir.dir);
    if !folder.record().exists() {
        return Err(CommandError::no_cluster(&folder));
    }
    let store = Store::open(args.to.as_deref().unwrap_or_default(), &environment())?;
    Ok((folder.clone(), ProcessPlatform::new(folder, Binaries::default(), 0), store))
}

async fn follow(dir: &Dir, args: &BackupArgs) -> Result<(), CommandError> {
    let (_, platform, store) = open(dir, args)?;
    let (_, owner, _) = source(&platform).await?;
    record(&store, owner, async || source(&platform).await.map(|(_, _, member)| member), None).await
}

async fn take(dir: &Dir, args: &BackupArgs) -> Result<(), CommandError> {
    let (folder, platform, store) = open(dir, args)?;
    let (name, owner, member) = source(&platform).await?;
    // Before anything is written: a backup that can't be verified is no surprise for its end.
    let programs = match args.skip_verification {
        true => None,
        false => Some(programs(&platform, &name)?),
    };
    let progress = Progress::new();
    let watch = |what, done, total| progress.show(what, done, total);
    let (place, mut manifest) = backup::take(&member, &store, owner, Timestamp::now(), &watch).await?;
    if let Some(programs) = programs {
        let work = Work::begin(folder.verifying())?;
        let verified = backup::verify(&store, &place, manifest, &programs, work.folder(), &watch).await;
        manifest = verified.map_err(|error| {
            CommandError::failed(format!("{} is there and NOT VERIFIED: {error}", store.address(&place)))
        })?;
    }
    drop(progress);
    let older = delete_older(&store, &place, args.keep.as_deref()).await;
    let older = older.map(|older| format!("others    {older}\n")).unwrap_or_default();
    exit::print(&format!("{}{older}", described(&store, &place, &manifest)))
}

/// The member to ask, and whose backup it is.
async fn source(platform: &ProcessPlatform) -> Result<(MemberName, Owner, MemberClient), CommandError> {
    let observed = platform.glance()?;
    let (endpoints, credentials) = (observed.endpoints.clone(), observed.credentials.clone());
    let mut clients = Clients::new(Arc::new(Metrics::default()));
    let world = look(observed, &mut clients, Policy::default(), None).await;
    let reports = world.incarnations.iter().filter_map(|one| Some((&one.name, one.report.as_ref()?)));
    let member = backup::source(reports).and_then(|name| Some((name.clone(), endpoints.get(name)?.clone())));
    let (name, endpoint) = member.ok_or_else(|| {
        let message = format!(
            "no member of {} serves, so there is nobody to take a backup from: `quorate status` says why. If the majority is \
             gone for good, see docs/backup.md",
            world.cluster
        );
        CommandError::new(ExitCode::NotFound, message)
    })?;
    let owner = Owner { namespace: String::new(), name: world.cluster };
    Ok((name, owner, MemberClient::new(endpoint, Http::with(credentials), None)))
}

/// Those of the very version that the member runs.
fn programs(platform: &ProcessPlatform, name: &MemberName) -> Result<Programs, CommandError> {
    let etcd = platform.program(name).ok_or_else(|| {
        CommandError::failed(format!("the process of {name} ended a moment ago; try it again"))
    })?;
    Programs::beside(&etcd).map_err(|error| {
        CommandError::failed(format!("{error}, or leave the proof out with --skip-verification"))
    })
}

fn described(store: &Store, place: &Place, manifest: &Manifest) -> String {
    let size = HumanBytes(manifest.size).to_string();
    let time = format!("{:.0}", manifest.time);
    summary(&store.address(place), manifest.revision, &size, &time, manifest.verified.is_some())
}

/// A backup that is there, for a person.
pub(super) fn summary(place: &str, revision: i64, size: &str, time: &str, verified: bool) -> String {
    let verified = if verified { "yes: it was restored, and holds what the cluster held" } else { "no" };
    format!(
        "backup    {place}\nrevision  {revision}\nsize      {size}\ntime      {time}\nverified  {verified}\n"
    )
}

async fn list(from: &str) -> Result<(), CommandError> {
    let store = Store::open(from, &environment())?;
    let places = store.list().await?;
    if places.is_empty() {
        return Err(CommandError::new(ExitCode::NotFound, format!("there is no backup in {from}")));
    }
    let manifests = store.manifests(&places).await?;
    let row = |(place, manifest): (&Place, &Manifest)| {
        vec![
            place.owner.to_string(),
            format!("{:.0}", manifest.time),
            manifest.revision.to_string(),
            HumanBytes(manifest.size).to_string(),
            manifest.etcd_version.clone(),
            if manifest.verified.is_some() { "yes" } else { "NO" }.to_owned(),
            store.address(place),
        ]
    };
    let rows: Vec<_> = places.iter().zip(&manifests).map(row).collect();
    let header = ["CLUSTER", "TIME", "REVISION", "SIZE", "ETCD", "VERIFIED", "PLACE"];
    exit::print(&table::columns(&header, &rows))
}

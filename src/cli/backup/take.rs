//! `quorate backup`: from a cluster into a store, and what a store has.

use std::sync::Arc;

use clap::{Args, Subcommand};
use jiff::Timestamp;

use super::{
    pod::{MemberArgs, PodArgs},
    store::{self, StoreArgs},
};
use crate::{
    api::{BackupPolicy, EtcdBackupSpec},
    backup::{
        self, Job, OnProgress, Outcome, Programs,
        layout::Owner,
        schedule,
        store::{Store, StoreError, environment},
    },
    cli::{
        ClusterArgs, Dir,
        exit::{self, CommandError, ExitCode},
        progress::{Progress, stoppable},
        site::Site,
        table,
    },
    engine::{Clients, look},
    etcd::{MemberClient, http::Http},
    plan::{Incarnation, Policy, status::amount},
    process::work::Work,
    telemetry::metrics::Metrics,
};

/// `quorate backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
    #[command(flatten)]
    pub which: ClusterArgs,
    /// Where to: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or a folder; without it, the store of spec.backup.
    #[arg(long = "to", value_name = "URL")]
    url: Option<String>,
    /// Do not prove the backup by a restore. It may then turn out to be worth nothing when it is needed.
    #[arg(long)]
    skip_verification: bool,
    /// Delete other backups of this cluster that are older than this, such as 14d or 36h, once the new one is proven.
    #[arg(long, value_name = "TIME", value_parser = keep, conflicts_with = "skip_verification")]
    keep: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

impl BackupArgs {
    /// The backup that is asked for of a cluster. Into the store of `spec.backup` it goes with the identity of that.
    pub fn spec(
        &self,
        cluster: String,
        policy: Option<&BackupPolicy>,
    ) -> Result<EtcdBackupSpec, CommandError> {
        let store = self.store.store(self.url.as_deref(), policy)?;
        let pod_template =
            policy.filter(|policy| policy.store == store).and_then(|policy| policy.pod_template.clone());
        Ok(EtcdBackupSpec {
            cluster,
            store,
            skip_verification: self.skip_verification,
            keep: self.keep.clone(),
            pod_template,
        })
    }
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
fn keep(text: &str) -> Result<String, &'static str> {
    let known = schedule::oldest(text, Timestamp::now()).map(|_| text.to_owned());
    known.ok_or("write a number of hours or days, such as 36h or 14d")
}

pub async fn run(dir: &Dir, args: &BackupArgs) -> Result<(), CommandError> {
    let site = &Site::of(dir)?;
    let record = site.record().await?;
    let spec = args.spec(record.name, record.spec.backup.as_ref())?;
    let progress = Progress::new();
    let Outcome { place, manifest, older, .. } =
        stoppable(back_up(site, &spec, &|what, done, total| progress.show(what, done, total))).await?;
    drop(progress);
    let (size, time) = (amount(manifest.size.cast_signed()), format!("{:.3}", manifest.time));
    let mut text = summary(&place, manifest.revision, &size, &time, manifest.verified.is_some());
    text.extend(older.map(|older| format!("others    {older}\n")));
    exit::print(&text)
}

/// Backs up the cluster of a folder, and leaves what became of it for the status. One that fails its verification is an error.
pub async fn back_up(
    site: &Site,
    spec: &EtcdBackupSpec,
    on_progress: OnProgress<'_>,
) -> Result<Outcome, CommandError> {
    let work = Work::begin_in_turn(site.scratch()).await?;
    let outcome = async {
        let store = &Store::open(&store::url(&spec.store)?, &environment())?;
        let (one, member) = source(site).await?;
        // Before anything is written: a backup that can't be verified is no surprise for its end.
        let programs = (!spec.skip_verification).then(|| programs(site, &one)).transpose()?;
        let job = Job {
            store,
            owner: Owner::named(&spec.cluster),
            programs,
            scratch: work.folder(),
            keep: spec.keep.as_deref(),
        };
        job.run(&member, on_progress).await?.proven().map_err(CommandError::failed)
    }
    .await;
    if let Err(error) =
        site.edit_backups(|file| file.note(outcome.as_ref().map_err(ToString::to_string))).await
    {
        exit::note(&format!("the status will not show this backup: {error}"));
    }
    outcome
}

/// The member to ask.
pub async fn source(site: &Site) -> Result<(Incarnation, MemberClient), CommandError> {
    let (observed, _) = site.glance().await?;
    let (endpoints, credentials) = (observed.endpoints.clone(), observed.credentials.clone());
    let mut clients = Clients::new(Arc::new(Metrics::default()));
    let world = look(observed, &mut clients, Policy::default(), None).await;
    let reports = world.incarnations.iter().filter_map(|one| Some((one, one.report.as_ref()?)));
    let member =
        backup::source(reports).and_then(|one| Some((one.clone(), endpoints.get(&one.name)?.clone())));
    let (one, endpoint) = member.ok_or_else(|| {
        let message = format!(
            "no member of {} serves, so there is nobody to take a backup from: `quorate status` says why. If the majority is \
             gone for good, see docs/backup.md",
            world.cluster
        );
        CommandError::new(ExitCode::NotFound, message)
    })?;
    Ok((one, MemberClient::new(endpoint, Http::with(credentials), None)))
}

/// Those of the very version that the member runs.
fn programs(site: &Site, member: &Incarnation) -> Result<Programs, CommandError> {
    let etcd = site.etcd(member).map_err(CommandError::failed)?;
    Programs::beside(&etcd).map_err(|error| {
        CommandError::failed(format!("{error}, or leave the proof out with --skip-verification"))
    })
}

/// A backup that is there, for a person.
pub fn summary(place: &str, revision: i64, size: &str, time: &str, verified: bool) -> String {
    let verified = if verified { "yes: it was restored, and holds what the cluster held" } else { "no" };
    format!(
        "backup    {place}\nrevision  {revision}\nsize      {size}\ntime      {time}\nverified  {verified}\n"
    )
}

/// `quorate backup list`.
pub async fn list(from: &str) -> Result<(), CommandError> {
    let store = Store::open(from, &environment())?;
    let places = store.list().await?;
    if places.is_empty() {
        return Err(CommandError::new(ExitCode::NotFound, format!("there is no backup in {from}")));
    }
    let mut rows = Vec::new();
    for (place, manifest) in places.iter().zip(store.manifests(&places).await) {
        let manifest = match manifest {
            Err(error @ StoreError::Damaged { .. }) => {
                exit::note(&error.to_string());
                continue;
            }
            read => read?,
        };
        let verified = if manifest.bad { "FAILED" } else { manifest.verified.map_or("NO", |_| "yes") };
        rows.push(vec![
            place.owner.to_string(),
            format!("{:.3}", place.time),
            manifest.revision.to_string(),
            amount(manifest.size.cast_signed()),
            manifest.etcd_version,
            verified.to_owned(),
            store.address(place),
        ]);
    }
    let header = ["CLUSTER", "TIME", "REVISION", "SIZE", "ETCD", "VERIFIED", "PLACE"];
    exit::print(&table::columns(&header, &rows))
}

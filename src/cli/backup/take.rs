//! `quorate backup` in local mode and on hosts, and `quorate backup list`.

use clap::{Args, Subcommand};
use jiff::Timestamp;
use quorate_hosts::hosts::{access::ClusterAccess, backups::back_up};

use super::{
    pod::{MemberArgs, PodArgs},
    store::StoreArgs,
};
use crate::{
    api::{BackupPolicy, EtcdBackupSpec},
    backup::{
        Outcome, schedule,
        store::{Store, StoreError, environment},
    },
    cli::{
        ClusterArgs, examples,
        exit::{self, CommandError, ExitCode},
        progress::{Progress, stoppable},
        table,
    },
    plan::status::amount,
};

/// The arguments of `quorate backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The backup store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory.
    /// Defaults to the store in spec.backup.
    #[arg(long = "to", value_name = "URL")]
    url: Option<String>,
    /// Do not verify the backup with a test restore. An unverified backup may turn out to be unusable.
    #[arg(long)]
    skip_verification: bool,
    /// After verification, delete this cluster's backups that are older than this, such as 14d or 36h.
    #[arg(long, value_name = "TIME", value_parser = keep, conflicts_with = "skip_verification")]
    keep: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

impl BackupArgs {
    /// Returns the spec of the requested backup.
    ///
    /// A backup to the store in `spec.backup` inherits that policy's Pod template, and with it the identity
    /// that has access to the store.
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

/// The subcommands of `quorate backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// List the backups in a backup store.
    ///
    /// The store is read directly, with the settings in the environment, such as AWS_ACCESS_KEY_ID. No
    /// running cluster is needed.
    #[command(after_help = examples::BACKUP_LIST)]
    List {
        /// The backup store. Append /NAMESPACE/NAME to list one cluster's backups (the namespace is `_` in
        /// local mode and on hosts).
        #[arg(long, value_name = "URL")]
        from: String,
    },
    /// Take a backup (entry point of an EtcdBackup's Pod).
    #[command(hide = true)]
    Pod(PodArgs),
    /// Record the change log (entry point of the recorder Pod).
    #[command(hide = true)]
    Record(MemberArgs),
}

/// Validates the retention period of `--keep`.
fn keep(text: &str) -> Result<String, &'static str> {
    let known = schedule::oldest(text, Timestamp::now()).map(|_| text.to_owned());
    known.ok_or("expected a number of hours or days, such as 36h or 14d")
}

pub async fn run(cluster: &impl ClusterAccess, args: &BackupArgs) -> Result<(), CommandError> {
    let record = cluster.read_record().await?;
    let spec = args.spec(record.name, record.spec.backup.as_ref())?;
    let progress = Progress::new();
    let on_progress = |what, done, total| progress.show(what, done, total);
    let warn = |warning: &str| exit::note(&format!("warning: {warning}"));
    let Outcome { place, manifest, older, .. } =
        stoppable(async { Ok(back_up(cluster, &spec, &on_progress, &warn).await?) }).await?;
    drop(progress);
    let (size, time) = (amount(manifest.size.cast_signed()), format!("{:.3}", manifest.time));
    let mut text = summary(&place, manifest.revision, &size, &time, manifest.verified.is_some());
    text.extend(older.map(|older| format!("retention {older}\n")));
    exit::print(&text)
}

/// Formats the summary of a completed backup.
pub fn summary(place: &str, revision: i64, size: &str, time: &str, verified: bool) -> String {
    let verified = if verified { "yes (a test restore matched the cluster's data)" } else { "no" };
    format!(
        "backup    {place}\nrevision  {revision}\nsize      {size}\ntime      {time}\nverified  {verified}\n"
    )
}

/// Runs `quorate backup list`.
pub async fn list(from: &str) -> Result<(), CommandError> {
    let store = Store::open(from, &environment())?;
    let places = store.list().await?;
    if places.is_empty() {
        return Err(CommandError::new(ExitCode::NotFound, format!("no backups found in {from}")));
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
    let header = ["CLUSTER", "TIME", "REVISION", "SIZE", "ETCD", "VERIFIED", "LOCATION"];
    exit::print(&table::columns(&header, &rows))
}

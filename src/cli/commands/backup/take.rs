//! `quorate backup` in local mode and on hosts.

use std::time::Duration;

use clap::{Args, Subcommand};
use jiff::Timestamp;
use quorate_api::{BackupPolicy, EtcdBackupSpec};
use quorate_backup::{Outcome, schedule};
use quorate_plan::status::amount;
use quorate_standalone::backups::{BackupAccess, back_up};
use serde::Serialize;

use super::{
    choose::{self, ChooseArgs},
    credentials::{self, CredentialsArgs},
    keep::{self, KeepArgs, OneBackupArgs},
    list::ListArgs,
    pod::{CheckArgs, MemberArgs, PodArgs},
    store::StoreArgs,
    verify::{self, VerifyArgs},
};
use crate::cli::{
    ClusterArgs, Target,
    args::examples,
    ui::{
        exit::{self, CommandError},
        output::{TextFormat, print_json},
        progress::{Progress, stoppable_until},
        timeout::{AlwaysWaits, Deadline, duration},
    },
};

/// The arguments of `quorate backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The backup store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory.
    /// Defaults to the store in spec.backup.
    #[arg(long = "store", visible_alias = "to", value_name = "URL")]
    url: Option<String>,
    /// Do not verify the backup with a test restore. An unverified backup may turn out to be unusable.
    #[arg(long)]
    skip_verification: bool,
    /// After verification, delete this cluster's backups that are older than this, such as 36h, 14d or 2w.
    #[arg(long, value_name = "TIME", value_parser = keep, conflicts_with = "skip_verification")]
    keep: Option<String>,
    /// How long to wait for the backup, such as 90s or 5m. By default there is no limit. After a timeout, the backup
    /// continues on Kubernetes, and is canceled elsewhere.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    always_waits: AlwaysWaits,
    /// The output format.
    #[arg(short, long, value_enum, default_value = "text")]
    pub(crate) output: TextFormat,
    #[command(flatten)]
    store: StoreArgs,
}

impl BackupArgs {
    /// Returns the flags that select the cluster, or `None` for a command that needs no cluster or runs in a Pod.
    pub(crate) fn cluster(&mut self) -> Option<&mut ClusterArgs> {
        match &mut self.command {
            None => Some(&mut self.which),
            Some(BackupCommand::List(args)) => Some(&mut args.which),
            Some(BackupCommand::Verify(args)) => Some(&mut args.which),
            Some(BackupCommand::Choose(args)) => Some(&mut args.which),
            Some(BackupCommand::Keep(KeepArgs { backup, .. }) | BackupCommand::Release(backup)) => {
                Some(&mut backup.which)
            }
            Some(_) => None,
        }
    }

    /// Returns the flags that select the platform and the cluster directory.
    pub(crate) fn target(&self) -> &Target {
        match &self.command {
            Some(BackupCommand::List(args)) => &args.which.target,
            Some(BackupCommand::Verify(args)) => &args.which.target,
            Some(BackupCommand::Choose(args)) => &args.which.target,
            Some(BackupCommand::Keep(KeepArgs { backup, .. }) | BackupCommand::Release(backup)) => {
                &backup.which.target
            }
            _ => &self.which.target,
        }
    }

    /// Returns the spec of the requested backup.
    ///
    /// The backup inherits the Pod template of `spec.backup`, with its identity and its resource limits.
    pub(crate) fn spec(
        &self,
        cluster: String,
        policy: Option<&BackupPolicy>,
    ) -> Result<EtcdBackupSpec, CommandError> {
        let store = self.store.store(self.url.as_deref(), policy)?;
        let pod_template = policy.and_then(|policy| policy.pod_template.clone());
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
pub(crate) enum BackupCommand {
    /// List the backups, timelines and restorable ranges in a backup store.
    ///
    /// On Kubernetes, a short-lived Pod reads the cluster's store with the store's Secret or PVC. With --store
    /// alone, the store is read directly, with the settings in the environment, such as AWS_ACCESS_KEY_ID, and
    /// no cluster is needed.
    #[command(after_help = examples::BACKUP_LIST)]
    List(ListArgs),
    /// Check stored backups and the change log with a test restore.
    ///
    /// Exits with 1 if a part is damaged, missing or unreadable, and with 3 if a private key is missing or wrong.
    /// Changes no data, but notes damage in the store for the cluster's status. Needs about three times the size of the
    /// database in TMPDIR.
    ///
    /// On Kubernetes, a short-lived Pod does the work. With --store alone, the store is read directly, with the
    /// settings in the environment, and no cluster is needed.
    #[command(after_help = verify::EXAMPLES)]
    Verify(VerifyArgs),
    /// Exempt a backup from retention.
    ///
    /// The backup stays until you release it. The change log after it still expires, and the lifecycle rules of a
    /// bucket still apply.
    #[command(after_help = keep::KEEP_EXAMPLES)]
    Keep(KeepArgs),
    /// Make a kept backup subject to retention again.
    #[command(after_help = keep::RELEASE_EXAMPLES)]
    Release(OneBackupArgs),
    /// Choose the timeline that a restore uses.
    ///
    /// Run this command if the store has several histories of a cluster, so that a restore needs a choice. The other
    /// histories then count as drills, even if their clusters keep writing. No data is changed, and you can choose again.
    #[command(after_help = choose::EXAMPLES)]
    Choose(ChooseArgs),
    /// Print the credentials in an encrypted backup as Kubernetes Secrets.
    ///
    /// Create these Secrets before an EtcdCluster with spec.bootstrap.from, so that clients keep their certificates
    /// and passwords. The output contains private keys. In local mode and on hosts, a restore into a new cluster uses
    /// the credentials without this command.
    #[command(after_help = credentials::EXAMPLES)]
    Credentials(CredentialsArgs),
    /// Send a backup's credentials (entry point of a credentials Pod).
    #[command(hide = true)]
    SendCredentials(credentials::SendArgs),
    /// Check what a store can restore (entry point of a check Pod).
    #[command(hide = true)]
    Check(CheckArgs),
    /// Print what a restore would do (entry point of the Pod of a dry run).
    #[command(hide = true)]
    Preview {
        /// The restore, as JSON.
        query: String,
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
    if schedule::oldest(text, Timestamp::now()).is_none() {
        return Err("expected a number of hours, days or weeks, such as 36h, 14d or 2w");
    }
    Ok(text.to_owned())
}

pub(crate) async fn run(cluster: &impl BackupAccess, args: &BackupArgs) -> Result<(), CommandError> {
    let deadline = Deadline::after(args.timeout);
    let record = cluster.read_record().await?;
    let spec = args.spec(record.name, record.spec.backup.as_ref())?;

    let progress = Progress::new();
    let on_progress = |stage, done, total| progress.show(stage, done, total);
    let Outcome { location, manifest, retention_summary, .. } =
        stoppable_until(deadline, async { Ok(back_up(cluster, &spec, &on_progress, &exit::warn).await?) })
            .await?;
    drop(progress);

    let summary = Summary {
        location,
        revision: manifest.revision,
        bytes: manifest.size.cast_signed(),
        time: format!("{:.3}", manifest.time),
        verified: manifest.verified.is_some(),
        retention: retention_summary,
    };
    summary.print(args.output)
}

/// The summary of a completed backup.
#[derive(Serialize)]
pub(crate) struct Summary {
    pub location: String,
    pub revision: i64,
    pub bytes: i64,
    pub time: String,
    pub verified: bool,
    /// What `--keep` has deleted, or why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
}

impl Summary {
    pub(crate) fn print(&self, output: TextFormat) -> Result<(), CommandError> {
        if output == TextFormat::Json {
            return print_json(self);
        }

        let Self { location, revision, time, .. } = self;
        let size = amount(self.bytes);
        let verified = if self.verified {
            "yes (a test restore matched the cluster's data)"
        } else {
            "no"
        };
        let retention = self
            .retention
            .as_ref()
            .map(|older| format!("retention {older}\n"))
            .unwrap_or_default();

        exit::print(&format!(
            "backup    {location}\nrevision  {revision}\nsize      {size}\ntime      {time}\nverified  {verified}\n{retention}"
        ))
    }
}

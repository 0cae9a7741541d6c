//! The command lines of the Pods that work with backups.
//!
//! `quorate backup pod` runs in the Pod of an EtcdBackup, which also has the etcd binaries.
//! `quorate backup record` runs in the Pod of a cluster's change log recorder.

use std::path::PathBuf;

use clap::Args;

use crate::{
    backup::in_pod::{PodWork, write_termination_message},
    cli::{
        exit::CommandError,
        progress::{Progress, stoppable},
    },
    shutdown::StopSignals,
    telemetry::logs::{self, Above, LogFormat},
};

/// The cluster to back up and the backup store to write to.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// The cluster that the backup belongs to.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: String,
    /// The client URL of a member. Can be repeated.
    #[arg(long = "member", required = true, value_name = "URL")]
    members: Vec<String>,
    /// The URL of the backup store.
    #[arg(long, value_name = "URL")]
    to: String,
    /// The etcd binary. etcdutl must be in the same directory.
    #[arg(long, value_name = "PATH")]
    etcd: PathBuf,
}

/// The arguments of `quorate backup pod`.
#[derive(Debug, Args)]
pub struct PodArgs {
    #[command(flatten)]
    of: MemberArgs,
    /// Do not verify the backup with a test restore.
    #[arg(long)]
    skip_verification: bool,
    /// The retention period for older backups.
    #[arg(long, value_name = "TIME")]
    keep: Option<String>,
}

/// Takes a backup and writes the outcome to the container's termination message.
pub async fn run(args: &PodArgs) -> Result<(), CommandError> {
    let (work, progress) = (args.of.work(), Progress::new());
    let on_progress = |what, done, total| progress.show(what, done, total);
    let backup = work.back_up(!args.skip_verification, args.keep.as_deref(), &on_progress);
    let outcome = stoppable(async { Ok(backup.await?) }).await;
    write_termination_message(&match &outcome {
        Ok(outcome) => serde_json::to_string(outcome)?,
        Err(error) => error.to_string(),
    })?;
    outcome?.proven().map(drop).map_err(CommandError::failed)
}

/// Records a cluster's changes until a stop signal arrives or recording keeps failing.
pub async fn record(args: &MemberArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, Above(None));
    let (work, progress, mut signals) = (args.work(), Progress::new(), StopSignals::listen()?);
    let on_progress = |what, done, total| progress.show(what, done, total);
    tokio::select! {
        Err(error) = work.record(&on_progress) => Err(error.into()),
        () = signals.received() => Ok(()),
    }
}

impl MemberArgs {
    fn work(&self) -> PodWork {
        let Self { of, members, to, etcd } = self;
        PodWork { cluster: of.clone(), members: members.clone(), store: to.clone(), etcd: etcd.clone() }
    }
}

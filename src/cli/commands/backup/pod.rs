//! The command lines of the Pods that work with backups.
//!
//! `quorate backup pod` runs in the Pod of an EtcdBackup, which also has the etcd binaries.
//! `quorate backup record` runs in the Pod of a cluster's change log recorder.
//! `quorate backup check` runs in the Pod that checks a cluster's backup store.

use std::{num::ParseIntError, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use quorate_backup::{
    BackupKind, CheckRequest, Encoding, KeyError, Protection, announce_and_check,
    format::layout::Owner,
    pod::{
        self,
        work::{PodWork, write_termination_message},
    },
    store::Store,
    timeline::{Branch, Intent, Lineage, Provenance, TimelineId},
};
use quorate_plan::{ClusterId, EtcdVersion, Sides, backups::StoreCheck};
use quorate_telemetry::logs::{self, LogFormat, LogWriter};
use quorate_util::shutdown::StopSignals;

use super::recorder_server;
use crate::cli::ui::{
    exit::CommandError,
    progress::{Progress, stoppable},
};

/// The cluster to back up and the backup store to write to.
#[derive(Debug, Args)]
pub(crate) struct MemberArgs {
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
    /// The ID of the cluster.
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster_id: Option<ClusterId>,
    #[command(flatten)]
    restored: ProvenanceArgs,
    /// The UID of the EtcdCluster.
    #[arg(long, value_name = "UID")]
    cluster_uid: Option<String>,
    /// Compress with zstd.
    #[arg(long)]
    compress: bool,
    /// Encrypt for these age public keys.
    #[arg(long, value_name = "KEYS", value_delimiter = ',', requires = "cluster_uid")]
    recipients: Option<Vec<String>>,
    /// Include the cluster's CAs and admin password in backups.
    #[arg(long, requires = "recipients")]
    include_credentials: bool,
    /// Quorate manages the peer CAs.
    #[arg(long)]
    managed_peer_ca: bool,
    /// Quorate manages the client CAs.
    #[arg(long)]
    managed_client_ca: bool,
    /// The retention period to apply if the backup store is full.
    #[arg(long, value_name = "TIME")]
    keep_when_full: Option<String>,
}

/// The last restore of a cluster.
#[derive(Debug, Args)]
struct ProvenanceArgs {
    /// The timeline and the revision that the cluster was restored from.
    #[arg(long, value_name = "TIMELINE@REVISION")]
    parent: Option<Branch>,
    /// The timeline that the cluster was on before it was restored.
    #[arg(long, value_name = "TIMELINE")]
    replaces: Option<TimelineId>,
    /// What the restore was meant to do.
    #[arg(long)]
    intent: Option<Intent>,
    /// The restore was run with --supersede.
    #[arg(long)]
    supersede: bool,
}

impl ProvenanceArgs {
    fn provenance(&self) -> Provenance {
        Provenance {
            lineage: Lineage { parent: self.parent, replaces: self.replaces },
            intent: self.intent,
            supersede: self.supersede,
        }
    }
}

/// The arguments of `quorate backup check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// The cluster whose backups are checked.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: String,
    /// The URL of the backup store.
    #[arg(long, value_name = "URL")]
    to: String,
    /// The ID of the cluster.
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster_id: ClusterId,
    /// The location of the newest known backup.
    #[arg(long, value_name = "URL")]
    expected: Option<String>,
    /// The etcd version that would run on the restored data.
    #[arg(long, value_name = "VERSION")]
    etcd_version: Option<EtcdVersion>,
    #[command(flatten)]
    restored: ProvenanceArgs,
}

/// Returns the ID of the cluster for which this Pod runs a command.
pub(crate) fn own_cluster_id() -> Option<ClusterId> {
    cluster_id(&std::env::var(pod::CLUSTER_ID).ok()?).ok()
}

/// Parses a cluster ID.
pub(crate) fn cluster_id(text: &str) -> Result<ClusterId, ParseIntError> {
    u64::from_str_radix(text, 16).map(ClusterId)
}

/// The arguments of `quorate backup pod`.
#[derive(Debug, Args)]
pub(crate) struct PodArgs {
    #[command(flatten)]
    of: MemberArgs,
    /// Do not verify the backup with a test restore.
    #[arg(long)]
    skip_verification: bool,
    /// The retention period for older backups.
    #[arg(long, value_name = "TIME")]
    keep: Option<String>,
    /// Take an extra backup, which expires after this time.
    #[arg(long, value_name = "SECONDS")]
    extra: Option<u64>,
    /// Take an interim backup, which the next backup supersedes.
    #[arg(long, conflicts_with = "extra")]
    interim: bool,
}

impl PodArgs {
    fn kind(&self) -> BackupKind {
        match self.extra {
            Some(seconds) => BackupKind::Extra(Duration::from_secs(seconds)),
            None if self.interim => BackupKind::Interim,
            None => BackupKind::Regular,
        }
    }
}

/// Takes a backup and writes the outcome to the container's termination message.
pub(crate) async fn run(args: &PodArgs) -> Result<(), CommandError> {
    let work = args.of.work().inspect_err(report)?;
    let progress = Progress::new();
    let on_progress = |stage, done, total| progress.show(stage, done, total);

    let backup = work.back_up(args.kind(), !args.skip_verification, args.keep.as_deref(), &on_progress);
    let outcome = stoppable(async { Ok(backup.await?) }).await;

    let message = match &outcome {
        Ok(outcome) => serde_json::to_string(outcome)?,
        Err(error) => error.to_string(),
    };
    write_termination_message(&message)?;

    outcome?.proven().map(drop).map_err(CommandError::failed)
}

/// Records a cluster's changes until a stop signal arrives or recording keeps failing.
pub(crate) async fn record(args: &MemberArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, LogWriter(None));

    let work = args.work()?;
    let progress = Progress::new();
    let mut signals = StopSignals::listen()?;
    let on_progress = |stage, done, total| progress.show(stage, done, total);
    let state = Arc::default();

    tokio::select! {
        never = recorder_server::serve(&work, &state) => match never {},
        result = work.record(&state, signals.received(), &on_progress) => Ok(result?),
    }
}

/// Checks a cluster's backup store and writes the result to the container's termination message.
pub(crate) async fn check(args: &CheckArgs) -> Result<(), CommandError> {
    let request = CheckRequest {
        cluster_id: args.cluster_id,
        provenance: args.restored.provenance(),
        version: args.etcd_version,
        expected: args.expected.clone(),
    };
    let checked = match Store::open(&args.to, &pod::settings()?) {
        Ok(store) => announce_and_check(&store, &Owner::named(&args.of), &request).await,
        Err(error) => StoreCheck::failed(request.expected, &error).into(),
    };

    Ok(write_termination_message(&serde_json::to_string(&checked)?)?)
}

/// Passes an error to the operator through the container's termination message. Outside a Pod, this does nothing.
pub(crate) fn report(error: &impl ToString) {
    let _ = write_termination_message(&error.to_string());
}

impl MemberArgs {
    fn work(&self) -> Result<PodWork, KeyError> {
        let encoding = Encoding::new(self.compress, self.recipients.as_deref())?;
        let secret = self.cluster_uid.clone().unwrap_or_default();

        Ok(PodWork {
            cluster: self.of.clone(),
            members: self.members.clone(),
            store: self.to.clone(),
            etcd: self.etcd.clone(),
            cluster_id: self.cluster_id,
            provenance: self.restored.provenance(),
            keep_when_full: self.keep_when_full.clone(),
            protection: Protection {
                encoding,
                secret,
                key: std::env::var(pod::DIGEST_KEY).ok(),
                credentials: None,
            },
            include_credentials: self.include_credentials,
            managed_cas: Sides { peer: self.managed_peer_ca, client: self.managed_client_ca },
        })
    }
}

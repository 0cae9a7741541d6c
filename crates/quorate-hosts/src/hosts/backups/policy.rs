//! `spec.backup` in local mode and on hosts.
//!
//! The process that runs the reconciler also takes the scheduled backups and records the change log.

use std::{pin::pin, time::Duration};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_api::{BackupPolicy, EtcdBackupSpec};
use quorate_backup::{
    Outcome,
    layout::Owner,
    record::Recorder,
    schedule::{self, Due},
    supervise,
};
use quorate_plan::{
    backups::Recording,
    elapsed,
    status::{ClusterStatus, ConditionType},
};
use tokio::sync::watch;
use tracing::{error, info, warn};

use super::{back_up, open, source};
use crate::{
    hosts::{HostsError, access::ClusterAccess},
    process::state::RecordFile,
};

/// How often to check the wall clock while waiting for the next backup. Timers stop while a machine is
/// suspended.
const CLOCK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before retrying a failed read of the spec.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Tells [`follow`] about the status of a successful reconcile pass.
pub fn notify(generation: &watch::Sender<Option<i64>>, status: &ClusterStatus) {
    if status.holds(ConditionType::Available) && *generation.borrow() != status.observed_generation {
        generation.send_replace(status.observed_generation);
    }
}

/// Applies the backup policy of the current spec until the sender of `generation` is dropped.
///
/// `generation` is the spec generation of the last reconcile pass that found the cluster available.
pub async fn follow(
    cluster: &impl ClusterAccess,
    mut generation: watch::Receiver<Option<i64>>,
    recording: &Mutex<Option<Recording>>,
) {
    let mut policy: Option<(String, BackupPolicy)> = None;
    loop {
        *recording.lock() = None;
        let work = async {
            let Some((name, policy)) = &policy else { return };
            let spec = policy.backup_of(name.to_owned());
            let changes = async {
                if policy.continuous {
                    record_changes(cluster, &spec, recording).await;
                }
            };
            tokio::join!(on_schedule(cluster, &policy.schedule, &spec), changes);
        };
        let other = {
            let mut changed = pin!(changed(cluster, policy.as_ref(), &mut generation));
            tokio::select! {
                () = Box::pin(work) => changed.await,
                other = &mut changed => other,
            }
        };
        let Ok(other) = other else { return };
        policy = other;
    }
}

/// Waits until the backup policy changes, and returns the cluster name with the new policy.
async fn changed(
    cluster: &impl ClusterAccess,
    policy: Option<&(String, BackupPolicy)>,
    generation: &mut watch::Receiver<Option<i64>>,
) -> Result<Option<(String, BackupPolicy)>, watch::error::RecvError> {
    loop {
        generation.changed().await?;
        // The reconcile pass already reports an unreadable cluster record.
        let Ok(RecordFile { name, spec, .. }) = cluster.read_record().await else {
            tokio::time::sleep(RETRY_INTERVAL).await;
            generation.has_changed()?;
            generation.mark_changed();
            continue;
        };
        let wanted = spec.backup.filter(|_| !spec.paused && !spec.asleep).map(|policy| (name, policy));
        if wanted.as_ref() != policy {
            return Ok(wanted);
        }
    }
}

/// Takes each backup when it is due. Backups that were missed while no reconciler ran result in a single
/// backup.
async fn on_schedule(cluster: &impl ClusterAccess, schedule: &str, spec: &EtcdBackupSpec) {
    let mut last = Timestamp::now();
    let log_error = |error| error!(%error, "failed to save the time of the last scheduled backup");
    let begun = cluster.edit_backups(|file| {
        last = file.scheduled.map_or(last, |before| before.min(last));
        file.scheduled = Some(last);
    });
    begun.await.unwrap_or_else(log_error);
    loop {
        let now = Timestamp::now();
        match schedule::due(schedule, last, now) {
            Due::Never => return,
            Due::At(time) => tokio::time::sleep(elapsed(now, time).min(CLOCK_INTERVAL)).await,
            Due::Since(_) => {
                match back_up_unattended(cluster, spec).await {
                    Ok(Outcome { place, older, .. }) => {
                        info!(location = place, retention = older, "created and verified a scheduled backup");
                    }
                    Err(error) => error!(%error, "scheduled backup failed"),
                }
                // Saved only now, so that an interrupted backup is taken again.
                last = now;
                cluster.edit_backups(|file| file.scheduled = Some(last)).await.unwrap_or_else(log_error);
            }
        }
    }
}

async fn record_changes(
    cluster: &impl ClusterAccess,
    spec: &EtcdBackupSpec,
    state: &Mutex<Option<Recording>>,
) {
    match open(&spec.store) {
        Ok(store) => {
            let recorder = Recorder::new(&store, Owner::named(&spec.cluster));
            let member = async || source(cluster).await.map(|(_, member)| member);
            supervise(recorder, member, async || back_up_unattended(cluster, spec).await, state).await;
        }
        Err(error) => *state.lock() = Some(Recording::Fails(error.to_string())),
    }
}

async fn back_up_unattended(
    cluster: &impl ClusterAccess,
    spec: &EtcdBackupSpec,
) -> Result<Outcome, HostsError> {
    back_up(cluster, spec, &|_, _, _| {}, &|warning| warn!("{warning}")).await
}

//! `spec.backup` in local mode and on hosts.
//!
//! The process that runs the reconciler also takes the scheduled backups and records the change log.

use std::{pin::pin, time::Duration};

use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{error, info};

use super::{
    record::record,
    store,
    take::{back_up, source},
};
use crate::{
    api::{BackupPolicy, EtcdBackupSpec},
    backup::{
        layout::Owner,
        record::Recorder,
        schedule,
        store::{Store, environment},
    },
    cli::site::Site,
    plan::{backups::Recording, elapsed},
    process::state::RecordFile,
};

/// How often to check the wall clock while waiting for the next backup. Timers stop while a machine is
/// suspended.
const CLOCK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before retrying a failed read of the spec.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Applies the backup policy of the current spec until the sender of `generation` is dropped.
///
/// `generation` is the spec generation of the last reconcile pass that found the cluster available.
pub async fn follow(
    site: &Site,
    mut generation: watch::Receiver<Option<i64>>,
    recording: &Mutex<Option<Recording>>,
) {
    let mut policy: Option<(String, BackupPolicy)> = None;
    loop {
        *recording.lock() = None;
        let work = async {
            let Some((cluster, policy)) = &policy else { return };
            let spec = policy.backup_of(cluster.to_owned());
            let changes = async {
                if policy.continuous {
                    record_changes(site, &spec, recording).await;
                }
            };
            tokio::join!(on_schedule(site, &policy.schedule, &spec), changes);
        };
        let other = {
            let mut changed = pin!(changed(site, policy.as_ref(), &mut generation));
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
    site: &Site,
    policy: Option<&(String, BackupPolicy)>,
    generation: &mut watch::Receiver<Option<i64>>,
) -> Result<Option<(String, BackupPolicy)>, watch::error::RecvError> {
    loop {
        generation.changed().await?;
        // The reconcile pass already reports an unreadable cluster record.
        let Ok(RecordFile { name, spec, .. }) = site.record().await else {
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
async fn on_schedule(site: &Site, schedule: &str, spec: &EtcdBackupSpec) {
    let mut last = Timestamp::now();
    let log_error = |error| error!(%error, "failed to save the time of the last scheduled backup");
    let begun = site.edit_backups(|file| {
        last = file.scheduled.map_or(last, |before| before.min(last));
        file.scheduled = Some(last);
    });
    begun.await.unwrap_or_else(log_error);
    while let Some(due) = schedule::next(schedule, last) {
        while Timestamp::now() < due {
            tokio::time::sleep(elapsed(Timestamp::now(), due).min(CLOCK_INTERVAL)).await;
        }
        match back_up(site, spec, &|_, _, _| {}).await {
            Ok(outcome) => {
                info!(
                    location = outcome.place,
                    retention = outcome.older,
                    "created and verified a scheduled backup"
                )
            }
            Err(error) => error!(%error, "scheduled backup failed"),
        }
        last = Timestamp::now();
        site.edit_backups(|file| file.scheduled = Some(last)).await.unwrap_or_else(log_error);
    }
}

async fn record_changes(site: &Site, spec: &EtcdBackupSpec, state: &Mutex<Option<Recording>>) {
    match store::url(&spec.store).and_then(|url| Ok(Store::open(&url, &environment())?)) {
        Ok(store) => {
            let recorder = Recorder::new(&store, Owner::named(&spec.cluster));
            let member = async || source(site).await.map(|(_, member)| member);
            record(recorder, member, async || back_up(site, spec, &|_, _, _| {}).await, state).await;
        }
        Err(error) => *state.lock() = Some(Recording::Fails(error.to_string())),
    }
}

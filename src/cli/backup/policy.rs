//! `spec.backup` on one machine: `quorate up` makes the backups that are due and records changes, beside its passes.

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
    files,
    plan::{backups::Recording, elapsed},
    process::{backups::BackupsFile, folder::Folder, state::RecordFile},
};

/// How often the time of day is looked at while a backup is not due: timers stand still while a machine sleeps.
const CLOCK_INTERVAL: Duration = Duration::from_secs(30);

/// Does what the spec in force asks for, as long as somebody sends `generation`: that of the last pass that found the cluster
/// serving.
pub async fn follow(
    folder: &Folder,
    cluster: &str,
    mut generation: watch::Receiver<Option<i64>>,
    recording: &Mutex<Option<Recording>>,
) {
    let mut policy: Option<BackupPolicy> = None;
    loop {
        *recording.lock() = None;
        let work = async {
            let Some(policy) = &policy else { return };
            let spec = policy.backup_of(cluster.to_owned());
            let changes = async {
                if policy.continuous {
                    record_changes(folder, &spec, recording).await;
                }
            };
            tokio::join!(on_schedule(folder, &policy.schedule, &spec), changes);
        };
        let other = {
            let mut changed = pin!(changed(folder, policy.as_ref(), &mut generation));
            tokio::select! {
                () = work => changed.await,
                other = &mut changed => other,
            }
        };
        let Ok(other) = other else { return };
        policy = other;
    }
}

/// Waits until the spec in force has another policy.
async fn changed(
    folder: &Folder,
    policy: Option<&BackupPolicy>,
    generation: &mut watch::Receiver<Option<i64>>,
) -> Result<Option<BackupPolicy>, watch::error::RecvError> {
    loop {
        generation.changed().await?;
        // The pass complains about a record that can't be read.
        let Ok(Some(RecordFile { spec, .. })) = files::read_yaml(&folder.record()) else { continue };
        let wanted = spec.backup.filter(|_| !spec.paused);
        if wanted.as_ref() != policy {
            return Ok(wanted);
        }
    }
}

/// Makes each backup when it is due, and one for all that were missed while `up` did not run.
async fn on_schedule(folder: &Folder, schedule: &str, spec: &EtcdBackupSpec) {
    let now = Timestamp::now();
    let mut last = BackupsFile::read(folder).scheduled.map_or(now, |last| last.min(now));
    while let Some(due) = schedule::next(schedule, last) {
        if let Err(error) = BackupsFile::edit(folder, |file| file.scheduled = Some(last)) {
            error!("{error}");
        }
        while Timestamp::now() < due {
            tokio::time::sleep(elapsed(Timestamp::now(), due).min(CLOCK_INTERVAL)).await;
        }
        match back_up(folder, spec, &|_, _, _| {}).await {
            Ok(outcome) => {
                info!(place = outcome.place, others = outcome.older, "a backup is made and verified")
            }
            Err(error) => error!("a backup failed: {error}"),
        }
        last = Timestamp::now();
    }
}

async fn record_changes(folder: &Folder, spec: &EtcdBackupSpec, state: &Mutex<Option<Recording>>) {
    match store::url(&spec.store).and_then(|url| Ok(Store::open(&url, &environment())?)) {
        Ok(store) => {
            let recorder = Recorder::new(&store, Owner::named(&spec.cluster));
            let member = async || source(folder).await.map(|(_, member)| member);
            record(recorder, member, async || back_up(folder, spec, &|_, _, _| {}).await, state).await;
        }
        Err(error) => *state.lock() = Some(Recording::Fails(error.to_string())),
    }
}

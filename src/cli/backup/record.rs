//! `spec.backup.continuous`, in a Pod and in `quorate up`: a recorder is kept at work through whichever member serves.

use std::{convert::Infallible, time::Duration};

use parking_lot::Mutex;
use tracing::{info, warn};

use crate::{
    backup::{
        Outcome,
        record::{RecordError, Recorder, Told},
    },
    cli::exit::CommandError,
    etcd::MemberClient,
    plan::backups::Recording,
};

/// How long a member or store that fails is left alone.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long after a backup that failed the next one is made.
const BACKUP_INTERVAL: Duration = Duration::from_secs(120);

/// Records for ever, and says in `state` how that goes. `back_up` makes a backup for the log to begin with.
pub(super) async fn record(
    mut recorder: Recorder<'_>,
    member: impl AsyncFn() -> Result<MemberClient, CommandError>,
    back_up: impl AsyncFn() -> Result<Outcome, CommandError>,
    state: &Mutex<Option<Recording>>,
) -> Infallible {
    let is_new = |now: Recording| state.lock().replace(now.clone()) != Some(now);
    let tell = |told| match told {
        Told::Missing(revision) => warn!(
            "what happened after revision {revision} was compacted before it could be recorded; from there to the next backup no \
             moment can be brought back"
        ),
        Told::Recorded(revision) if is_new(Recording::Works) => {
            info!("recording: everything up to revision {revision} is in the store");
        }
        Told::Recorded(_) => {}
    };
    is_new(Recording::Starts);
    loop {
        let (why, rest) = match member().await {
            Err(error) => (error.to_string(), RETRY_INTERVAL),
            Ok(member) => match recorder.record(&member, &tell).await {
                Err(RecordError::NoBackup) => {
                    is_new(Recording::Starts);
                    match back_up().await {
                        Ok(Outcome { place, .. }) => {
                            info!("{place} is the backup that the log begins with");
                            continue;
                        }
                        Err(error) => (error.to_string(), BACKUP_INTERVAL),
                    }
                }
                Err(error) => (error.to_string(), RETRY_INTERVAL),
            },
        };
        if is_new(Recording::Fails(why.clone())) {
            warn!("changes are not recorded at the moment; it is tried again: {why}");
        }
        tokio::time::sleep(rest).await;
    }
}

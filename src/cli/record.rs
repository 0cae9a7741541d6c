//! `quorate backup --continuous`: what happens between backups gets into the store as well, until somebody stops it.

use std::{convert::Infallible, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::exit::{self, CommandError};
use crate::{
    backup::{
        layout::Owner,
        log::{Recorder, Told},
        store::Store,
    },
    etcd::MemberClient,
    shutdown::StopSignals,
    telemetry::complaint::Complaint,
};

/// How long a member or store that fails is left alone.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Records through whichever member `member` finds, until this program is told to stop. With `patience` it ends when nothing got
/// into the store for so long, for whoever watches over the process.
pub(super) async fn record(
    store: &Store,
    owner: Owner,
    member: impl AsyncFn() -> Result<MemberClient, CommandError>,
    patience: Option<Duration>,
) -> Result<(), CommandError> {
    let mut signals = StopSignals::listen()?;
    tokio::select! {
        ended = go_on(Recorder::new(store, owner), member, patience) => match ended? {},
        () = signals.received() => Ok(()),
    }
}

async fn go_on(
    mut recorder: Recorder<'_>,
    member: impl AsyncFn() -> Result<MemberClient, CommandError>,
    patience: Option<Duration>,
) -> Result<Infallible, CommandError> {
    let progress = Mutex::new((Instant::now(), Complaint::default(), false));
    let tell = |told| match told {
        Told::Missing(revision) => exit::note(&format!(
            "what happened after revision {revision} was compacted before it could be recorded; from there to the next backup no \
             moment can be brought back"
        )),
        Told::Backup(place) => exit::note(&format!("{place} is the backup that the log begins with")),
        Told::Recorded(revision) => {
            let (success, complaint, began) = &mut *progress.lock();
            *success = Instant::now();
            let first = !std::mem::replace(began, true);
            if complaint.settle().is_some() || first {
                exit::note(&format!("recording: everything up to revision {revision} is in the store"));
            }
        }
    };
    loop {
        let why = match member().await {
            Ok(member) => match recorder.record(&member, &tell).await {
                Ok(never) => match never {},
                Err(error) => error.to_string(),
            },
            Err(error) => error.to_string(),
        };
        let silent = {
            let (success, complaint, _) = &mut *progress.lock();
            if complaint.is_new(&why) {
                exit::note(&format!("not recorded at the moment, and tried again: {why}"));
            }
            success.elapsed()
        };
        if patience.is_some_and(|patience| silent > patience) {
            return Err(CommandError::failed(format!(
                "nothing was recorded for {} s: {why}",
                silent.as_secs()
            )));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

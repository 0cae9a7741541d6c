//! `spec.backup.continuous`, in a Pod and in `quorate up`: a recorder is kept at work through whichever member serves.

use std::{convert::Infallible, pin::pin, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::timeout};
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
/// A recorder that works is heard of every ten seconds. A store that never answers takes minutes to become an error.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(25);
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
    let fails = |why: String| {
        if is_new(Recording::Fails(why.clone())) {
            warn!("changes are not recorded at the moment; it is tried again: {why}");
        }
    };
    let heard = Notify::new();
    let show = |told| match told {
        Told::Missing(revision) => warn!(
            "what happened after revision {revision} was compacted before it could be recorded; from there to the next backup no \
             moment can be brought back"
        ),
        Told::Recorded(revision) if is_new(Recording::Works) => {
            info!("recording: everything up to revision {revision} is in the store");
        }
        Told::Recorded(_) => {}
    };
    let tell = |told| {
        heard.notify_one();
        show(told);
    };
    is_new(Recording::Starts);
    loop {
        let (why, rest) = match member().await {
            Err(error) => (error.to_string(), RETRY_INTERVAL),
            Ok(member) => match watched(recorder.record(&member, &tell), &heard, fails).await {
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
        fails(why);
        tokio::time::sleep(rest).await;
    }
}

/// Awaits work, and says so while nothing is heard of it. It goes on meanwhile: a slow store may still get there.
async fn watched<T>(work: impl Future<Output = T>, heard: &Notify, fails: impl Fn(String)) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            heard = timeout(SILENCE_TIMEOUT, heard.notified()) => if heard.is_err() {
                fails(format!("nothing got into the store for {} s", SILENCE_TIMEOUT.as_secs()));
            },
        }
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_store_that_never_answers_is_told() {
    let (heard, told) = (Notify::new(), Mutex::new(Vec::new()));
    let work = async {
        for seconds in [20, 20, 30] {
            assert!(told.lock().is_empty());
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            heard.notify_one();
        }
    };
    watched(work, &heard, |why| told.lock().push(why)).await;
    assert_eq!(*told.lock(), ["nothing got into the store for 25 s"]);
}

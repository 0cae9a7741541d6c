//! Derives the state of a recorder, from which the condition `Recording` follows. It works only while the change log is
//! current, which a successful write alone does not show.

use std::{convert::Infallible, time::Duration};

use parking_lot::Mutex;
use quorate_plan::backups::Recording;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::recorder::INTERVAL;

/// The age of the oldest unrecorded write at which the change log stops being current. It becomes current again only
/// within [`INTERVAL`], so that a store that barely keeps up does not reset the alert.
const MAX_LAG: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BEHIND: &str =
    "the change log is behind the cluster; if this lasts, the backup store is too slow or does not respond";

/// Publishes the state of a recorder, and logs each change.
pub(crate) struct Health<'h> {
    state: &'h Mutex<Option<Recording>>,
    facts: Mutex<Facts>,
}

#[derive(Default)]
struct Facts {
    /// The store has every write that was acknowledged before this time.
    complete_at: Option<Instant>,
    /// The last error since the last successful write.
    error: Option<String>,
    /// Whether that error is of a write that is being repeated.
    is_refused: bool,
    /// Since when one attempt to record after another has failed.
    failing_since: Option<Instant>,
}

impl<'h> Health<'h> {
    pub(crate) fn new(state: &'h Mutex<Option<Recording>>) -> Self {
        Self { state, facts: Mutex::default() }
    }

    /// Returns the last error if the attempts to record have kept failing for longer than `duration`.
    pub(crate) fn failure_for(&self, duration: Duration) -> Option<String> {
        let facts = self.facts.lock();
        if facts.failing_since?.elapsed() <= duration {
            return None;
        }

        facts.error.clone()
    }

    /// Reports that the recorder neither works nor fails. Returns whether that is new.
    pub(super) fn starting(&self) -> bool {
        *self.facts.lock() = Facts::default();
        self.set_state(Recording::Starts)
    }

    /// See [`Supervisor::on_stored`](crate::recorder::Supervisor::on_stored).
    pub(super) fn stored(&self, revision: i64, complete_at: Option<Instant>) {
        let earlier = self.facts.lock().complete_at;
        *self.facts.lock() = Facts { complete_at: earlier.max(complete_at), ..Facts::default() };

        let is_current = complete_at.is_some_and(|time| time.elapsed() <= INTERVAL);
        if is_current && self.set_state(Recording::Works) {
            info!(revision, "recording changes, the change log is up to date");
        }
    }

    /// Reports a failed write that will be repeated.
    pub(super) fn refused(&self, reason: String) {
        *self.facts.lock() = Facts { error: Some(reason.clone()), is_refused: true, ..Facts::default() };
        self.report_failure(reason);
    }

    /// Reports the error that has ended an attempt to record.
    pub(super) fn failed(&self, reason: String) {
        let failing_since = self.facts.lock().failing_since.or(Some(Instant::now()));
        *self.facts.lock() = Facts { error: Some(reason.clone()), failing_since, ..Facts::default() };
        self.report_failure(reason);
    }

    /// Runs beside an attempt to record, and reports when the change log is behind. The attempt is not canceled, because a
    /// slow store may still succeed.
    pub(super) async fn watch_lag(&self, retried_failure: impl Fn() -> Option<String>) -> Infallible {
        let started = Instant::now();
        loop {
            if let Some(reason) = self.describe_lag(started, retried_failure()) {
                self.facts.lock().failing_since = None;
                self.report_failure(reason);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn describe_lag(&self, attempt_started: Instant, retried_failure: Option<String>) -> Option<String> {
        let was_current = *self.state.lock() == Some(Recording::Works);
        let facts = self.facts.lock();
        let behind_since = match facts.complete_at {
            Some(complete_at) if was_current => complete_at,
            _ => attempt_started,
        };
        if facts.is_refused || behind_since.elapsed() <= MAX_LAG {
            return None;
        }

        Some(match retried_failure.as_ref().or(facts.error.as_ref()) {
            Some(error) => format!("{BEHIND}; last error: {error}"),
            None => BEHIND.to_owned(),
        })
    }

    fn report_failure(&self, reason: String) {
        if self.set_state(Recording::Fails(reason.clone())) {
            warn!(error = %reason, "failed to record changes, retrying");
        }
    }

    /// Returns whether the state has changed.
    fn set_state(&self, new: Recording) -> bool {
        let previous = self.state.lock().replace(new.clone());
        previous != Some(new)
    }
}

#[cfg(test)]
mod tests {
    use Event::{Failed, Refused, Stored};
    use Recording::{Fails, Starts, Works};

    use super::*;

    #[derive(Debug, Clone, Copy)]
    enum Event {
        /// A write, after which the log lacks this many seconds, if that is known.
        Stored(Option<u64>),
        Refused,
        Failed,
    }

    /// Plays events that are `pause` seconds apart. Returns the states after each pause without repetitions, and whether
    /// the recorder would exit.
    async fn play(events: &[Event], pause: u64) -> (Vec<Recording>, bool) {
        let state = Mutex::new(None);
        let health = Health::new(&state);
        health.starting();

        let mut states = Vec::new();
        for attempt in events.chunk_by(|_, next| !matches!(next, Failed)) {
            let attempt = async {
                for event in attempt {
                    match event {
                        Stored(lag) => {
                            health.stored(1, lag.map(|lag| Instant::now() - Duration::from_secs(lag)))
                        }
                        Refused => health.refused("read-only".into()),
                        Failed => health.failed("no route".into()),
                    }
                    sleep(Duration::from_secs(pause)).await;
                    states.extend(state.lock().clone());
                }
            };
            tokio::select! {
                () = attempt => {}
                never = health.watch_lag(|| None) => match never {},
            }
        }

        states.dedup();
        (states, health.failure_for(Duration::from_secs(60)).is_some())
    }

    #[tokio::test(start_paused = true)]
    async fn a_recorder_works_only_while_the_change_log_is_current() {
        let behind = || Fails(BEHIND.into());
        let lags = |lags: &[u64]| Vec::from_iter(lags.iter().map(|lag| Stored(Some(*lag))));
        let hung = Fails(format!("{BEHIND}; last error: no route"));

        for (name, events, pause, states, exits) in [
            ("steady", lags(&[1; 9]), 10, vec![Works], false),
            ("a short burst", lags(&[1, 8, 14, 1]), 9, vec![Works], false),
            ("a slow store", lags(&[1, 9, 18, 27, 36, 45, 54, 63, 72, 81]), 10, vec![Works, behind()], false),
            ("a store that barely keeps up", lags(&[1, 11, 18, 12, 12]), 10, vec![Works, behind()], false),
            ("caught up", lags(&[1, 11, 18, 2]), 10, vec![Works, behind(), Works], false),
            ("a short catch-up", vec![Stored(None), Stored(Some(1))], 10, vec![Starts, Works], false),
            ("a long catch-up", vec![Stored(None); 9], 10, vec![Starts, behind()], false),
            ("a store that hangs", lags(&[1]), 90, vec![behind()], false),
            ("a store that refuses", vec![Refused; 3], 90, vec![Fails("read-only".into())], false),
            ("a store that is down", vec![Failed; 9], 10, vec![Fails("no route".into())], true),
            ("a store that hangs after an error", vec![Failed], 90, vec![hung], false),
        ] {
            assert_eq!(play(&events, pause).await, (states, exits), "{name}");
        }
    }
}

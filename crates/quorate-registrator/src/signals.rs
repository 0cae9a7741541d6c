//! Remembers the signals that containers have received, because no inspection shows them.
//!
//! Does no I/O. The caller passes the time as milliseconds since an arbitrary origin.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use super::container::State;

/// How long a container must outlive its stop timeout to count as serving again. Neither `docker stop -t` nor
/// the daemon's default timeout is visible, so this exceeds the usual grace periods of up to five minutes.
pub(super) const SURVIVAL_MINUTES: u64 = 10;

/// The stop signal of a container that has not exited yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct StopSignal {
    /// The end of the container's own stop timeout.
    pub(super) timeout_at: u64,
}

impl StopSignal {
    /// Returns the time from which a container that is still running has ignored the signal.
    pub(super) fn lapses_at(self) -> u64 {
        self.timeout_at.saturating_add(SURVIVAL_MINUTES * 60_000)
    }
}

/// The signals of all containers, by ID. A signal may arrive before the first inspection of its container,
/// which reveals whether it is the stop signal.
#[derive(Debug, Default)]
pub(super) struct Signals(BTreeMap<String, Received>);

#[derive(Debug, Default)]
struct Received {
    /// The run that received the signals, or `None` if that run has not been inspected yet.
    run: Option<u64>,
    /// When each signal was last received, by its number.
    times: BTreeMap<i64, u64>,
}

impl Signals {
    /// Records a signal. `run` is the container's run at its last inspection.
    pub(super) fn record(&mut self, id: &str, run: Option<u64>, signal: i64, now: u64) {
        let received = self.0.entry(id.to_owned()).or_insert(Received { run, times: BTreeMap::new() });
        received.times.insert(signal, now);
    }

    /// Records that a container has started, so that further signals belong to its new run.
    pub(super) fn began(&mut self, id: &str) {
        self.0.insert(id.to_owned(), Received::default());
    }

    /// Returns the stop signal of a container, if it has received one.
    pub(super) fn stop_signal(&self, id: &str, state: &State) -> Option<StopSignal> {
        let received_at = self.0.get(id)?.times.get(&state.stop_signal)?;

        // With a negative stop timeout, Docker waits forever.
        let seconds = u64::try_from(state.stop_timeout).unwrap_or(u64::MAX);
        Some(StopSignal { timeout_at: received_at.saturating_add(seconds.saturating_mul(1000)) })
    }

    /// Returns the stop signal that still applies to a container that was just inspected, and forgets the
    /// container otherwise. Only an inspection lets a signal lapse, because the container may have exited.
    pub(super) fn confirm(&mut self, id: &str, run: u64, state: &State, now: u64) -> Option<StopSignal> {
        let is_same_run = *self.0.get_mut(id)?.run.get_or_insert(run) == run;
        if is_same_run
            && state.running
            && let Some(signal) = self.stop_signal(id, state)
            && now < signal.lapses_at()
        {
            return Some(signal);
        }

        self.0.remove(id);
        None
    }

    /// Forgets the containers that are no longer listed.
    pub(super) fn keep_only(&mut self, is_listed: impl Fn(&str) -> bool) {
        self.0.retain(|id, _| is_listed(id));
    }
}

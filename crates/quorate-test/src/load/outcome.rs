//! What the clients of a load experienced, and the assertions about that.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use super::interruptions::Interruption;

/// The result of a load.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Puts that were started.
    pub puts: usize,
    /// Puts whose first attempt failed.
    pub first_failed: usize,
    /// Puts that failed after one retry at another endpoint.
    pub failed: usize,
    /// Failed puts that got an error on both attempts. Timeouts depend on the speed of the machine, so they
    /// count only through their cause, in `interruptions`. Whether a put meets a change of users depends on that too.
    pub rejected: usize,
    /// Puts whose first proposal etcd dropped while the leader changed, and whose retry succeeded.
    pub dropped: usize,
    /// How many attempts have failed with each error.
    pub(super) errors: BTreeMap<String, usize>,
    /// The duration and the start of the slowest of the other puts.
    pub(super) slowest: Option<(Duration, Instant)>,
    /// When each endpoint was first interrupted in each way.
    pub(super) interruptions: BTreeMap<(String, Interruption), jiff::Timestamp>,
    /// The number of endpoints that were withdrawn before their member stopped.
    pub(super) drained: usize,
    /// The endpoints that were withdrawn only after their member had stopped.
    pub(super) undrained: Vec<String>,
    /// The time of each acknowledgement, by key number.
    pub(super) acked: BTreeMap<usize, Instant>,
    /// When the load started and stopped issuing puts.
    pub(super) started_at: Option<Instant>,
    pub(super) finished_at: Option<Instant>,
    /// Acknowledged puts whose keys are missing at the end.
    pub lost: usize,
    /// The longest time for which the load generator itself was stalled.
    pub longest_stall: Duration,
    /// The longest time that writing and syncing one page of a scratch file took during the load.
    pub disk: Duration,
}

impl Outcome {
    /// Returns the intervals without an acknowledgement, longest first. A retry that is acknowledged after
    /// the load has stopped is ignored, because the puts that would have ended the gap sooner were never sent.
    pub fn gaps(&self) -> Vec<Duration> {
        self.gaps_with_start().into_iter().map(|(gap, _)| gap).collect()
    }

    /// Returns the gaps with their start times.
    fn gaps_with_start(&self) -> Vec<(Duration, Instant)> {
        let mut times: Vec<_> = self.acked_in_time().chain(self.started_at).chain(self.finished_at).collect();
        times.sort_unstable();

        let mut gaps: Vec<_> = times.windows(2).map(|pair| (pair[1] - pair[0], pair[0])).collect();
        gaps.sort_unstable_by(|a, b| b.cmp(a));
        gaps
    }

    fn acked_in_time(&self) -> impl Iterator<Item = Instant> {
        self.acked
            .values()
            .copied()
            .filter(|at| self.finished_at.is_none_or(|finished| *at <= finished))
    }

    /// Returns the number of acknowledged puts.
    pub fn acknowledged(&self) -> usize {
        self.acked.len()
    }

    /// Returns the longest time without an acknowledged put.
    pub fn longest_gap(&self) -> Duration {
        self.gaps().first().copied().unwrap_or_default()
    }

    /// Returns the duration of the slowest put with its retry, except for dropped proposals. Unlike the longest gap,
    /// this shows a single member that stalls. The timeouts limit it to two seconds.
    pub fn slowest_put(&self) -> Duration {
        self.slowest.map(|(duration, _)| duration).unwrap_or_default()
    }

    /// Asserts what every planned change promises: no acknowledged write was lost, and no client was interrupted.
    pub fn assert_uninterrupted(&self, description: &str) {
        assert_eq!(self.lost, 0, "{description}: acknowledged writes were lost");
        assert!(self.interruptions.is_empty(), "{description}: {:?}; {self}", self.interruptions);
        self.assert_most_acknowledged(description);
    }

    /// Asserts that at least this many members were withdrawn from their clients, each before it stopped.
    pub fn assert_drained(&self, members: usize) {
        assert!(self.undrained.is_empty(), "stopped without a drain: {:?}; {self}", self.undrained);
        assert!(self.drained >= members, "only {} of {members} members were drained; {self}", self.drained);
    }

    /// Asserts that most puts were acknowledged. Otherwise the absence of lost writes proves little.
    pub fn assert_most_acknowledged(&self, description: &str) {
        let puts = self.puts;
        let acknowledged = self.acknowledged();
        assert!(
            acknowledged * 2 > puts,
            "{description}: only {acknowledged} of {puts} puts were acknowledged"
        );
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The start of the longest gap helps to find it in the member logs.
        let ago = self
            .gaps_with_start()
            .first()
            .map(|(_, start)| start.elapsed())
            .unwrap_or_default();
        let slowest_ago = self.slowest.map(|(_, start)| start.elapsed()).unwrap_or_default();

        write!(
            f,
            "{} puts, {} acknowledged, slowest put {} ms at {}, longest gap {} ms at {}, \
             load stalled {} ms, disk stalled {} ms, {} failed on the first attempt ({} dropped), \
             {} failed after a retry ({} rejected), {} lost",
            self.puts,
            self.acknowledged(),
            self.slowest_put().as_millis(),
            (jiff::Timestamp::now() - slowest_ago).strftime("%T%.3f"),
            self.longest_gap().as_millis(),
            (jiff::Timestamp::now() - ago).strftime("%T%.3f"),
            self.longest_stall.as_millis(),
            self.disk.as_millis(),
            self.first_failed,
            self.dropped,
            self.failed,
            self.rejected,
            self.lost
        )?;

        for (error, count) in &self.errors {
            write!(f, "; {count} times: {error}")?;
        }
        Ok(())
    }
}

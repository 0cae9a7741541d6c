//! Timeouts, intervals and thresholds. Every value was measured against real etcd.

use std::time::Duration;

/// The timeouts, intervals and thresholds that the planner and the reconciler use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// How long clients get to leave a drained member before it is taken down.
    pub drain: Duration,
    /// The delay between a member's return and taking down the next member. Clients reconnect with a backoff
    /// of about a second.
    pub settle: Duration,
    /// How long a bootstrap may take after the last member started, before the attempt is discarded. A split
    /// vote in the first election alone takes 3 s.
    pub bootstrap: Duration,
    /// How long a learner may take to catch up before it is removed, because it occupies the only learner
    /// slot. The limit grows with the database size (see `learners::catch_up_timeout`).
    pub learner: Duration,
    /// The delay between detecting data loss and removing the member. Several volumes are usually deleted one
    /// after another, and after the first removal, one more loss would cost the quorum.
    pub certain: Duration,
    /// How many raft entries a learner may be behind when it is promoted.
    pub catch_up: u64,
    /// The maximum backoff between restarts of a crash-looping member.
    pub back_off: Duration,
    /// The initial interval between reconcile passes once the cluster matches the spec.
    pub rest: Duration,
    /// The maximum interval between reconcile passes of an idle cluster.
    pub longest_rest: Duration,
    /// The interval at which the leader is checked between the passes of an idle cluster.
    pub glance: Duration,
    /// The minimum interval between status updates that change only member details.
    pub members: Duration,
    /// The minimum interval between status updates that change only messages.
    pub words: Duration,
    /// The minimum interval between status updates that change only sizes and counters.
    pub sizes: Duration,
    /// The minimum interval between comparisons of the members' data.
    pub compare: Duration,
    /// The interval between samples of the database size and disk latency.
    pub sample: Duration,
    /// The lifetime of a managed CA. The CA is rotated after two thirds of its lifetime.
    pub authority_life: Duration,
    /// The lifetime of a certificate from a managed CA. It is renewed after two thirds of its lifetime.
    pub leaf_life: Duration,
    /// How long a new CA or certificate takes to reach every client, through files or a mounted Secret.
    pub spread: Duration,
}

const DAY: Duration = Duration::from_secs(24 * 3600);

impl Default for Policy {
    fn default() -> Self {
        Self {
            drain: Duration::from_millis(1500),
            settle: Duration::from_secs(3),
            bootstrap: Duration::from_secs(20),
            learner: Duration::from_secs(300),
            certain: Duration::ZERO,
            catch_up: 500,
            back_off: Duration::from_secs(60),
            rest: Duration::from_secs(2),
            longest_rest: Duration::from_secs(2),
            glance: Duration::from_secs(2),
            members: Duration::ZERO,
            words: Duration::ZERO,
            sizes: Duration::ZERO,
            compare: Duration::from_secs(45),
            sample: Duration::from_secs(900),
            authority_life: DAY * 3650,
            leaf_life: DAY * 365,
            spread: Duration::from_secs(5),
        }
    }
}

impl Policy {
    /// Returns the policy for Kubernetes. Watches report changes there, so polling is needed only for the
    /// status of etcd itself, and every status update is a write to the API server.
    pub fn kubernetes() -> Self {
        Self {
            rest: Duration::from_secs(20),
            longest_rest: Duration::from_secs(60),
            glance: Duration::from_secs(30),
            members: Duration::from_secs(5),
            words: Duration::from_secs(5),
            sizes: Duration::from_secs(60),
            bootstrap: Duration::from_secs(30),
            certain: Duration::from_secs(3),
            // An operator may manage hundreds of clusters, and each comparison also loads their members.
            compare: Duration::from_secs(180),
            // The kubelet refreshes a mounted Secret about once a minute.
            spread: Duration::from_secs(120),
            ..Self::default()
        }
    }

    /// Returns the policy for several hosts, where clients on other machines need time to fetch new files.
    pub fn hosts() -> Self {
        Self { spread: Duration::from_secs(120), ..Self::default() }
    }

    /// Returns the backoff before restarting a member that exited `failures` times in a row: none after the
    /// first exit, then 1 s, 2 s, 4 s and so on.
    pub fn restart_after(&self, failures: u32) -> Duration {
        match failures {
            0 | 1 => Duration::ZERO,
            _ => {
                let doublings = (failures - 2).min(10);
                Duration::from_secs(1 << doublings).min(self.back_off)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_back_off_to_a_limit() {
        let seconds: Vec<_> = (0..12).map(|n| Policy::default().restart_after(n).as_secs()).collect();
        assert_eq!(seconds, [0, 0, 1, 2, 4, 8, 16, 32, 60, 60, 60, 60]);
    }
}

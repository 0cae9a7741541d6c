//! Timeouts, intervals and thresholds. Every value was measured against real etcd.

use std::time::Duration;

/// The timeouts, intervals and thresholds that the planner and the reconciler use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// How long clients get to leave a drained member before it is taken down.
    pub drain_period: Duration,
    /// The delay between a member's return and taking down the next member. Clients reconnect with a backoff
    /// of about a second.
    pub settle_delay: Duration,
    /// How long a bootstrap may take after the last member started, before the attempt is discarded. A split
    /// vote in the first election alone takes 3 s.
    pub bootstrap_timeout: Duration,
    /// How long a learner may take to catch up before it is removed, because it occupies the only learner
    /// slot. The limit grows with the database size (see `learners::catch_up_timeout`).
    pub learner_timeout: Duration,
    /// The delay between detecting data loss and removing the member. Several volumes are usually deleted one
    /// after another, and after the first removal, one more loss would cost the quorum.
    pub data_loss_delay: Duration,
    /// How many raft entries a learner may be behind when it is promoted.
    pub max_learner_lag: u64,
    /// The maximum backoff between restarts of a crash-looping member.
    pub max_backoff: Duration,
    /// The initial interval between reconcile passes once the cluster matches the spec.
    pub resync_interval: Duration,
    /// The maximum interval between reconcile passes of an idle cluster.
    pub max_resync_interval: Duration,
    /// The interval at which the leader is checked between the passes of an idle cluster.
    pub leader_check_interval: Duration,
    /// The minimum interval between status updates that change only member details.
    pub member_update_interval: Duration,
    /// The minimum interval between status updates that change only messages.
    pub message_update_interval: Duration,
    /// The minimum interval between status updates that change only sizes and counters.
    pub size_update_interval: Duration,
    /// The minimum interval between comparisons of the members' data.
    pub comparison_interval: Duration,
    /// The interval between samples of the database size and disk latency.
    pub sample_interval: Duration,
    /// The lifetime of a managed CA. The CA is rotated after two thirds of its lifetime.
    pub ca_lifetime: Duration,
    /// The lifetime of a certificate from a managed CA. It is renewed after two thirds of its lifetime.
    pub certificate_lifetime: Duration,
    /// How long a new CA or certificate takes to reach every client, through files or a mounted Secret.
    pub propagation_delay: Duration,
    /// How long each step of a client CA's rotation waits if nobody has requested that rotation.
    pub rotation_notice: Duration,
}

const DAY: Duration = Duration::from_secs(24 * 3600);

impl Default for Policy {
    fn default() -> Self {
        Self {
            drain_period: Duration::from_millis(1500),
            settle_delay: Duration::from_secs(3),
            bootstrap_timeout: Duration::from_secs(20),
            learner_timeout: Duration::from_secs(300),
            data_loss_delay: Duration::ZERO,
            max_learner_lag: 500,
            max_backoff: Duration::from_secs(60),
            resync_interval: Duration::from_secs(2),
            max_resync_interval: Duration::from_secs(2),
            leader_check_interval: Duration::from_secs(2),
            member_update_interval: Duration::ZERO,
            message_update_interval: Duration::ZERO,
            size_update_interval: Duration::ZERO,
            comparison_interval: Duration::from_secs(45),
            sample_interval: Duration::from_secs(900),
            ca_lifetime: DAY * 3650,
            certificate_lifetime: DAY * 365,
            propagation_delay: Duration::from_secs(5),
            rotation_notice: DAY * 30,
        }
    }
}

impl Policy {
    /// Returns the policy for Kubernetes. Watches report changes there, so polling is needed only for the
    /// status of etcd itself, and every status update is a write to the API server.
    pub fn kubernetes() -> Self {
        Self {
            resync_interval: Duration::from_secs(20),
            max_resync_interval: Duration::from_secs(60),
            leader_check_interval: Duration::from_secs(30),
            member_update_interval: Duration::from_secs(5),
            message_update_interval: Duration::from_secs(5),
            size_update_interval: Duration::from_secs(60),
            bootstrap_timeout: Duration::from_secs(30),
            data_loss_delay: Duration::from_secs(3),
            // An operator may manage hundreds of clusters, and each comparison also loads their members.
            comparison_interval: Duration::from_secs(180),
            // The kubelet refreshes a mounted Secret about once a minute.
            propagation_delay: Duration::from_secs(120),
            ..Self::default()
        }
    }

    /// Returns the policy for several hosts, where clients on other machines need time to fetch new files.
    pub fn hosts() -> Self {
        Self { propagation_delay: Duration::from_secs(120), ..Self::default() }
    }

    /// Returns the backoff before restarting a member that exited `failures` times in a row: none after the
    /// first exit, then 1 s, 2 s, 4 s and so on.
    pub fn restart_after(&self, failures: u32) -> Duration {
        match failures {
            0 | 1 => Duration::ZERO,
            _ => {
                let doublings = (failures - 2).min(10);
                Duration::from_secs(1 << doublings).min(self.max_backoff)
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

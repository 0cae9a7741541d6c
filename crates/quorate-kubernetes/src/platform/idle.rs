//! Decides when a pass may skip the cluster's own Secrets. Does no I/O.
//!
//! The operator may not watch Secrets, so it has to poll them. A cluster is *idle* once it has been settled, healthy and
//! unchanged for [`IDLE_AFTER`]. Its passes then reuse the facts about its certificates, and read the Secrets once per [`PERIOD`].

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_plan::{
    Side, Sides, World,
    auth::{AuthStore, Users},
    certificates::{Certificates, renewal},
    elapsed,
    status::{
        ClusterStatus,
        ConditionType::{AuthReady, BackedUp, CertificatesReady, Ready, Recording},
        Reason,
    },
};

/// An administrator who has just changed a cluster may change its Secrets next, and waits for the result.
const IDLE_AFTER: Duration = Duration::from_secs(180);
/// How often the Secrets of an idle cluster are read, in seconds.
const PERIOD: u64 = 600;

/// What a pass has found out about a cluster's certificates and users. It includes no key and no password.
#[derive(Default, PartialEq)]
pub(super) struct Facts {
    certificates: Sides<Certificates>,
    users: Option<Users>,
    auth: Option<Arc<AuthStore>>,
    rejected_logins: BTreeSet<String>,
}

impl Facts {
    /// Returns `None` if a Secret is expected to change, through the operator or through an administrator's fix.
    pub(super) fn new(world: &World, status: &ClusterStatus, now: Timestamp) -> Option<Self> {
        if has_failing_condition(status) {
            return None;
        }

        let is_applied = world.desired.not_applied().next().is_none() && world.missing_role.is_none();
        if !is_applied || !Side::ALL.into_iter().all(|side| has_current_certificates(world, side, now)) {
            return None;
        }

        Some(Self {
            certificates: world.certificates.clone(),
            users: world.desired.users.clone(),
            auth: world.auth.clone(),
            rejected_logins: world.rejected_logins.clone(),
        })
    }
}

fn has_current_certificates(world: &World, side: Side, now: Timestamp) -> bool {
    let Certificates { leaf_certificates, problem, authorities, .. } = world.certificates.get(side);
    problem.is_none()
        && world.desired.ca_changes.get(side).is_none()
        && (leaf_certificates.is_empty() || !authorities.is_empty())
        && leaf_certificates.iter().all(|leaf| now < renewal(leaf.since, leaf.until))
}

/// A deleted Secret may be the cause, for example of a backup whose Pod does not start.
fn has_failing_condition(status: &ClusterStatus) -> bool {
    let kinds = [Ready, CertificatesReady, AuthReady, BackedUp, Recording];
    let mut conditions = kinds.into_iter().filter_map(|kind| status.get(kind));
    conditions.any(|condition| condition.is_false() && condition.reason() != Some(Reason::NotEnforced))
}

/// Tracks for how long a cluster has been unchanged.
#[derive(Default)]
pub(super) struct Idleness {
    /// The argument of the last call of [`Self::begin_pass`].
    inputs: Option<u64>,
    /// The result of all passes since this time.
    unchanged: Option<(Timestamp, Facts)>,
    /// When the last pass that read the Secrets ended.
    read_at: Timestamp,
    reuses: bool,
}

impl Idleness {
    /// Returns whether a pass skips the Secrets. `inputs` is a hash of everything that their contents depend on, or
    /// `None` if the Secrets must be read.
    pub(super) fn begin_pass(&mut self, inputs: Option<u64>, now: Timestamp) -> bool {
        if inputs.is_none() || inputs != self.inputs {
            self.unchanged = None;
        }
        self.inputs = inputs;

        // The offset spreads the reads of a fleet evenly.
        let offset = inputs.unwrap_or_default() % PERIOD;
        let period = |time: Timestamp| (time.as_second().unsigned_abs() + offset) / PERIOD;
        self.reuses = self.is_idle(now) && period(self.read_at) == period(now);
        self.reuses
    }

    /// Records the observation of a pass.
    pub(super) fn end_pass(&mut self, facts: Option<Facts>, now: Timestamp) {
        if !self.reuses {
            self.read_at = now;
        }

        let previous = self.unchanged.as_ref().map(|(_, facts)| facts);
        if previous != facts.as_ref() {
            self.unchanged = facts.map(|facts| (now, facts));
        }
    }

    pub(super) fn is_idle(&self, now: Timestamp) -> bool {
        self.unchanged
            .as_ref()
            .is_some_and(|(since, _)| elapsed(*since, now) >= IDLE_AFTER)
    }

    /// Returns whether the latest pass skips the Secrets.
    pub(super) fn reuses(&self) -> bool {
        self.reuses
    }

    /// Returns the facts that this pass uses in place of the Secrets.
    pub(super) fn certificates(&self) -> Option<Sides<Certificates>> {
        if !self.reuses {
            return None;
        }
        self.unchanged.as_ref().map(|(_, facts)| facts.certificates.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minutes in which a pass reads the Secrets, given the inputs and the facts of each minute.
    fn reads(inputs: fn(i64) -> Option<u64>, facts: fn(i64) -> Option<Facts>) -> Vec<i64> {
        let mut idleness = Idleness::default();
        let pass = |at: &i64| {
            let now = Timestamp::from_second(at * 60).unwrap();
            let reuses = idleness.begin_pass(inputs(*at), now);
            assert_eq!(idleness.certificates().is_some(), reuses);
            idleness.end_pass(facts(*at), now);
            !reuses
        };
        (0..25).filter(pass).collect()
    }

    const SAME: fn(i64) -> Option<Facts> = |_| Some(Facts::default());

    #[test]
    fn idle_clusters_take_turns_reading_their_secrets_every_ten_minutes() {
        assert_eq!(reads(|_| Some(0), SAME), [0, 1, 2, 10, 20]);
        assert_eq!(reads(|_| Some(240), SAME), [0, 1, 2, 6, 16]);
    }

    #[test]
    fn any_change_brings_the_reads_back() {
        assert_eq!(reads(|at| Some(if at < 5 { 0 } else { PERIOD }), SAME), [0, 1, 2, 5, 6, 7, 10, 20]);
        assert_eq!(reads(|at| (at != 5).then_some(0), SAME), [0, 1, 2, 5, 6, 7, 8, 10, 20]);
        let other_users = |at| Some(Facts { users: (at >= 5).then(Users::default), ..Facts::default() });
        assert_eq!(reads(|_| Some(0), other_users), [0, 1, 2, 6, 7, 10, 20]);
    }

    #[test]
    fn a_secret_with_a_problem_is_read_in_every_pass() {
        assert_eq!(
            reads(|_| Some(0), |at| (at < 20).then(Facts::default)),
            [0, 1, 2, 10, 20, 21, 22, 23, 24]
        );
    }
}

//! The status of a cluster that could not be observed.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{
    ClusterStatus,
    ConditionType::{Recording, SpecApplied, Stalled},
    DecisionStatus, Reason, conditions,
    fact::Fact,
    stalled,
};
use crate::{ProblemKind, SpecProblem, WaitingOn};

/// How long a status is shown as current after the reconciler was last known to work. This is twice the time in which another
/// operator or agent takes over.
pub const MAX_AGE: Duration = Duration::from_secs(30);

/// Adds the age of the last observation to the `cause` of an outdated status. The age is rounded down, so that a waiting
/// command does not print a line for every second.
pub fn with_age(cause: &str, age: Duration) -> String {
    let step = match age.as_secs() {
        0..10 => 1,
        10..120 => 10,
        _ => 60,
    };
    let age = SignedDuration::from_secs((age.as_secs() / step * step).cast_signed());

    format!("{cause} (last observed {age:#} ago)")
}

/// Returns the status for a cluster that could not be observed: the previous status, with conditions that
/// report the error `reason`. No member counts as ready, because none is known to be.
pub fn unobserved(previous: Option<&ClusterStatus>, reason: &str, now: Timestamp) -> ClusterStatus {
    let mut status = previous.cloned().unwrap_or_default();
    // A failed reconcile pass has neither decided nor confirmed any loss.
    status.operation = None;
    status.decision =
        Some(DecisionStatus { waiting_on: Some(WaitingOn::Retry.to_string()), ..DecisionStatus::default() });
    status.losses = None;
    status.empty = false;
    status.rejections.clear();

    // The spec may have been corrected since.
    status.conditions.retain(|condition| condition.kind() != Some(Stalled));
    status.ready = status
        .ready
        .split_once('/')
        .map(|(_, desired)| format!("?/{desired}"))
        .unwrap_or_default();
    status.ready_members = 0;
    for member in &mut status.members {
        member.ready = false;
        member.message = Some("its state is unknown, because the cluster cannot be observed".into());
    }

    let mut facts = conditions::unobserved(reason);
    if status.holds(Recording) {
        let message = format!("cannot confirm that changes are recorded: {reason}");
        facts.push(Fact::unknown(Recording, Reason::NotObserved, message));
    }

    set(&mut status, facts, previous, now);
    status
}

/// Returns the status after a failed reconcile pass. It has the `generation` of the spec, if the platform knows that,
/// because deployment tools ignore the conditions of an earlier generation.
pub fn after_failed_pass(
    previous: Option<&ClusterStatus>,
    failure: &SpecProblem,
    generation: Option<i64>,
    now: Timestamp,
) -> ClusterStatus {
    let SpecProblem { kind, message } = failure;
    let mut status = unobserved(previous, message, now);
    let is_new_spec = generation.is_some() && generation != status.observed_generation;
    status.observed_generation = generation.or(status.observed_generation);

    let mut facts = conditions::unobserved(message);
    if *kind != ProblemKind::NotApplied {
        facts.push(Fact::new(SpecApplied, false, Reason::NotApplied, message));
    } else if is_new_spec {
        facts.push(Fact::unknown(SpecApplied, Reason::NotObserved, message));
    }
    set(&mut status, facts, previous, now);

    stalled::add_for_failure(&mut status, failure, previous, now);
    status
}

/// Adds conditions, or replaces those of the same type.
fn set(status: &mut ClusterStatus, facts: Vec<Fact>, previous: Option<&ClusterStatus>, now: Timestamp) {
    let generation = status.observed_generation;
    for fact in facts {
        let condition = fact.into_condition(generation, previous, now);
        match status.conditions.iter_mut().find(|existing| existing.kind == condition.kind) {
            Some(existing) => *existing = condition,
            None => status.conditions.push(condition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{Condition, MemberStatus, format_time};

    #[test]
    fn a_failed_observation_keeps_the_previous_status_and_reports_the_error() {
        let healthy = Condition {
            kind: "Degraded".into(),
            status: "False".into(),
            reason: "AsExpected".into(),
            message: String::new(),
            last_transition_time: format_time(Timestamp::UNIX_EPOCH),
            observed_generation: Some(3),
        };
        let last = ClusterStatus {
            observed_generation: Some(3),
            leader: Some("demo-x".into()),
            ready: "1/3".into(),
            ready_members: 1,
            members: vec![MemberStatus { ready: true, ..MemberStatus::default() }],
            conditions: vec![healthy],
            ..ClusterStatus::default()
        };
        let now = unobserved(Some(&last), "record.yaml is damaged", Timestamp::from_second(9).unwrap());
        assert_eq!(now.leader, last.leader);
        let degraded = now.condition("Degraded").unwrap();
        assert_eq!((&*degraded.status, &*degraded.reason), ("True", "NotObserved"));
        assert_eq!(degraded.message, "cannot reconcile the cluster: record.yaml is damaged");
        assert_eq!(degraded.last_transition_time, "1970-01-01T00:00:09Z");
        assert!(!now.is("Ready"));
        assert_eq!((&*now.ready, now.ready_members, now.members[0].ready), ("?/3", 0, false));
    }
}

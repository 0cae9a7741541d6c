//! Helpers that modify a small `World` one aspect at a time and inspect the resulting decision.

pub(crate) use crate::fixtures::*;
use crate::{
    Contents, Decision, Draining, Drift, DriftCause, Member, MemberId, MemberListEntry, Membership,
    PeerDomain, PlatformKind, Process, Step, Trial, World,
    changes::obstacles,
    decide,
    divergence::Outcome,
    evidence::Integrity,
    status::{ClusterStatus, Condition, describe},
};

/// Lets the inspection of the member's files find a corrupt database.
pub(crate) fn corrupt(member: &mut Member) {
    member.data.contents = Contents::Inspected(Integrity::CorruptDatabase);
}

/// Makes a sidecar of the member's Pod unready.
pub(crate) fn closed(member: &mut Member) {
    member.closed = Some("its Pod is not ready: sidecar".into());
    member.returned = Some(ago(0));
}

/// Gives a member a Pod from an outdated template.
pub(crate) fn outdated(member: &mut Member) {
    member.drift = Some(Drift::new(DriftCause::Pod("a".into()), "image: a → b"));
}

/// Makes a running member unready.
pub(crate) fn unready(member: &mut Member) {
    member.report.as_mut().unwrap().ready = false;
}

/// Makes the members' data diverge.
pub(crate) fn differ(world: &mut World) {
    world.divergence = compared(Outcome::Differ(vec![(name(1), 1), (name(2), 2)]));
}

#[allow(missing_docs, reason = "the names are self-explanatory")]
impl World {
    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    pub fn on_kubernetes(&mut self, domain: &str) {
        (self.platform, self.domain) = (PlatformKind::Kubernetes, Some(PeerDomain(domain.into())));
    }

    pub fn change(self, serial: u64, change: impl FnOnce(&mut Member)) -> Self {
        self.with(|world| {
            change(world.members.iter_mut().find(|member| member.name == name(serial)).unwrap());
        })
    }

    /// Makes a member exit long enough ago that its backoff has elapsed.
    pub fn dead(self, serial: u64) -> Self {
        self.exited(serial, 1, 100, "signal: killed")
    }

    pub fn exited(self, serial: u64, failures: u32, seconds: i64, log_tail: &str) -> Self {
        let process = Process::Exited { at: ago(seconds), failures, log_tail: log_tail.into() };
        self.change(serial, |member| {
            member.process = process;
            member.report = None;
        })
    }

    pub fn emptied(self, serial: u64) -> Self {
        self.change(serial, |member| member.data.contents = Contents::Absent)
    }

    /// Drains a member long enough ago that its clients have left.
    pub fn drained(self, serial: u64) -> Self {
        self.change(serial, |member| member.draining = Some(Draining::seen(ago(10))))
    }

    pub(crate) fn led_by(self, serial: u64) -> Self {
        self.with(|world| {
            for report in world.members.iter_mut().filter_map(|member| member.report.as_mut()) {
                report.leader = Some(MemberId(serial));
            }
        })
    }

    pub fn list(&mut self) -> &mut Vec<MemberListEntry> {
        match &mut self.membership {
            Membership::Known(list) => list,
            Membership::Unknown { unconfirmed_members, .. } => unconfirmed_members,
        }
    }

    pub fn unlisted(self, serial: u64) -> Self {
        self.with(|world| world.list().retain(|item| item.id != MemberId(serial)))
    }

    /// Makes the member list unconfirmed, although a member still returns it.
    pub(crate) fn no_quorum(self) -> Self {
        self.with(|world| {
            let unconfirmed_members = std::mem::take(world.list());
            world.membership =
                Membership::Unknown { reason: "request timed out".into(), unconfirmed_members };
            for member in &mut world.members {
                member.report = None;
            }
        })
    }

    /// Adds a learner to the member list. `reported` is whether it has been admitted.
    pub fn learner(self, serial: u64, reported: bool) -> Self {
        self.with(|world| {
            let (mut listed, mut one) = learner(serial);
            if !reported {
                listed.name = String::new();
                one = Member { created: ago(10), ..reserved_member(serial) };
            }
            world.list().push(listed);
            world.members.push(one);
            world.record.serial = serial;
        })
    }

    /// Sets the desired size to five, and makes the fourth member's Pod unschedulable.
    pub(crate) fn unplaced(self) -> Self {
        self.with(|world| {
            let process = Process::Blocked { reason: "no node fits".into(), at: ago(10) };
            world.members.push(Member { supervised: true, process, ..reserved_member(4) });
            (world.desired.size, world.record.serial) = (none(5).desired.size, 4);
        })
    }

    /// Reserves the next member, 100 s ago. `obstacle` is why it is not provisioned.
    pub fn successor(self, obstacle: Option<&str>) -> Self {
        self.with(|world| {
            world.record.serial += 1;
            let created = ago(100);
            let blocked = obstacle.map(|reason| Process::Blocked { reason: reason.into(), at: created });
            let process = blocked.unwrap_or(Process::NotStarted);
            let reserved = reserved_member(world.record.serial);
            world.members.push(Member { supervised: true, process, created, ..reserved });
        })
    }

    /// Makes the trial of a member's next start fail.
    pub fn refused(mut self, serial: u64, cause: &str) -> Self {
        let member = self.members.iter().find(|member| member.name == name(serial)).unwrap();
        let change = obstacles::restart(&self, member);
        self.trials.finished.push(Trial {
            member: name(serial),
            change,
            result: Err(crate::TrialError::Rejected(cause.into())),
        });
        self
    }

    pub fn decide(&self) -> Decision {
        decide(self, second(NOW))
    }

    pub fn status(&self) -> ClusterStatus {
        describe(self, &self.decide(), None, None, second(NOW))
    }

    pub fn condition(&self, kind: &str) -> Condition {
        self.status().condition(kind).unwrap().clone()
    }

    /// Summarizes the decision as its steps with their members' serials, or as `wait` or `settled`.
    pub(crate) fn decision_summary(&self) -> String {
        let decision = self.decide();
        let serial = |member: &str| (0..20).find(|n| name(*n).0 == member).map(|n| n.to_string());
        let short = |step: &Step| match step {
            Step::RecordFormed { .. } => "RecordFormed".to_owned(),
            _ => format!("{} {}", step.kind(), serial(step.member()).unwrap_or_default())
                .trim()
                .to_owned(),
        };
        match decision {
            Decision::Act { steps, .. } => steps.iter().map(short).collect::<Vec<_>>().join(", "),
            Decision::Wait { .. } => "wait".into(),
            Decision::Settled => "settled".into(),
        }
    }

    #[track_caller]
    pub(crate) fn waits_for(&self, expected: &str) {
        let decision = self.decide();
        assert!(
            matches!(decision, Decision::Wait { .. }) && decision.reason().contains(expected),
            "{expected}: {decision:?}"
        );
    }
}

/// Checks that each `World` in the table produces the expected [`World::decision_summary`].
#[track_caller]
pub(crate) fn check(table: impl IntoIterator<Item = (&'static str, World, &'static str)>) {
    for (case, world, expected) in table {
        let decision = world.decide();
        assert_eq!(world.decision_summary(), expected, "{case}: {decision:?}");
    }
}

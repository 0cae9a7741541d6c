//! The main conditions of a cluster, which tools wait for and alerts are based on.

use std::time::Duration;

use jiff::Timestamp;

use super::{
    ClusterStatus,
    ConditionType::{Asleep, Available, Degraded, Paused, Progressing, QuorumLost, Ready},
    Reason,
    applied::{spec_applied, unfinished},
    auth, certificates,
    degraded::{self, POD_START_GRACE_PERIOD},
    fact::Fact,
    join, maintenance, resources,
};
use crate::{
    Decision, Member, Membership, OperationKind, PlatformKind, Process, WaitingOn, World,
    changes::{stall, start},
    configuration, elapsed,
    quorum::quorum,
    rules::outage::{self, Outage},
    step::Step,
    view::{ListedMember, View},
};

/// How long the first member of a restored cluster may take to serve before that counts as an outage.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// What the previous status reported.
#[derive(Clone, Copy)]
pub(super) struct Previous {
    /// This generation of the spec was applied.
    pub was_applied: bool,
    /// The members were stopped on request, or a restore has followed.
    pub was_stopped: bool,
    /// The cluster had yet to take its first clients.
    pub was_forming: bool,
}

pub(super) fn all(
    view: &View<'_>,
    is_confirmed: bool,
    decision: &Decision,
    status: &ClusterStatus,
    Previous { was_applied, was_stopped, was_forming }: Previous,
    now: Timestamp,
) -> Vec<Fact> {
    if let Some(facts) = inactive(view, now) {
        return facts;
    }

    let mut lost = quorum_lost(view, is_confirmed);
    // This holds for one pass, so the first observation after the start reports any failure.
    if was_stopped && lost.reason == Reason::MajorityDown && starts_all(view, decision) {
        lost = Fact::new(QuorumLost, false, Reason::Forming, "the stopped members are being started");
    }

    let mut applied = spec_applied(view);
    let degraded = degraded::condition(view, &lost, decision, now);
    let available = available(view, is_confirmed, &lost, was_forming || was_stopped);
    let ready = ready(view, status, decision, [&available, &applied, &degraded]);

    // `Ready` gives its own reasons for an unfinished change, so it is computed first.
    if !was_applied
        && applied.status == Some(true)
        && let Some(unfinished) = unfinished(view, decision)
    {
        applied = unfinished;
    }

    let mut facts = vec![
        ready,
        available,
        progressing(view, decision, &applied),
        degraded,
        applied,
        certificates::condition(view),
        lost,
        paused(view),
    ];
    facts.extend(auth::ready(view.world, now));
    facts.extend(maintenance::at_risk(view));
    facts.extend(resources::all(view));
    facts.extend(join::joined(view));
    facts
}

/// Returns the conditions of a cluster that is not meant to run, or `None` for any other cluster.
fn inactive(view: &View<'_>, now: Timestamp) -> Option<Vec<Fact>> {
    if view.world.is_asleep() {
        let message = "spec.asleep is true: all members are stopped and keep their data";
        let mut facts = all_false(Reason::Asleep, message);
        facts.push(Fact::new(Asleep, true, Reason::Asleep, message));
        facts.extend([certificates::condition(view), paused(view)]);
        return Some(facts);
    }

    if view.world.is_abandoned() {
        let message = "the migration was abandoned, and the source members continue on their own";
        let mut facts = all_false(Reason::Abandoned, message);
        facts.extend(join::joined(view));
        return Some(facts);
    }

    if view.world.is_stopped() {
        let message =
            "the members were stopped on request and keep their data; run `quorate up` to start them";
        let mut facts = all_false(Reason::Asleep, message);
        facts.extend([spec_applied(view), certificates::condition(view), paused(view)]);
        facts.extend(auth::ready(view.world, now));
        facts.extend(join::joined(view));
        return Some(facts);
    }

    None
}

/// Returns the conditions that describe a running cluster, each with the status `False`.
fn all_false(reason: Reason, message: &str) -> Vec<Fact> {
    [Ready, Available, Progressing, Degraded, QuorumLost]
        .into_iter()
        .map(|kind| Fact::new(kind, false, reason, message))
        .collect()
}

/// Returns the conditions for a cluster that could not be observed. Availability is unknown, because its
/// members keep running.
pub(super) fn unobserved(reason: &str) -> Vec<Fact> {
    let fact = |kind, status| Fact {
        kind,
        status,
        reason: Reason::NotObserved,
        message: format!("cannot reconcile the cluster: {reason}"),
    };

    vec![
        fact(Ready, Some(false)),
        fact(Available, None),
        fact(Progressing, Some(false)),
        fact(Degraded, Some(true)),
        fact(QuorumLost, None),
    ]
}

fn ready(
    view: &View<'_>,
    status: &ClusterStatus,
    decision: &Decision,
    [available, applied, degraded]: [&Fact; 3],
) -> Fact {
    if applied.reason == Reason::VolumesLeft {
        return Fact::new(Ready, false, applied.reason, applied.message.clone());
    }
    if view.world.record.cluster_id.is_none() {
        return Fact::new(Ready, false, Reason::Forming, decision.reason());
    }
    if available.status != Some(true) {
        return Fact::new(Ready, false, available.reason, available.message.clone());
    }
    if view.world.is_full() && degraded.reason != Reason::DataDiverged {
        let message = "the NOSPACE alarm is raised, so etcd rejects writes; see the Degraded condition";
        return Fact::new(Ready, false, Reason::AlarmActive, message);
    }
    if applied.status == Some(false) {
        return Fact::new(Ready, false, applied.reason, applied.message.clone());
    }
    if degraded.reason == Reason::DataDiverged {
        return Fact::new(Ready, false, Reason::DataDiverged, degraded.message.clone());
    }
    if let Some(operation) = decision.operation() {
        return Fact::new(Ready, false, Reason::Operation(operation.kind), decision.reason());
    }

    let is_data_at_risk = view
        .voters
        .iter()
        .filter_map(|entry| entry.member)
        .any(|member| member.data.risk().is_some());
    if is_data_at_risk || view.majority_data_lost() {
        return Fact::new(Ready, false, degraded.reason, degraded.message.clone());
    }
    if decision.waiting_on() == Some(WaitingOn::Preparation) {
        return Fact::new(Ready, false, Reason::Waiting, decision.reason());
    }

    ready_when_idle(view, status)
}

/// Returns the `Ready` condition of an available cluster that has no operation in progress.
fn ready_when_idle(view: &View<'_>, status: &ClusterStatus) -> Fact {
    let desired = view.world.desired_size() + view.source_members().count();
    let existing = status.members.len() - view.unmanaged().count() + view.source_members().count();
    let summary = format!("{} of {desired} members are ready", status.ready_members);
    if status.ready_members != i64::try_from(desired).unwrap_or_default() || existing != desired {
        return Fact::new(Ready, false, Reason::MembersNotReady, summary);
    }

    let is_auth_enabled = view.world.auth.as_ref().is_some_and(|store| store.enabled);
    if view.world.desired.auth == Some(true) && !is_auth_enabled {
        let message = "etcd authentication is not confirmed to be enabled";
        return Fact::new(Ready, false, Reason::Operation(OperationKind::Auth), message);
    }

    if let Some(pressure) = resources::cpu(view.world)
        && resources::starves_quorum(view)
    {
        return Fact::new(Ready, false, pressure.reason, pressure.message);
    }

    Fact::new(Ready, true, Reason::AllMembersReady, summary)
}

fn available(view: &View<'_>, is_confirmed: bool, lost: &Fact, was_forming: bool) -> Fact {
    if view.world.record.cluster_id.is_none() {
        return Fact::new(Available, false, Reason::Forming, "the cluster has not formed yet");
    }
    if degraded::has_corrupt_alarm(view) {
        let message = "the CORRUPT alarm is raised, so etcd rejects all writes";
        return Fact::new(Available, false, Reason::AlarmActive, message);
    }

    let serving = view.voters.iter().filter(|entry| entry.is_serving(view.world)).count();
    if is_confirmed && serving >= quorum(view.voters.len()) {
        if view.world.lacks_service {
            let message =
                "etcd has a quorum, but the cluster has no client Service; see the SpecApplied condition";
            return Fact::new(Available, false, Reason::NotApplied, message);
        }
        if !view.voters.iter().any(|entry| takes_clients(view.world, entry)) {
            return without_endpoints(view, was_forming);
        }

        let message = format!("{serving} of {} voters are serving linearizable reads", view.voters.len());
        return Fact::new(Available, true, Reason::QuorumServes, message);
    }

    match lost.status {
        // `MajorityDataLost` tells the administrator to recover, which is refused while a quorum responds.
        Some(true) if !is_confirmed => Fact::new(Available, false, lost.reason, lost.message.clone()),
        Some(false) if lost.reason == Reason::Forming => {
            Fact::new(Available, false, lost.reason, lost.message.clone())
        }
        Some(_) => {
            let message = format!("only {serving} of {} voters are serving", view.voters.len());
            Fact::new(Available, false, Reason::NoLeader, message)
        }
        None if lost.reason == Reason::Unreachable => {
            Fact::unknown(Available, lost.reason, lost.message.clone())
        }
        None => Fact::new(Available, false, Reason::NoLeader, lost.message.clone()),
    }
}

/// Returns whether a voter serves, and clients can find it. Only Kubernetes has a Service in between.
fn takes_clients(world: &World, entry: &ListedMember<'_>) -> bool {
    if !entry.is_serving(world) {
        return false;
    }
    // The clients of a source member connect to it directly.
    let Some(member) = entry.member else {
        return true;
    };

    let is_withdrawn = world.platform == PlatformKind::Kubernetes && member.draining.is_some();
    member.closed.is_none() && member.unready_since.is_none() && !is_withdrawn
}

/// Returns the `Available` condition of a cluster that has a quorum, but no member that takes clients.
fn without_endpoints(view: &View<'_>, was_forming: bool) -> Fact {
    let causes: Vec<_> = view
        .voters
        .iter()
        .filter_map(|entry| entry.member)
        .filter_map(|member| Some(format!("; {}: {}", member.name, member.closed.as_ref()?)))
        .collect();
    if was_forming && causes.is_empty() {
        return Fact::new(Available, false, Reason::Forming, "waiting for the first member to take clients");
    }

    let message = format!("etcd has a quorum, but the client Service has no ready Pod{}", causes.concat());
    Fact::new(Available, false, Reason::MembersNotReady, message)
}

fn progressing(view: &View<'_>, decision: &Decision, applied: &Fact) -> Fact {
    if let Some(reason) = stall::stopped(view) {
        let log = stall::last_log(view).map(|log| format!("; {log}")).unwrap_or_default();
        return Fact::new(Progressing, false, Reason::RolloutStopped, reason + &log);
    }

    if let Some(operation) = decision.operation() {
        return Fact::new(Progressing, true, Reason::Operation(operation.kind), decision.reason());
    }
    if decision.waiting_on() == Some(WaitingOn::Preparation)
        && let Some(rejection) = configuration::rejection_by_failure(view.world, view.now)
    {
        return Fact::new(Progressing, false, Reason::RolloutStopped, rejection);
    }

    match decision {
        Decision::Settled if applied.status == Some(false) => {
            let message = format!("the spec is not fully applied: {}", applied.message);
            Fact::new(Progressing, false, Reason::Settled, message)
        }
        Decision::Settled => Fact::new(Progressing, false, Reason::Settled, decision.reason()),
        _ => Fact::new(Progressing, false, Reason::Waiting, decision.reason()),
    }
}

fn quorum_lost(view: &View<'_>, is_confirmed: bool) -> Fact {
    let world = view.world;
    if world.record.cluster_id.is_none() {
        return Fact::new(QuorumLost, false, Reason::Forming, "the cluster has not formed yet");
    }

    let successor = world.successor.as_ref().and_then(|successor| successor.member.as_ref());
    let successor = successor.filter(|member| member.report.as_ref().is_some_and(|report| report.ready));
    if !is_confirmed && let Some(member) = successor.or_else(|| starting_after_restore(view)) {
        let message = format!("{} is taking over with the restored data", member.name);
        return Fact::new(QuorumLost, false, Reason::Forming, message);
    }

    if !is_confirmed && let Some(member) = opening_to_clients(view) {
        let message = format!(
            "{}, the first member, is restarting to accept clients without a certificate",
            member.name
        );
        return Fact::new(QuorumLost, false, Reason::Forming, message);
    }

    if is_confirmed {
        return match outage::majority_data_lost(view) {
            Some(message) => Fact::new(QuorumLost, true, Reason::MajorityDataLost, message),
            None => Fact::new(QuorumLost, false, Reason::QuorumServes, "a quorum confirms the member list"),
        };
    }

    let Membership::Unknown { reason, unconfirmed_members } = &world.membership else {
        return Fact::new(QuorumLost, false, Reason::QuorumServes, "a quorum confirms the member list");
    };
    let message = outage::explain(world, reason, unconfirmed_members);
    if world.record.open_join().is_some() {
        return Fact::unknown(QuorumLost, Reason::NoLeader, message);
    }

    match outage::kind(world, &outage::voters(world, unconfirmed_members)) {
        Outage::DataLost => Fact::new(QuorumLost, true, Reason::MajorityDataLost, message),
        Outage::Down => Fact::new(QuorumLost, true, Reason::MajorityDown, message),
        Outage::Unreachable => Fact::unknown(QuorumLost, Reason::Unreachable, message),
        Outage::NoLeader => Fact::unknown(QuorumLost, Reason::NoLeader, message),
    }
}

/// Returns whether a decision starts every member, and none of them has failed.
fn starts_all(view: &View<'_>, decision: &Decision) -> bool {
    let Decision::Act { steps, .. } = decision else {
        return false;
    };

    view.world.members.iter().all(|member| {
        let was_stopped_cleanly = matches!(member.process, Process::Exited { failures: 0, .. });
        let is_started = steps
            .iter()
            .any(|step| matches!(step, Step::Start { name, .. } if *name == member.name));
        was_stopped_cleanly && is_started
    })
}

/// Returns the only member of a cluster that was just restored, unless its start has failed.
fn starting_after_restore<'a>(view: &View<'a>) -> Option<&'a Member> {
    let [member] = view.world.members.as_slice() else {
        return None;
    };
    if view.world.restored.is_none() || view.voters.len() > 1 {
        return None;
    }

    let is_starting = matches!(member.process, Process::Running { .. } | Process::Exited { failures: 0, .. })
        && member.data_loss_evidence().is_none()
        && elapsed(member.created, view.now) < TAKEOVER_TIMEOUT;
    is_starting.then_some(member)
}

/// Returns the only voter of a restored cluster while it restarts as planned with `serverOnly`, which completes the restore.
fn opening_to_clients<'a>(view: &View<'a>) -> Option<&'a Member> {
    let is_learner = |member: &Member| member.report.as_ref().is_some_and(|report| report.learner);
    let mut voters = view
        .world
        .members
        .iter()
        .filter(|member| member.data.started && !is_learner(member));
    let member = voters.next()?;
    if voters.next().is_some() || view.voters.len() > 1 || !member.server_only {
        return None;
    }

    let is_recent = elapsed(member.draining_since()?, view.now) < POD_START_GRACE_PERIOD;
    (is_recent && start::is_planned(view.world, member)).then_some(member)
}

fn paused(view: &View<'_>) -> Fact {
    if view.world.desired.paused {
        Fact::new(Paused, true, Reason::SpecPaused, "no changes are made while spec.paused is true")
    } else {
        Fact::new(Paused, false, Reason::NotPaused, "the cluster is being reconciled")
    }
}

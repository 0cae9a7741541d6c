//! The main conditions of a cluster, which tools wait for and alerts are based on.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{
    ClusterStatus,
    ConditionType::{Asleep, Available, CertificatesReady, Degraded, Paused, Progressing, QuorumLost, Ready},
    Reason,
    applied::{obstacles, spec_applied, unfinished},
    auth,
    fact::Fact,
    format_time, join, maintenance,
    members::problem,
    resources,
};
use crate::{
    Decision, Incarnation, Membership, OperationKind, PlatformKind, Process, Side, WaitingOn,
    certificates::{BACKDATED, Source, awaited},
    changes::{learners, stall},
    configuration,
    divergence::{self, Outcome},
    elapsed,
    quorum::quorum,
    rules::{
        authorities,
        outage::{self, Outage},
        resize,
    },
    step::Step,
    view::{ListedMember, View},
    world::CLOCKS_DIFFER,
};

/// How long an initial member may take to start before it counts as unhealthy.
const NEW: Duration = Duration::from_secs(10);
/// The same on Kubernetes, which first provisions and attaches a volume, and pulls the images.
const NEW_POD: Duration = Duration::from_secs(60);
/// How long the first member of a restored cluster may take to serve before that counts as an outage.
const TAKEOVER: Duration = Duration::from_secs(30);
/// The alarm that etcd raises when it detects that a member's data differs from that of its peers.
const CORRUPT: &str = "CORRUPT";

/// `was_applied` is whether the previous status reported this generation of the spec as applied, and
/// `was_stopped` whether it reported a stop on request or preceded a restore.
pub(super) fn all(
    view: &View<'_>,
    confirmed: bool,
    decision: &Decision,
    status: &ClusterStatus,
    was_applied: bool,
    was_stopped: bool,
    now: Timestamp,
) -> Vec<Fact> {
    if view.world.sleeps() {
        let fact = |kind| {
            Fact::new(
                kind,
                kind == Asleep,
                Reason::Asleep,
                "spec.asleep is true: all members are stopped and keep their data",
            )
        };
        let asleep = [Ready, Available, Progressing, Degraded, QuorumLost, Asleep].map(fact);
        return asleep.into_iter().chain([certificates(view), paused(view)]).collect();
    }
    if view.world.is_abandoned() {
        let fact = |kind| {
            Fact::new(
                kind,
                false,
                Reason::Abandoned,
                "the migration was abandoned, and the source members continue on their own",
            )
        };
        return [Ready, Available, Progressing, Degraded, QuorumLost]
            .map(fact)
            .into_iter()
            .chain(join::joined(view))
            .collect();
    }
    if view.world.is_stopped() {
        let message =
            "the members were stopped on request and keep their data; run `quorate up` to start them";
        let stopped = [Ready, Available, Progressing, Degraded, QuorumLost]
            .map(|kind| Fact::new(kind, false, Reason::Asleep, message));
        let others = [spec_applied(view), certificates(view), paused(view)];
        return stopped
            .into_iter()
            .chain(others)
            .chain(auth::ready(view.world, now))
            .chain(join::joined(view))
            .collect();
    }
    let mut lost = quorum_lost(view, confirmed);
    // This holds for one pass, so the first observation after the start reports any failure.
    if was_stopped && lost.reason == Reason::MajorityDown && starts_all(view, decision) {
        lost = Fact::new(QuorumLost, false, Reason::Forming, "the stopped members are being started");
    }
    let applied = spec_applied(view);
    let degraded = degraded(view, &lost, decision, now);
    let available = available(view, confirmed, &lost);
    let ready = ready(view, status, decision, [&available, &applied, &degraded]);
    let applied = unfinished(view, decision)
        .filter(|_| !was_applied && applied.status == Some(true))
        .unwrap_or(applied);
    let always = [
        ready,
        available,
        progressing(view, decision, &applied),
        degraded,
        applied,
        certificates(view),
        lost,
        paused(view),
    ];
    always
        .into_iter()
        .chain(auth::ready(view.world, now))
        .chain(maintenance::at_risk(view))
        .chain(resources::all(view))
        .chain(join::joined(view))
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
    let desired = view.world.desired_size() + view.old().count();
    let members = format!("{} of {desired} members are ready", status.ready_members);
    let counted = status.members.len() - view.unmanaged().count() + view.old().count();
    let complete = status.ready_members == i64::try_from(desired).unwrap_or_default() && counted == desired;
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
    match decision.operation() {
        Some(operation) => Fact::new(Ready, false, Reason::Operation(operation.kind), decision.reason()),
        None if view
            .voters
            .iter()
            .filter_map(|entry| entry.incarnation)
            .any(|member| member.data.risk().is_some())
            || view.majority_data_lost() =>
        {
            Fact::new(Ready, false, degraded.reason, degraded.message.clone())
        }
        None if decision.waiting_on() == Some(WaitingOn::Preparation) => {
            Fact::new(Ready, false, Reason::Waiting, decision.reason())
        }
        None if complete
            && view.world.desired.auth == Some(true)
            && !view.world.auth.as_ref().is_some_and(|store| store.enabled) =>
        {
            Fact::new(
                Ready,
                false,
                Reason::Operation(OperationKind::Auth),
                "etcd authentication is not confirmed to be enabled",
            )
        }
        None if complete => match resources::cpu(view.world).filter(|_| resources::starves_quorum(view)) {
            Some(starved) => Fact::new(Ready, false, starved.reason, starved.message),
            None => Fact::new(Ready, true, Reason::AllMembersReady, members),
        },
        None => Fact::new(Ready, false, Reason::MembersNotReady, members),
    }
}

fn available(view: &View<'_>, confirmed: bool, lost: &Fact) -> Fact {
    if view.world.record.cluster_id.is_none() {
        return Fact::new(Available, false, Reason::Forming, "the cluster has not formed yet");
    }
    let healthy = view.voters.iter().filter(|entry| entry.serving(view.world)).count();
    if alarms(view).any(|(alarm, _)| alarm == CORRUPT) {
        return Fact::new(
            Available,
            false,
            Reason::AlarmActive,
            "the CORRUPT alarm is raised, so etcd rejects all writes",
        );
    }
    if confirmed && healthy >= quorum(view.voters.len()) {
        let message = format!("{healthy} of {} voters are serving linearizable reads", view.voters.len());
        return Fact::new(Available, true, Reason::QuorumServes, message);
    }
    match lost.status {
        Some(true) => Fact::new(Available, false, lost.reason, lost.message.clone()),
        Some(false) if lost.reason == Reason::Forming => {
            Fact::new(Available, false, lost.reason, lost.message.clone())
        }
        Some(false) => {
            let message = format!("only {healthy} of {} voters are serving", view.voters.len());
            Fact::new(Available, false, Reason::NoLeader, message)
        }
        None if lost.reason == Reason::Unreachable => {
            Fact::unknown(Available, lost.reason, lost.message.clone())
        }
        None => Fact::new(Available, false, Reason::NoLeader, lost.message.clone()),
    }
}

fn progressing(view: &View<'_>, decision: &Decision, applied: &Fact) -> Fact {
    if let Some(reason) = stall::stopped(view) {
        let log = stall::last_log(view).map(|log| format!("; {log}")).unwrap_or_default();
        return Fact::new(Progressing, false, Reason::RolloutStopped, reason + &log);
    }
    if decision.operation().is_none()
        && let Some(rejection) = configuration::rejection_by_failure(view.world)
        && decision.waiting_on() == Some(WaitingOn::Preparation)
    {
        return Fact::new(Progressing, false, Reason::RolloutStopped, rejection);
    }

    match decision.operation() {
        Some(operation) => Fact::new(Progressing, true, Reason::Operation(operation.kind), decision.reason()),
        None => match decision {
            Decision::Settled if applied.status == Some(false) => {
                let message = format!("the spec is not fully applied: {}", applied.message);
                Fact::new(Progressing, false, Reason::Settled, message)
            }
            Decision::Settled => Fact::new(Progressing, false, Reason::Settled, decision.reason()),
            _ => Fact::new(Progressing, false, Reason::Waiting, decision.reason()),
        },
    }
}

fn degraded(view: &View<'_>, lost: &Fact, decision: &Decision, now: Timestamp) -> Fact {
    if let Some(Outcome::Differ(hashes)) = view.world.divergence.as_ref().map(|last| &last.outcome) {
        return Fact::new(Degraded, true, Reason::DataDiverged, divergence::describe(hashes));
    }
    if lost.status == Some(true) {
        return Fact::new(Degraded, true, lost.reason, lost.message.clone());
    }
    let raised: Vec<_> = alarms(view)
        .map(|(alarm, member)| format!("{alarm} on {}", member.name))
        .collect();
    if !raised.is_empty() {
        let mut message = format!("active etcd alarms: {}", raised.join(", "));
        if alarms(view).any(|(alarm, _)| alarm == CORRUPT) {
            message += "; to resume writes, replace the corrupt member with `quorate replace`, or run \
                        `etcdctl alarm disarm`";
        }
        message.extend(maintenance::remedy(view.world, decision).map(|advice| format!("; {advice}")));
        return Fact::new(Degraded, true, Reason::AlarmActive, message);
    }
    let formed = view.world.record.cluster_id.is_some();
    // If a member list is available, unlisted members are being added or removed and do not count as
    // unhealthy.
    let nobody_listed = view.listed_members().next().is_none();
    let listed = view
        .listed_members()
        .filter(|_| formed)
        .filter_map(|entry| problem_of(view, entry));
    let others = view.unlisted().filter(|member| {
        if formed {
            nobody_listed
        } else {
            !is_new(view, member, now)
        }
    });
    let problems: Vec<_> = listed.chain(others.filter_map(|member| problem(view.world, member))).collect();
    let unmanaged: Vec<_> = view
        .unmanaged()
        .filter(|entry| entry.old.is_none())
        .map(ListedMember::unmanaged_message)
        .collect();
    let mut hosts: Vec<_> = view.world.hosts.iter().filter_map(|host| host.trouble.clone()).collect();
    let cpu = resources::cpu(view.world).map(|fact| (fact.reason, fact.message));
    match &view.world.missing_role {
        _ if !hosts.is_empty() => {
            hosts.retain(|host| !problems.iter().any(|member| member.contains(host)));
            Fact::new(Degraded, true, Reason::HostsUnhealthy, [hosts, problems].concat().join("; "))
        }
        _ if problems.len() == 1 && view.voters.iter().any(|entry| stall::is_restarting(view, entry)) => {
            Fact::new(Degraded, true, Reason::Operation(OperationKind::Restart), problems.concat())
        }
        _ if !problems.is_empty() => Fact::new(Degraded, true, Reason::MembersUnhealthy, problems.join("; ")),
        Some(missing) => Fact::new(Degraded, true, Reason::RoleMissing, missing.to_string()),
        None if !unmanaged.is_empty() => Fact::new(Degraded, true, Reason::AddedByHand, unmanaged.join("; ")),
        None => match resize::shortage(view).filter(|_| formed).or(cpu) {
            Some((reason, cause)) => Fact::new(Degraded, true, reason, cause),
            None if lost.status.is_none() => Fact::unknown(Degraded, lost.reason, lost.message.clone()),
            None if formed && view.managed_voters().count() < view.world.desired_size() => {
                let message = format!(
                    "{} of {} voters exist, and all are healthy",
                    view.managed_voters().count(),
                    view.world.desired_size()
                );
                Fact::new(Degraded, false, Reason::AsExpected, message)
            }
            None => Fact::new(Degraded, false, Reason::AsExpected, "no member is unhealthy"),
        },
    }
}

/// Describes the problem of a listed member, if it has one.
fn problem_of(view: &View<'_>, entry: &ListedMember<'_>) -> Option<String> {
    match entry.incarnation {
        None if entry.unmanaged && view.world.record.open_join().is_some() => {
            (!entry.serving(view.world)).then(|| format!("source member {} is not serving", entry.label()))
        }
        None if entry.unmanaged || entry.listed.learner => None,
        None => Some(format!("{}: the member no longer exists", entry.label())),
        Some(member) if view.world.findings.defragmenting.as_ref() == Some(&member.name) => None,
        // A learner may be slow to start, and counts as unhealthy only if it keeps failing.
        Some(member) if entry.listed.learner => learners::held(view, member)
            .or_else(|| member.crash_loop_log().and_then(|_| problem(view.world, member))),
        Some(member) if entry.healthy(view.world) && member.data.risk().is_none() => member
            .closed
            .as_ref()
            .map(|reason| format!("clients are not routed to {}: {reason}", member.name)),
        Some(member) => {
            Some(problem(view.world, member).unwrap_or_else(|| format!("{} is not serving", member.name)))
        }
    }
}

/// Returns the active alarms, each with the member that reports it.
fn alarms<'a>(view: &View<'a>) -> impl Iterator<Item = (&'a str, &'a Incarnation)> {
    let members = view.listed_members().filter_map(|entry| entry.incarnation);
    members.flat_map(|member| {
        member
            .report
            .iter()
            .flat_map(move |report| report.alarms.iter().map(move |alarm| (alarm.as_str(), member)))
    })
}

/// Returns whether an initial member is still starting up, for example waiting for its Pod or its peers.
fn is_new(view: &View<'_>, member: &Incarnation, now: Timestamp) -> bool {
    let limit = if view.world.platform == PlatformKind::Kubernetes {
        NEW_POD
    } else {
        NEW
    };
    !matches!(member.process, Process::Exited { .. }) && elapsed(member.created, now) < limit
}

/// Returns the `CertificatesReady` condition: whether all certificates are valid and trusted. A CA rotation
/// is not a failure, and shows only in the reason and the message.
fn certificates(view: &View<'_>) -> Fact {
    let world = view.world;
    let fact = |status, reason, message| Fact { kind: CertificatesReady, status, reason, message };
    let desired = || {
        Side::ALL
            .into_iter()
            .filter(|side| *world.desired.tls.get(*side) != Source::None)
    };
    let (passing, standing): (Vec<_>, Vec<_>) = obstacles(world).partition(|obstacle| obstacle.passes);
    // The first problem determines the reason, and the message covers both peer and client TLS.
    for (status, obstacles) in [(Some(false), standing), (None, passing)] {
        if let Some(first) = obstacles.first() {
            let messages: Vec<_> = obstacles.iter().map(|obstacle| obstacle.message.as_str()).collect();
            return fact(status, first.reason, messages.join("; "));
        }
    }
    if desired().next().is_none() {
        return fact(Some(true), Reason::Disabled, "peer TLS and client TLS are disabled".into());
    }
    let leaves = || {
        desired().flat_map(|side| world.certificates.get(side).leaves.iter().map(move |leaf| (side, leaf)))
    };
    if let Some((side, leaf)) = leaves().find(|(_, leaf)| leaf.until <= view.now) {
        let message =
            format!("the {side} certificate of {} expired at {}", leaf.holder, format_time(leaf.until));
        return fact(Some(false), Reason::Expired, message);
    }
    let authorities = || {
        desired().flat_map(|side| world.certificates.get(side).authorities.iter().map(move |ca| (side, ca)))
    };
    let early = leaves().find_map(|(side, leaf)| {
        Some((format!("the {side} certificate of {}", leaf.holder), awaited(leaf.since, view.now)?))
    });
    let early = early.or_else(|| {
        authorities()
            .find_map(|(side, ca)| Some((format!("the {side} CA {}", ca.id), awaited(ca.since, view.now)?)))
    });
    if let Some((description, valid)) = early {
        let message = format!("{description} is not valid before {}; check the clocks", format_time(valid));
        return fact(Some(false), Reason::NotYetValid, message);
    }
    if let Some((member, ahead)) = view
        .world
        .incarnations
        .iter()
        .find_map(|member| Some((member, wrong_clock(member)?)))
    {
        let message = format!(
            "the clock of {}{} is {} min {} the operator's clock; synchronize the clocks, because new \
             certificates are backdated by only {} h and are rejected beyond that skew",
            member.name,
            if member.node.is_empty() {
                String::new()
            } else {
                format!(" (node {})", member.node)
            },
            ahead.abs().as_mins(),
            if ahead.is_positive() { "ahead of" } else { "behind" },
            BACKDATED.as_secs() / 3600,
        );
        return fact(Some(false), Reason::ClocksDiffer, message);
    }
    if let Some(message) = desired().find_map(|side| world.certificates.get(side).shortcoming.clone()) {
        // Only Kubernetes takes certificates from elsewhere, and only a machine reports its renewals here.
        let reason = if world.platform == PlatformKind::Kubernetes {
            Reason::ServersOnly
        } else {
            Reason::Failing
        };
        return fact(Some(false), reason, message);
    }
    let rotations: Vec<_> = desired().filter_map(|side| authorities::rotation(view, side)).collect();
    if !rotations.is_empty() {
        let parts: Vec<_> = rotations
            .into_iter()
            .map(|rotation| format!("{}: {}", rotation.step, rotation.message))
            .collect();
        return fact(Some(true), Reason::Rotating, parts.join("; "));
    }
    let until = |side: Side| {
        Some(format!(
            "{side} certificates are valid until {}",
            format_time(world.certificates.get(side).expires()?)
        ))
    };
    let parts: Vec<_> = desired().filter_map(until).collect();
    let message = if parts.is_empty() {
        "no certificate is in use yet".into()
    } else {
        parts.join(", ")
    };
    fact(Some(true), Reason::AsExpected, message)
}

/// Returns how far a member's clock is ahead (negative if behind), if the skew exceeds [`CLOCKS_DIFFER`].
fn wrong_clock(member: &Incarnation) -> Option<SignedDuration> {
    member.clock_offset.filter(|ahead| ahead.abs() > CLOCKS_DIFFER)
}

fn quorum_lost(view: &View<'_>, confirmed: bool) -> Fact {
    let world = view.world;
    if world.record.cluster_id.is_none() {
        return Fact::new(QuorumLost, false, Reason::Forming, "the cluster has not formed yet");
    }
    let successor = world.successor.as_ref().and_then(|successor| successor.member.as_ref());
    let successor = successor.filter(|member| member.report.as_ref().is_some_and(|report| report.ready));
    if !confirmed && let Some(member) = successor.or_else(|| starting_after_restore(view)) {
        let message = format!("{} is taking over with the restored data", member.name);
        return Fact::new(QuorumLost, false, Reason::Forming, message);
    }
    if confirmed {
        return match outage::majority_data_lost(view) {
            Some(message) => Fact::new(QuorumLost, true, Reason::MajorityDataLost, message),
            None => Fact::new(QuorumLost, false, Reason::QuorumServes, "a quorum confirms the member list"),
        };
    }
    let Membership::Unknown { why: reason, hearsay: unconfirmed_members } = &world.membership else {
        return Fact::new(QuorumLost, false, Reason::QuorumServes, "a quorum confirms the member list");
    };
    let message = outage::explain(world, reason, unconfirmed_members);
    match outage::kind(world, &outage::voters(world, unconfirmed_members)) {
        _ if world.record.open_join().is_some() => Fact::unknown(QuorumLost, Reason::NoLeader, message),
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
    view.world.incarnations.iter().all(|member| {
        matches!(member.process, Process::Exited { failures: 0, .. })
            && steps
                .iter()
                .any(|step| matches!(step, Step::Start { name, .. } if *name == member.name))
    })
}

/// Returns the only member of a cluster that was just restored, unless its start has failed.
fn starting_after_restore<'a>(view: &View<'a>) -> Option<&'a Incarnation> {
    let [member] = view.world.incarnations.as_slice() else {
        return None;
    };
    let is_starting = matches!(member.process, Process::Running { .. } | Process::Exited { failures: 0, .. })
        && member.data_loss_evidence().is_none()
        && elapsed(member.created, view.now) < TAKEOVER;
    (view.world.restored.is_some() && view.voters.len() <= 1 && is_starting).then_some(member)
}

fn paused(view: &View<'_>) -> Fact {
    match view.world.desired.paused {
        true => Fact::new(Paused, true, Reason::SpecPaused, "no changes are made while spec.paused is true"),
        false => Fact::new(Paused, false, Reason::NotPaused, "the cluster is being reconciled"),
    }
}

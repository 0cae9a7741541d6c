//! The conditions of a cluster: what tools wait for and what alerts are made of.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{ASLEEP, ClusterStatus, auth, fact::Fact, join, maintenance, moment, trouble};
use crate::{
    Decision, Incarnation, Membership, Process, Side, World,
    certificates::{BACKDATED, Source, awaited},
    changes::{
        recipe, roll, storage_replacement,
        trust::{self, Obstacle},
        upgrade,
    },
    divergence::{self, Outcome},
    elapsed,
    quorum::quorum,
    rules::{
        adopt, authorities,
        outage::{self, Outage},
        peer_urls, rollout,
    },
    version::EtcdVersion,
    view::{Seat, View},
    world::CLOCKS_DIFFER,
};

/// For how long a member of a cluster that has not formed yet is no trouble while it does not run.
const NEW: Duration = Duration::from_secs(10);
/// The alarm of a member that found its data to differ from that of others.
const CORRUPT: &str = "CORRUPT";
/// The members hold different data.
pub(super) const DIVERGED: &str = "DataDiverged";

pub(super) fn all(
    view: &View<'_>,
    confirmed: bool,
    decision: &Decision,
    status: &ClusterStatus,
    now: Timestamp,
) -> Vec<Fact> {
    if view.world.sleeps() {
        let fact = |kind| {
            Fact::new(
                kind,
                kind == ASLEEP,
                ASLEEP,
                "spec.asleep is true: no member runs, and all keep their data",
            )
        };
        let asleep = ["Ready", "Available", "Progressing", "Degraded", "QuorumLost", ASLEEP].map(fact);
        return asleep.into_iter().chain([certificates(view), paused(view)]).collect();
    }
    if view.world.is_abandoned() {
        let fact = |kind| Fact::new(kind, false, "Abandoned", "the old members go on alone");
        return ["Ready", "Available", "Progressing", "Degraded", "QuorumLost"]
            .map(fact)
            .into_iter()
            .chain(join::joined(view))
            .collect();
    }
    let lost = quorum_lost(view, confirmed);
    let applied = spec_applied(view);
    let degraded = degraded(view, &lost, decision, now);
    let available = available(view, confirmed, &lost);
    let always = [
        ready(view, status, decision, [&available, &applied, &degraded]),
        available,
        progressing(view, decision),
        degraded,
        applied,
        certificates(view),
        lost,
        paused(view),
    ];
    always
        .into_iter()
        .chain(auth::ready(view.world, now))
        .chain(maintenance::at_risk(view.world, view.now))
        .chain(join::joined(view))
        .collect()
}

/// What can be said when the cluster could not be looked at. Whether it serves is unknown: its members run on.
pub(super) fn blind(why: &str) -> Vec<Fact> {
    let fact = |kind, status| Fact {
        kind,
        status,
        reason: "NotObserved",
        message: format!("nothing is touched: {why}"),
    };
    vec![
        fact("Ready", "False"),
        fact("Available", "Unknown"),
        fact("Progressing", "False"),
        fact("Degraded", "True"),
        fact("QuorumLost", "Unknown"),
    ]
}

fn ready(
    view: &View<'_>,
    status: &ClusterStatus,
    decision: &Decision,
    [available, applied, degraded]: [&Fact; 3],
) -> Fact {
    let wanted = view.world.wanted() + view.old().count();
    let members = format!("{} of {wanted} members are ready", status.ready_members);
    let counted = status.members.len() - view.by_hand().count() + view.old().count();
    let complete = status.ready_members == i64::try_from(wanted).unwrap_or_default() && counted == wanted;
    if available.status == "False" {
        return Fact::new("Ready", false, available.reason, available.message.clone());
    }
    if applied.status == "False" {
        return Fact::new("Ready", false, applied.reason, applied.message.clone());
    }
    if degraded.reason == DIVERGED {
        return Fact::new("Ready", false, DIVERGED, degraded.message.clone());
    }
    match decision.operation() {
        Some(operation) => Fact::new("Ready", false, operation.kind.name(), decision.reason()),
        None if complete
            && view.world.desired.auth == Some(true)
            && !view.world.auth.as_ref().is_some_and(|store| store.enabled) =>
        {
            Fact::new("Ready", false, "Auth", "etcd's authentication is not known to be on")
        }
        None if complete => Fact::new("Ready", true, "AllMembersReady", members),
        None => Fact::new("Ready", false, "MembersNotReady", members),
    }
}

fn available(view: &View<'_>, confirmed: bool, lost: &Fact) -> Fact {
    if view.world.record.cluster_id.is_none() {
        return Fact::new("Available", false, "Forming", "the cluster has not formed yet");
    }
    let healthy = view.voters.iter().filter(|seat| seat.serving(view.world)).count();
    if alarms(view).any(|(alarm, _)| alarm == CORRUPT) {
        return Fact::new(
            "Available",
            false,
            "AlarmActive",
            "the alarm CORRUPT is raised, and etcd refuses all writes",
        );
    }
    if confirmed && healthy >= quorum(view.voters.len()) {
        let message = format!("{healthy} of {} voters serve linearizable reads", view.voters.len());
        return Fact::new("Available", true, "QuorumServes", message);
    }
    match lost.status {
        "True" => Fact::new("Available", false, lost.reason, lost.message.clone()),
        _ => Fact::new("Available", false, "NoLeader", lost.message.clone()),
    }
}

fn progressing(view: &View<'_>, decision: &Decision) -> Fact {
    if let Some(why) = rollout::stopped(view) {
        let log = rollout::last_log(view).map(|log| format!("; {log}")).unwrap_or_default();
        return Fact::new("Progressing", false, "RolloutStopped", why + &log);
    }
    match decision.operation() {
        Some(operation) => Fact::new("Progressing", true, operation.kind.name(), decision.reason()),
        None => match decision {
            Decision::Settled => Fact::new("Progressing", false, "Settled", decision.reason()),
            _ => Fact::new("Progressing", false, "Waiting", decision.reason()),
        },
    }
}

fn degraded(view: &View<'_>, lost: &Fact, decision: &Decision, now: Timestamp) -> Fact {
    if let Some(Outcome::Differ(hashes)) = view.world.divergence.as_ref().map(|last| &last.outcome) {
        return Fact::new("Degraded", true, DIVERGED, divergence::describe(hashes));
    }
    if lost.status == "True" {
        return Fact::new("Degraded", true, lost.reason, lost.message.clone());
    }
    let raised: Vec<_> = alarms(view).map(|(alarm, one)| format!("{alarm} at {}", one.name)).collect();
    if !raised.is_empty() {
        let mut message = format!("alarms are raised: {}", raised.join(", "));
        if alarms(view).any(|(alarm, _)| alarm == CORRUPT) {
            message += "; writes are let in again once the member whose data is wrong is replaced (`quorate replace`), or after \
                        `etcdctl alarm disarm`";
        }
        message.extend(maintenance::way_out(view.world, decision).map(|words| format!("; {words}")));
        return Fact::new("Degraded", true, "AlarmActive", message);
    }
    let formed = view.world.record.cluster_id.is_some();
    // Beside a member list, whoever is not on it is about to come or to go, and no member in trouble.
    let nobody_listed = view.seats().next().is_none();
    let listed = view.seats().filter(|_| formed).filter_map(|seat| trouble_in(view, seat));
    let others = view.unlisted().filter(|one| if formed { nobody_listed } else { !is_new(one, now) });
    let troubles: Vec<_> = listed.chain(others.filter_map(trouble)).collect();
    let by_hand: Vec<_> = view.by_hand().filter(|seat| seat.old.is_none()).map(Seat::words_by_hand).collect();
    let hosts: Vec<_> = view.world.hosts.iter().filter_map(|host| host.trouble.clone()).collect();
    match &view.world.missing_role {
        _ if !hosts.is_empty() => {
            Fact::new("Degraded", true, "HostsUnhealthy", [hosts, troubles].concat().join("; "))
        }
        _ if !troubles.is_empty() => Fact::new("Degraded", true, "MembersUnhealthy", troubles.join("; ")),
        Some(missing) => Fact::new("Degraded", true, "RoleMissing", missing.to_string()),
        None if !by_hand.is_empty() => Fact::new("Degraded", true, "AddedByHand", by_hand.join("; ")),
        None => Fact::new("Degraded", false, "AsExpected", "no member is in trouble"),
    }
}

/// What is the matter with a member of etcd's list.
fn trouble_in(view: &View<'_>, seat: &Seat<'_>) -> Option<String> {
    match seat.incarnation {
        None if seat.by_hand && view.world.record.open_join().is_some() => {
            (!seat.serving(view.world)).then(|| format!("the old member {} does not serve", seat.label()))
        }
        None if seat.by_hand || seat.listed.learner => None,
        None => Some(format!("{}: nothing of it exists any more", seat.label())),
        Some(one) if view.world.findings.defragmenting.as_ref() == Some(&one.name) => None,
        // One that joins takes its time, and one that keeps ending is in trouble.
        Some(one) if seat.listed.learner => one.keeps_ending().and_then(|_| trouble(one)),
        Some(one) if seat.healthy(view.world) => {
            one.closed.as_ref().map(|why| format!("clients are not sent to {}: {why}", one.name))
        }
        Some(one) => Some(trouble(one).unwrap_or_else(|| format!("{} does not serve", one.name))),
    }
}

/// The alarms that are raised, each with the member that tells it.
fn alarms<'a>(view: &View<'a>) -> impl Iterator<Item = (&'a str, &'a Incarnation)> {
    let members = view.seats().filter_map(|seat| seat.incarnation);
    members.flat_map(|one| {
        one.report.iter().flat_map(move |report| report.alarms.iter().map(move |alarm| (alarm.as_str(), one)))
    })
}

/// Whether a member that forms a cluster is only taking its time: its Pod is being made, or it looks for its peers.
fn is_new(one: &Incarnation, now: Timestamp) -> bool {
    !matches!(one.process, Process::Exited { .. }) && elapsed(one.created, now) < NEW
}

fn spec_applied(view: &View<'_>) -> Fact {
    let world = view.world;
    if !world.orphaned_volumes.is_empty() && !world.desired.adopt && world.record.cluster_id.is_none() {
        return Fact::new("SpecApplied", false, "VolumesLeft", adopt::refusal(world));
    }
    let places = storage_replacement::pending(world);
    let left = places.clone().filter(|_| !world.desired.replaces_misplaced);
    let not_applied: Vec<_> = upgrade::refusal(world)
        .into_iter()
        .chain(world.incarnations.iter().filter_map(other_program))
        .chain(left)
        .chain(world.desired.not_applied.iter().cloned())
        .collect();
    if !not_applied.is_empty() {
        return Fact::new("SpecApplied", false, "NotApplied", not_applied.join("; "));
    }
    let hindered = obstacles(world).find(|obstacle| !obstacle.passes);
    if let Some(obstacle) = hindered {
        return Fact::new("SpecApplied", false, "CertificatesNotReady", obstacle.message);
    }
    if let Some(why) = rollout::stopped(view) {
        return Fact::new("SpecApplied", false, "RolloutStopped", why);
    }
    let differing = |one: &Incarnation| Some(format!("{} ({})", one.name, recipe::difference(world, one)?));
    let differing: Vec<_> = world.incarnations.iter().filter_map(differing).collect();
    if !differing.is_empty() {
        let message = format!("{}; still to be changed: {}", roll::progress(view), differing.join(", "));
        return Fact::new("SpecApplied", false, "RollingOut", message);
    }
    if let Some(message) = peer_urls::unfinished(world) {
        return Fact::new("SpecApplied", false, "RollingOut", message);
    }
    if let Some(message) = places {
        return Fact::new("SpecApplied", false, "Replacing", message);
    }
    let warnings = world.desired.warnings.iter().map(|warning| format!("; {warning}"));
    Fact::new(
        "SpecApplied",
        true,
        "Applied",
        format!("the whole spec is applied{}", warnings.collect::<String>()),
    )
}

/// A member whose image has another etcd than it is made for: flags, and what an upgrade has to do before, follow the
/// version of the spec.
fn other_program(one: &Incarnation) -> Option<String> {
    let runs: EtcdVersion = one.report.as_ref()?.version.parse().ok()?;
    (runs.minor() != one.version.minor()).then(|| {
        format!(
            "{} runs etcd {runs} and was made for {}: let spec.version and spec.image name one version",
            one.name, one.version
        )
    })
}

fn obstacles(world: &World) -> impl Iterator<Item = Obstacle> {
    Side::ALL.into_iter().filter_map(|side| trust::obstacle(world, side))
}

/// Whether everybody has certificates that everybody takes. What a rotation is at is told as its reason; it is no fault.
fn certificates(view: &View<'_>) -> Fact {
    let world = view.world;
    let fact = |status, reason, message| Fact { kind: "CertificatesReady", status, reason, message };
    let wanted = || Side::ALL.into_iter().filter(|side| *world.desired.tls.get(*side) != Source::None);
    if wanted().next().is_none() {
        return fact("True", "Disabled", "neither peers nor clients are wanted under TLS".into());
    }
    let (passing, standing): (Vec<_>, Vec<_>) = obstacles(world).partition(|obstacle| obstacle.passes);
    // The first gives the reason; what is wrong is told of both sides.
    for (status, obstacles) in [("False", standing), ("Unknown", passing)] {
        if let Some(first) = obstacles.first() {
            let messages: Vec<_> = obstacles.iter().map(|obstacle| obstacle.message.as_str()).collect();
            return fact(status, first.reason, messages.join("; "));
        }
    }
    let leaves =
        || wanted().flat_map(|side| world.certificates.get(side).leaves.iter().map(move |leaf| (side, leaf)));
    if let Some((side, leaf)) = leaves().find(|(_, leaf)| leaf.until <= view.now) {
        let message = format!("the {side} certificate of {} expired at {}", leaf.holder, moment(leaf.until));
        return fact("False", "Expired", message);
    }
    let authorities = || {
        wanted().flat_map(|side| world.certificates.get(side).authorities.iter().map(move |one| (side, one)))
    };
    let early = leaves().find_map(|(side, leaf)| {
        Some((format!("the {side} certificate of {}", leaf.holder), awaited(leaf.since, view.now)?))
    });
    let early = early.or_else(|| {
        authorities().find_map(|(side, one)| {
            Some((format!("the {side} authority {}", one.id), awaited(one.since, view.now)?))
        })
    });
    if let Some((what, valid)) = early {
        let message = format!("{what} is not valid before {}; check the clocks", moment(valid));
        return fact("False", "NotYetValid", message);
    }
    if let Some((one, ahead)) = view.world.incarnations.iter().find_map(|one| Some((one, wrong_clock(one)?)))
    {
        let message = format!(
            "the clock of {}{} is {} min {} that of the operator: certificates begin {} h before they are made, and a clock \
             that is further off takes none of them; set it right",
            one.name,
            if one.node.is_empty() { String::new() } else { format!(" (node {})", one.node) },
            ahead.abs().as_mins(),
            if ahead.is_positive() { "ahead of" } else { "behind" },
            BACKDATED.as_secs() / 3600,
        );
        return fact("False", "ClocksDiffer", message);
    }
    if let Some(why) = wanted().find_map(|side| world.certificates.get(side).shortcoming.clone()) {
        return fact("False", "ServersOnly", why);
    }
    let rotations: Vec<_> = wanted().filter_map(|side| authorities::rotation(view, side)).collect();
    if !rotations.is_empty() {
        let words: Vec<_> =
            rotations.into_iter().map(|rotation| format!("{}: {}", rotation.step, rotation.words)).collect();
        return fact("True", "Rotating", words.join("; "));
    }
    let until =
        |side: Side| Some(format!("{side} until {}", moment(world.certificates.get(side).expires()?)));
    let words: Vec<_> = wanted().filter_map(until).collect();
    let message = if words.is_empty() { "no certificate is in use yet".into() } else { words.join(", ") };
    fact("True", "AsExpected", message)
}

/// How far a member's clock is ahead, if that is more than clocks differ by.
fn wrong_clock(one: &Incarnation) -> Option<SignedDuration> {
    one.ahead.filter(|ahead| ahead.abs() > CLOCKS_DIFFER)
}

fn quorum_lost(view: &View<'_>, confirmed: bool) -> Fact {
    let world = view.world;
    if world.record.cluster_id.is_none() {
        return Fact::new("QuorumLost", false, "Forming", "the cluster has not formed yet");
    }
    if confirmed {
        return match outage::majority_data_lost(view) {
            Some(message) => Fact::new("QuorumLost", true, "MajorityDataLost", message),
            None => Fact::new("QuorumLost", false, "QuorumServes", "a quorum confirms the member list"),
        };
    }
    let Membership::Unknown { why, hearsay } = &world.membership else {
        return Fact::new("QuorumLost", false, "QuorumServes", "a quorum confirms the member list");
    };
    let message = outage::explain(world, why, hearsay);
    match outage::kind(&outage::voters(world, hearsay)) {
        _ if world.record.open_join().is_some() => Fact::unknown("QuorumLost", "NoLeader", message),
        Outage::DataLost => Fact::new("QuorumLost", true, "MajorityDataLost", message),
        Outage::Down => Fact::new("QuorumLost", true, "MajorityDown", message),
        Outage::NoLeader => Fact::unknown("QuorumLost", "NoLeader", message),
    }
}

fn paused(view: &View<'_>) -> Fact {
    match view.world.desired.paused {
        true => Fact::new("Paused", true, "SpecPaused", "spec.paused is true: nothing is touched"),
        false => Fact::new("Paused", false, "NotPaused", "the cluster is looked after"),
    }
}

//! How a cluster comes into being: all members at once, or not at all.
//!
//! Every member of an attempt starts with the same `--initial-cluster`, the state `new` and a token of this attempt.
//! Nobody is let in before the cluster formed and that is recorded, so an attempt that does not form can be thrown
//! away whole: nothing can be lost with it.
//!
//! A cluster that begins with a backup is formed by one member, which has the data; the others join it.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    answers::Silence,
    changes::{
        founding::{found, founders, names, reserve, token},
        recreate, start, timing, tls_migration,
    },
    decision::{Decision, Operation, OperationKind},
    name::{ClusterId, MemberName},
    step::Step,
    transport::Side,
    world::{Admission, ClusterState, Incarnation, Peer, Process, World, elapsed},
};

/// How soon members that can't be reached are asked again: a person has to let the operator through.
const UNREACHED_INTERVAL: Duration = Duration::from_secs(10);

/// Waits where members exist and no name was given out: a serial is written down before its place is made.
pub fn wait_for_record(world: &World, _: Timestamp) -> Option<Decision> {
    let one = world.incarnations.first().filter(|_| world.record.serial == 0)?;
    Some(wait(format!(
        "{} exists and no name was given out, so the record was lost and nothing is touched; restore it from a copy",
        one.name
    )))
}

/// The next act of a bootstrap.
pub fn decide(world: &World, now: Timestamp) -> Option<Decision> {
    Some(next(world, now))
}

fn next(world: &World, now: Timestamp) -> Decision {
    let Some(admission) = world.incarnations.iter().find_map(|one| one.admission.as_ref()) else {
        return prepare(world);
    };
    if let Some(one) = world.incarnations.iter().find(|one| joined(one)) {
        return record_lost(one, "joined");
    }
    // Whatever the spec has become since: what serves is a cluster, and no attempt.
    if let Some(cluster_id) = formed(world) {
        let steps = vec![Step::RecordFormed { cluster_id }];
        return act(steps, format!("the cluster formed with ID {cluster_id}"));
    }
    // Clients are let in only once it is recorded that the cluster formed.
    if let Some(one) = world.incarnations.iter().find(|one| one.returned.is_some()) {
        return record_lost(one, "served clients of");
    }
    if let Some(decision) = complete(world, admission) {
        return decision;
    }
    if let Some(why) = broken(world, admission) {
        return throw_away(
            world,
            format!("this attempt cannot form a cluster: {why}; starting over under new names"),
        );
    }
    if let Some(decision) = admit_rest(world, admission) {
        return decision;
    }
    if let Some(decision) = recreate::before_formed(world, now) {
        return decision;
    }
    match start::decide(world, &world.incarnations.iter().collect::<Vec<_>>(), now) {
        Some(Decision::Act { steps, reason, .. }) => act(steps, reason),
        Some(Decision::Wait { .. } | Decision::Settled) | None => waiting(world, now),
    }
}

/// Nobody was told anything yet: make as many places as members are wanted, then tell all of them.
fn prepare(world: &World) -> Decision {
    let wanted = founders(world);
    let reserved = &world.incarnations;
    if let Some(why) = reserved.iter().find_map(|one| outdated(world, one)) {
        return throw_away(world, why);
    }
    if let Some(domain) = world.domain.as_ref().filter(|_| reserved.is_empty()) {
        let reason = match world.desired.restores {
            true => "the first member begins with the data of a backup, and the others join it".to_owned(),
            false => format!("{wanted} members form the cluster together"),
        };
        return act(found(world, domain), reason);
    }
    if reserved.len() < wanted {
        let missing = names(world).take(wanted - reserved.len());
        let steps = missing.map(|founder| reserve(world, founder, None)).collect();
        return act(steps, format!("a cluster of {wanted} members is wanted and none exists"));
    }
    if reserved.len() > wanted {
        let steps =
            reserved.iter().skip(wanted).map(|one| Step::Discard { name: one.name.clone() }).collect();
        return act(steps, format!("only {wanted} members are wanted now"));
    }
    let admission = Admission {
        state: ClusterState::New,
        initial_cluster: reserved.iter().map(peer).collect(),
        token: token(world, world.incarnations.first().map(|one| &one.name)),
        id: None,
    };
    let steps = reserved
        .iter()
        .map(|one| Step::Admit { name: one.name.clone(), admission: admission.clone() })
        .collect();
    act(steps, format!("{wanted} members form the cluster together"))
}

/// Members of the attempt that were never made, because the operator died or was refused between two of them. Their
/// serials were not given out, which tells them from those that were lost; and nothing has run yet that could miss them.
fn complete(world: &World, admission: &Admission) -> Option<Decision> {
    let usable = |one: &Incarnation| !one.data.started && !one.data.present && outdated(world, one).is_none();
    let missing = |name: &MemberName| {
        find(world, &name.0).is_none() && admission.initial_cluster.iter().any(|peer| peer.name == name.0)
    };
    let absent = admission.initial_cluster.iter().filter(|peer| find(world, &peer.name).is_none()).count();
    if absent == 0 || !world.incarnations.iter().all(usable) {
        return None;
    }
    let steps: Vec<_> = names(world)
        .take(admission.initial_cluster.len())
        .filter(|(_, name)| missing(name))
        .map(|founder| reserve(world, founder, Some(admission)))
        .collect();
    (steps.len() == absent).then(|| act(steps, "the rest of the first members is made".into()))
}

/// How a member's version, or the way in which it is reached, is not what the spec wants now, in words. Nobody is changed before
/// a cluster formed: it is begun again.
fn outdated(world: &World, one: &Incarnation) -> Option<String> {
    let version = world.desired.version;
    if one.version != version {
        return Some(format!("{} was made for etcd {}, and {version} is wanted", one.name, one.version));
    }
    let founding = tls_migration::founding(world)?;
    Side::ALL.into_iter().find_map(|side| {
        let (own, wanted) = (one.transport.get(side).listen, founding.get(side).listen);
        (own != wanted).then(|| {
            format!("{} was made for {side} TLS: {}, and {} is wanted", one.name, own.words(), wanted.words())
        })
    })
}

/// One entry of `--initial-cluster`.
fn peer(one: &Incarnation) -> Peer {
    Peer { name: one.name.0.clone(), url: one.peer_url.clone() }
}

/// Why an attempt can't succeed any more.
fn broken(world: &World, admission: &Admission) -> Option<String> {
    if let Some(missing) = admission.initial_cluster.iter().find(|peer| find(world, &peer.name).is_none()) {
        return Some(format!("{} is gone", missing.name));
    }
    world.incarnations.iter().find_map(|one| {
        let fault = || one.misplaced.clone().or_else(|| one.data_fault());
        outdated(world, one).or_else(|| fault().map(|why| format!("{}: {why}", one.name)))
    })
}

fn find<'a>(world: &'a World, name: &str) -> Option<&'a Incarnation> {
    world.incarnations.iter().find(|one| one.name.0 == name)
}

/// Members of the attempt that were not told yet, and places that do not belong to it.
fn admit_rest(world: &World, admission: &Admission) -> Option<Decision> {
    let steps: Vec<_> = world
        .incarnations
        .iter()
        .filter(|one| one.admission.is_none())
        .map(|one| match admission.initial_cluster.iter().any(|peer| peer.name == one.name.0) {
            true => Step::Admit { name: one.name.clone(), admission: admission.clone() },
            false => Step::Discard { name: one.name.clone() },
        })
        .collect();
    (!steps.is_empty())
        .then(|| act(steps, "the rest of the first members is told how to form the cluster".into()))
}

/// Nothing tells an attempt from a cluster with all its data, so nobody is thrown away.
fn record_lost(one: &Incarnation, did: &str) -> Decision {
    wait(format!(
        "{} {did} a cluster that is not recorded here, so the record was lost and nothing is touched; restore it from a copy",
        one.name
    ))
}

/// A member of a bootstrap never has the state `existing`.
fn joined(one: &Incarnation) -> bool {
    one.admission.as_ref().is_some_and(|admission| admission.state == ClusterState::Existing)
}

/// The ID of the cluster, if every member serves and all name the same one.
fn formed(world: &World) -> Option<ClusterId> {
    // The data counts too: once a member is let in, an empty folder of it is lost data and nothing else.
    let id =
        |one: &Incarnation| one.report.as_ref().filter(|r| r.ready && one.data.present).map(|r| r.cluster_id);
    let mut ids = world.incarnations.iter().map(id);
    let first = ids.next()??;
    ids.all(|id| id == Some(first)).then_some(first)
}

fn waiting(world: &World, now: Timestamp) -> Decision {
    let starts: Option<Vec<Timestamp>> = world
        .incarnations
        .iter()
        .map(|one| match one.process {
            Process::Running { since } => Some(since),
            Process::NotStarted | Process::Exited { .. } | Process::Blocked { .. } => None,
        })
        .collect();
    let elections = timing::elections(world.incarnations.iter().map(|one| &one.options));
    let limit = world.policy.bootstrap.max(elections);
    // Counted from the last start: a member that can't start for a reason of its surroundings is no failed attempt.
    if let Some(last) = starts.as_ref().and_then(|starts| starts.iter().max())
        && elapsed(*last, now) >= limit
        // A member with restored data elects nobody but itself, and reads its database for as long as that takes.
        && !world.desired.restores
    {
        let seconds = limit.as_secs();
        return match unreached(world) {
            Some(reason) => {
                Decision::Wait { operation: Some(operation()), reason, again: UNREACHED_INTERVAL }
            }
            None => throw_away(
                world,
                format!("the cluster did not form within {seconds} s; starting over under new names"),
            ),
        };
    }
    let ready = world.incarnations.iter().filter(|one| one.report.as_ref().is_some_and(|r| r.ready)).count();
    let blocked = world.incarnations.iter().find_map(start::obstacle);
    let wanted = founders(world);
    if let Some(why) = blocked.as_ref().filter(|_| wanted < world.incarnations.len()) {
        return throw_away(
            world,
            format!("only {wanted} members are wanted now, and {why}; starting over under new names"),
        );
    }
    let detail = blocked.map(|why| format!("; {why}")).unwrap_or_default();
    wait(format!("the cluster is forming: {ready} of {} members are ready{detail}", world.incarnations.len()))
}

/// Why nobody knows whether the cluster formed, in words; `None` when etcd itself says that it did not. What runs elsewhere may
/// run well behind a network that keeps the operator away, and then every other attempt would end like this one.
fn unreached(world: &World) -> Option<String> {
    let failed = |one: &Incarnation| {
        !one.supervised
            || one.report.as_ref().is_some_and(|report| !report.ready)
            || world.silent.get(&one.name) == Some(&Silence::NoLeader)
    };
    if world.incarnations.iter().any(failed) {
        return None;
    }
    let unheard = world.incarnations.iter().filter(|one| one.report.is_none());
    let names: Vec<_> = unheard.map(|one| one.name.0.as_str()).collect();
    let why = world.silent.values().find_map(|silence| match silence {
        Silence::Unheard(why) => Some(format!(" ({why})")),
        Silence::NoLeader => None,
    });
    Some(format!(
        "can't reach {}{}: their processes run, and nothing is thrown away before etcd says that it failed; let the operator \
         through to all ports of the members, past network policies and a service mesh",
        names.join(", "),
        why.unwrap_or_default()
    ))
}

fn throw_away(world: &World, reason: String) -> Decision {
    act(world.incarnations.iter().map(|one| Step::Discard { name: one.name.clone() }).collect(), reason)
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Bootstrap)
}

fn act(steps: Vec<Step>, reason: String) -> Decision {
    Decision::act(operation(), steps, reason)
}

fn wait(reason: String) -> Decision {
    Decision::wait(operation(), reason)
}

//! The order of the rules: if two rules apply and decide differently, the expected rule wins.
//!
//! Each rule has a situation in which it applies. Combining every situation with every other one produces the
//! worlds in which two rules compete.

use std::{collections::BTreeSet, sync::Arc};

use super::{builder::*, replacing, trust::*};
use crate::{
    ClusterSize, Decision, InPlaceChange, Member, MemberId, MemberListEntry, MissingRole, PlatformKind,
    Process, RULES, Report, Rule, Sides, SourceMember, World, apply_rules,
    auth::{AccessLevel, AuthStore, Permission, role_of},
    auth_changes,
    divergence::Outcome,
    hosts::Host,
    join::{Join, JoinPhase, JoinRequest},
    maintenance::{Maintenance, NOSPACE},
    revocation::REVOKED,
    rules::Phase,
    transport::Listen,
    version::Minor,
    view::confirmed_view,
};

/// Changes a world so that a rule applies. The number is the member to change, if one is needed.
type Situation = fn(World, u64) -> World;

/// The situation of each rule before [`Phase::Review`]. An earlier rule must win over a later rule.
const PRECEDENCE: &[(&str, Situation)] = &[
    ("paused", |w, _| w.with(|w| w.desired.paused = true)),
    ("relieve-in-place", |w, n| {
        unreachable(w, n).change(n, |member| member.in_place.due = Some(InPlaceChange::MoreResources))
    }),
    ("wait-for-record", |w, _| unformed(w).with(|w| w.record.serial = 0)),
    ("wait-for-join", |w, _| unformed(w).with(|w| w.desired.joins = true)),
    ("first-authority", |w, _| unformed(without_authority(w))),
    ("adopt", |w, _| unformed(w).with(|w| (w.orphaned_volumes, w.desired.adopt) = (vec![name(11)], true))),
    ("bootstrap", |w, _| unformed(w)),
    ("withdraw-restore", |w, _| w.with(|w| w.successor.get_or_insert_default().waits_for_volume = true)),
    ("join-abandoned", |w, _| migrating(w, JoinPhase::Abandoned, JoinRequest::Abandon)),
    ("sleep", |w, _| w.with(|w| w.desired.asleep = true)),
    ("replace-data", |w, _| replacing::with_data_request(w, None)),
    ("recreate-without-quorum", |w, n| w.no_quorum().exited(n, 3, 100, "killed").change(n, outdated)),
    ("start-without-quorum", |w, n| w.no_quorum().dead(n)),
    ("wait-for-quorum", |w, _| w.no_quorum()),
    ("recreate-stopped", |w, n| w.dead(n).change(n, outdated)),
    ("start", |w, n| w.dead(n)),
    ("wait-after-data-loss", |w, _| w.emptied(1).emptied(4).emptied(5)),
    ("revoke", |w, _| with_auth(w, role_of("former"), vec![permission()])),
    ("wait-for-defragment", |w, n| w.with(|w| w.findings.defragmenting = Some(name(n)))),
    ("delete-removed", |w, _| w.with(|w| w.members.push(member(8, 1)))),
    ("follow-address", |w, n| {
        let host = Host { name: format!("node{n}"), occupied: true, ..Host::default() };
        w.change(n, |member| member.peer_url = "http://moved:2380".into())
            .with(|w| (w.platform, w.hosts) = (PlatformKind::Hosts, vec![host]))
    }),
    ("promote-learner", |w, _| w.learner(6, true)),
    ("abandon-join", |w, _| migrating(w, JoinPhase::Joining, JoinRequest::Abandon)),
    ("finish-move", |w, n| {
        misplaced(w, n).with(|w| {
            if w.members.iter().all(|member| member.name != name(7)) {
                w.list().push(listed(7));
                w.members.push(member(7, 1));
            }
        })
    }),
    ("replace-lost", |w, n| w.emptied(n)),
    ("replace-outvoted", |w, n| {
        w.exited(n, 3, 0, "checkInitialHashKV failed: 3 found data inconsistency with peers")
            .with(|w| {
                w.divergence.as_mut().unwrap().voters =
                    (1..=5).filter(|item| *item != n).map(MemberId).collect();
            })
    }),
    ("replace-unhealthy", |w, n| unreachable(w, n).change(n, |member| member.replace_requested = true)),
    ("replace-failing-storage", |w, n| misplaced(w, n).exited(n, 3, 0, "no space left on device")),
    ("scale-in-unhealthy", |w, n| resized(unreachable(w, n), 3)),
    ("users", |w, _| {
        w.with(|w| {
            w.auth.get_or_insert_default();
            w.desired.users = Some([("new".into(), vec![permission()])].into());
        })
    }),
    ("roll-unhealthy", |w, n| unreachable(w, n).change(n, outdated)),
    ("wait-for-rolled", |w, n| w.change(n, closed).change(4, outdated)),
    ("wait-for-unhealthy", unreachable),
    ("wait-for-old", |w, _| {
        let w = migrating(resized(w, 7), JoinPhase::Joining, JoinRequest::Finish);
        w.with(|w| w.source_members[0].report = None)
    }),
    ("scale-out", |w, _| resized(w, 7)),
    ("replace-healthy", |w, n| w.change(n, |member| member.replace_requested = true)),
    ("replace-corrupt", |w, n| {
        let hashes = (1..=5).map(|item| (name(item), u32::from(item == n))).collect();
        w.with(|w| w.divergence = compared(Outcome::Differ(hashes)))
    }),
    ("wait-while-data-differs", |w, _| w.with(differ)),
    ("retire-old", |w, _| migrating(w, JoinPhase::Retiring, JoinRequest::Finish)),
    ("rotate-authority", |w, _| without_authority(w)),
    ("scale-in", |w, _| resized(w, 3)),
    ("update-peer-urls", |w, _| w.managed().all(Listen::Both)),
    ("update-in-place", |w, n| w.change(n, |member| member.in_place.due = Some(InPlaceChange::Metadata))),
    ("roll", |w, n| w.change(n, |member| member.restart_requested = Some(ago(1)))),
    ("make-space", full),
    ("end-watches", |w, _| revoked(w)),
    ("finish-upgrade", |w, n| reporting(w, n, |report| report.storage = Some(Minor::V3_5))),
    ("wait-for-authority", |w, _| {
        w.managed().all(Listen::Tls).https(1..=5).with(|w| {
            w.certificates.peer.authorities.push(authority("9f3c", 1));
            w.members
                .iter_mut()
                .for_each(|member| _ = member.transport.peer.trust.insert(id("9f3c")));
        })
    }),
    ("replace-storage", misplaced),
    ("defragment", fragmented),
    ("wait-for-successor", |w, n| {
        let process = Process::Blocked { reason: "no node fits".into(), at: ago(100) };
        let successor = Member { supervised: true, process, ..reserved_member(10) };
        misplaced(w, n).with(|w| {
            w.members.retain(|member| member.name != successor.name);
            w.members.push(successor);
        })
    }),
    ("wait-for-preparation", |w, n| {
        w.change(n, |member| member.restart_requested = Some(ago(1)))
            .refused(n, "no room")
    }),
    ("wait-for-in-place", |w, n| {
        w.change(n, |member| member.resources.pending_resize = Some("pending".into()))
    }),
    ("wait-for-links", |w, n| super::links::recreated(w, 5, n)),
];

/// The neighbors in [`PRECEDENCE`] that never compete, because they need opposite states.
const EXCLUSIVE: &[(&str, &str)] = &[
    // The cluster has formed or it has not.
    ("bootstrap", "withdraw-restore"),
    // The cluster has quorum or it does not.
    ("wait-for-quorum", "recreate-stopped"),
    // If both apply, they remove the same voter.
    ("abandon-join", "finish-move"),
    // A voter has lost its data or none has.
    ("finish-move", "replace-lost"),
    // The cluster has a surplus voter or it does not.
    ("replace-failing-storage", "scale-in-unhealthy"),
    // The cluster lacks a voter or it does not. They compete only with two voters whose data differs.
    ("scale-out", "replace-healthy"),
];

fn healthy() -> World {
    let maintenance =
        Maintenance { defragment: true, defragment_schedule: None, make_space: true, replace_corrupt: true };
    cluster(5, 5).with(|world| world.desired.maintenance = maintenance)
}

fn unformed(world: World) -> World {
    world.with(|world| world.record.cluster_id = None)
}

fn without_authority(world: World) -> World {
    world.managed().with(|world| world.certificates = Sides::default())
}

fn resized(world: World, size: i64) -> World {
    world.with(|world| world.desired.size = ClusterSize::new(size).unwrap())
}

fn unreachable(world: World, serial: u64) -> World {
    world.change(serial, |member| member.report = None)
}

fn misplaced(world: World, serial: u64) -> World {
    let world = world.change(serial, |member| member.misplaced = Some("its volume is too small".into()));
    world.with(|world| world.desired.replaces_misplaced = true)
}

fn reporting(world: World, serial: u64, change: fn(&mut Report)) -> World {
    world.change(serial, |member| member.report.iter_mut().for_each(change))
}

fn full(world: World, serial: u64) -> World {
    reporting(world, serial, |report| report.alarms = vec![NOSPACE.into()])
}

fn fragmented(world: World, serial: u64) -> World {
    reporting(world, serial, |report| report.db_size = 500_000_000)
}

/// Adds a migration with one source member.
fn migrating(world: World, phase: JoinPhase, request: JoinRequest) -> World {
    world.with(|world| {
        if world.source_members.is_empty() {
            world.list().push(MemberListEntry { name: "old".into(), ..listed(9) });
        }
        let report = Some(report(9, Some(1)));
        world.source_members =
            vec![SourceMember { client_url: String::new(), report, misses_learner: false }];
        world.desired.join_request = Some(request);
        world.record.join = Some(Box::new(Join {
            cluster_id: CLUSTER,
            phase,
            since: ago(10),
            endpoints: vec![String::new()],
            version: version(),
            tls: Sides::default(),
            authorities: [].into(),
            made_admin: false,
        }));
    })
}

fn permission() -> Permission {
    Permission { from: "a".into(), to: "b".into(), may: AccessLevel::Read }
}

/// Enables authentication, applies all pending changes, and then adds a role.
fn with_auth(mut world: World, role: String, permissions: Vec<Permission>) -> World {
    world.auth = Some(AuthStore { operator: "operator".into(), ..AuthStore::default() }.into());
    (world.desired.auth, world.desired.users) = (Some(true), Some([].into()));
    world.configurations.security.has_admitted_clients = Some(false);
    for change in auth_changes(&world, ago(1)) {
        Arc::make_mut(world.auth.as_mut().unwrap()).apply(&change);
    }
    Arc::make_mut(world.auth.as_mut().unwrap()).roles.insert(role, permissions);
    world
}

fn revoked(world: World) -> World {
    with_auth(world, format!("{REVOKED}{}", ago(1)), Vec::new())
}

fn rule(name: &str) -> &'static Rule {
    RULES.iter().find(|rule| rule.name == name).unwrap()
}

/// Returns what a rule decides if it is evaluated directly after the decision `before`.
fn evaluate_after(name: &str, world: &World, before: &Decision) -> Option<Decision> {
    rule(name).evaluate(world, confirmed_view(world, second(NOW)).as_ref(), second(NOW), before)
}

fn winner(world: &World) -> &'static str {
    apply_rules(world, second(NOW)).rule.map_or("none", |rule| rule.name)
}

#[test]
fn the_rules_are_sorted_by_phase() {
    assert!(RULES.is_sorted_by_key(|rule| rule.phase));
}

#[test]
fn every_rule_wins_in_its_own_situation() {
    let tested: BTreeSet<_> = PRECEDENCE.iter().map(|(name, _)| *name).collect();
    let all = RULES
        .iter()
        .filter(|rule| rule.phase != Phase::Review)
        .map(|rule| rule.name)
        .collect();
    assert_eq!(tested, all, "every rule needs a row in PRECEDENCE");
    for (name, situation) in PRECEDENCE {
        assert_eq!(winner(&situation(healthy(), 2)), *name);
    }
}

#[test]
fn the_earlier_of_two_competing_rules_wins() {
    let mut competed = BTreeSet::new();
    for (a, one) in PRECEDENCE {
        for ((b, other), serial) in PRECEDENCE.iter().flat_map(|row| [(row, 2), (row, 3)]) {
            let world = other(one(healthy(), 2), serial);
            let mut applying = PRECEDENCE
                .iter()
                .filter_map(|(name, _)| Some((*name, evaluate_after(name, &world, &Decision::Settled)?)));
            let Some((first, expected)) = applying.next() else {
                continue;
            };
            let competitors: Vec<_> = applying.filter(|(_, decision)| *decision != expected).collect();
            let won = winner(&world);
            let mut expected = expected.clone();
            crate::advice::add(&world, confirmed_view(&world, second(NOW)).as_ref(), &mut expected);
            assert_eq!(world.decide(), expected, "{won} won over {first}, in the situations of {a} and {b}");
            competed.extend(competitors.into_iter().map(|(competitor, _)| (first, competitor)));
        }
    }
    let neighbors = PRECEDENCE.windows(2).map(|pair| (pair[0].0, pair[1].0));
    let untested: Vec<_> = neighbors.filter(|pair| !competed.contains(pair)).collect();
    assert_eq!(untested, EXCLUSIVE, "swapping these neighbors would not fail this test");
}

#[test]
fn only_urgent_rules_override_a_waiting_scale_out() {
    let of = |count| cluster(count, 5).with(|world| world.desired.maintenance.make_space = true);
    let requested = |world: World| world.change(2, |member| member.replace_requested = true);
    for (case, world, expected) in [
        ("the database is full", requested(full(of(3), 2)).unplaced(), "make-space"),
        ("access was revoked", requested(revoked(of(3))).unplaced(), "end-watches"),
        ("both", revoked(full(of(3), 2)).unplaced(), "make-space"),
        ("neither", requested(of(3)).unplaced(), "scale-out"),
        ("the scale-out can act", revoked(full(of(3), 2)), "scale-out"),
        ("no failure is tolerated", revoked(full(of(2), 2)).unplaced(), "scale-out"),
        ("an earlier rule waits", unreachable(full(of(3), 2), 3).unplaced(), "wait-for-unhealthy"),
    ] {
        assert_eq!(winner(&world), expected, "{case}");
    }
}

#[test]
fn a_member_is_undrained_after_its_operation_is_blocked() {
    let world = fragmented(healthy(), 2).drained(2);
    assert_eq!(winner(&world), "defragment");
    // If `undrain` came first, it would see a defragmentation that still needs the member to be drained.
    assert_eq!(evaluate_after("undrain", &world, &world.decide()), None);
    assert_eq!(winner(&world.with(|world| world.missing_role = Some(MissingRole::NoUser))), "undrain");
}

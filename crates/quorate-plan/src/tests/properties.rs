//! Properties that must hold for every observed state, however unlikely.

use std::collections::BTreeSet;

use proptest::{option, prelude::*};
use quorate_test_tag::tag;

use super::{builder::*, trust::*};
use crate::{
    Admission, ClusterId, ClusterState, Contents, Data, Decision, Draining, Member, MemberId,
    MemberListEntry, Membership, Process, Report, Scheme, Side, Sides, Step, Transport, World,
    certificates::{Certificates, Source},
    decide,
    divergence::Outcome,
    evidence::Integrity,
    quorum,
    status::describe,
    transport::{CaId, Channel, Listen},
};

fn arb_process() -> impl Strategy<Value = Process> {
    prop_oneof![
        1 => Just(Process::NotStarted),
        6 => (0..500i64).prop_map(|seconds| Process::Running { since: ago(seconds) }),
        2 => (0..100i64, 0..5u32).prop_map(|(seconds, failures)| Process::Exited {
            at: ago(seconds),
            failures,
            log_tail: "signal: killed".into(),
        }),
        1 => (0..9i64).prop_map(|seconds| Process::Blocked { reason: "port taken".into(), at: ago(seconds) }),
    ]
}

fn arb_report(serial: u64) -> impl Strategy<Value = Report> {
    (option::of(1..9u64), 1..4u64, 0..3000u64, prop::bool::weighted(0.8)).prop_map(
        move |(leader, term, applied_index, ready)| Report {
            term,
            applied_index,
            ready,
            ..report(serial, leader)
        },
    )
}

fn arb_trust() -> impl Strategy<Value = BTreeSet<CaId>> {
    prop::collection::btree_set(prop::sample::select(vec![id("a"), id("b"), id("c")]), 0..3)
}

fn arb_transport() -> impl Strategy<Value = Transport> {
    let channel = || {
        let listen = prop::sample::select(vec![Listen::Plain, Listen::Both, Listen::Tls]);
        (listen, arb_trust()).prop_map(|(listen, trust)| Channel { listen, trust })
    };
    (channel(), channel()).prop_map(|(peer, client)| Transport { peer, client })
}

fn certificates() -> impl Strategy<Value = Certificates> {
    let known = prop::collection::vec((prop::sample::select(vec!["a", "b", "c"]), 0..900i64), 0..3);
    let leaves = prop::collection::vec((1..9u64, prop::sample::select(vec!["a", "b", "c"]), 0..9i64), 0..4);
    (known, option::weighted(0.8, prop::sample::select(vec!["a", "b"])), leaves, prop::bool::weighted(0.1))
        .prop_map(|(known, issuer, leaves, problem)| Certificates {
            authorities: known.into_iter().map(|(name, seconds)| authority(name, seconds)).collect(),
            issuer: issuer.map(id),
            leaf_certificates: leaves
                .into_iter()
                .map(|(n, issuer, seconds)| leaf(&name(n).0, issuer, seconds))
                .collect(),
            problem: problem.then(|| "a Secret is missing".into()),
            ..Certificates::default()
        })
}

type TlsState = (Source, Certificates);

fn arb_tls_state() -> impl Strategy<Value = (TlsState, TlsState, Option<i64>)> {
    let side = || (prop::sample::select(vec![Source::None, Source::Managed, Source::Given]), certificates());
    (side(), side(), option::weighted(0.3, -9..900i64))
}

fn arb_member(serial: u64) -> impl Strategy<Value = Member> {
    (bare_member(serial), option::weighted(0.7, arb_transport())).prop_map(|(mut one, transport)| {
        set_transport(&mut one, &transport.unwrap_or_default());
        one
    })
}

fn bare_member(serial: u64) -> impl Strategy<Value = Member> {
    let reported = option::weighted(0.9, (any::<bool>(), any::<bool>()));
    let requests =
        (option::weighted(0.2, 0..9i64), option::weighted(0.2, 0..9i64), prop::bool::weighted(0.2));
    let contents = prop_oneof![
        7 => Just(Contents::Present),
        2 => Just(Contents::Inspected(Integrity::CorruptLog)),
        1 => Just(Contents::Absent),
    ];
    let data = (prop::bool::weighted(0.9), contents);
    (arb_process(), option::weighted(0.8, arb_report(serial)), reported, requests, data, 0..1000i64).prop_map(
        move |(
            process,
            report,
            admitted,
            (draining, restart, replace_requested),
            (started, contents),
            age,
        )| {
            Member {
                process,
                report,
                admission: admitted.map(|(new, id)| Admission {
                    id: id.then_some(MemberId(serial)),
                    ..admission(if new { ClusterState::New } else { ClusterState::Existing }, 1..=3)
                }),
                draining: draining.map(ago).map(Draining::seen),
                restart_requested: restart.map(ago),
                replace_requested,
                data: Data { started, contents },
                created: ago(age),
                ..reserved_member(serial)
            }
        },
    )
}

fn arb_listed(serial: u64) -> impl Strategy<Value = MemberListEntry> {
    let chances = (prop::bool::weighted(0.1), prop::bool::weighted(0.1), prop::bool::weighted(0.4));
    chances.prop_map(move |(learner, unnamed, https)| {
        let known = listed(serial);
        let scheme = if https { Scheme::Https } else { Scheme::Http };
        let name = if unnamed { String::new() } else { known.name.clone() };
        MemberListEntry { learner, name, peer_urls: vec![peer_url(serial, scheme)], ..known }
    })
}

/// Gives an unstarted entry the peer URL that its member listens on, because only that URL identifies it.
fn with_peer_url(listed: MemberListEntry, one: Option<&Member>) -> MemberListEntry {
    match one {
        Some(one) if listed.name.is_empty() => {
            MemberListEntry { peer_urls: vec![one.peer_url.clone()], ..listed }
        }
        _ => listed,
    }
}

/// Generates up to eight members, each in etcd's member list, on the platform, in both or in neither.
fn arb_world() -> impl Strategy<Value = World> {
    let entries: Vec<_> = (1..9u64)
        .map(|serial| {
            let pair = (option::weighted(0.6, arb_listed(serial)), option::weighted(0.6, arb_member(serial)));
            pair.prop_map(|(listed, one)| (listed.map(|listed| with_peer_url(listed, one.as_ref())), one))
        })
        .collect();
    let record = (prop::bool::weighted(0.9), 0..20u64);
    let shape = (prop::sample::select(vec![3i64, 5, 7, 9]), record, prop::bool::weighted(0.8));
    let divergence = prop::sample::select(vec![
        None,
        compared(Outcome::Agree),
        compared(Outcome::Unclear(String::new())),
        compared(Outcome::Differ(Vec::new())),
    ]);
    let all = (entries, shape, prop::bool::weighted(0.05), arb_tls_state(), divergence);
    all.prop_map(|(entries, shape, paused, tls_state, divergence)| {
        let (size, (formed, serial), known) = shape;
        let (peer, client, rotate) = tls_state;
        let (list, members): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        let list = list.into_iter().flatten().collect();
        none(size).with(|world| {
            world.desired.paused = paused;
            world.divergence = divergence;
            world.desired.rotate = rotate.map(ago);
            world.desired.tls = Sides { peer: peer.0, client: client.0 };
            world.certificates = Sides { peer: peer.1, client: client.1 };
            world.record.cluster_id = formed.then_some(CLUSTER);
            world.record.serial = serial;
            world.members = members.into_iter().flatten().collect();
            world.membership = if known {
                Membership::Known(list)
            } else {
                Membership::Unknown { reason: "no answer".into(), unconfirmed_members: list }
            };
        })
    })
}

fn listed_of<'a>(world: &'a World, member: &Member) -> Option<&'a MemberListEntry> {
    let Membership::Known(list) = &world.membership else {
        return None;
    };
    list.iter().find(|listed| member.name == name(listed.id.0))
}

/// Returns whether a voter is serving and has its data.
fn healthy(world: &World, listed: &MemberListEntry) -> bool {
    let is_listed = |member: &&Member| member.name == name(listed.id.0);
    world.members.iter().find(is_listed).is_some_and(|member| {
        let ready = |report: &Report| report.ready && report.cluster_id == ClusterId(0xc1);
        member.running() && member.report.as_ref().is_some_and(ready) && member.data_loss_evidence().is_none()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4000, failure_persistence: None, ..ProptestConfig::default() })]

    #[tag(seeded)]
    #[test]
    fn any_world_gets_a_safe_answer(world in arb_world()) {
        let decision = decide(&world, second(NOW));
        let words = describe(&world, &decision, Some(1), None, second(NOW));
        let main_conditions: Vec<_> = words.conditions.iter().filter(|one| one.kind != "Stalled").collect();
        prop_assert_eq!(main_conditions.len(), 8);
        prop_assert!(!(words.is("Ready") && words.condition("Stalled").is_some()));
        let again = describe(&world, &decision, Some(1), Some(&words), second(NOW + 9));
        for (old, new) in main_conditions.into_iter().zip(&again.conditions) {
            // Only the passage of time may flip a condition: a new member ages, or a rolling update times
            // out.
            let same = old.status == new.status && old.last_transition_time == new.last_transition_time;
            let aged = (new.kind == "Degraded" && new.status == "True") || new.reason == "RolloutStopped";
            prop_assert!(same || aged, "a second observation changed a transition time: {:?}", new);
        }

        let steps = decision.steps();
        let acts = matches!(decision, Decision::Act { .. });
        prop_assert_eq!(acts, !steps.is_empty());
        prop_assert!(!decision.reason().is_empty());
        prop_assert!(!world.desired.paused || steps.is_empty());
        // Before the cluster has formed, there is nothing to disrupt.
        let disrupts = |step: &&Step| match step {
            Step::Stop { .. } | Step::Remove { .. } | Step::MoveLeader { .. } => true,
            Step::Recreate { .. } => world.record.cluster_id.is_some(),
            _ => false,
        };
        prop_assert!(steps.iter().filter(disrupts).count() <= 1, "{:?}", steps);
        let known: &[MemberListEntry] = match &world.membership {
            Membership::Known(list) => list,
            Membership::Unknown { .. } => &[],
        };
        let formed = world.record.cluster_id.is_some();
        let voters: Vec<_> = known.iter().filter(|one| !one.learner).collect();
        let members: Vec<_> = world.members.iter().filter(|one| listed_of(&world, one).is_some()).collect();
        for step in steps {
            let gone = match step {
                Step::Remove { id, .. } => voters.iter().find(|one| one.id == *id),
                // Recreating a stopped member takes no voter down.
                Step::Recreate { name, .. } if !world.members.iter().any(|one| one.name == *name && one.running()) => None,
                Step::Stop { name } | Step::Recreate { name, .. } => voters.iter().find(|one| one.name == name.0),
                _ => None,
            };
            if let Some(gone) = gone {
                let rest = voters.iter().filter(|one| one.id != gone.id && healthy(&world, one)).count();
                prop_assert!(rest >= quorum(voters.len()), "{step:?} leaves {rest} of {}", voters.len());
            }
            let one = world.members.iter().find(|one| one.name.0 == step.member());
            if let (Some(gone), Step::Remove { .. }) = (gone, step) {
                let agreed = !matches!(world.divergence.as_ref().map(|last| &last.outcome), None | Some(Outcome::Differ(_)));
                let pressing = one.is_none_or(|one| one.replace_requested || one.data_loss_evidence().is_some());
                prop_assert!(agreed || pressing, "{gone:?} is removed although it may hold the correct data");
            }
            match step {
                Step::Start { .. } => prop_assert!(one.is_some_and(|one| one.data_loss_evidence().is_none() && one.admission.is_some())),
                Step::Discard { .. } => prop_assert!(
                    !formed || (!known.is_empty() || matches!(world.membership, Membership::Known(_)))
                        && one.is_some_and(|one| listed_of(&world, one).is_none())
                ),
                Step::Admit { admission, .. } => prop_assert!(!formed || admission.state == ClusterState::Existing),
                Step::Reserve { serial, .. } => prop_assert!(*serial > world.record.serial),
                Step::AddLearner { .. } => prop_assert!(known.iter().all(|one| !one.learner)),
                Step::Promote { .. } | Step::MoveLeader { .. } | Step::Remove { .. } => prop_assert!(formed && !known.is_empty()),
                Step::RecordFormed { .. } => prop_assert!(!formed),
                Step::UpdatePeerUrl { peer_url, .. } => {
                    let listens = |one: &&Member| one.transport.peer.listen.has(Scheme::from_url(peer_url));
                    prop_assert!(members.iter().all(listens));
                }
                Step::UseAuthority { side, id } => {
                    let trusts = |one: &&Member| {
                        let channel = one.transport.get(*side);
                        channel.listen == Listen::Plain || channel.trust.contains(id)
                    };
                    prop_assert!(members.iter().all(trusts));
                }
                Step::DropAuthority { side, id } => {
                    let certificates = world.certificates.get(*side);
                    let signed = certificates.leaf_certificates.iter().any(|leaf| leaf.issuer == *id);
                    prop_assert!(!signed && certificates.issuer.as_ref() != Some(id));
                }
                Step::Recreate { config, .. } if formed => {
                    let Some(one) = one else { return Err(TestCaseError::fail("the member to recreate does not exist")) };
                    for url in known.iter().flat_map(|listed| &listed.peer_urls) {
                        let scheme = Scheme::from_url(url);
                        let had = one.transport.peer.listen.has(scheme);
                        prop_assert!(!had || config.transport.peer.listen.has(scheme), "{url}: {config:?}");
                    }
                    for side in Side::ALL {
                        let unusable = world.certificates.get(side).problem.is_some();
                        let wanted = *world.desired.tls.get(side) != Source::None;
                        let same = config.transport.get(side) == one.transport.get(side);
                        prop_assert!(same || !unusable || !wanted, "{side}: {config:?}");
                    }
                }
                _ => {}
            }
        }
    }
}

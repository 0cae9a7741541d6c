//! Migrating an existing cluster.

use super::builder::*;
use crate::{
    Sides, SourceMember, World,
    join::{
        Join,
        JoinPhase::{self, Joining, Retiring},
        JoinRequest::{self, Abandon, Finish},
    },
};

/// Returns a migration with `old` source members followed by `new` new members. The first member is the
/// leader.
fn joined(old: u64, new: u64, phase: JoinPhase, request: Option<JoinRequest>) -> World {
    cluster(old + new, 3).with(|world| {
        let responses = world.members.drain(..old as usize);
        world.source_members = responses
            .map(|member| SourceMember {
                client_url: member.client_url,
                report: member.report,
                misses_learner: false,
            })
            .collect();
        for listed in world.list().iter_mut().take(old as usize) {
            (listed.name, listed.peer_urls) =
                (format!("old{}", listed.id), vec![format!("http://old{}:2380", listed.id)]);
        }
        world.desired.join_request = request;
        world.record.join = Some(Box::new(Join {
            cluster_id: CLUSTER,
            phase,
            since: ago(10),
            endpoints: world.source_members.iter().map(|member| member.client_url.clone()).collect(),
            version: world.desired.version,
            tls: Sides::default(),
            authorities: [].into(),
            made_admin: true,
        }));
    })
}

fn source_member_down(world: World, old: usize) -> World {
    world.with(|world| world.source_members[old - 1].report = None)
}

#[test]
fn the_source_members_keep_a_quorum_until_the_migration_is_finished() {
    check([
        ("the first", joined(3, 0, Joining, None), "Reserve 4"),
        ("an old one is away", source_member_down(joined(3, 1, Joining, None), 2), "wait"),
        ("one less than they are", joined(3, 2, Joining, None), "settled"),
        ("an old one was removed manually", joined(4, 3, Joining, None).unlisted(2), "Drain 7"),
        ("a single one is no quorum anyway", joined(1, 2, Joining, None), "Reserve 4"),
        ("all come before any goes", joined(3, 2, Joining, Some(Finish)), "Reserve 6"),
        ("and all serve", joined(3, 3, Joining, Some(Finish)).change(6, unready), "wait"),
        ("then", joined(3, 3, Joining, Some(Finish)), "RecordJoin"),
        ("too late to go back", joined(2, 3, Retiring, Some(Abandon)), "Retire"),
        ("a new one fails meanwhile", joined(2, 3, Retiring, None).change(5, unready), "wait"),
        ("the leader", joined(1, 3, Retiring, None), "MoveLeader 2"),
        ("the end", joined(0, 3, Retiring, None), "ReleaseClaim, RecordJoin"),
        ("back", joined(3, 2, Joining, Some(Abandon)), "Drain 5"),
        (
            "not at the cost of the quorum",
            source_member_down(joined(3, 1, Joining, Some(Abandon)), 2),
            "wait",
        ),
        ("back to one", joined(1, 1, Joining, Some(Abandon)).drained(2), "Remove 2"),
        ("nobody to go back to", joined(0, 3, Joining, Some(Abandon)), "settled"),
        ("the other end", joined(3, 0, Joining, Some(Abandon)), "ReleaseClaim, RecordJoin, UserDelete"),
    ]);
    assert_eq!(joined(0, 3, Joining, Some(Abandon)).condition("Joined").reason, "NoWayBack");
    let first = |world: World| world.decide().steps()[0].member().to_owned();
    assert_eq!(first(joined(3, 3, Retiring, None)), "old2");
    assert_eq!(first(source_member_down(joined(3, 3, Retiring, None), 3)), "old3");
    joined(3, 0, Joining, None)
        .no_quorum()
        .waits_for("may still be serving their clients");
}

#[test]
fn the_expiry_of_an_imported_ca_is_reported_in_advance() {
    let reported = |days: i64| {
        let world = joined(0, 3, JoinPhase::Finished, None).secured().with(|world| {
            let authority = world.certificates.client.authorities.last_mut().unwrap();
            authority.until = ago(-days * 24 * 3600);
            world.record.join.as_mut().unwrap().authorities.insert(authority.id.clone());
        });
        world.status().condition("AtRisk").map(|condition| condition.reason.clone())
    };
    assert_eq!([reported(15), reported(13)], [None, Some("AuthorityEnds".into())]);
}

#[test]
fn a_migrated_cluster_without_compaction_says_that_its_history_grows() {
    let is_reported = |retention: Option<&str>| {
        let world = joined(0, 3, JoinPhase::Finished, None).with(|world| {
            world.desired.options.auto_compaction_retention = retention.map(str::to_owned);
            for member in &mut world.members {
                member.options = world.desired.options.clone();
            }
        });
        world
            .status()
            .condition("SpecApplied")
            .unwrap()
            .message
            .contains("keeps all history")
    };
    assert_eq!([is_reported(None), is_reported(Some("1h"))], [true, false]);
}

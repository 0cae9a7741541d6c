//! Misplaced members: which are replaced, in which order, and what the status reports.

use super::builder::*;
use crate::{Decision, EtcdOptions, Member, OperationKind, Process, Step, World};

const REASON: &str = "its volume has 1Gi, 2Gi is wanted";

/// Returns a cluster in which the members in `serials` have the wrong volumes and are due for replacement.
fn misplaced(count: u64, size: i64, serials: &[u64]) -> World {
    let world = cluster(count, size).with(|world| world.desired.replaces_misplaced = true);
    serials
        .iter()
        .fold(world, |world, serial| world.change(*serial, |member| member.misplaced = Some(REASON.into())))
}

fn without_replacement(world: World) -> World {
    world.with(|world| world.desired.replaces_misplaced = false)
}

fn applied(world: &World) -> (String, String) {
    let condition = world.condition("SpecApplied");
    (condition.reason, condition.message)
}

#[test]
fn members_are_replaced_one_at_a_time_and_the_leader_last() {
    let all = || misplaced(3, 3, &[1, 2, 3]);
    let joined = || {
        misplaced(4, 3, &[1, 3]).unlisted(2).with(|world| {
            world.members.retain(|member| member.name != name(2));
        })
    };
    let caught_up = |world: World| world.learner(4, true);
    check([
        ("a successor comes first", all(), "Reserve 4"),
        ("the oldest follower is drained", caught_up(all()), "Drain 2"),
        ("the one that was begun goes on", caught_up(all()).drained(3), "Promote 4"),
        ("it is removed", misplaced(4, 3, &[1, 2, 3]).drained(3), "Remove 3"),
        ("and deleted", misplaced(4, 3, &[1, 2, 3]).unlisted(3), "Discard 3"),
        ("the next", joined(), "Reserve 5"),
        ("not while a voter is not ready", joined().change(4, unready), "wait"),
        ("the leader at the end", caught_up(misplaced(3, 3, &[1])), "Drain 1"),
        ("all are right", misplaced(3, 3, &[]), "settled"),
    ]);
    let decision = caught_up(all()).decide();
    let operation = decision.operation().unwrap();
    assert_eq!((operation.kind, operation.member.clone()), (OperationKind::Replace, Some(name(2))));
    let words = format!("replacing {} because {REASON} (0 of 3 members have the desired storage)", name(2));
    assert!(decision.reason().contains(&words), "{}", decision.reason());
}

#[test]
fn repairs_and_other_changes_come_first() {
    let all = || misplaced(3, 3, &[1, 2, 3]);
    let full = || all().exited(3, 5, 0, "no space left on device");
    let edited = all().with(|world| world.desired.options.snapshot_count = Some(5));
    check([
        ("the spec leaves them there", without_replacement(all()), "settled"),
        ("and those that were told already may be used", without_replacement(all()).drained(2), "Undrain 2"),
        ("a member that is down is started", all().dead(3), "Start 3"),
        ("one that is not ready is waited for", all().change(3, unready), "wait"),
        ("one that ended once is started", all().exited(3, 1, 0, "killed"), "Start 3"),
        ("one that has no room gets a successor", full(), "Reserve 4"),
        ("and goes once that is provisioned", full().successor(None), "Remove 3"),
        ("but not if that fails", full().successor(Some("no such class")), "wait"),
        ("nor while the data differ", all().exited(3, 5, 0, "no space").with(differ), "wait"),
        ("nobody does while the data differ", all().with(differ), "wait"),
        (
            "nor before they were compared",
            all().learner(4, true).drained(2).with(|w| w.divergence = None),
            "wait",
        ),
        (
            "the others keep theirs",
            without_replacement(all()).exited(3, 5, 0, "no space left on device"),
            "wait",
        ),
        ("not without a quorum", full().successor(None).change(2, unready), "wait"),
        ("lost data", all().emptied(3), "Drain 3"),
        ("a missing voter", misplaced(2, 3, &[1, 2]), "Reserve 3"),
        ("a request", all().change(3, |member| member.replace_requested = true).learner(4, true), "Drain 3"),
        ("a roll", edited, "Drain 2"),
    ]);
    let rolled = all()
        .with(|world| world.desired.options.snapshot_count = Some(5))
        .drained(2)
        .decide();
    assert!(matches!(rolled.steps(), [Step::Recreate { .. }]), "{rolled:?}");
    // The quorum check allows neither of the two remaining voters to go down.
    let two = misplaced(3, 3, &[1, 2]).exited(3, 0, 0, "").change(3, |member| {
        member.process = Process::Blocked { reason: "its Pod can't be scheduled".into(), at: ago(500) };
        member.supervised = true;
    });
    two.waits_for("can't be scheduled");
}

#[test]
fn a_member_that_fails_on_a_bad_spec_keeps_its_data() {
    // A single edit requests more storage and a flag that etcd rejects. The rolling update comes first.
    let edited = |changed: &[u64], expected: &str| {
        let bad = EtcdOptions { snapshot_count: Some(5), ..EtcdOptions::default() };
        let world = misplaced(3, 3, &[1, 2, 3]).with(|world| world.desired.options = bad.clone());
        let created =
            |world: World, serial: &u64| world.change(*serial, |member| member.options = bad.clone());
        changed.iter().fold(world, created).drained(2).exited(2, 3, 0, expected)
    };
    check([
        ("the first that was changed ends", edited(&[2], "flag provided but not defined"), "wait"),
        ("another one serves with that", edited(&[2, 3], "killed"), "Reserve 4"),
        ("it says that it has no room", edited(&[2], "no space left on device"), "Reserve 4"),
    ]);
}

#[test]
fn scaling_in_prefers_members_that_are_due_for_replacement() {
    check([
        ("not the youngest", misplaced(5, 3, &[2]), "Drain 2, Drain 5"),
        ("which go nowhere otherwise", without_replacement(misplaced(5, 3, &[2])), "Drain 5, Drain 4"),
    ]);
}

#[test]
fn a_reservation_with_outdated_storage_is_discarded() {
    let reserved = |wrong: bool| {
        misplaced(2, 3, &[]).with(|world| {
            let misplaced = wrong.then(|| REASON.to_owned());
            world.members.push(Member { created: ago(1), misplaced, ..reserved_member(3) });
            world.record.serial = 3;
        })
    };
    check([("right", reserved(false), "AddLearner 3"), ("wrong", reserved(true), "Discard 3")]);
}

#[test]
fn the_status_reports_pending_replacements_and_the_remedy() {
    let (reason, message) = applied(&misplaced(3, 3, &[2, 3]));
    assert_eq!(reason, "Replacing");
    assert!(
        message.starts_with("1 of 3 members have the desired storage; still to be replaced: "),
        "{message}"
    );
    assert!(message.contains(&format!("{}: {REASON}", name(2))), "{message}");
    let left = without_replacement(misplaced(3, 3, &[2, 3]));
    let (reason, message) = applied(&left);
    assert_eq!(reason, "NotApplied");
    for expected in [REASON, &name(3).0, "set spec.storage.resizePolicy to Replace"] {
        assert!(message.contains(expected), "{expected}: {message}");
    }
    let status = left.status();
    assert_eq!((status.updated_members, status.ready_members), (1, 3));
    assert!(!status.is("Ready") && status.is("Available"));
    assert_eq!(left.decide(), Decision::Settled);
    assert_eq!(applied(&misplaced(3, 3, &[])).0, "Applied");
}

#[test]
fn a_joining_member_gets_options_that_are_compatible_with_all_members() {
    let timed = |heartbeat: i64, election: i64| EtcdOptions {
        heartbeat_interval: Some(heartbeat),
        election_timeout: Some(election),
        ..EtcdOptions::default()
    };
    let reserved = |world: World| match world.decide().steps() {
        [Step::Reserve { config: template, .. }] => (**template).clone(),
        other => panic!("{other:?}"),
    };
    let grows = |desired: EtcdOptions| cluster(3, 5).with(|world| world.desired.options = desired.clone());
    assert_eq!(reserved(grows(timed(200, 2000))).options, timed(200, 2000));
    assert_eq!(
        reserved(grows(timed(500, 5000))).options,
        timed(100, 5000),
        "the others have etcd's defaults"
    );
    // Options that are for another version, or that keep etcd from starting, are left to the rolling update.
    let upgrade = grows(timed(200, 2000)).with(|world| world.desired.version = "3.7.3".parse().unwrap());
    let template = reserved(upgrade);
    assert_eq!((template.version, template.options.clone()), (version(), EtcdOptions::default()));
    let incompatible = grows(timed(200, 2000))
        .with(|world| world.desired.report(crate::ProblemKind::Unfit, ["no such flag".into()]));
    assert_eq!(reserved(incompatible).options, EtcdOptions::default());
}

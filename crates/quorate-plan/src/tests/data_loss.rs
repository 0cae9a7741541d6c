//! Crashes and data loss.

use super::builder::*;
use crate::{Admission, Member, MemberId, Process, Step, World};

#[test]
fn a_member_that_exited_is_restarted_with_its_data() {
    check([
        ("one", cluster(3, 3).dead(2), "Start 2"),
        ("two of three", cluster(3, 3).dead(2).dead(3).no_quorum(), "Start 2, Start 3"),
        ("all", cluster(3, 3).dead(1).dead(2).dead(3).no_quorum(), "Start 1, Start 2, Start 3"),
        ("the first time at once", cluster(3, 3).exited(2, 1, 0, ""), "Start 2"),
        ("the second after a second", cluster(3, 3).exited(2, 2, 0, ""), "wait"),
        ("the second after a second", cluster(3, 3).exited(2, 2, 1, ""), "Start 2"),
        ("the fifth after eight", cluster(3, 3).exited(2, 5, 7, ""), "wait"),
        ("the fifth after eight", cluster(3, 3).exited(2, 5, 8, ""), "Start 2"),
        (
            "a full disk is no lost data",
            cluster(3, 3).exited(2, 9, 100, "no space left on device"),
            "Start 2",
        ),
        ("before anything that is wanted", cluster(3, 5).dead(2), "Start 2"),
        ("before a replacement", cluster(5, 5).dead(2).dead(3).emptied(3), "Start 2"),
    ]);
}

#[test]
fn a_member_that_cannot_start_does_not_block_the_others() {
    // Execution stops at the first failed step, so the start that is likely to fail comes last.
    let blocked = |seconds| Process::Blocked { reason: "its port is taken".into(), at: ago(seconds) };
    let world = cluster(5, 5).dead(4).change(1, |member| member.process = blocked(5));
    check([
        ("blocked last", world.clone(), "Start 4, Start 1"),
        (
            "of several, the one tried longest ago",
            world.change(2, |member| member.process = blocked(9)),
            "Start 4, Start 2, Start 1",
        ),
        (
            "left alone for a while, so that others get their turn",
            cluster(5, 5).change(1, |member| member.process = blocked(3)).emptied(2),
            "Drain 2",
        ),
    ]);
}

#[test]
fn lost_data_is_replaced() {
    check([
        ("dead", cluster(3, 3).dead(3).emptied(3), "Remove 3"),
        ("dead, and it led", cluster(3, 3).dead(1).emptied(1), "Remove 1"),
        ("it runs", cluster(3, 3).emptied(3), "Drain 3"),
        ("it runs, and clients left", cluster(3, 3).emptied(3).drained(3), "Remove 3"),
        (
            "it runs, and clients are not sent to another",
            cluster(3, 3).emptied(3).change(2, closed),
            "Drain 3",
        ),
        ("it runs and leads", cluster(3, 3).emptied(1).drained(1), "MoveLeader 2"),
        ("damaged once: tried again", cluster(3, 3).exited(3, 1, 9, "").change(3, corrupt), "Start 3"),
        ("damaged twice", cluster(3, 3).exited(3, 2, 9, "").change(3, corrupt), "Remove 3"),
        ("only the log says so", cluster(3, 3).exited(3, 2, 9, "panic: wal: crc mismatch"), "Start 3"),
        ("nothing of it exists", cluster(3, 3).with(|w| drop(w.members.pop())), "Remove 3"),
        ("removed", cluster(3, 3).dead(3).emptied(3).unlisted(3), "Discard 3"),
        ("and another comes", cluster(2, 3), "Reserve 3"),
        ("dead before running", cluster(5, 5).emptied(2).dead(4).emptied(4), "Remove 4"),
        (
            "just started: its files may not be there yet",
            cluster(3, 3).emptied(3).change(3, |member| member.report = None),
            "wait",
        ),
        (
            "another does not answer",
            cluster(3, 3).emptied(3).change(2, |member| member.report = None),
            "wait",
        ),
    ]);
}

#[test]
fn data_loss_on_a_majority_needs_an_administrator() {
    let lost = "the data of 2 of 3 voters is lost";
    cluster(3, 3).emptied(2).emptied(3).waits_for(lost);
    cluster(3, 3).dead(2).emptied(2).dead(3).emptied(3).no_quorum().waits_for(lost);
    cluster(3, 3).dead(2).emptied(2).dead(3).emptied(3).waits_for(lost);
    cluster(3, 5).emptied(2).emptied(3).learner(4, true).waits_for(lost);
    let is_requested = |member: &mut Member| member.replace_requested = true;
    cluster(3, 3)
        .emptied(2)
        .emptied(3)
        .change(3, is_requested)
        .change(1, is_requested)
        .waits_for(lost);
}

#[test]
fn intact_members_are_started_even_after_a_majority_lost_its_data() {
    let world = cluster(3, 3).emptied(2).emptied(3).dead(1).led_by(2);
    assert_eq!(world.decision_summary(), "Start 1", "a third copy, while the others still serve");
    let world = cluster(3, 3).dead(2).emptied(2).dead(3).emptied(3).dead(1).no_quorum();
    assert_eq!(world.decision_summary(), "Start 1", "never the emptied ones");
}

#[test]
fn a_removed_member_is_not_counted_as_a_survivor() {
    let world = cluster(3, 3).dead(2).emptied(2).unlisted(3).no_quorum();
    world.waits_for("the data of 1 of 2 voters is lost");
}

#[test]
fn nothing_is_removed_or_wiped_without_a_confirmed_list() {
    for world in [
        cluster(3, 5).no_quorum(),
        cluster(5, 3).no_quorum(),
        cluster(3, 3).unlisted(3).no_quorum(),
        cluster(3, 3).dead(2).emptied(2).no_quorum(),
        cluster(3, 3).change(1, |member| member.replace_requested = true).no_quorum(),
        cluster(3, 3).learner(4, true).emptied(4).no_quorum(),
    ] {
        assert_eq!(world.decision_summary(), "wait", "{world:?}");
    }
}

#[test]
fn a_report_with_the_wrong_member_id_counts_as_unhealthy() {
    let other = |world: World| world.change(3, |member| member.report.as_mut().unwrap().id = MemberId(9));
    check([
        ("another member", other(cluster(3, 5)), "wait"),
        ("a shrink takes it first", other(cluster(5, 3)), "Drain 3, Drain 5"),
    ]);
}

#[test]
fn a_listed_member_is_matched_by_id_before_name_and_by_url_until_it_starts() {
    let admission = |member: &mut Member| {
        member.admission = Some(Admission { id: Some(MemberId(3)), ..member.admission.clone().unwrap() });
    };
    let renamed = cluster(3, 3)
        .change(3, admission)
        .with(|world| world.list()[2].name = "else".into());
    assert_eq!(renamed.decision_summary(), "settled");
}

#[test]
fn the_initial_corruption_check_runs_only_when_peers_respond() {
    let check = |world: &World, serial: u64| match world.decide().steps() {
        [Step::Start { name: started, check }] if *started == name(serial) => *check,
        other => panic!("no start: {other:?}"),
    };
    assert!(check(&cluster(3, 3).dead(2), 2), "two of three answer");
    let alone = cluster(3, 3)
        .dead(2)
        .change(1, |member| member.report = None)
        .change(3, |member| member.report = None);
    assert!(!check(&alone, 2), "nobody answers, and each would be waited for");
}

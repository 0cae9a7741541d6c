//! Which obstacles end the wait of a command.

use super::{builder::*, hosts::on_hosts};
use crate::{Contents, Trial, TrialError, World, changes::obstacles, status::rejections};

#[test]
fn only_an_obstacle_that_needs_an_administrator_is_a_rejection() {
    let unreadable =
        || cluster(3, 3).change(2, |member| member.data.contents = Contents::Unreadable("denied".into()));
    let moving = || cluster(3, 3).change(2, |member| member.replace_requested = true);
    let tried = |error: fn(String) -> TrialError| {
        on_hosts(moving(), "aaa").with(|world| {
            let (change, result) = (obstacles::replacement(world), Err(error("a full disk".into())));
            world.trials.finished.push(Trial { member: name(2), change, result });
        })
    };
    let unreachable = |world: &mut World| world.hosts[3].problem = Some("no response".into());
    for (case, world, expected) in [
        ("unreadable data alone", unreadable(), ""),
        ("and an update", unreadable().change(3, outdated), "Update"),
        (
            "and a restart",
            unreadable().change(3, |member| member.restart_requested = Some(ago(1))),
            "Restart",
        ),
        (
            "a setting",
            cluster(3, 3).with(|world| world.desired.report(crate::ProblemKind::Rejected, ["a CA".into()])),
            "Setting",
        ),
        ("no spare host", on_hosts(cluster(3, 5), "aaa"), "NewMember"),
        ("an unreachable spare host", on_hosts(cluster(3, 5), "aaaa").with(unreachable), ""),
        ("no node", moving().successor(Some("no node fits")), ""),
        ("a rejected successor", tried(TrialError::Rejected), "NewMember"),
        ("an inconclusive trial", tried(TrialError::Unknown), ""),
    ] {
        let found = rejections::all(&world, &world.decide(), ago(0));
        assert_eq!(String::from_iter(found.into_iter().map(|rejection| rejection.kind)), expected, "{case}");
    }
}

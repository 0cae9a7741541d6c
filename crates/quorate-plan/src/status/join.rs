//! The condition of a cluster that others formed.

use super::{JOINED, fact::Fact};
use crate::{
    join::{JoinPhase, JoinRequest},
    view::View,
};

pub(super) fn joined(view: &View<'_>) -> Option<Fact> {
    let world = view.world;
    let serving = view.healthy().filter(|seat| !seat.by_hand).count();
    let (reason, message) = match (world.record.join()?.phase, world.desired.join_request) {
        (JoinPhase::Joining, None) if serving >= world.wanted() => (
            "BothServe",
            "old and new members serve: move the clients and run `quorate join finish`, or go back by `quorate join abandon`",
        ),
        (JoinPhase::Joining, None) => ("Joining", "new members come in one by one"),
        (JoinPhase::Joining, Some(JoinRequest::Finish)) => ("Finishing", "the last new members come in"),
        (JoinPhase::Joining, Some(JoinRequest::Abandon)) if world.wanted() > 0 => {
            ("NoWayBack", "no old member is left that could go on alone: run `quorate join finish`")
        }
        (JoinPhase::Joining, Some(JoinRequest::Abandon)) => {
            ("Abandoning", "the new members leave one by one")
        }
        (JoinPhase::Retiring, _) => {
            ("Retiring", "the old members are removed one by one, and there is no way back")
        }
        (JoinPhase::Finished, _) => ("Finished", "no old member is left"),
        (JoinPhase::Abandoned, _) => ("Abandoned", "the old members go on alone"),
    };
    Some(Fact::new(JOINED, reason == "Finished", reason, message))
}

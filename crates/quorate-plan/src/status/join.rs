//! The `Joined` condition, which reports the progress of a migration.

use super::{JOINED, fact::Fact};
use crate::{
    join::{JoinPhase, JoinRequest},
    view::View,
};

pub(super) fn joined(view: &View<'_>) -> Option<Fact> {
    let world = view.world;
    let serving = view.healthy().filter(|seat| !seat.unmanaged).count();
    let (reason, message) = match (world.record.join()?.phase, world.desired.join_request) {
        (JoinPhase::Joining, None) if serving >= world.wanted() => (
            "BothServe",
            "source members and new members are serving; move the clients and run `quorate join finish`, or \
             roll back with `quorate join abandon`",
        ),
        (JoinPhase::Joining, None) => ("Joining", "adding the new members one at a time"),
        (JoinPhase::Joining, Some(JoinRequest::Finish)) => ("Finishing", "adding the remaining new members"),
        (JoinPhase::Joining, Some(JoinRequest::Abandon)) if world.wanted() > 0 => (
            "NoWayBack",
            "cannot abandon the migration because no source member is left; run `quorate join finish`",
        ),
        (JoinPhase::Joining, Some(JoinRequest::Abandon)) => {
            ("Abandoning", "removing the new members one at a time")
        }
        (JoinPhase::Retiring, _) => (
            "Retiring",
            "removing the source members one at a time; the migration can no longer be abandoned",
        ),
        (JoinPhase::Finished, _) => {
            ("Finished", "the migration is finished, and all source members are removed")
        }
        (JoinPhase::Abandoned, _) => {
            ("Abandoned", "the migration was abandoned, and the source members continue on their own")
        }
    };
    Some(Fact::new(JOINED, reason == "Finished", reason, message))
}

//! The `Joined` condition, which reports the progress of a migration.

use super::{ConditionType::Joined, Reason, fact::Fact};
use crate::{
    join::{JoinPhase, JoinRequest},
    view::View,
};

pub(super) fn joined(view: &View<'_>) -> Option<Fact> {
    let world = view.world;
    let serving = view.healthy().filter(|entry| !entry.unmanaged).count();

    let (reason, message) = match (world.record.join()?.phase, world.desired.join_request) {
        (JoinPhase::Joining, None) if serving >= world.desired_size() => (
            Reason::BothServe,
            "source members and new members are serving; move the clients and run `quorate join finish`, or \
             roll back with `quorate join abandon`",
        ),
        (JoinPhase::Joining, None) => (Reason::Joining, "adding the new members one at a time"),
        (JoinPhase::Joining, Some(JoinRequest::Finish)) => {
            (Reason::Finishing, "adding the remaining new members")
        }
        (JoinPhase::Joining, Some(JoinRequest::Abandon)) if world.desired_size() > 0 => (
            Reason::NoWayBack,
            "cannot abandon the migration because no source member is left; run `quorate join finish`",
        ),
        (JoinPhase::Joining, Some(JoinRequest::Abandon)) => {
            (Reason::Abandoning, "removing the new members one at a time")
        }
        (JoinPhase::Retiring, _) => (
            Reason::Retiring,
            "removing the source members one at a time; the migration can no longer be abandoned",
        ),
        (JoinPhase::Finished, _) => {
            (Reason::Finished, "the migration is finished, and all source members are removed")
        }
        (JoinPhase::Abandoned, _) => {
            (Reason::Abandoned, "the migration was abandoned, and the source members continue on their own")
        }
    };

    Some(Fact::new(Joined, reason == Reason::Finished, reason, message))
}

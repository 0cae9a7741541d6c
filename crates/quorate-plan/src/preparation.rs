//! Prepare, then stop: the changes that a platform tries before the planner takes a running voter down.
//!
//! The results enter the observation as [`Incarnation::unprepared`]. A voter whose trial has failed keeps serving.

use jiff::Timestamp;

use crate::{
    changes::{moves, reservation, template},
    view::view_of,
    world::{Incarnation, MemberTemplate, World},
};

/// What follows when a voter has been taken down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The member starts again on its data, with this template.
    Restart(MemberTemplate),
    /// A new member with this template takes the place of the member, and receives a copy of the data.
    Replace(MemberTemplate),
}

impl Change {
    /// Records why this change of `member` would fail.
    pub fn refuse(&self, member: &mut Incarnation, cause: String) {
        match self {
            Self::Restart(_) => member.unprepared.restart = Some(cause),
            Self::Replace(_) => member.unprepared.replacement = Some(cause),
        }
    }
}

/// Returns the pending changes of running voters.
pub fn due(world: &World, now: Timestamp) -> Vec<(&Incarnation, Change)> {
    let Some(view) = view_of(world, now) else { return Vec::new() };
    // The replacement of lost data comes before every such change, and must not wait for a slow trial.
    let repairs = view.voters.iter().any(|entry| entry.data_loss_evidence().is_some());
    if world.desired.paused || repairs {
        return Vec::new();
    }
    let ends_watches = world.auth.as_ref().is_some_and(|store| store.revocations().next().is_some());
    let restart = |member: &Incarnation| {
        let ends_transfer = world.is_full() && world.findings.postponed(&member.name).is_some();
        let restarts = member.restart_due(now) || ends_watches || ends_transfer;
        template::next(world, member).or_else(|| restarts.then(|| member.template())).map(Change::Restart)
    };
    let running = (view.voters.iter().filter_map(|entry| entry.incarnation))
        .filter(|member| member.running() && world.silence(member).is_none());
    let replacement = moves::removed_first(&view)
        .map(|member| (member, Change::Replace(reservation::member_template(world, None))));
    running.filter_map(|member| Some((member, restart(member)?))).chain(replacement).collect()
}

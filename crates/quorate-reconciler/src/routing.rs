//! Decides which members clients are routed to.

use jiff::Timestamp;
use quorate_plan::{
    Draining, MemberName, Step, World, links, lockout,
    status::{self, ClusterStatus, Role},
};

use super::{Outcome, Platform, Reconciler};

/// Adds the drains that have just begun to the observation, so that this pass already withdraws their members. The next
/// pass may take longer than the drain. Returns whether there are any.
pub(super) fn add_drains(world: &mut World, outcomes: &[Outcome], now: Timestamp) -> bool {
    let mut has_drained = false;
    for member in &mut world.members {
        let drain = Step::Drain { name: member.name.clone() };
        if outcomes.iter().any(|outcome| outcome.step == drain && outcome.error.is_none()) {
            member.draining = Some(Draining { since: now, propagated_at: None });
            has_drained = true;
        }
    }
    has_drained
}

impl<P: Platform> Reconciler<P> {
    /// Counts the time for clients to move from when they could learn of the drain.
    pub(super) fn delay_drains(&self, world: &mut World) {
        // A clock that was set back must not extend the wait.
        let Some(published) = self.drain_published.filter(|at| *at <= Timestamp::now()) else {
            return;
        };

        let drains = world.members.iter_mut().filter_map(|member| member.draining.as_mut());
        for spread in drains.filter_map(|drain| drain.propagated_at.as_mut()) {
            *spread = published.max(*spread);
        }
    }

    /// Routes clients to the members that are in service, and away from the others. `status` describes `world`.
    pub(super) async fn route(&mut self, world: &World, status: &ClusterStatus) -> Result<(), P::Error> {
        self.awaits_authentication = lockout::withholds_clients(world);
        let Some(mut open) = status::in_service(world) else {
            return self.keep_routing(status).await;
        };

        let names = world.members.iter().map(|member| member.name.clone());
        // Only observed members are closed. The next reconcile pass handles any member added since.
        let closed: Vec<_> = names.filter(|name| !open.contains(name)).collect();
        let withheld = links::withheld(world, Timestamp::now());
        open.retain(|name| !withheld.contains(name));

        let open: &[MemberName] = if self.awaits_authentication { &[] } else { &open };
        self.platform.serve(open, &closed).await
    }

    /// Keeps the voters in `status` in service while no member list is confirmed.
    pub(super) async fn keep_routing(&self, status: &ClusterStatus) -> Result<(), P::Error> {
        if status.cluster_id.is_none() || self.awaits_authentication {
            return Ok(());
        }

        let voters: Vec<_> = status
            .members
            .iter()
            .filter(|member| matches!(member.role(), Some(Role::Leader | Role::Voter)))
            .map(|member| MemberName(member.name.clone()))
            .collect();
        self.platform.keep_serving(&voters).await
    }
}

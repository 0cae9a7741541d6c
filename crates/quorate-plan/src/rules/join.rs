//! Finishes or abandons a migration. New members are added by the ordinary scale-out rules.

use jiff::Timestamp;

use crate::{
    auth::{ADMIN, AuthChange},
    changes::{
        departure::{self, Purpose},
        surplus::surplus,
    },
    decision::{Decision, Operation, OperationKind, WaitingOn},
    join::{Join, JoinPhase, JoinRequest},
    step::Step,
    view::{ListedMember, View},
    world::{World, waited},
};

/// Prevents bootstrapping a new cluster when the spec asks for a migration.
pub(crate) fn wait_to_begin(world: &World, _: Timestamp) -> Option<Decision> {
    if !world.desired.joins {
        return None;
    }

    let causes = Vec::from_iter(world.desired.not_applied());
    let reason = format!("the migration has not started: {}", causes.join("; "));
    Some(Decision::Wait {
        on: WaitingOn::Administrator,
        operation: None,
        reason,
        requeue_after: world.policy.resync_interval,
    })
}

/// Takes no further action once a migration has been abandoned.
pub(crate) fn abandoned(world: &World, _: Timestamp) -> Option<Decision> {
    let join = world.record.join()?;
    if !world.is_abandoned() {
        return None;
    }

    let mut reason =
        "the migration was abandoned: the source members continue on their own, and the remaining Quorate \
         resources can be deleted"
            .to_owned();
    if join.made_admin {
        // The operator may have exited after recording the phase and before deleting the user.
        reason += &format!("; also delete the etcd user {ADMIN} if `etcdctl user list` still shows it");
    }

    Some(Decision::Wait {
        on: WaitingOn::Administrator,
        operation: None,
        reason,
        requeue_after: world.policy.max_resync_interval,
    })
}

/// Removes Quorate's members, and then the key and the user that it created in the source cluster.
pub(crate) fn abandon(view: &View<'_>) -> Option<Decision> {
    let join = view.world.record.open_join()?;
    if view.world.desired_size() != 0 {
        return None;
    }

    if let Some(entry) = surplus(view).first() {
        let reason = format!("removing {} to abandon the migration", entry.label());
        return Some(departure::decide(view, entry, Purpose::ScaleIn, &reason));
    }

    let mut steps = vec![Step::ReleaseClaim, record(view, join, JoinPhase::Abandoned)];
    // Delete the user last, because the operator needs it for every request.
    if join.made_admin {
        steps.push(Step::Auth(AuthChange::UserDelete(ADMIN.into())));
    }

    let reason = "abandoning the migration: the source members continue on their own";
    Some(Decision::act(operation(), steps, reason))
}

/// Waits instead of adding a member while a source member is unhealthy.
pub(crate) fn wait_for_old(view: &View<'_>) -> Option<Decision> {
    let is_migrating = view.world.record.open_join().is_some();
    if !is_migrating || view.managed_voters().count() >= view.world.desired_size() {
        return None;
    }

    let entry = view.unmanaged().find(|entry| !entry.is_healthy(view.world))?;
    let name = entry.label();
    let id = entry.listed.id;
    Some(Decision::wait(
        WaitingOn::Member,
        operation(),
        format!(
            "waiting for source member {name} to become healthy; start it, or remove it with `etcdctl \
             member remove {id}`"
        ),
    ))
}

/// Removes the source members, unhealthy members first and the leader last.
pub(crate) fn retire(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    let join = world.record.open_join()?;

    if join.phase == JoinPhase::Joining {
        if world.desired.join_request != Some(JoinRequest::Finish) {
            return None;
        }

        let steps = vec![record(view, join, JoinPhase::Retiring)];
        let reason = "all new members are healthy; starting to remove the source members";
        return Some(Decision::act(operation(), steps, reason));
    }

    let leader = view.leader();
    let next = view
        .unmanaged()
        .min_by_key(|entry| (entry.is_healthy(world), leader == Some(entry.listed.id)));
    let Some(entry) = next else {
        let steps = vec![Step::ReleaseClaim, record(view, join, JoinPhase::Finished)];
        let reason = "finishing the migration: all source members are removed";
        return Some(Decision::act(operation(), steps, reason));
    };

    if waited(join.since, view.now) < world.policy.settle_delay {
        let reason = "waiting for clients to leave the source members";
        return Some(Decision::wait(WaitingOn::Clients, operation(), reason));
    }

    Some(remove_source_member(view, entry))
}

fn remove_source_member(view: &View<'_>, entry: &ListedMember<'_>) -> Decision {
    let reason = format!("removing source member {}", entry.label());

    if let Err(refusal) = view.may_lose(entry) {
        let reason = format!("{reason}; waiting to protect quorum: {refusal}");
        return Decision::wait(WaitingOn::Quorum, operation(), reason);
    }
    if let Some(wait) = departure::yield_to_comparison(view, entry, operation(), &reason) {
        return wait;
    }
    if view.leader() == Some(entry.listed.id) {
        return departure::transfer_leadership(view, entry, Purpose::ScaleIn, &reason);
    }

    let retire = Step::Retire { id: entry.listed.id, name: entry.label() };
    Decision::act(operation(), vec![retire], reason)
}

fn record(view: &View<'_>, join: &Join, phase: JoinPhase) -> Step {
    Step::RecordJoin(Box::new(Join { phase, since: view.now, ..join.clone() }))
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Join)
}

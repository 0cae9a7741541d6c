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
    view::View,
    world::{World, waited},
};

/// Prevents bootstrapping a new cluster when the spec asks for a migration.
pub fn wait_to_begin(world: &World, _: Timestamp) -> Option<Decision> {
    let reason = || format!("the migration has not started: {}", world.desired.not_applied.join("; "));
    world.desired.joins.then(|| Decision::Wait {
        on: WaitingOn::Administrator,
        operation: None,
        reason: reason(),
        again: world.policy.rest,
    })
}

/// Takes no further action once a migration has been abandoned.
pub fn abandoned(world: &World, _: Timestamp) -> Option<Decision> {
    let join = world.record.join().filter(|_| world.is_abandoned())?;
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
        again: world.policy.longest_rest,
    })
}

/// Removes Quorate's members, and then the key and the user that it created in the source cluster.
pub fn abandon(view: &View<'_>) -> Option<Decision> {
    let join = view.world.record.open_join().filter(|_| view.world.desired_size() == 0)?;
    if let Some(entry) = surplus(view).first() {
        let reason = format!("removing {} to abandon the migration", entry.label());
        return Some(departure::decide(view, entry, Purpose::ScaleIn, &reason));
    }
    let mut steps = vec![Step::ReleaseClaim, record(view, join, JoinPhase::Abandoned)];
    // Delete the user last, because the operator needs it for every request.
    steps.extend(join.made_admin.then(|| Step::Auth(AuthChange::UserDelete(ADMIN.into()))));
    Some(Decision::act(
        operation(),
        steps,
        "abandoning the migration: the source members continue on their own",
    ))
}

/// Waits instead of adding a member while a source member is unhealthy.
pub fn wait_for_old(view: &View<'_>) -> Option<Decision> {
    view.world
        .record
        .open_join()
        .filter(|_| view.managed_voters().count() < view.world.desired_size())?;
    let entry = view.unmanaged().find(|entry| !entry.healthy(view.world))?;
    let (name, id) = (entry.label(), entry.listed.id);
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
pub fn retire(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    let join = world.record.open_join()?;
    let act = |steps, reason: &str| Decision::act(operation(), steps, reason);
    if join.phase == JoinPhase::Joining {
        let begin = || {
            act(
                vec![record(view, join, JoinPhase::Retiring)],
                "all new members are healthy; starting to remove the source members",
            )
        };
        return (world.desired.join_request == Some(JoinRequest::Finish)).then(begin);
    }
    let leader = view.leader();
    let Some(entry) = view
        .unmanaged()
        .min_by_key(|entry| (entry.healthy(world), leader == Some(entry.listed.id)))
    else {
        return Some(act(
            vec![Step::ReleaseClaim, record(view, join, JoinPhase::Finished)],
            "finishing the migration: all source members are removed",
        ));
    };
    let reason = format!("removing source member {}", entry.label());
    Some(if waited(join.since, view.now) < world.policy.settle {
        Decision::wait(WaitingOn::Clients, operation(), "waiting for clients to leave the source members")
    } else if let Err(refusal) = view.may_lose(entry) {
        Decision::wait(
            WaitingOn::Quorum,
            operation(),
            format!("{reason}; waiting to protect quorum: {refusal}"),
        )
    } else if let Some(wait) = departure::yield_to_comparison(view, entry, operation(), &reason) {
        wait
    } else if leader == Some(entry.listed.id) {
        departure::transfer_leadership(view, entry, Purpose::ScaleIn, &reason)
    } else {
        act(vec![Step::Retire { id: entry.listed.id, name: entry.label() }], &reason)
    })
}

fn record(view: &View<'_>, join: &Join, phase: JoinPhase) -> Step {
    Step::RecordJoin(Box::new(Join { phase, since: view.now, ..join.clone() }))
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Join)
}

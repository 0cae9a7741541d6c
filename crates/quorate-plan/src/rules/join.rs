//! The two ends of a join. Members come in by the rules that any cluster grows by.

use jiff::Timestamp;

use crate::{
    auth::{ADMIN, AuthChange},
    changes::{
        departure::{self, Purpose},
        surplus::surplus,
    },
    decision::{Decision, Operation, OperationKind},
    join::{Join, JoinPhase, JoinRequest},
    step::Step,
    view::View,
    world::{World, waited},
};

/// Forms no cluster in place of one that is to be joined.
pub fn wait_to_begin(world: &World, _: Timestamp) -> Option<Decision> {
    let reason = || format!("the join has not begun: {}", world.desired.not_applied.join("; "));
    world.desired.joins.then(|| Decision::Wait {
        operation: None,
        reason: reason(),
        again: world.policy.rest,
    })
}

/// Leaves the old members alone for good.
pub fn rest(world: &World, _: Timestamp) -> Option<Decision> {
    let join = world.record.join().filter(|_| world.is_abandoned())?;
    let mut reason =
        "the join is abandoned: the old members go on alone, and what is left here can be deleted".to_owned();
    if join.made_admin {
        // The operator may have ended between the record and its last step.
        reason += &format!("; so can their user {ADMIN}, if `etcdctl user list` still has it");
    }
    Some(Decision::Wait { operation: None, reason, again: world.policy.longest_rest })
}

/// Takes Quorate's members out, and then what it wrote into the cluster.
pub fn abandon(view: &View<'_>) -> Option<Decision> {
    let join = view.world.record.open_join().filter(|_| view.world.wanted() == 0)?;
    if let Some(seat) = surplus(view).first() {
        let why = format!("{} goes, since the join is abandoned", seat.label());
        return Some(departure::decide(view, seat, Purpose::ScaleIn, &why));
    }
    let mut steps = vec![Step::ReleaseClaim, record(view, join, JoinPhase::Abandoned)];
    // Last, since the operator can ask nothing without it.
    steps.extend(join.made_admin.then(|| Step::Auth(AuthChange::UserDelete(ADMIN.into()))));
    Some(Decision::act(operation(), steps, "the old members go on alone"))
}

/// Adds nobody while an old member is away.
pub fn wait_for_old(view: &View<'_>) -> Option<Decision> {
    view.world.record.open_join().filter(|_| view.own_voters().count() < view.world.wanted())?;
    let seat = view.by_hand().find(|seat| !seat.healthy(view.world))?;
    let (name, id) = (seat.label(), seat.listed.id);
    Some(Decision::wait(
        operation(),
        format!("waiting for the old member {name}: start it, or `etcdctl member remove {id}`"),
    ))
}

/// Removes the old members: those that do not serve first, the leader last.
pub fn retire(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    let join = world.record.open_join()?;
    let act = |steps, reason: &str| Decision::act(operation(), steps, reason);
    if join.phase == JoinPhase::Joining {
        let begin = || {
            act(
                vec![record(view, join, JoinPhase::Retiring)],
                "all new members serve, so the old ones are retired",
            )
        };
        return (world.desired.join_request == Some(JoinRequest::Finish)).then(begin);
    }
    let leader = view.leader();
    let Some(seat) = view.by_hand().min_by_key(|seat| (seat.healthy(world), leader == Some(seat.listed.id)))
    else {
        return Some(act(
            vec![Step::ReleaseClaim, record(view, join, JoinPhase::Finished)],
            "no old member is left",
        ));
    };
    let why = format!("the old member {} is retired", seat.label());
    Some(if waited(join.since, view.now) < world.policy.settle {
        Decision::wait(operation(), "clients are leaving the old members")
    } else if let Err(refusal) = view.may_lose(seat) {
        Decision::wait(operation(), format!("{why}, but it stays for now: {refusal}"))
    } else if leader == Some(seat.listed.id) {
        departure::hand_over(view, seat, Purpose::ScaleIn, &why)
    } else {
        act(vec![Step::Retire { id: seat.listed.id, name: seat.label() }], &why)
    })
}

fn record(view: &View<'_>, join: &Join, phase: JoinPhase) -> Step {
    Step::RecordJoin(Box::new(Join { phase, since: view.now, ..join.clone() }))
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Join)
}

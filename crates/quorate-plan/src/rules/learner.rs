//! A member that joins: added as a learner, promoted once it keeps up, given up if it does not.

use std::time::Duration;

use crate::{
    changes::{admission::admission_due, start},
    decision::{Decision, Operation, OperationKind},
    step::Step,
    view::{Seat, View},
    world::{Incarnation, Report, elapsed},
};

/// How much of the data a learner gets in a second at the least, in bytes, over a slow network and onto a slow disk.
const PACE: u64 = 5_000_000;

/// Finishes or gives up the learner there is. There is at most one: etcd allows no more.
pub fn decide(view: &View<'_>) -> Option<Decision> {
    let seat = view.learners.iter().find(|seat| !seat.by_hand)?;
    let Some(one) = seat.incarnation else {
        return Some(give_up(
            seat,
            None,
            format!("{} is in the member list and nothing exists for it", seat.label()),
        ));
    };
    if let Some(fault) = one.data_fault() {
        return Some(give_up(seat, Some(one), format!("{} never became a voter: {fault}", one.name)));
    }
    let host_leaves = view.world.hosts.iter().any(|host| host.leaving && host.name == one.node);
    if view.own_voters().count() >= view.world.wanted() || host_leaves {
        return Some(give_up(seat, Some(one), format!("{} is not wanted any more", one.name)));
    }
    // First, since on Kubernetes its time counts from this word.
    if let Some(admission) = admission_due(view, seat, one) {
        let steps = vec![Step::Admit { name: one.name.clone(), admission }];
        return Some(act(one, steps, format!("etcd added {} as a learner", one.name)));
    }
    let limit = limit(view);
    if elapsed(one.created, view.now) >= limit {
        let seconds = limit.as_secs();
        return Some(give_up(
            seat,
            Some(one),
            format!("{} did not catch up within {seconds} s; trying another", one.name),
        ));
    }
    Some(promote(view, seat, one))
}

/// How long a learner may take: the longer the more data it has to get.
fn limit(view: &View<'_>) -> Duration {
    let sizes = view.voters.iter().filter_map(Seat::report).map(|r| r.db_size);
    let bytes = sizes.max().and_then(|size| u64::try_from(size).ok()).unwrap_or_default();
    view.world.policy.learner + Duration::from_secs(bytes / PACE)
}

/// etcd alone would promote a learner that is stopped, so it is asked itself: did it answer just now, how far is it?
fn promote(view: &View<'_>, seat: &Seat<'_>, one: &Incarnation) -> Decision {
    // A voter whose folder was emptied still knows how far the log is, and may be the only one that answered in time.
    let serving = view.voters.iter().filter(|voter| voter.serving(view.world));
    let newest = serving.filter_map(Seat::report).map(|r| r.raft_index).max();
    match (&one.report, newest) {
        (Some(Report { applied_index, id, .. }), Some(newest))
            if *id == seat.listed.id && one.data.present =>
        {
            // A learner gets entries over the connections that it makes itself, and snapshots only over those of the leader.
            if let Some(old) =
                view.voters.iter().find(|voter| voter.old.is_some_and(|old| old.misses_learner))
            {
                let (old, url) = (old.label(), seat.listed.peer_urls.join(", "));
                return wait(
                    one,
                    format!(
                        "waiting for the old member {old} to reach {url}: that name and port have to be open to it"
                    ),
                );
            }
            let behind = newest.saturating_sub(*applied_index);
            if behind <= view.world.policy.catch_up {
                let steps = vec![Step::Promote { name: one.name.clone(), id: *id }];
                return act(one, steps, format!("{} has caught up", one.name));
            }
            wait(one, format!("waiting for {} to catch up: {behind} of {newest} entries behind", one.name))
        }
        (_, None) => wait(one, format!("{} cannot be promoted while no voter serves", one.name)),
        _ => {
            let why = start::obstacle(one).or_else(|| {
                view.world
                    .record
                    .open_join()
                    .map(|_| format!("the leader sends it the data at {}", one.peer_url))
            });
            let why = why.map(|why| format!(": {why}")).unwrap_or_default();
            wait(one, format!("waiting for {} to answer{why}", one.name))
        }
    }
}

fn operation(one: &Incarnation) -> Operation {
    Operation { kind: OperationKind::ScaleOut, member: Some(one.name.clone()), since: Some(one.created) }
}

fn act(one: &Incarnation, steps: Vec<Step>, reason: String) -> Decision {
    Decision::act(operation(one), steps, reason)
}

fn wait(one: &Incarnation, reason: String) -> Decision {
    Decision::wait(operation(one), reason)
}

/// A learner has no vote, so removing it never needs the gate.
fn give_up(seat: &Seat<'_>, one: Option<&Incarnation>, reason: String) -> Decision {
    let operation = Operation {
        kind: OperationKind::ScaleIn,
        member: one.map(|one| one.name.clone()),
        since: one.map(|one| one.created),
    };
    let remove = Step::Remove { id: seat.listed.id, name: seat.listed.name.clone() };
    Decision::act(operation, vec![remove], reason)
}

//! Why there is no quorum, and what a person can do.

use jiff::Timestamp;

use crate::{
    changes::{recipe, recreate, start},
    decision::Decision,
    quorum::quorum,
    view::{Seat, View},
    world::{Incarnation, Listed, Membership, Process, World},
};

/// Says why no quorum confirms the member list.
pub fn wait_for_quorum(world: &World, _: Timestamp) -> Option<Decision> {
    let Membership::Unknown { why, hearsay } = &world.membership else { return None };
    Some(Decision::wait(None, explain(world, why, hearsay)))
}

/// Nothing is removed while the data of a majority is gone, even if their processes still serve.
pub fn wait_after_data_loss(view: &View<'_>) -> Option<Decision> {
    majority_data_lost(view).map(|reason| Decision::wait(None, reason))
}

/// How bad it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// The data of so many voters is gone that the rest is no quorum. Only a person can say what to do.
    DataLost,
    /// Too few voters run. They are started again by themselves.
    Down,
    /// Enough voters run; they elect a leader or cannot reach each other.
    NoLeader,
}

/// What is known about the voters without a quorum's word.
pub struct Voters<'a> {
    /// How many there are, by what a member says, or by the members that exist.
    pub count: usize,
    /// Those whose data is gone, with the reason.
    pub lost: Vec<(&'a Incarnation, String)>,
    /// How many run on intact data.
    pub running: usize,
    intact: Vec<&'a Incarnation>,
}

pub fn voters<'a>(world: &'a World, hearsay: &[Listed]) -> Voters<'a> {
    // A member that was removed and still exists is no voter: counting it would hide that the rest is no quorum.
    let voting = |one: &&Incarnation| {
        let heard = hearsay.iter().find(|listed| listed.name == one.name.0 || one.is_at(&listed.peer_urls));
        // A place that is only reserved is none either; one with data is a member, even if its admission can't be read.
        (one.admission.is_some() || one.data.present)
            && heard.map_or(hearsay.is_empty(), |listed| !listed.learner)
    };
    let here: Vec<_> = world.incarnations.iter().filter(voting).collect();
    let heard = hearsay.iter().filter(|listed| !listed.learner).count();
    let lost: Vec<_> = here.iter().filter_map(|one| one.data_fault().map(|fault| (*one, fault))).collect();
    let intact: Vec<_> = here.iter().filter(|one| one.data_fault().is_none()).copied().collect();
    Voters {
        count: if heard > 0 { heard } else { here.len() },
        lost,
        running: intact.iter().filter(|one| one.running()).count(),
        intact,
    }
}

pub fn kind(voters: &Voters<'_>) -> Outage {
    let needed = quorum(voters.count);
    if voters.intact.len() < needed {
        Outage::DataLost
    } else if voters.running < needed {
        Outage::Down
    } else {
        Outage::NoLeader
    }
}

/// What happened and what to do, for a status or a terminal.
pub fn explain(world: &World, why: &str, hearsay: &[Listed]) -> String {
    if let Some(join) = world.record.open_join() {
        let old = join.endpoints.join(", ");
        return format!(
            "no quorum answers here, and the old members ({old}) may serve their clients all the same: {why}"
        );
    }
    let voters = voters(world, hearsay);
    let needed = quorum(voters.count);
    match kind(&voters) {
        Outage::DataLost => data_lost(&voters),
        Outage::Down => {
            let down: Vec<_> = voters
                .intact
                .iter()
                .filter(|one| !matches!(one.process, Process::Running { .. }))
                .filter_map(|one| start::obstacle(one))
                .collect();
            let held = voters.intact.iter().filter(|one| {
                !one.running() && recreate::loses_data(one) && recipe::difference(world, one).is_some()
            });
            let held: Vec<_> = held.map(|one| one.name.0.as_str()).collect();
            let held = match held.is_empty() {
                true => String::new(),
                false => format!(
                    "; {} would lose the data with the Pod, so the change of the spec does not reach it before a quorum \
                     serves: mend what keeps the Pod that is there from running",
                    held.join(", ")
                ),
            };
            format!(
                "{} of {} voters run, and a quorum is {needed}; the others are started again on their data: {}{held}",
                voters.running,
                voters.count,
                down.join("; ")
            )
        }
        Outage::NoLeader => format!(
            "{} of {} voters run, but none confirms the member list yet: {why}",
            voters.running, voters.count
        ),
    }
}

/// The message for the one case that Quorate leaves to a person.
fn data_lost(voters: &Voters<'_>) -> String {
    let lost: Vec<_> = voters.lost.iter().map(|(one, fault)| format!("{} ({fault})", one.name)).collect();
    let kept: Vec<_> = voters.intact.iter().map(|one| one.name.0.as_str()).collect();
    let rest = match kept.is_empty() {
        true => String::new(),
        false => format!(
            "; or let the cluster go on with what {} still has: `quorate recover`, on Kubernetes with -n NAMESPACE",
            kept.join(", ")
        ),
    };
    format!(
        "{}. If the very folders that were lost turn up, put them back and the members start by themselves (an older copy \
         would lose acknowledged writes){rest}",
        gone(&lost, voters.count)
    )
}

fn gone(lost: &[String], voters: usize) -> String {
    format!(
        "the data of {} of {voters} voters is gone: {}; a quorum is {}, so nothing is removed or wiped",
        lost.len(),
        lost.join(", "),
        quorum(voters)
    )
}

/// The same message while the processes of the lost members still run and the cluster serves: it would end with them.
pub fn majority_data_lost(view: &View<'_>) -> Option<String> {
    if !view.majority_data_lost() {
        return None;
    }
    let fault = |seat: &Seat<'_>| Some(format!("{} ({})", seat.label(), seat.data_fault()?));
    let lost: Vec<_> = view.voters.iter().filter_map(fault).collect();
    Some(format!(
        "{}. The cluster serves only as long as their processes run: take a copy now with `etcdctl snapshot save`, and do \
         not stop them before",
        gone(&lost, view.voters.len())
    ))
}

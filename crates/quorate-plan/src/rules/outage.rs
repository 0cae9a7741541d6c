//! Diagnoses quorum loss and explains how to recover.

use jiff::Timestamp;

pub use crate::voters::{Voters, voters};
use crate::{
    changes::{recipe, recreate, start},
    decision::Decision,
    quorum::quorum,
    restore,
    view::{Seat, View},
    world::{Incarnation, Listed, Membership, Process, World},
};

/// Waits for quorum, with a reason that explains the outage.
pub fn wait_for_quorum(world: &World, _: Timestamp) -> Option<Decision> {
    let Membership::Unknown { why, hearsay } = &world.membership else { return None };
    Some(Decision::wait(None, explain(world, why, hearsay)))
}

/// Blocks all removals while a majority of the voters has lost its data, even if their processes are still
/// serving.
pub fn wait_after_data_loss(view: &View<'_>) -> Option<Decision> {
    majority_data_lost(view).map(|reason| Decision::wait(None, reason))
}

/// The kind of quorum loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// Too few voters have their data to form a quorum. An administrator must intervene.
    DataLost,
    /// Too few voters are running. They are restarted automatically.
    Down,
    /// Enough voters are running, but they are electing a leader or cannot reach each other.
    NoLeader,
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

/// Describes the outage and what to do about it, for the status and the CLI.
pub fn explain(world: &World, why: &str, hearsay: &[Listed]) -> String {
    if let Some(join) = world.record.open_join() {
        let old = join.endpoints.join(", ");
        return format!(
            "cannot reach a quorum, although the source members ({old}) may still be serving their clients: \
             {why}"
        );
    }
    let voters = voters(world, hearsay);
    let needed = quorum(voters.count);
    // A restore that was canceled after it removed members may have left only its own new member.
    let is_new = |member: &Incarnation| {
        member
            .report
            .as_ref()
            .map_or(!member.data.present, |report| Some(report.cluster_id) != world.record.cluster_id)
    };
    let needs_data = kind(&voters) == Outage::DataLost || world.incarnations.iter().any(is_new);
    let way_back = if needs_data { restore::way_back(world) } else { String::new() };
    let outage = match kind(&voters) {
        Outage::DataLost => data_lost(&voters),
        Outage::Down => {
            let down: Vec<_> = voters
                .intact
                .iter()
                .filter(|member| !matches!(member.process, Process::Running { .. }))
                .filter_map(|member| start::obstacle(member))
                .collect();
            let held = voters.intact.iter().filter(|member| {
                !member.running()
                    && recreate::loses_data(member)
                    && recipe::difference(world, member).is_some()
            });
            let held: Vec<_> = held.map(|member| member.name.0.as_str()).collect();
            let held = match held.is_empty() {
                true => String::new(),
                false => format!(
                    "; the spec change is not applied to {} until quorum is restored, because recreating \
                     the Pod would lose its data: fix what keeps the existing Pod from running",
                    held.join(", ")
                ),
            };
            format!(
                "quorum lost: {} of {} voters are running and {needed} are needed; restarting the others \
                 with their existing data: {}{held}",
                voters.running,
                voters.count,
                down.join("; ")
            )
        }
        Outage::NoLeader => format!(
            "{} of {} voters are running, but none can confirm the member list yet: {why}",
            voters.running, voters.count
        ),
    };
    outage + &way_back
}

/// Returns the message for the loss of a majority's data, which Quorate never recovers from automatically.
fn data_lost(voters: &Voters<'_>) -> String {
    let lost: Vec<_> =
        voters.lost.iter().map(|(member, fault)| format!("{} ({fault})", member.name)).collect();
    let kept: Vec<_> = voters.intact.iter().map(|member| member.name.0.as_str()).collect();
    let rest = match kept.is_empty() {
        true => String::new(),
        false => format!(
            ". Otherwise, run `quorate recover` (on Kubernetes, with -n NAMESPACE) to continue with the \
             data of {}",
            kept.join(", ")
        ),
    };
    format!(
        "{}. If you can get the original data directories back, put them in place and the members restart \
         automatically (do not use an older copy, which would lose acknowledged writes){rest}",
        gone(&lost, voters.count)
    )
}

fn gone(lost: &[String], voters: usize) -> String {
    format!(
        "the data of {} of {voters} voters is lost: {}; quorum needs {} voters, so no member is removed or \
         wiped",
        lost.len(),
        lost.join(", "),
        quorum(voters)
    )
}

/// Returns the message for the loss of a majority's data while the affected processes are still running. The
/// cluster fails as soon as they exit.
pub fn majority_data_lost(view: &View<'_>) -> Option<String> {
    if !view.majority_data_lost() {
        return None;
    }
    let fault = |seat: &Seat<'_>| Some(format!("{} ({})", seat.label(), seat.data_fault()?));
    let lost: Vec<_> = view.voters.iter().filter_map(fault).collect();
    Some(format!(
        "{}. The cluster is available only while their processes keep running: do not stop them, and take a \
         snapshot immediately with `etcdctl snapshot save`",
        gone(&lost, view.voters.len())
    ))
}

//! Routes clients back to a drained member that no longer has to go down.

use crate::{
    changes::{start, surplus::surplus},
    decision::{Decision, Operation, OperationKind},
    name::MemberName,
    step::Step,
    view::View,
    world::Member,
};

/// Undrains a member that has restarted or is no longer due to go down. This happens once the member is
/// healthy, so that the delay before taking down the next member counts from then.
pub(crate) fn decide(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let leaving = decision
        .operation()
        .map(|operation| leaving_members(view, operation))
        .unwrap_or_default();
    let is_waiting = decision.waiting_on().is_some();
    let member = view
        .healthy()
        .filter_map(|entry| entry.member)
        .filter(|member| member.draining.is_some())
        .find(|member| {
            !leaving.contains(&&member.name) || (is_waiting && is_needed_by_clients(view, member))
        })?;

    // In these states, no change is made other than starting members.
    if view.world.desired.paused || view.majority_data_lost() {
        return None;
    }

    let kind = match view.world.findings.defragmented.get(&member.name) {
        Some((at, _)) if Some(*at) >= member.draining_since() => OperationKind::Defragment,
        _ => start::return_kind(view.world, member),
    };
    Some(Decision::act(
        Operation::on_draining(kind, Some(member)),
        vec![Step::Undrain { name: member.name.clone() }],
        format!("routing clients to {} again", member.name),
    ))
}

/// Returns whether only the drain of `member` keeps clients from a cluster whose other healthy voters are all closed.
fn is_needed_by_clients(view: &View<'_>, member: &Member) -> bool {
    let others: Vec<_> = view.healthy().filter(|entry| !entry.is(&member.name)).collect();
    let are_all_closed = others
        .iter()
        .all(|entry| entry.member.is_some_and(|other| other.closed.is_some()));

    member.closed.is_none() && !others.is_empty() && are_all_closed
}

/// Returns the members that `operation` keeps drained.
fn leaving_members<'a>(view: &View<'a>, operation: &'a Operation) -> Vec<&'a MemberName> {
    match operation.kind {
        OperationKind::ScaleIn => {
            let surplus = surplus(view).into_iter().filter_map(|entry| Some(&entry.member?.name));
            operation.member.iter().chain(surplus).collect()
        }
        OperationKind::Replace
        | OperationKind::Restart
        | OperationKind::Defragment
        | OperationKind::Roll
        | OperationKind::Upgrade
        | OperationKind::Downgrade => operation.member.iter().collect(),
        OperationKind::Bootstrap
        | OperationKind::ScaleOut
        | OperationKind::MakeSpace
        | OperationKind::Auth
        | OperationKind::Sleep
        | OperationKind::Join
        | OperationKind::Recover
        | OperationKind::Restore => Vec::new(),
    }
}

//! Routes clients back to a drained member that no longer has to go down.

use crate::{
    changes::{start, surplus::surplus},
    decision::{Decision, Operation, OperationKind},
    name::MemberName,
    step::Step,
    view::View,
};

/// Undrains a member that has restarted or is no longer due to go down. This happens once the member is
/// healthy, so that the delay before taking down the next member counts from then.
pub fn decide(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let leaving = decision
        .operation()
        .map(|operation| leaving_members(view, operation))
        .unwrap_or_default();
    let member = view
        .healthy()
        .filter_map(|entry| entry.incarnation)
        .find(|member| member.draining.is_some() && !leaving.contains(&&member.name))?;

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

/// Returns the members that `operation` keeps drained.
fn leaving_members<'a>(view: &View<'a>, operation: &'a Operation) -> Vec<&'a MemberName> {
    match operation.kind {
        OperationKind::ScaleIn => {
            let surplus = surplus(view).into_iter().filter_map(|entry| Some(&entry.incarnation?.name));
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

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
    let operation = decision.operation();
    let mut leaving: Vec<&MemberName> = match operation {
        Some(Operation {
            kind:
                OperationKind::ScaleIn
                | OperationKind::Replace
                | OperationKind::Restart
                | OperationKind::Defragment
                | OperationKind::Roll
                | OperationKind::Upgrade
                | OperationKind::Downgrade,
            member,
            ..
        }) => member.iter().collect(),
        Some(Operation {
            kind:
                OperationKind::Bootstrap
                | OperationKind::ScaleOut
                | OperationKind::MakeSpace
                | OperationKind::Auth
                | OperationKind::Sleep
                | OperationKind::Join
                | OperationKind::Recover
                | OperationKind::Restore,
            ..
        })
        | None => Vec::new(),
    };
    if operation.is_some_and(|operation| operation.kind == OperationKind::ScaleIn) {
        leaving.extend(surplus(view).iter().filter_map(|entry| Some(&entry.incarnation?.name)));
    }
    let returned = view
        .healthy()
        .filter_map(|entry| entry.incarnation)
        .find(|member| member.draining.is_some() && !leaving.contains(&&member.name))?;
    // In these states, no change is made other than starting members.
    if view.world.desired.paused || view.majority_data_lost() {
        return None;
    }
    let kind = match view.world.findings.defragmented.get(&returned.name) {
        Some((at, _)) if Some(*at) >= returned.draining_since() => OperationKind::Defragment,
        _ => start::return_kind(view.world, returned),
    };
    Some(Decision::act(
        Operation::on_draining(kind, Some(returned)),
        vec![Step::Undrain { name: returned.name.clone() }],
        format!("routing clients to {} again", returned.name),
    ))
}

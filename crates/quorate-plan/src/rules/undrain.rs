//! Clients come back to a member that stays.

use crate::{
    changes::surplus::surplus,
    decision::{Decision, Operation, OperationKind},
    name::MemberName,
    step::Step,
    view::View,
};

/// Clients come back to a member that was told to drain and is not going anywhere, or is back: told once it serves, so
/// that the pause before the next one goes counts from then.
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
        leaving.extend(surplus(view).iter().filter_map(|seat| Some(&seat.incarnation?.name)));
    }
    let back = view
        .healthy()
        .filter_map(|seat| seat.incarnation)
        .find(|one| one.draining.is_some() && !leaving.contains(&&one.name))?;
    // Then members are started at the most, and nothing else is touched.
    if view.world.desired.paused || view.majority_data_lost() {
        return None;
    }
    Some(Decision::act(
        Operation::on_draining(OperationKind::Recover, Some(back)),
        vec![Step::Undrain { name: back.name.clone() }],
        format!("{} stays: clients may use it again", back.name),
    ))
}

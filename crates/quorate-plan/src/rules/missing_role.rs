//! What etcd's authentication refuses to the operator is not begun.

use crate::{
    decision::{Decision, OperationKind},
    step::Step,
    view::View,
};

/// Waits instead of steps that etcd refuses, and of those that lead to them: a place for a member that can't be added, or
/// clients that are told to leave one that can't be removed.
pub fn hold(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let missing = view.world.missing_role.as_ref()?;
    let kind = decision.operation().map(|operation| operation.kind);
    let in_vain =
        matches!(kind, Some(OperationKind::ScaleIn | OperationKind::Replace | OperationKind::Defragment));
    let refused = |step: &Step| match step {
        Step::Reserve { .. }
        | Step::AddLearner { .. }
        | Step::Promote { .. }
        | Step::Remove { .. }
        | Step::MoveLeader { .. }
        | Step::UpdatePeerUrl { .. }
        | Step::Snapshot { .. }
        | Step::EnableDowngrade { .. }
        | Step::Defragment { .. }
        | Step::Compact { .. }
        | Step::DisarmNospace
        | Step::Auth(_)
        | Step::RecordJoin(_)
        | Step::Retire { .. }
        | Step::ReleaseClaim
        | Step::AdvanceLog
        | Step::CancelDowngrade => true,
        Step::Drain { .. } => in_vain,
        Step::Adopt { .. }
        | Step::Admit { .. }
        | Step::Start { .. }
        | Step::Stop { .. }
        | Step::Recreate { .. }
        | Step::RecordFormed { .. }
        | Step::Undrain { .. }
        | Step::AddAuthority { .. }
        | Step::UseAuthority { .. }
        | Step::DropAuthority { .. }
        | Step::Discard { .. } => false,
    };
    let reason = || format!("{}, but {missing}", decision.reason());
    decision.steps().iter().any(refused).then(|| Decision::wait(None, reason()))
}

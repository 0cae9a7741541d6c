//! Holds back operations that etcd would reject because the operator lacks the `root` role.

use crate::{
    decision::{Decision, OperationKind, WaitingOn},
    step::Step,
    view::View,
};

/// Replaces a decision with a wait if etcd would reject its steps. This includes preparatory steps, such as
/// reserving a member that cannot be added or draining a member that cannot be removed.
pub(crate) fn defer(view: &View<'_>, decision: &Decision) -> Option<Decision> {
    let missing = view.world.missing_role.as_ref()?;
    let kind = decision.operation().map(|operation| operation.kind);
    if !decision.steps().iter().any(|step| needs_root_role(step, kind)) {
        return None;
    }

    let reason = format!("{}; blocked because {missing}", decision.reason());
    Some(Decision::wait(WaitingOn::Role, None, reason))
}

fn needs_root_role(step: &Step, kind: Option<OperationKind>) -> bool {
    match step {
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
        Step::Drain { .. } => {
            matches!(kind, Some(OperationKind::ScaleIn | OperationKind::Replace | OperationKind::Defragment))
        }
        Step::Adopt { .. }
        | Step::Admit { .. }
        | Step::Start { .. }
        | Step::Stop { .. }
        | Step::Recreate { .. }
        | Step::Try { .. }
        | Step::UpdateInPlace { .. }
        | Step::Reconnect { .. }
        | Step::RecordFormed { .. }
        | Step::Undrain { .. }
        | Step::AddAuthority { .. }
        | Step::UseAuthority { .. }
        | Step::DropAuthority { .. }
        | Step::WithdrawRestore(_)
        | Step::Discard { .. } => false,
    }
}

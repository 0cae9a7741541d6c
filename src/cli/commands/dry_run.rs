//! The checks of `quorate up --dry-run` that stand in for the reconciler.

use quorate_api::validate;
use quorate_member as member;
use quorate_plan::{Desired, ProblemKind, World, quota};
use quorate_standalone::supervisor::state::RecordFile;

use crate::cli::ui::exit::{self, CommandError};

/// Fails if a new cluster is known not to start with the spec in `cluster`.
pub(crate) fn check_new(cluster: &RecordFile) -> Result<(), CommandError> {
    let desired = desired(cluster)?;
    let causes = member::incompatibilities(&desired.options, desired.version);
    if causes.is_empty() {
        Ok(())
    } else {
        Err(CommandError::refused(&causes))
    }
}

/// Fails if the reconciler is known to reject the spec in `cluster`. `observed` is the cluster before the edit.
pub(crate) fn check_edit(
    cluster: &RecordFile,
    observed: Result<World, impl std::error::Error>,
) -> Result<(), CommandError> {
    if cluster.record.cluster_id.is_none() {
        return check_new(cluster);
    }

    let mut desired = desired(cluster)?;
    match observed {
        Ok(world) if is_in_use(&world, &desired) => return Ok(()),
        Ok(world) => desired.problems.extend(quota::problem(&world, &desired.options)),
        Err(error) => exit::warn(&format!("cannot check the spec against the cluster's data: {error}")),
    }
    desired.report(ProblemKind::Unfit, member::incompatibilities(&desired.options, desired.version));

    desired.messages(ProblemKind::NotApplied).for_each(exit::warn);
    if !desired.is_unfit() {
        return Ok(());
    }

    let causes = Vec::from_iter(desired.unfit()).join("; ");
    Err(CommandError::failed(format!("the change would not take effect: {causes}")))
}

fn desired(cluster: &RecordFile) -> Result<Desired, CommandError> {
    validate::check(&cluster.name, &cluster.spec).map_err(|problems| CommandError::refused(&problems))
}

/// Returns whether the members have the version and the options already, so that there is no edit to reject.
fn is_in_use(world: &World, desired: &Desired) -> bool {
    let members = &world.members;
    !members.is_empty()
        && members
            .iter()
            .all(|member| member.version == desired.version && member.options == desired.options)
}

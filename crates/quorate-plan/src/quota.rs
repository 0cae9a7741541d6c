//! Keeps a quota that is too small for the existing data away from the members. A trial cannot find this mistake,
//! because it runs on an empty database.

use crate::{
    maintenance::{nearly_reaches_quota, quota},
    options::EtcdOptions,
    status::amount,
    world::{Member, ProblemKind, SpecProblem, World},
};

/// Returns why a database of this size must not be handed to members with these options.
pub fn refusal(options: &EtcdOptions, database_size: i64) -> Option<String> {
    if !nearly_reaches_quota(options, database_size) {
        return None;
    }

    // The size is left out, because each change of a message causes a status update.
    let is_default = matches!(options.quota_backend_bytes, None | Some(0));
    let name = if is_default { "default quota" } else { "quota" };
    Some(format!(
        "the database takes 90% or more of the {name} of {}, at which etcd rejects all writes: raise \
         spec.etcd.quotaBackendBytes, or compact and defragment the database first",
        amount(quota(options)?)
    ))
}

/// Returns what keeps an edit to these options from being applied. Only a lower quota has a problem, so a cluster that
/// is full already accepts a raise and any other edit.
pub fn problem(world: &World, options: &EtcdOptions) -> Option<SpecProblem> {
    let is_lowered = limit(options) < limit(strictest_options(world)?);
    if !is_lowered {
        return None;
    }

    let Some(size) = database_size(world) else {
        let message =
            "spec.etcd.quotaBackendBytes is lowered only once a member has reported the size of its database";
        return Some(SpecProblem { kind: ProblemKind::NotApplied, message: message.into() });
    };

    let message = format!("the lower quota is rejected, because {}", refusal(options, size)?);
    Some(SpecProblem { kind: ProblemKind::Unfit, message })
}

/// Rejects a spec whose quota is too small. While the size of the database is unknown, the members keep their quota, and
/// the rest of the spec applies.
pub fn restrict(world: &mut World) {
    let Some(problem) = problem(world, &world.desired.options) else {
        return;
    };

    if problem.kind == ProblemKind::NotApplied
        && let Some(current) = strictest_options(world)
    {
        world.desired.options.quota_backend_bytes = current.quota_backend_bytes;
    }
    world.desired.problems.push(problem);
}

/// Returns the options with the smallest quota in use. One member that reaches its quota stops the writes of all.
fn strictest_options(world: &World) -> Option<&EtcdOptions> {
    let of_members = members(world)
        .map(|member| &member.options)
        .min_by_key(|options| limit(options));

    // A restore or a recovery removes the members before the first new one starts.
    let known_good = world.configurations.known_good.as_ref().map(|known_good| &known_good.options);
    of_members.or(known_good)
}

fn members(world: &World) -> impl Iterator<Item = &Member> {
    world
        .members
        .iter()
        .filter(|member| member.data.started && !member.has_unknown_template)
}

fn limit(options: &EtcdOptions) -> i64 {
    quota(options).unwrap_or(i64::MAX)
}

/// Returns the size of the largest database. A stopped member may have missed a defragmentation, so its file counts only
/// if no member responds.
fn database_size(world: &World) -> Option<i64> {
    let own_reports = members(world).filter_map(|member| member.report.as_ref());
    let source_reports = world.source_members.iter().filter_map(|member| member.report.as_ref());
    let reported = own_reports.chain(source_reports).map(|report| report.db_size);

    reported
        .max()
        .or_else(|| members(world).filter_map(|member| member.resources.database_size).max())
}

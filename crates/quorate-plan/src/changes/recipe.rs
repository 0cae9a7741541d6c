//! What a member is made from, compared with what the spec wants of it now.

use std::cmp::Ordering;

use super::{timing, tls_migration};
use crate::{
    decision::OperationKind,
    options,
    version::{self, EtcdVersion, TransitionError},
    world::{Incarnation, Recipe, World},
};

/// The version that members are changed to.
///
/// # Errors
/// When some member cannot become that of the spec. Then no version is changed.
pub fn target(world: &World) -> Result<EtcdVersion, TransitionError> {
    let wanted = world.desired.version;
    let admitted = world.incarnations.iter().filter(|one| one.admission.is_some());
    for one in admitted {
        version::transition(one.version, wanted)?;
    }
    Ok(wanted)
}

/// How a member differs from what the spec wants of it now: the first difference in words; `None` when there is none.
pub fn difference(world: &World, one: &Incarnation) -> Option<String> {
    let version = version_of(world, one);
    if one.version != version {
        return Some(format!("version: {} → {version}", one.version));
    }
    one.behind
        .clone()
        .or_else(|| options::difference(&one.options, &world.desired.options))
        .or_else(|| tls_migration::difference(&one.transport, &tls_migration::next(world, one)))
}

/// The version that the spec gives to a member: its own, as long as that of the spec is refused.
fn version_of(world: &World, one: &Incarnation) -> EtcdVersion {
    target(world).unwrap_or(one.version)
}

/// What a member is made from next; `None` when it has that, when it has to wait until the others have theirs, or when
/// etcd is known not to start with it.
pub fn next(world: &World, one: &Incarnation) -> Option<Recipe> {
    difference(world, one).filter(|_| world.desired.unfit.is_empty())?;
    // Also one that has only a place: it will run with the options that it was made with.
    let others = world.incarnations.iter().filter(|other| other.name != one.name);
    let options = timing::next(&one.options, others.map(|other| &other.options), &world.desired.options);
    let recipe =
        Recipe { version: version_of(world, one), options, transport: tls_migration::next(world, one) };
    changes(&recipe, one).then_some(recipe)
}

/// Whether a member would be made otherwise.
pub fn changes(recipe: &Recipe, one: &Incarnation) -> bool {
    recipe.version != one.version
        || recipe.options != one.options
        || recipe.transport != one.transport
        || one.behind.is_some()
}

/// What a person would call the change of a member.
pub fn kind(world: &World, one: Option<&Incarnation>) -> OperationKind {
    let Some(one) = one.filter(|one| difference(world, one).is_some()) else { return OperationKind::Restart };
    match version_of(world, one).cmp(&one.version) {
        Ordering::Greater => OperationKind::Upgrade,
        Ordering::Less => OperationKind::Downgrade,
        Ordering::Equal => OperationKind::Roll,
    }
}

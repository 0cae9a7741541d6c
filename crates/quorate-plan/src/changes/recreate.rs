//! Making a member anew from another recipe, on the data it has.

use std::time::Duration;

use jiff::Timestamp;

use super::recipe::{self, changes, difference};
use crate::{
    decision::{Decision, Operation, OperationKind},
    step::Step,
    world::{Incarnation, Process, Recipe, World, waited},
};

/// How long a member that its platform starts by itself is left alone before it is made anew: an image may still be on
/// its way.
const SUPERVISED_TIMEOUT: Duration = Duration::from_secs(2);

/// Members of a cluster that is not there yet hold nothing that others count on, so those that do not start are all made anew
/// at once. Volumes of a former cluster hold its data and its list of members, so version and transport stay until it is back.
pub fn before_formed(world: &World, now: Timestamp) -> Option<Decision> {
    let renewed = |one: &Incarnation| {
        let wanted = recipe::next(world, one)?;
        let recipe = match one.is_adopted() {
            true => Recipe { version: one.version, transport: one.transport.clone(), ..wanted },
            false => wanted,
        };
        changes(&recipe, one).then(|| step(one, recipe))
    };
    let told = world.incarnations.iter().filter(|one| one.admission.is_some());
    let steps: Vec<_> = told.filter(|one| stays_down(one, now)).filter_map(renewed).collect();
    let reason = "members that do not start are made anew, since the spec changed";
    (!steps.is_empty()).then(|| Decision::act(Operation::on_cluster(OperationKind::Bootstrap), steps, reason))
}

/// The step that makes a member anew.
pub fn step(one: &Incarnation, recipe: Recipe) -> Step {
    Step::Recreate { name: one.name.clone(), recipe: Box::new(recipe) }
}

/// Whether a member has data that it would not have any more, made anew. Then the others have to be a quorum without it,
/// whatever it fails with: its data may be one of the last copies.
pub fn loses_data(one: &Incarnation) -> bool {
    one.ephemeral && one.data.present
}

/// Whether a member was started with what it has, and that did not help.
pub fn fails(one: &Incarnation) -> bool {
    one.keeps_ending().is_some() || matches!(one.process, Process::Blocked { .. })
}

/// Whether a member was changed. Clients are told to leave it until it is back, so that it is known for one whatever the spec
/// has become meanwhile.
pub fn touched(world: &World, one: &Incarnation) -> bool {
    one.draining.is_some() || difference(world, one).is_none()
}

/// Whether a member does not run, and its platform is not about to start it.
pub fn stays_down(one: &Incarnation, now: Timestamp) -> bool {
    match one.process {
        Process::Running { .. } => false,
        Process::NotStarted => !one.supervised,
        Process::Exited { at, .. } | Process::Blocked { at, .. } => {
            !one.supervised || waited(at, now) >= SUPERVISED_TIMEOUT
        }
    }
}

/// The step that changes or restarts a member, once it may go.
pub fn change(world: &World, one: &Incarnation) -> Step {
    match recipe::next(world, one) {
        Some(recipe) => step(one, recipe),
        None => Step::Stop { name: one.name.clone() },
    }
}

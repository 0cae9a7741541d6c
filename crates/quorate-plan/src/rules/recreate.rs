//! Members that do not run, recreated from what the spec says now: nobody has to be taken down for it.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    changes::{
        recipe::{self, changes, difference},
        recreate::{fails, loses_data, stays_down, step, touched},
        roll, start, upgrade,
    },
    decision::{Decision, Operation},
    view::View,
    world::{Incarnation, Process, Recipe, World, elapsed},
};

/// How long a process has to run until it is none that ends at once.
const STEADY: Duration = Duration::from_secs(10);

/// Makes a member that does not run anew, from what the spec says now: where the others can do without it, or where it
/// fails with what it has, so that nobody can count on it anyway.
pub fn stopped(view: &View<'_>) -> Option<Decision> {
    let (seat, one, recipe) = view.seats().find_map(|seat| {
        let one = seat.incarnation.filter(|one| stays_down(one, view.now))?;
        let fit = one.admission.is_some() && one.data_fault().is_none() && roll::unhindered(view, seat);
        let free = seat.listed.learner || fails(one) && !loses_data(one) || view.may_lose(seat).is_ok();
        let recipe = recipe::next(view.world, one).filter(|_| fit && free)?;
        let held = upgrade::needs_preparation(view.world, one, recipe.version);
        let recipe = if held { within_minor(recipe, one)? } else { recipe };
        Some((seat, one, recipe))
    })?;
    let why = start::obstacle(one).unwrap_or_else(|| format!("{} did not start yet", one.name));
    let reason = format!("{why}; it is {}", roll::words(view, one));
    Some(Decision::act(roll::operation(view, seat), vec![step(one, recipe)], reason))
}

/// The same while nobody confirms the member list: one member, in case its old recipe is what keeps the quorum away, and
/// no other before that one runs. No minor version is changed then.
pub fn without_quorum(world: &World, now: Timestamp) -> Option<Decision> {
    let out = |one: &&Incarnation| {
        let down = match one.process {
            // Without a quorum nobody answers, so that only time tells that it did not end at once again.
            Process::Running { since } => elapsed(since, now) < STEADY,
            Process::NotStarted => false,
            Process::Exited { .. } | Process::Blocked { .. } => true,
        };
        down && one.admission.is_some() && one.data_fault().is_none() && !loses_data(one)
    };
    let first = world.incarnations.iter().filter(out).find(|one| touched(world, one));
    let one = first.or_else(|| world.incarnations.iter().filter(out).find(|one| fails(one)))?;
    let recipe = recipe::next(world, one)?;
    let stays = recipe.version.minor() == one.version.minor();
    let recipe = if stays { recipe } else { within_minor(recipe, one)? };
    if !fails(one) || !stays_down(one, now) {
        return None;
    }
    let reason = format!(
        "{}; it is made anew, since the spec changed: {}",
        start::obstacle(one).unwrap_or_default(),
        difference(world, one).unwrap_or_default()
    );
    let kind = recipe::kind(world, Some(one));
    let operation = Operation { kind, member: Some(one.name.clone()), since: None };
    Some(Decision::act(operation, vec![step(one, recipe)], reason))
}

/// What mends a member that fails, while its minor version has to stay as it is; `None` when that is all that would change.
fn within_minor(recipe: Recipe, one: &Incarnation) -> Option<Recipe> {
    let recipe = Recipe { version: one.version, ..recipe };
    (fails(one) && changes(&recipe, one)).then_some(recipe)
}

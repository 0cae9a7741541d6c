//! Describes a rejected edit, its next retry, and the ways out.

use jiff::Timestamp;

use super::{
    edit::{
        Edit, admitted, candidate, edit, has_candidate, known_good, last_failure, matches_spec, needed_by,
    },
    health::is_suspect,
};
use crate::{
    options,
    world::{CandidateFailure, FailureKind, World, waited},
};

/// Returns why an edit does not reach the members.
pub(crate) fn rejection(world: &World, now: Timestamp) -> Option<String> {
    let problems = Vec::from_iter(world.desired.unfit());
    if !problems.is_empty() && !admitted(world).all(|member| matches_spec(world, member)) {
        return Some(problems.join("; "));
    }

    rejection_by_failure(world, now)
}

/// Names a valid edit that has failed, and its error. The message stays during a retry, until a member serves with the
/// edit.
pub(crate) fn rejection_by_failure(world: &World, now: Timestamp) -> Option<String> {
    let failure = last_failure(world)?;
    let CandidateFailure { kind, member, message, .. } = failure;

    let retry = match edit(world) {
        Edit::Rejected(_) => next_retry(failure, now),
        Edit::Unproven if *kind != FailureKind::Trial => "is being retried".to_owned(),
        _ => return None,
    };
    let cause = if *kind == FailureKind::Trial {
        format!("without taking a member down, because a restart of {member} would fail: {message}")
    } else {
        format!("at {member}: {message}")
    };
    let updated = admitted(world)
        .filter(|member| has_candidate(world, member) && !is_suspect(member))
        .count();

    Some(format!(
        "the rolling update stopped {cause}; {updated} of {} members updated; the edit ({}) is rejected, and {retry}; {}",
        admitted(world).count(),
        describe_edit(world)?,
        remedy(world, *kind)
    ))
}

fn next_retry(failure: &CandidateFailure, now: Timestamp) -> String {
    if waited(failure.at, now) < failure.backoff
        && let Ok(at) = failure.at.checked_add(failure.backoff)
    {
        return format!("is retried at {at:.0}");
    }

    if failure.kind == FailureKind::Trial {
        "is retried as soon as a member has the memory and the disk space for a trial".to_owned()
    } else {
        "is retried as soon as all members serve".to_owned()
    }
}

fn remedy(world: &World, kind: FailureKind) -> String {
    let known_good = known_good(world);
    let failing = admitted(world)
        .find(|member| is_suspect(member) && Some(member.configuration()) == known_good)
        .map(|member| &member.name);
    if let Some(name) = needed_by(world).next().or(failing) {
        return format!(
            "{name} does not serve with the known-good configuration either, so it tries both in turn; fix the spec \
             or the cause of either failure"
        );
    }

    if kind == FailureKind::Placement {
        return "fix or revert the spec, or move each member with `quorate replace`".to_owned();
    }

    "fix or revert the spec".to_owned()
}

/// Names the changed fields, without any value that could be a secret.
fn describe_edit(world: &World) -> Option<String> {
    let old = known_good(world)?;
    let new = candidate(world);

    let mut fields = Vec::new();
    if old.version != new.version {
        fields.push(format!("version: {} → {}", old.version, new.version));
    }
    fields.extend(options::difference(&old.options, &new.options));

    if let Some((old, new)) = old.pod.zip(new.pod) {
        if old.image != new.image {
            fields.push("image".into());
        }
        if old.image_pull_policy != new.image_pull_policy {
            fields.push("imagePullPolicy".into());
        }
        if old.template != new.template {
            fields.push("podTemplate".into());
        }
    }

    Some(fields.join(", "))
}

//! Reads the known-good configuration and the standing of the candidate from an observation.

use super::health::{is_open, is_waiting_for_administrator};
use crate::{
    options::{self, EtcdOptions},
    world::{Candidate, CandidateFailure, Configuration, Drift, FailureKind, Incarnation, World},
};

/// How far the spec's configuration is trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// No trial has had a result yet.
    Untried,
    /// The configuration has passed its trial, or needs none.
    Accepted,
    /// The configuration is invalid, or has failed.
    Rejected,
}

/// Returns the spec's configuration.
pub fn candidate(world: &World) -> Configuration {
    let desired = &world.desired;
    Configuration { version: desired.version, options: desired.options.clone(), pod: desired.pod.clone() }
}

/// Returns the known-good configuration, or `None` if nothing has served yet.
pub fn known_good(world: &World) -> Option<Configuration> {
    match &world.configurations.known_good {
        Some(recorded) => Some(Configuration::clone(recorded)),
        None => best_proven_member(world).map(Incarnation::configuration),
    }
}

/// Returns the member whose configuration is the most likely to work. During a rolling update, that is a member which
/// the update has not reached.
pub fn best_proven_member(world: &World) -> Option<&Incarnation> {
    let has_formed = world.record.cluster_id.is_some();
    if !has_formed {
        return None;
    }

    let candidate = candidate(world);
    admitted(world).min_by_key(|member| {
        (!is_open(member), member.configuration() == candidate, member.version, member.created)
    })
}

/// Returns the admitted members whose configuration is known.
pub fn admitted(world: &World) -> impl Iterator<Item = &Incarnation> {
    world
        .incarnations
        .iter()
        .filter(|member| member.admission.is_some() && !member.has_unknown_template)
}

pub fn standing(world: &World) -> Standing {
    if is_rejected(world) {
        Standing::Rejected
    } else if recorded_candidate(world).is_some() || world.trials.are_waived() || !is_edited(world) {
        Standing::Accepted
    } else {
        Standing::Untried
    }
}

/// Returns whether the spec's configuration must not reach any member.
pub fn is_rejected(world: &World) -> bool {
    world.desired.is_unfit() || recorded_candidate(world).is_some_and(|recorded| !recorded.has_passed_trial)
}

/// Returns whether the spec differs from the known-good configuration.
pub fn is_edited(world: &World) -> bool {
    known_good(world).is_some_and(|known_good| known_good != candidate(world))
}

/// Returns whether the candidate may reach a member, although no member serves with it yet.
pub fn is_unproven(world: &World) -> bool {
    if !is_edited(world) || is_rejected(world) {
        return false;
    }

    !admitted(world).any(|member| has_candidate(world, member) && is_open(member))
}

/// Returns the record of the candidate, unless the spec has changed since.
pub fn recorded_candidate(world: &World) -> Option<&Candidate> {
    let recorded = world.configurations.candidate.as_deref()?;
    (recorded.configuration == candidate(world)).then_some(recorded)
}

/// Returns the last failure of the candidate, also during a retry.
pub fn last_failure(world: &World) -> Option<&CandidateFailure> {
    recorded_candidate(world)?.failure.as_ref()
}

/// Returns whether `configuration` is the known-good configuration.
pub fn is_known_good(world: &World, configuration: &Configuration) -> bool {
    known_good(world).as_ref() == Some(configuration)
}

/// Returns whether a member has received the edit. Its version or its timing may still be held back.
pub fn has_candidate(world: &World, member: &Incarnation) -> bool {
    let Some(known_good) = known_good(world) else {
        return false;
    };

    let candidate = candidate(world);
    let current = member.configuration();
    if member.has_unknown_template || current == known_good || candidate == known_good {
        return false;
    }

    let only_version_is_edited = have_same_settings(&candidate, &known_good);
    have_same_settings(&current, &candidate)
        && (current.version == candidate.version || !only_version_is_edited)
}

/// Returns whether a member has received the edit, and has yet to show whether it works.
pub fn is_testing_candidate(world: &World, member: &Incarnation) -> bool {
    has_candidate(world, member)
        && !is_open(member)
        && !is_waiting_for_administrator(member)
        && member.data_loss_evidence().is_none()
}

/// Returns whether a member has exactly the spec's configuration.
pub fn matches_spec(world: &World, member: &Incarnation) -> bool {
    member.configuration() == candidate(world) && !member.drift.as_ref().is_some_and(Drift::is_from_spec)
}

/// Compares everything but the version and the timing, which depend on the other members.
pub fn have_same_settings(left: &Configuration, right: &Configuration) -> bool {
    let without_timing = |options: &EtcdOptions| EtcdOptions {
        heartbeat_interval: None,
        election_timeout: None,
        ..options.clone()
    };
    left.pod == right.pod && without_timing(&left.options) == without_timing(&right.options)
}

/// Returns the options that the members have or are about to get.
pub fn options_in_effect(world: &World) -> EtcdOptions {
    match known_good(world) {
        Some(known_good) if is_rejected(world) => known_good.options,
        _ => world.desired.options.clone(),
    }
}

/// Returns why an edit does not reach the members.
pub fn rejection(world: &World) -> Option<String> {
    let problems = Vec::from_iter(world.desired.unfit());
    if !problems.is_empty() && !admitted(world).all(|member| matches_spec(world, member)) {
        return Some(problems.join("; "));
    }

    rejection_by_failure(world)
}

/// Names a valid edit that has failed, and its error. A retry changes nothing here until a member serves with the edit.
pub fn rejection_by_failure(world: &World) -> Option<String> {
    let CandidateFailure { kind, member, message, .. } = last_failure(world)?;
    let is_retry_undecided = *kind != FailureKind::Trial && is_unproven(world);
    if !is_rejected(world) && !is_retry_undecided {
        return None;
    }

    let cause = match kind {
        FailureKind::Trial => {
            format!("without taking a member down, because a restart of {member} would fail: {message}")
        }
        _ => format!("at {member}: {message}"),
    };
    let remedy = match kind {
        FailureKind::Placement => "fix or revert the spec, or move each member with `quorate replace`",
        _ => "fix or revert the spec",
    };
    let updated = admitted(world).filter(|member| has_candidate(world, member)).count();

    Some(format!(
        "the rolling update stopped {cause}; {updated} of {} members updated; the edit ({}) is rejected, and is retried \
         with a backoff; {remedy}",
        admitted(world).count(),
        describe_edit(world)?
    ))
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

//! Reads the known-good configuration and the state of an edit from an observation.

use super::{
    health::{is_open, is_waiting_for_administrator},
    versions::is_too_old,
};
use crate::{
    name::MemberName,
    options::EtcdOptions,
    world::{Candidate, CandidateFailure, Configuration, Drift, Member, World},
};

/// How far the spec's configuration is trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Edit<'a> {
    /// The spec has the known-good configuration, or nothing has served yet.
    Unchanged,
    /// The edit is known not to work, without a trial. It reaches no member.
    Unfit,
    /// No trial has had a result yet.
    Untried,
    /// The edit has passed its trial, and may reach one member that serves.
    Unproven,
    /// A member serves with the edit.
    Proven,
    /// The edit has failed. Until its retry, it reaches only members that cannot serve without it.
    Rejected(&'a CandidateFailure),
}

impl Edit<'_> {
    /// Returns whether the edit must not reach a member that serves.
    pub(crate) const fn is_rejected(self) -> bool {
        matches!(self, Self::Unfit | Self::Rejected(_))
    }

    /// Returns whether the edit has yet to show if it works.
    pub(crate) const fn is_undecided(self) -> bool {
        matches!(self, Self::Untried | Self::Unproven)
    }
}

/// Returns the state of the spec's configuration.
pub(crate) fn edit(world: &World) -> Edit<'_> {
    if world.desired.is_unfit() {
        return Edit::Unfit;
    }
    if known_good(world).is_none_or(|known_good| known_good == candidate(world)) {
        return Edit::Unchanged;
    }

    let recorded = recorded_candidate(world);
    if let Some(Candidate { has_passed_trial: false, failure: Some(failure), .. }) = recorded {
        return Edit::Rejected(failure);
    }

    if admitted(world).any(|member| has_candidate(world, member) && is_open(member)) {
        Edit::Proven
    } else if recorded.is_some() || world.trials.are_waived() {
        Edit::Unproven
    } else {
        Edit::Untried
    }
}

/// Returns whether the spec's configuration must not reach a member that serves.
pub fn is_rejected(world: &World) -> bool {
    edit(world).is_rejected()
}

/// Returns the spec's configuration.
pub(crate) fn candidate(world: &World) -> Configuration {
    let desired = &world.desired;
    Configuration { version: desired.version, options: desired.options.clone(), pod: desired.pod.clone() }
}

/// Returns the known-good configuration, or `None` if nothing has served yet.
pub(crate) fn known_good(world: &World) -> Option<Configuration> {
    let recorded = world.configurations.known_good.as_deref();
    if let Some(recorded) = recorded
        && !is_too_old(world, recorded.version)
    {
        return Some(recorded.clone());
    }

    best_proven_member(world)
        .map(Member::configuration)
        .or_else(|| recorded.cloned())
}

/// Returns the member whose configuration is the most likely to work. During a rolling update, that is a member which
/// the update has not reached.
pub(crate) fn best_proven_member(world: &World) -> Option<&Member> {
    let has_formed = world.record.cluster_id.is_some();
    if !has_formed {
        return None;
    }

    let candidate = candidate(world);
    admitted(world).min_by_key(|member| {
        (
            is_too_old(world, member.version),
            !is_open(member),
            member.configuration() == candidate,
            member.version,
            member.created,
        )
    })
}

/// Returns the admitted members whose configuration is known.
pub(crate) fn admitted(world: &World) -> impl Iterator<Item = &Member> {
    world
        .members
        .iter()
        .filter(|member| member.admission.is_some() && !member.has_unknown_template)
}

/// Returns the record of the candidate, unless the spec has changed since.
pub(crate) fn recorded_candidate(world: &World) -> Option<&Candidate> {
    let recorded = world.configurations.candidate.as_deref()?;
    (recorded.configuration == candidate(world)).then_some(recorded)
}

/// Returns the last failure of the candidate, also during a retry.
pub(crate) fn last_failure(world: &World) -> Option<&CandidateFailure> {
    recorded_candidate(world)?.failure.as_ref()
}

/// Returns the members that cannot serve without the rejected candidate. See [`Candidate::needed_by`].
pub(crate) fn needed_by(world: &World) -> impl Iterator<Item = &MemberName> {
    recorded_candidate(world).into_iter().flat_map(|recorded| &recorded.needed_by)
}

/// Returns whether a member has received the edit. Its version or its timing may still be held back.
pub(crate) fn has_candidate(world: &World, member: &Member) -> bool {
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
pub(crate) fn is_testing_candidate(world: &World, member: &Member) -> bool {
    has_candidate(world, member)
        && !is_open(member)
        && !is_waiting_for_administrator(member)
        && member.data_loss_evidence().is_none()
}

/// Returns whether a member has exactly the spec's configuration.
pub(crate) fn matches_spec(world: &World, member: &Member) -> bool {
    member.configuration() == candidate(world) && !member.drift.as_ref().is_some_and(Drift::is_from_spec)
}

/// Compares everything but the version and the timing, which depend on the other members.
pub(crate) fn have_same_settings(left: &Configuration, right: &Configuration) -> bool {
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

//! Compares a member with the [configuration](crate::configuration) and the TLS settings that it should have.

use std::cmp::Ordering;

use crate::{
    configuration::{self, Choice, Subject},
    decision::OperationKind,
    options, tls_migration,
    world::{Drift, Member, MemberConfig, World},
};

/// Describes the first change that a member has yet to receive. A rejected edit is no such change.
pub(crate) fn difference(world: &World, member: &Member) -> Option<String> {
    let goal = configuration::goal(world, member);
    let version = goal.configuration.version;

    if member.version != version {
        return Some(format!("version: {} → {version}", member.version));
    }
    if let Some(drift) = drift_from(&goal, member) {
        return Some(drift.message.clone());
    }
    if let Some(option) = options::difference(&member.options, &goal.configuration.options) {
        return Some(option);
    }
    if falls_back_to_other_pod(&goal, member) {
        return Some("the image or the Pod template".into());
    }
    if member.server_only != world.desired.server_only {
        return Some(format!("serverOnly: {} → {}", member.server_only, world.desired.server_only));
    }

    tls_migration::difference(&member.transport, &tls_migration::next(world, member))
}

/// Returns the member's drift, unless it is only a difference from a rejected edit.
pub(crate) fn drift<'m>(world: &World, member: &'m Member) -> Option<&'m Drift> {
    drift_from(&configuration::goal(world, member), member)
}

/// Returns what a member is recreated from next. Returns `None` if the member is up to date, or if it must wait for
/// a trial or for other members.
pub(crate) fn next(world: &World, member: &Member) -> Option<MemberConfig> {
    let is_up_to_date = difference(world, member).is_none();
    if is_up_to_date {
        return None;
    }

    let chosen = configuration::choose(world, Subject::Existing(member)).configuration;
    let config = configuration::for_restart(world, member, chosen);
    would_change(world, &config, member).then_some(config)
}

/// Returns whether recreating the member from `config` would change it.
pub(crate) fn would_change(world: &World, config: &MemberConfig, member: &Member) -> bool {
    let choice = configuration::choose(world, Subject::Existing(member));
    config.template != member.template()
        || drift_from(&choice, member).is_some()
        || falls_back_to_other_pod(&choice, member)
}

/// Returns whether a member does not serve, and is due to get the other configuration outside a rolling update.
pub(crate) fn is_falling_back(world: &World, member: &Member) -> bool {
    let goal = configuration::goal(world, member);
    !goal.follows_spec && goal.configuration != member.configuration()
}

fn drift_from<'m>(choice: &Choice, member: &'m Member) -> Option<&'m Drift> {
    member
        .drift
        .as_ref()
        .filter(|drift| choice.follows_spec || !drift.is_from_spec())
}

/// Only the spec's Pod settings can be applied in place. The platform reports a drift if they cannot.
fn falls_back_to_other_pod(choice: &Choice, member: &Member) -> bool {
    !choice.follows_spec && choice.configuration.pod != member.pod
}

/// Returns the kind of operation that the status shows for the update of a member.
pub(crate) fn kind(world: &World, member: Option<&Member>) -> OperationKind {
    let Some(member) = member.filter(|member| difference(world, member).is_some()) else {
        return OperationKind::Restart;
    };

    match configuration::goal(world, member).configuration.version.cmp(&member.version) {
        Ordering::Greater => OperationKind::Upgrade,
        Ordering::Less => OperationKind::Downgrade,
        Ordering::Equal => OperationKind::Roll,
    }
}

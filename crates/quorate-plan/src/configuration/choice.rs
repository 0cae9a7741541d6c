//! Chooses between the candidate and the known-good configuration.

use super::{
    edit::{
        Edit, admitted, candidate, edit, has_candidate, have_same_settings, is_testing_candidate, known_good,
        last_failure, needed_by,
    },
    health::{is_open, is_shut_off, is_suspect},
    versions::{can_return, cluster_version, is_too_old},
};
use crate::{
    advisories::anonymous_access,
    name::MemberName,
    timing, tls_migration,
    transport::Transport,
    version::EtcdVersion,
    world::{
        Configuration, ConfigurationRecord, Desired, FailureKind, Member, MemberConfig, MemberTemplate, World,
    },
};

/// The member for which a configuration is chosen.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// A member that starts again with its data.
    Existing(&'a Member),
    /// A member that joins the cluster, in a repair, a move or a scale-out. It may be reserved already.
    Joining(Option<&'a Member>),
    /// A member that forms a cluster, in a bootstrap, a restore or a recovery.
    Founding,
    /// A member on a volume that has lost its EtcdMember, with the etcd version that wrote the data, if known.
    Adopted(Option<EtcdVersion>),
}

/// A chosen configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Choice {
    pub configuration: Configuration,
    /// Whether the configuration is the spec's, possibly with a version that is held back.
    pub follows_spec: bool,
}

impl Choice {
    fn spec(world: &World, version: EtcdVersion) -> Self {
        Self { configuration: Configuration { version, ..candidate(world) }, follows_spec: true }
    }

    fn other(configuration: Configuration) -> Self {
        Self { configuration, follows_spec: false }
    }
}

/// Returns the configuration that a member gets if it is created or recreated now.
pub(crate) fn choose(world: &World, subject: Subject<'_>) -> Choice {
    match subject {
        Subject::Existing(member) => for_existing(world, member),
        Subject::Joining(reserved) => for_joining(world, reserved),
        Subject::Founding => for_founding(world),
        Subject::Adopted(version) => for_adopted(world, version),
    }
}

/// Returns the configuration that an existing member should end up with, even if it has to wait for a trial.
pub(crate) fn goal(world: &World, member: &Member) -> Choice {
    if member.has_unknown_template {
        return Choice::other(member.configuration());
    }
    // The cluster version has risen while the member was going back. A downgrade needs this member to serve first.
    if is_too_old(world, member.version)
        && let Some(known_good) = known_good(world)
    {
        return Choice::other(known_good);
    }

    if edit(world).is_rejected() {
        Choice::other(during_rejection(world, member))
    } else {
        candidate_for(world, member)
    }
}

/// A member that serves keeps what it has. Any other member gets the configuration that has not just failed for it.
fn during_rejection(world: &World, member: &Member) -> Configuration {
    if needed_by(world).any(|name| *name == member.name) {
        if has_candidate(world, member) {
            return member.configuration();
        }
        return candidate_for(world, member).configuration;
    }

    match known_good(world) {
        Some(known_good) if must_return(world, member) && can_return(world, member, known_good.version) => {
            known_good
        }
        _ => member.configuration(),
    }
}

/// Returns the candidate, with the member's own version if the cluster cannot move to the spec's version.
pub(crate) fn candidate_for(world: &World, member: &Member) -> Choice {
    Choice::spec(world, world.target_version().unwrap_or(member.version))
}

fn for_existing(world: &World, member: &Member) -> Choice {
    // A running member has a trial of its own before it stops, and the edit may be the fix for a failing member.
    let can_wait_for_trial = !member.running() && !is_suspect(member);
    if can_wait_for_trial && edit(world) == Edit::Untried {
        return Choice::other(member.configuration());
    }

    goal(world, member)
}

fn must_return(world: &World, member: &Member) -> bool {
    let has_caused_rejection = last_failure(world)
        .is_some_and(|failure| failure.member == member.name && failure.kind != FailureKind::Trial);
    is_suspect(member) || is_shut_off(member) || (has_caused_rejection && !is_open(member))
}

/// Returns whether a new member has failed with the known-good configuration, so that the next one gets the candidate.
fn is_needed_by_new_member(world: &World) -> bool {
    needed_by(world).any(|name| admitted(world).all(|member| member.name != *name))
}

/// A new member gets the lowest version in the cluster, because versions change only through a rolling upgrade.
fn for_joining(world: &World, reserved: Option<&Member>) -> Choice {
    let lowest = world
        .others(reserved)
        .min_by_key(|member| (member.version, !is_open(member), member.created));
    let Some(lowest) = lowest else {
        return for_founding(world);
    };
    let Some(known_good) = known_good(world) else {
        return Choice::spec(world, lowest.version);
    };

    let awaits_upgrade = world.target_version().is_ok_and(|target| target != lowest.version);
    if !awaits_upgrade && may_join_with_candidate(world, reserved) {
        Choice::spec(world, lowest.version)
    } else if known_good.version.minor() == lowest.version.minor() {
        Choice::other(known_good)
    } else {
        Choice::other(lowest.configuration())
    }
}

fn may_join_with_candidate(world: &World, reserved: Option<&Member>) -> bool {
    match edit(world) {
        Edit::Unchanged | Edit::Proven => true,
        Edit::Unfit | Edit::Untried => false,
        Edit::Rejected(_) => is_retry_on_new_volume(world) || is_needed_by_new_member(world),
        Edit::Unproven => {
            reserved.is_some_and(|member| has_candidate(world, member))
                || !world.others(reserved).any(|other| is_testing_candidate(world, other))
        }
    }
}

/// Returns whether an administrator moves a member whose volume kept it from the nodes that the edit selects.
pub(crate) fn is_retry_on_new_volume(world: &World) -> bool {
    edit(world) != Edit::Unfit
        && last_failure(world).is_some_and(|failure| failure.kind == FailureKind::Placement)
        && world.members.iter().any(|member| member.replace_requested)
}

/// Restored data may need the spec's version or its memory limit, so the candidate comes first unless it is rejected.
fn for_founding(world: &World) -> Choice {
    let spec = Choice::spec(world, world.desired.version);
    let Some(known_good) = known_good(world) else {
        return spec;
    };

    let is_spec_needed = is_needed_by_new_member(world) || may_be_upgraded(world, &known_good);
    match edit(world) {
        Edit::Unfit => Choice::other(known_good),
        Edit::Rejected(_) if !is_spec_needed => Choice::other(known_good),
        _ => spec,
    }
}

/// Returns whether an upgrade has reached every member, and none reports whether etcd has raised the cluster version.
fn may_be_upgraded(world: &World, known_good: &Configuration) -> bool {
    let lowest = admitted(world).map(|member| member.version.minor()).min();
    lowest > Some(known_good.version.minor()) && cluster_version(world).is_none()
}

fn for_adopted(world: &World, version: Option<EtcdVersion>) -> Choice {
    let Some(known_good) = known_good(world) else {
        return Choice::spec(world, world.desired.version);
    };

    // A custom image contains one version, and the data may have been upgraded already.
    let was_upgraded =
        version == Some(world.desired.version) && known_good.version.minor() != world.desired.version.minor();
    if was_upgraded {
        Choice::spec(world, world.desired.version)
    } else {
        Choice::other(known_good)
    }
}

/// Returns whether a reserved member may join with the configuration that it has.
pub(crate) fn is_usable_reservation(world: &World, member: &Member) -> bool {
    let choice = choose(world, Subject::Joining(Some(member)));

    // A Pod from an outdated template is not reused, because the edit may be the fix for its failure to get ready.
    if let Some(drift) = &member.drift
        && (choice.follows_spec || !drift.is_from_spec())
    {
        return false;
    }

    choice.follows_spec || have_same_settings(&member.configuration(), &choice.configuration)
}

/// Returns whether the first member of restored data would get another configuration now.
pub(crate) fn is_outdated_founder(world: &World, member: &Member) -> bool {
    let chosen = choose(world, Subject::Founding).configuration;
    member.version != chosen.version || !have_same_settings(&member.configuration(), &chosen)
}

/// Completes a configuration with the TLS settings.
pub(crate) fn build(
    world: &World,
    configuration: Configuration,
    transport: Transport,
    server_only: bool,
) -> MemberConfig {
    let Configuration { version, options, pod } = configuration;

    // The reconciler has checked `serverOnly` against the spec's version and the members' versions, and no other.
    let is_checked =
        version == world.desired.version || world.members.iter().any(|member| member.version == version);
    let server_only = server_only && (is_checked || anonymous_access(version).is_none());

    MemberConfig { template: MemberTemplate::new(version, options, transport, server_only), pod }
}

/// Returns what the first member of restored data may get, in order of preference. The caller uses the first that passes
/// a trial. `serverOnly` stays off, because authentication may be disabled in that data.
pub fn for_restore(world: &World, transport: Transport) -> Vec<MemberConfig> {
    let mut configurations = vec![choose(world, Subject::Founding).configuration];
    let mut others = Vec::from_iter(known_good(world));
    if edit(world) != Edit::Unfit {
        others.push(candidate(world));
    }
    for other in others {
        if !configurations.contains(&other) {
            configurations.push(other);
        }
    }

    configurations
        .into_iter()
        .map(|configuration| build(world, configuration, transport.clone(), false))
        .collect()
}

/// Returns what the member `name` gets on an adopted volume. `serverOnly` stays off, as for restored data.
pub fn for_volume(world: &World, name: &MemberName, transport: Transport) -> MemberConfig {
    let member = world.members.iter().find(|member| member.name == *name);
    let version = member.map(|member| member.version);
    let mut configuration = choose(world, Subject::Adopted(version)).configuration;

    let others = world.others(member).map(|other| &other.options);
    configuration.options = timing::joining(others, &configuration.options);

    build(world, configuration, transport, false)
}

/// Returns what a platform reports for a member with an [unknown template](Member::has_unknown_template).
pub fn assumed(desired: &Desired, record: &ConfigurationRecord, transport: Transport) -> MemberTemplate {
    let (version, options) = match &record.known_good {
        Some(known_good) => (known_good.version, &known_good.options),
        None => (desired.version, &desired.options),
    };
    MemberTemplate::new(version, options.clone(), transport, desired.server_only)
}

/// Returns what an existing member is recreated from if it gets `configuration` now.
pub(crate) fn for_restart(world: &World, member: &Member, mut configuration: Configuration) -> MemberConfig {
    // Members that are only reserved count too, because they start with the options that they were created with.
    let others = world.others(Some(member)).map(|other| &other.options);
    if configuration.options != member.options {
        configuration.options = timing::next(&member.options, others, &configuration.options);
    }

    build(world, configuration, tls_migration::next(world, member), world.desired.server_only)
}

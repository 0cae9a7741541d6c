//! The planner's rules, in order of urgency and grouped by [`Phase`].
//!
//! The first rule that returns a decision wins. `quorate explain`, the simulator's trace and the architecture
//! page take the names and reasons from here. No rule calls another rule, and shared logic is in `changes`.

pub(crate) mod adopt;
pub(crate) mod auth;
pub(crate) mod authorities;
pub(crate) mod bootstrap;
pub(crate) mod in_place;
pub(crate) mod join;
pub(crate) mod learner;
pub(crate) mod maintenance;
pub(crate) mod missing_role;
pub(crate) mod moves;
pub(crate) mod outage;
pub(crate) mod peer_urls;
pub(crate) mod recreate;
pub(crate) mod repair;
pub(crate) mod replace_data;
pub(crate) mod resize;
pub(crate) mod rollout;
mod rule;
pub(crate) mod sleep;
pub(crate) mod start;
pub(crate) mod undrain;

use jiff::Timestamp;

use self::rule::Decide::{
    AfterFormed, Always, BeforeFormed, Last, Urgent, WithQuorum, WithoutQuorum, Yielding,
};
pub use self::rule::{Phase, Rule};
use super::{
    advice,
    changes::upgrade,
    decision::{Decision, WaitingOn},
    links,
    view::confirmed_view,
    world::World,
};

/// All rules in evaluation order.
pub const RULES: &[Rule] = &[
    Rule {
        name: "paused",
        phase: Phase::Lifecycle,
        reason: "`spec.paused` is true, so an administrator manages the cluster manually",
        decide: Always(paused),
    },
    Rule {
        name: "relieve-in-place",
        phase: Phase::Lifecycle,
        reason: "more CPU or memory, or a corrected label, may be what a member needs to serve",
        decide: Always(in_place::update_early),
    },
    Rule {
        name: "wait-for-record",
        phase: Phase::Lifecycle,
        reason: "members exist but none is recorded, so the cluster record was lost and any change could \
              destroy data",
        decide: BeforeFormed(bootstrap::wait_for_record),
    },
    Rule {
        name: "wait-for-join",
        phase: Phase::Lifecycle,
        reason: "the data is in the cluster to be migrated, and clients could mistake a new, empty cluster for \
              it",
        decide: BeforeFormed(join::wait_to_begin),
    },
    Rule {
        name: "first-authority",
        phase: Phase::Lifecycle,
        reason: "with TLS enabled, the initial members need certificates before they can start",
        decide: BeforeFormed(authorities::first),
    },
    Rule {
        name: "adopt",
        phase: Phase::Lifecycle,
        reason: "volumes left by a previous cluster with this name hold data that a new cluster would not have",
        decide: BeforeFormed(adopt::decide),
    },
    Rule {
        name: "bootstrap",
        phase: Phase::Lifecycle,
        reason: "etcd forms a cluster when all initial members start with the same `--initial-cluster`",
        decide: BeforeFormed(bootstrap::decide),
    },
    Rule {
        name: "withdraw-restore",
        phase: Phase::Lifecycle,
        reason: "a refused restore or recovery must not take effect during a later outage, or when the backup store \
              changes",
        decide: AfterFormed(replace_data::withdraw),
    },
    Rule {
        name: "join-abandoned",
        phase: Phase::Lifecycle,
        reason: "the migration was abandoned, so Quorate no longer manages the source cluster",
        decide: AfterFormed(join::abandoned),
    },
    Rule {
        name: "sleep",
        phase: Phase::Lifecycle,
        reason: "`spec.asleep` is true, so stopped members are expected and are not restarted",
        decide: AfterFormed(sleep::decide),
    },
    Rule {
        name: "replace-data",
        phase: Phase::Lifecycle,
        reason: "a restore or recovery was requested, and the current members keep serving until a new member \
              serves the restored data",
        decide: AfterFormed(replace_data::decide),
    },
    Rule {
        name: "recreate-without-quorum",
        phase: Phase::Start,
        reason: "an outdated configuration may be what keeps a member from starting and restoring quorum",
        decide: WithoutQuorum(recreate::without_quorum),
    },
    Rule {
        name: "start-without-quorum",
        phase: Phase::Start,
        reason: "restarting members with their existing data is the way to restore quorum",
        decide: WithoutQuorum(start::without_quorum),
    },
    Rule {
        name: "wait-for-quorum",
        phase: Phase::Start,
        reason: "without quorum, etcd cannot confirm the member list, so membership changes are unsafe",
        decide: WithoutQuorum(outage::wait_for_quorum),
    },
    Rule {
        name: "recreate-stopped",
        phase: Phase::Start,
        reason: "a stopped member can be updated to the current spec without taking another voter down",
        decide: WithQuorum(recreate::stopped),
    },
    Rule {
        name: "start",
        phase: Phase::Start,
        reason: "restarting a member with its existing data adds a healthy voter for all later operations",
        decide: WithQuorum(start::listed),
    },
    Rule {
        name: "wait-after-data-loss",
        phase: Phase::Start,
        reason: "a majority of the voters lost their data, so removing any member could destroy the last copy",
        decide: WithQuorum(outage::wait_after_data_loss),
    },
    Rule {
        name: "revoke",
        phase: Phase::Continue,
        reason: "revoking a user's access must not wait for a learner to catch up or for a defragmentation",
        decide: WithQuorum(auth::revoke),
    },
    Rule {
        name: "wait-for-defragment",
        phase: Phase::Continue,
        reason: "a member does not respond during defragmentation, and must not be treated as unhealthy",
        decide: WithQuorum(maintenance::wait),
    },
    Rule {
        name: "delete-removed",
        phase: Phase::Continue,
        reason: "the member is not in etcd's member list, so its process and volume can be deleted",
        decide: WithQuorum(resize::delete_removed),
    },
    Rule {
        name: "follow-address",
        phase: Phase::Continue,
        reason: "peers dial the URL in the member list, so a member whose host address changed stays \
              unreachable until the URL is updated",
        decide: WithQuorum(peer_urls::follow_address),
    },
    Rule {
        name: "promote-learner",
        phase: Phase::Continue,
        reason: "etcd allows one learner at a time, so the learner must be promoted or removed before another \
              member is added",
        decide: WithQuorum(learner::decide),
    },
    Rule {
        name: "abandon-join",
        phase: Phase::Continue,
        reason: "the migration is being abandoned, so new members are removed instead of repaired",
        decide: WithQuorum(join::abandon),
    },
    Rule {
        name: "finish-move",
        phase: Phase::Continue,
        reason: "the successor is a voter, and an even number of voters raises the quorum until the old voter is \
              removed",
        decide: WithQuorum(moves::finish),
    },
    Rule {
        name: "replace-lost",
        phase: Phase::Repair,
        reason: "a member that lost its data still counts toward the quorum size, so it is replaced first",
        decide: WithQuorum(repair::replace_lost),
    },
    Rule {
        name: "replace-outvoted",
        phase: Phase::Repair,
        reason: "the member fails etcd's initial corruption check, and the HashKV results of all other voters \
              match",
        decide: WithQuorum(repair::replace_outvoted),
    },
    Rule {
        name: "replace-unhealthy",
        phase: Phase::Repair,
        reason: "a replacement was requested, and removing an unhealthy voter does not reduce fault tolerance",
        decide: WithQuorum(moves::replace_unhealthy),
    },
    Rule {
        name: "replace-failing-storage",
        phase: Phase::Repair,
        reason: "etcd is crash looping on a volume that is due for replacement, or the volume is on a drained \
              node, so the member needs a new volume",
        decide: WithQuorum(moves::replace_stranded),
    },
    Rule {
        name: "scale-in-unhealthy",
        phase: Phase::Repair,
        reason: "when there are too many voters, an unhealthy voter is removed instead of waited for",
        decide: WithQuorum(resize::shrink_by_unhealthy),
    },
    Rule {
        name: "users",
        phase: Phase::Repair,
        reason: "user changes take no member down, and passwords must exist before a rolling update disables \
              TLS",
        decide: WithQuorum(auth::decide),
    },
    Rule {
        name: "roll-unhealthy",
        phase: Phase::Repair,
        reason: "a running but unhealthy voter is updated first, because the update may fix it",
        decide: WithQuorum(rollout::update_unhealthy),
    },
    Rule {
        name: "wait-for-rolled",
        phase: Phase::Repair,
        reason: "as in a StatefulSet, a rolling update continues only when the last updated member is healthy",
        decide: WithQuorum(rollout::wait),
    },
    Rule {
        name: "wait-for-unhealthy",
        phase: Phase::Repair,
        reason: "an unhealthy voter already reduces fault tolerance, so planned changes wait for it to recover",
        decide: WithQuorum(repair::wait_for_unhealthy),
    },
    Rule {
        name: "wait-for-old",
        phase: Phase::Repair,
        reason: "etcd rejects new members while a voter is down, and Quorate cannot start a source member",
        decide: WithQuorum(join::wait_for_old),
    },
    Rule {
        name: "scale-out",
        phase: Phase::Membership,
        reason: "missing voters are added first, because with two of three voters no operation could take a \
              member down",
        decide: Yielding(resize::scale_out, resize::waits_for_more),
    },
    Rule {
        name: "replace-healthy",
        phase: Phase::Membership,
        reason: "a replacement was requested, a node is being drained or a PVC is being deleted, and the successor \
              joins before the voter is removed",
        decide: WithQuorum(moves::replace_healthy),
    },
    Rule {
        name: "replace-corrupt",
        phase: Phase::Membership,
        reason: "this voter's HashKV result differs from the result that a quorum of voters agrees on",
        decide: WithQuorum(repair::replace_corrupt),
    },
    Rule {
        name: "wait-while-data-differs",
        phase: Phase::Membership,
        reason: "the voters' HashKV results differ, and an administrator must decide which data is correct",
        decide: WithQuorum(repair::wait_while_data_differs),
    },
    Rule {
        name: "retire-old",
        phase: Phase::Membership,
        reason: "all clients have moved, and the new members tolerate as many failures as the source members \
              did",
        decide: WithQuorum(join::retire),
    },
    Rule {
        name: "rotate-authority",
        phase: Phase::Update,
        reason: "etcd loads its trusted CAs only at startup, so a new CA must exist before the rolling restart",
        decide: WithQuorum(authorities::act),
    },
    Rule {
        name: "scale-in",
        phase: Phase::Update,
        reason: "surplus voters are removed before a rolling update, so that they are not updated needlessly",
        decide: WithQuorum(resize::shrink),
    },
    Rule {
        name: "update-peer-urls",
        phase: Phase::Update,
        reason: "every member listens on its new peer URL, and the rolling update continues once etcd lists \
              those URLs",
        decide: WithQuorum(peer_urls::update),
    },
    Rule {
        name: "update-in-place",
        phase: Phase::Update,
        reason: "a wrong limit or label stops a member without a restart, so it must reach only one member",
        decide: WithQuorum(in_place::next),
    },
    Rule {
        name: "roll",
        phase: Phase::Update,
        reason: "all voters are healthy, so they can be updated or restarted one at a time, the leader last",
        decide: WithQuorum(rollout::next),
    },
    Rule {
        name: "make-space",
        phase: Phase::Update,
        reason: "etcd rejects writes while the NOSPACE alarm is raised, and any quota change has already been \
              rolled out",
        decide: Urgent(maintenance::reclaim_space),
    },
    Rule {
        name: "end-watches",
        phase: Phase::Update,
        reason: "etcd authorizes a watch only when it is created, so revoking access requires closing its \
              connection",
        decide: Urgent(auth::close_watches),
    },
    Rule {
        name: "finish-upgrade",
        phase: Phase::Update,
        reason: "all members run the new minor version, and etcd still has to update the cluster version and \
              storage version",
        decide: WithQuorum(upgrade::finish),
    },
    Rule {
        name: "wait-for-authority",
        phase: Phase::Update,
        reason: "members and clients must load the new CA before the old CA is removed",
        decide: WithQuorum(authorities::wait),
    },
    Rule {
        name: "replace-storage",
        phase: Phase::Update,
        reason: "changing an immutable volume or removing a host requires replacing a member, so other changes \
              come first",
        decide: WithQuorum(moves::replace_misplaced),
    },
    Rule {
        name: "defragment",
        phase: Phase::Update,
        reason: "the database file never shrinks on its own, and reclaiming the space has the lowest priority",
        decide: WithQuorum(maintenance::defragment),
    },
    Rule {
        name: "wait-for-successor",
        phase: Phase::Update,
        reason: "a successor that has no room or cannot start may wait indefinitely, and delays no other change",
        decide: WithQuorum(moves::wait),
    },
    Rule {
        name: "wait-for-preparation",
        phase: Phase::Update,
        reason: "a member that might not start again is left running, and other changes do not wait for it",
        decide: WithQuorum(rollout::wait_for_preparation),
    },
    Rule {
        name: "wait-for-in-place",
        phase: Phase::Update,
        reason: "the kubelet may never apply a resize, which delays no other change",
        decide: WithQuorum(in_place::wait),
    },
    Rule {
        name: "wait-for-links",
        phase: Phase::Update,
        reason: "a new Pod must not permit the leader's eviction before it is connected to the other followers",
        decide: WithQuorum(links::wait),
    },
    Rule {
        name: "wait-for-data",
        phase: Phase::Review,
        reason: "the member with the restored data is not serving yet, and there is nothing else to do",
        decide: Last(replace_data::wait),
    },
    Rule {
        name: "wait-for-role",
        phase: Phase::Review,
        reason: "etcd authentication is enabled and the operator lacks the `root` role, so operations that \
              need it are not started",
        decide: Last(missing_role::defer),
    },
    Rule {
        name: links::RECONNECT,
        phase: Phase::Review,
        reason: "etcd rejects membership changes while it takes a serving follower for disconnected",
        decide: Last(links::reconnect),
    },
    Rule {
        name: "undrain",
        phase: Phase::Review,
        reason: "a drained member is healthy and no longer has to go down, so it gets client traffic again \
              before any other change",
        decide: Last(undrain::decide),
    },
];

/// A decision, and the rule that made it.
#[derive(Debug)]
pub struct RuleDecision {
    /// The rule that applied, or `None` if the cluster matches the spec.
    pub rule: Option<&'static Rule>,
    /// The next action.
    pub decision: Decision,
}

/// Evaluates [`RULES`] and returns the decision with the rule that made it.
pub fn apply_rules(world: &World, now: Timestamp) -> RuleDecision {
    apply(RULES.iter(), world, now)
}

/// Evaluates `rules` in order.
pub(crate) fn apply(
    rules: impl Iterator<Item = &'static Rule>,
    world: &World,
    now: Timestamp,
) -> RuleDecision {
    let view = confirmed_view(world, now);

    let mut ruling = RuleDecision { rule: None, decision: Decision::Settled };
    for rule in rules {
        let may_decide = match (ruling.rule.map(|winner| &winner.decide), &rule.decide) {
            (None, _) | (_, Last(_)) => true,
            (Some(Yielding(_, yields)), Urgent(_)) => view.as_ref().is_some_and(yields),
            (Some(_), _) => false,
        };
        if may_decide && let Some(decision) = rule.evaluate(world, view.as_ref(), now, &ruling.decision) {
            ruling = RuleDecision { rule: Some(rule), decision };
        }
    }

    advice::add(world, view.as_ref(), &mut ruling.decision);
    ruling
}

fn paused(world: &World, _: Timestamp) -> Option<Decision> {
    if !world.desired.paused {
        return None;
    }

    let reason =
        "the cluster is paused: no changes are made while spec.paused is true; remove it to continue";
    Some(Decision::wait(WaitingOn::Administrator, None, reason))
}

//! The planner's rules, in order of urgency.
//!
//! The first rule that returns a decision wins. `quorate explain`, the simulator's trace and the architecture
//! page take the names and reasons from here. No rule calls another rule, and shared logic is in `changes`.

pub mod adopt;
pub mod auth;
pub mod authorities;
pub mod bootstrap;
pub mod join;
pub mod learner;
pub mod maintenance;
pub mod missing_role;
pub mod outage;
pub mod peer_urls;
pub mod recreate;
pub mod repair;
pub mod replace_data;
pub mod resize;
pub mod rollout;
pub mod sleep;
pub mod start;
pub mod undrain;

use jiff::Timestamp;

use self::Decide::{AfterFormed, Always, BeforeFormed, Last, WithQuorum, WithoutQuorum};
use super::{
    changes::{storage_replacement, upgrade},
    decision::Decision,
    view::View,
    world::{Membership, World},
};

/// A planner rule, which returns a decision if it applies.
#[derive(Debug)]
pub struct Rule {
    /// The stable name of the rule.
    pub name: &'static str,
    /// The rationale for the rule or for its position, in etcd and Kubernetes terms.
    pub why: &'static str,
    decide: Decide,
}

/// When a rule is evaluated, and its input. A confirmed member list is available only with quorum.
#[derive(Debug)]
enum Decide {
    Always(fn(&World) -> Option<Decision>),
    BeforeFormed(fn(&World, Timestamp) -> Option<Decision>),
    AfterFormed(fn(&World, Timestamp) -> Option<Decision>),
    WithoutQuorum(fn(&World, Timestamp) -> Option<Decision>),
    WithQuorum(fn(&View<'_>) -> Option<Decision>),
    /// Evaluated with quorum after all other rules, and may override their decision.
    Last(fn(&View<'_>, &Decision) -> Option<Decision>),
}

impl Rule {
    /// Describes when the rule is evaluated.
    pub fn when(&self) -> &'static str {
        match self.decide {
            Always(_) => "always",
            BeforeFormed(_) => "before the cluster has formed",
            AfterFormed(_) => "after the cluster has formed",
            WithoutQuorum(_) => "without quorum",
            WithQuorum(_) => "with quorum",
            Last(_) => "last, with quorum",
        }
    }
}

/// All rules in evaluation order: start stopped members, repair failures, add missing members, and then apply
/// spec changes.
pub const RULES: &[Rule] = &[
    Rule {
        name: "paused",
        why: "`spec.paused` is true, so an administrator manages the cluster manually",
        decide: Always(paused),
    },
    Rule {
        name: "wait-for-record",
        why: "members exist but none is recorded, so the cluster record was lost and any change could \
              destroy data",
        decide: BeforeFormed(bootstrap::wait_for_record),
    },
    Rule {
        name: "wait-for-join",
        why: "the data is in the cluster to be migrated, and clients could mistake a new, empty cluster for \
              it",
        decide: BeforeFormed(join::wait_to_begin),
    },
    Rule {
        name: "first-authority",
        why: "with TLS enabled, the initial members need certificates before they can start",
        decide: BeforeFormed(authorities::first),
    },
    Rule {
        name: "adopt",
        why: "volumes left by a previous cluster with this name hold data that a new cluster would not have",
        decide: BeforeFormed(adopt::decide),
    },
    Rule {
        name: "bootstrap",
        why: "etcd forms a cluster when all initial members start with the same `--initial-cluster`",
        decide: BeforeFormed(bootstrap::decide),
    },
    Rule {
        name: "join-abandoned",
        why: "the migration was abandoned, so Quorate no longer manages the source cluster",
        decide: AfterFormed(join::abandoned),
    },
    Rule {
        name: "sleep",
        why: "`spec.asleep` is true, so stopped members are expected and are not restarted",
        decide: AfterFormed(sleep::decide),
    },
    Rule {
        name: "replace-data",
        why: "a restore or recovery was requested, and the current members keep serving until a new member \
              serves the restored data",
        decide: AfterFormed(replace_data::decide),
    },
    Rule {
        name: "recreate-without-quorum",
        why: "an outdated configuration may be what keeps a member from starting and restoring quorum",
        decide: WithoutQuorum(recreate::without_quorum),
    },
    Rule {
        name: "start-without-quorum",
        why: "restarting members with their existing data is the way to restore quorum",
        decide: WithoutQuorum(start::without_quorum),
    },
    Rule {
        name: "wait-for-quorum",
        why: "without quorum, etcd cannot confirm the member list, so membership changes are unsafe",
        decide: WithoutQuorum(outage::wait_for_quorum),
    },
    Rule {
        name: "recreate-stopped",
        why: "a stopped member can be updated to the current spec without taking another voter down",
        decide: WithQuorum(recreate::stopped),
    },
    Rule {
        name: "start",
        why: "restarting a member with its existing data adds a healthy voter for all later operations",
        decide: WithQuorum(start::listed),
    },
    Rule {
        name: "wait-after-data-loss",
        why: "a majority of the voters lost their data, so removing any member could destroy the last copy",
        decide: WithQuorum(outage::wait_after_data_loss),
    },
    Rule {
        name: "revoke",
        why: "revoking a user's access must not wait for a learner to catch up or for a defragmentation",
        decide: WithQuorum(auth::revoke),
    },
    Rule {
        name: "wait-for-defragment",
        why: "a member does not respond during defragmentation, and must not be treated as unhealthy",
        decide: WithQuorum(maintenance::wait),
    },
    Rule {
        name: "delete-removed",
        why: "the member is not in etcd's member list, so its process and volume can be deleted",
        decide: WithQuorum(resize::delete_removed),
    },
    Rule {
        name: "follow-address",
        why: "peers dial the URL in the member list, so a member whose host address changed stays \
              unreachable until the URL is updated",
        decide: WithQuorum(peer_urls::follow_address),
    },
    Rule {
        name: "promote-learner",
        why: "etcd allows one learner at a time, so the learner must be promoted or removed before another \
              member is added",
        decide: WithQuorum(learner::decide),
    },
    Rule {
        name: "abandon-join",
        why: "the migration is being abandoned, so new members are removed instead of repaired",
        decide: WithQuorum(join::abandon),
    },
    Rule {
        name: "replace-lost",
        why: "a member that lost its data still counts toward the quorum size, so it is replaced first",
        decide: WithQuorum(repair::replace_lost),
    },
    Rule {
        name: "replace-outvoted",
        why: "the member fails etcd's initial corruption check, and the HashKV results of all other voters \
              match",
        decide: WithQuorum(repair::replace_outvoted),
    },
    Rule {
        name: "replace-unhealthy",
        why: "a replacement was requested, and removing an unhealthy voter does not reduce fault tolerance",
        decide: WithQuorum(repair::replace_requested_unhealthy),
    },
    Rule {
        name: "replace-failing-storage",
        why: "etcd is crash looping on a volume that is due for replacement, and a new volume may fix the \
              crash",
        decide: WithQuorum(storage_replacement::next_failing),
    },
    Rule {
        name: "scale-in-unhealthy",
        why: "when there are too many voters, an unhealthy voter is removed instead of waited for",
        decide: WithQuorum(resize::shrink_by_unhealthy),
    },
    Rule {
        name: "users",
        why: "user changes take no member down, and passwords must exist before a rolling update disables \
              TLS",
        decide: WithQuorum(auth::decide),
    },
    Rule {
        name: "roll-unhealthy",
        why: "a running but unhealthy voter is updated first, because the update may fix it",
        decide: WithQuorum(rollout::update_unhealthy),
    },
    Rule {
        name: "wait-for-rolled",
        why: "as in a StatefulSet, a rolling update continues only when the last updated member is healthy",
        decide: WithQuorum(rollout::wait),
    },
    Rule {
        name: "wait-for-unhealthy",
        why: "an unhealthy voter already reduces fault tolerance, so planned changes wait for it to recover",
        decide: WithQuorum(repair::wait_for_unhealthy),
    },
    Rule {
        name: "wait-for-old",
        why: "etcd rejects new members while a voter is down, and Quorate cannot start a source member",
        decide: WithQuorum(join::wait_for_old),
    },
    Rule {
        name: "before-scale-out",
        why: "a new member may never get a node or host, and `make-space` and `end-watches` are too urgent \
              to wait for it",
        decide: WithQuorum(before_scale_out),
    },
    Rule {
        name: "scale-out",
        why: "missing voters are added first, because with two of three voters no operation could take a \
              member down",
        decide: WithQuorum(resize::scale_out),
    },
    Rule {
        name: "replace-healthy",
        why: "a replacement was requested, and the cluster has all its voters, so it tolerates the removal",
        decide: WithQuorum(repair::replace_requested_healthy),
    },
    Rule {
        name: "replace-corrupt",
        why: "this voter's HashKV result differs from the result that a quorum of voters agrees on",
        decide: WithQuorum(repair::replace_corrupt),
    },
    Rule {
        name: "wait-while-data-differs",
        why: "the voters' HashKV results differ, and an administrator must decide which data is correct",
        decide: WithQuorum(repair::wait_while_data_differs),
    },
    Rule {
        name: "retire-old",
        why: "all clients have moved, and the new members tolerate as many failures as the source members \
              did",
        decide: WithQuorum(join::retire),
    },
    Rule {
        name: "rotate-authority",
        why: "etcd loads its trusted CAs only at startup, so a new CA must exist before the rolling restart",
        decide: WithQuorum(authorities::act),
    },
    Rule {
        name: "scale-in",
        why: "surplus voters are removed before a rolling update, so that they are not updated needlessly",
        decide: WithQuorum(resize::shrink),
    },
    Rule {
        name: "update-peer-urls",
        why: "every member listens on its new peer URL, and the rolling update continues once etcd lists \
              those URLs",
        decide: WithQuorum(peer_urls::update),
    },
    Rule {
        name: "roll",
        why: "all voters are healthy, so they can be updated or restarted one at a time, the leader last",
        decide: WithQuorum(rollout::next),
    },
    Rule {
        name: "make-space",
        why: "etcd rejects writes while the NOSPACE alarm is raised, and any quota change has already been \
              rolled out",
        decide: WithQuorum(maintenance::make_space),
    },
    Rule {
        name: "end-watches",
        why: "etcd authorizes a watch only when it is created, so revoking access requires closing its \
              connection",
        decide: WithQuorum(auth::end_watches),
    },
    Rule {
        name: "finish-upgrade",
        why: "all members run the new minor version, and etcd still has to update the cluster version and \
              storage version",
        decide: WithQuorum(upgrade::finish),
    },
    Rule {
        name: "wait-for-authority",
        why: "members and clients must load the new CA before the old CA is removed",
        decide: WithQuorum(authorities::wait),
    },
    Rule {
        name: "replace-storage",
        why: "changing an immutable volume or removing a host requires replacing a member, so other changes \
              come first",
        decide: WithQuorum(storage_replacement::next),
    },
    Rule {
        name: "defragment",
        why: "the database file never shrinks on its own, and reclaiming the space has the lowest priority",
        decide: WithQuorum(maintenance::defragment),
    },
    Rule {
        name: "wait-for-data",
        why: "the member with the restored data is not serving yet, and there is nothing else to do",
        decide: Last(replace_data::wait),
    },
    Rule {
        name: "wait-for-role",
        why: "etcd authentication is enabled and the operator lacks the `root` role, so operations that \
              need it are not started",
        decide: Last(missing_role::hold),
    },
    Rule {
        name: "undrain",
        why: "a drained member is healthy and no longer has to go down, so it gets client traffic again \
              before any other change",
        decide: Last(undrain::decide),
    },
];

/// A decision, and the rule that made it.
#[derive(Debug)]
pub struct Ruling {
    /// The rule that applied, or `None` if the cluster matches the spec.
    pub rule: Option<&'static Rule>,
    /// The next action.
    pub decision: Decision,
}

/// Evaluates [`RULES`] and returns the decision with the rule that made it.
pub fn apply_rules(world: &World, now: Timestamp) -> Ruling {
    let formed = world.record.cluster_id.is_some();
    let view = match &world.membership {
        Membership::Known(list) if formed => Some(View::new(world, list, now)),
        Membership::Known(_) | Membership::Unknown { .. } => None,
    };
    let mut ruling = Ruling { rule: None, decision: Decision::Settled };
    for rule in RULES {
        let decided = match (&rule.decide, &view) {
            (Last(decide), Some(view)) => decide(view, &ruling.decision),
            _ if ruling.rule.is_some() => None,
            (Always(decide), _) => decide(world),
            (BeforeFormed(decide), _) if !formed => decide(world, now),
            (AfterFormed(decide), _) if formed => decide(world, now),
            (WithoutQuorum(decide), None) if formed => decide(world, now),
            (WithQuorum(decide), Some(view)) => decide(view),
            (BeforeFormed(_) | AfterFormed(_) | WithoutQuorum(_) | WithQuorum(_) | Last(_), _) => None,
        };
        if let Some(decision) = decided {
            ruling = Ruling { rule: Some(rule), decision };
        }
    }
    ruling
}

fn paused(world: &World) -> Option<Decision> {
    let reason = "the cluster is paused: no changes are made while spec.paused is true";
    world.desired.paused.then(|| Decision::wait(None, reason))
}

fn before_scale_out(view: &View<'_>) -> Option<Decision> {
    resize::waits_for_more(view).then(|| maintenance::make_space(view).or_else(|| auth::end_watches(view)))?
}

//! The rules of a decision, in the order in which they are asked: that of their urgency.
//!
//! The first rule that has something to say wins. `quorate explain`, the simulator's log and the page about the architecture
//! take names and reasons from here. No rule asks another one: what several of them need is in `changes`.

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

/// One rule: it says what to do, or nothing.
#[derive(Debug)]
pub struct Rule {
    /// How it is called.
    pub name: &'static str,
    /// Why it is there, or why in its place, in the terms of etcd and Kubernetes.
    pub why: &'static str,
    decide: Decide,
}

/// When a rule is asked, and what it is shown. Only with a quorum is there a member list to go by.
#[derive(Debug)]
enum Decide {
    Always(fn(&World) -> Option<Decision>),
    BeforeFormed(fn(&World, Timestamp) -> Option<Decision>),
    AfterFormed(fn(&World, Timestamp) -> Option<Decision>),
    WithoutQuorum(fn(&World, Timestamp) -> Option<Decision>),
    WithQuorum(fn(&View<'_>) -> Option<Decision>),
    /// With a quorum, whatever the others decided: it may have to come first.
    Last(fn(&View<'_>, &Decision) -> Option<Decision>),
}

impl Rule {
    /// When it is asked.
    pub fn when(&self) -> &'static str {
        match self.decide {
            Always(_) => "always",
            BeforeFormed(_) => "before the cluster formed",
            AfterFormed(_) => "once the cluster formed",
            WithoutQuorum(_) => "without a quorum",
            WithQuorum(_) => "with a quorum",
            Last(_) => "last, with a quorum",
        }
    }
}

/// What runs, what is broken, what is missing, what is wanted.
pub const RULES: &[Rule] = &[
    Rule {
        name: "paused",
        why: "`spec.paused` is true, so a person looks after the cluster",
        decide: Always(paused),
    },
    Rule {
        name: "wait-for-record",
        why: "members are there and no name was given out, so what is known of the cluster was lost",
        decide: BeforeFormed(bootstrap::wait_for_record),
    },
    Rule {
        name: "wait-for-join",
        why: "the data is in a cluster that others run, and clients would take an empty one for it",
        decide: BeforeFormed(join::wait_to_begin),
    },
    Rule {
        name: "first-authority",
        why: "under TLS, the first members need certificates when they start",
        decide: BeforeFormed(authorities::first),
    },
    Rule {
        name: "adopt",
        why: "volumes of a former cluster of this name hold data that a new cluster would not have",
        decide: BeforeFormed(adopt::decide),
    },
    Rule {
        name: "bootstrap",
        why: "etcd forms a cluster when all its first members start with the same `--initial-cluster`",
        decide: BeforeFormed(bootstrap::decide),
    },
    Rule {
        name: "join-abandoned",
        why: "the cluster is its old members' again",
        decide: AfterFormed(join::rest),
    },
    Rule {
        name: "sleep",
        why: "`spec.asleep` is true, so a member that does not run is no fault",
        decide: AfterFormed(sleep::decide),
    },
    Rule {
        name: "replace-data",
        why: "a person asked for other data, and until a member serves those the others go on",
        decide: AfterFormed(replace_data::decide),
    },
    Rule {
        name: "recreate-without-quorum",
        why: "what a member was made from may be what keeps it, and with it the quorum, away",
        decide: WithoutQuorum(recreate::without_quorum),
    },
    Rule {
        name: "start-without-quorum",
        why: "members that run on their data are what brings the quorum back",
        decide: WithoutQuorum(start::without_quorum),
    },
    Rule {
        name: "wait-for-quorum",
        why: "etcd confirms no member list then, and no membership is changed on hearsay",
        decide: WithoutQuorum(outage::wait_for_quorum),
    },
    Rule {
        name: "recreate-stopped",
        why: "a member that does not run gets what the spec says now, and no voter has to be taken down for it",
        decide: WithQuorum(recreate::stopped),
    },
    Rule {
        name: "start",
        why: "a member that runs on its data is one more vote for all that follows",
        decide: WithQuorum(start::listed),
    },
    Rule {
        name: "wait-after-data-loss",
        why: "the data of a majority of the voters is gone, so any removal could take its last copy",
        decide: WithQuorum(outage::wait_after_data_loss),
    },
    Rule {
        name: "revoke",
        why: "a user who lost access must not keep it while a learner catches up or a member defragments",
        decide: WithQuorum(auth::revoke),
    },
    Rule {
        name: "wait-for-defragment",
        why: "the member answers nobody until it is done, and is not ill",
        decide: WithQuorum(maintenance::wait),
    },
    Rule {
        name: "delete-removed",
        why: "etcd does not list the member, so only its process and its volume are left",
        decide: WithQuorum(resize::clear_away),
    },
    Rule {
        name: "follow-address",
        why: "peers dial what etcd lists, so a member whose host has another address can't be waited for",
        decide: WithQuorum(peer_urls::follow_address),
    },
    Rule {
        name: "promote-learner",
        why: "etcd allows one learner at a time, so whoever joins next waits for it to be promoted or removed",
        decide: WithQuorum(learner::decide),
    },
    Rule {
        name: "abandon-join",
        why: "a person wants the old members to go on alone, so no new one is worth mending",
        decide: WithQuorum(join::abandon),
    },
    Rule {
        name: "replace-lost",
        why: "a voter without its data counts for the quorum and is no copy",
        decide: WithQuorum(repair::replace_lost),
    },
    Rule {
        name: "replace-outvoted",
        why: "etcd does not start on data that differs from a peer's, and all other voters have one HashKV",
        decide: WithQuorum(repair::replace_outvoted),
    },
    Rule {
        name: "replace-unhealthy",
        why: "a person asked for it, and a voter that does not serve is no loss to the quorum",
        decide: WithQuorum(repair::replace_requested_unhealthy),
    },
    Rule {
        name: "replace-failing-storage",
        why: "etcd keeps ending on a volume that the spec wants replaced, and another one may be what it needs",
        decide: WithQuorum(storage_replacement::next_failing),
    },
    Rule {
        name: "scale-in-unhealthy",
        why: "of too many voters, one that does not serve is removed rather than waited for",
        decide: WithQuorum(resize::shrink_by_unhealthy),
    },
    Rule {
        name: "users",
        why: "it takes no member down, and passwords have to be there before a roll takes TLS away",
        decide: WithQuorum(auth::decide),
    },
    Rule {
        name: "roll-unhealthy",
        why: "a voter that runs and does not serve is recreated first: the change may be what it needs",
        decide: WithQuorum(rollout::mend),
    },
    Rule {
        name: "wait-for-rolled",
        why: "a roll takes the next member only when the last one serves, as that of a StatefulSet does",
        decide: WithQuorum(rollout::wait),
    },
    Rule {
        name: "wait-for-unhealthy",
        why: "a voter that does not serve uses up what the quorum can spare",
        decide: WithQuorum(repair::wait_for_unhealthy),
    },
    Rule {
        name: "wait-for-old",
        why: "etcd adds no member while a voter is away, and only a person can start an old one",
        decide: WithQuorum(join::wait_for_old),
    },
    Rule {
        name: "before-scale-out",
        why: "a further member may never get a node or a host, and `make-space` and `end-watches` can't wait for that",
        decide: WithQuorum(before_scale_out),
    },
    Rule {
        name: "scale-out",
        why: "with two of three voters left, the quorum can spare none, and whatever takes one down would wait for ever",
        decide: WithQuorum(resize::fill_up),
    },
    Rule {
        name: "replace-healthy",
        why: "a person asked for it, and all voters are there to make up for the one that goes",
        decide: WithQuorum(repair::replace_requested_healthy),
    },
    Rule {
        name: "replace-corrupt",
        why: "a quorum of the voters has one HashKV, and this one has another",
        decide: WithQuorum(repair::replace_corrupt),
    },
    Rule {
        name: "wait-while-data-differs",
        why: "etcd's HashKV differs among the voters, and it is left to a person whose data is right",
        decide: WithQuorum(repair::wait_while_data_differs),
    },
    Rule {
        name: "retire-old",
        why: "all clients have moved, and the new members outlive as many failures as the old ones did",
        decide: WithQuorum(join::retire),
    },
    Rule {
        name: "rotate-authority",
        why: "etcd reads its authorities when it starts, so the roll has to find the new one there",
        decide: WithQuorum(authorities::act),
    },
    Rule {
        name: "scale-in",
        why: "a voter that is removed need not be changed before",
        decide: WithQuorum(resize::shrink),
    },
    Rule {
        name: "update-peer-urls",
        why: "every member listens where its new peer URL leads, and the roll goes on when etcd lists it",
        decide: WithQuorum(peer_urls::update),
    },
    Rule {
        name: "roll",
        why: "all voters serve, so one at a time can be recreated or restarted, the leader last",
        decide: WithQuorum(rollout::next),
    },
    Rule {
        name: "make-space",
        why: "etcd refuses writes under NOSPACE, and the members have the quota of the spec by now",
        decide: WithQuorum(maintenance::make_space),
    },
    Rule {
        name: "end-watches",
        why: "etcd checks a watch only when it is made, so it ends only with its connection",
        decide: WithQuorum(auth::end_watches),
    },
    Rule {
        name: "finish-upgrade",
        why: "all members run the new minor version, and etcd brings cluster version and data after it",
        decide: WithQuorum(upgrade::finish),
    },
    Rule {
        name: "wait-for-authority",
        why: "members and clients still have to get the new authority before the old one goes",
        decide: WithQuorum(authorities::wait),
    },
    Rule {
        name: "replace-storage",
        why: "a volume that can't be changed in place, or a host that leaves, costs a whole member, so nothing else may be left to do",
        decide: WithQuorum(storage_replacement::next),
    },
    Rule {
        name: "defragment",
        why: "the file never shrinks by itself, and that can wait for all else",
        decide: WithQuorum(maintenance::defragment),
    },
    Rule {
        name: "wait-for-data",
        why: "the member with the data that a person asked for does not serve yet, and all else is done",
        decide: Last(replace_data::wait),
    },
    Rule {
        name: "wait-for-role",
        why: "etcd's authentication is on and refuses the operator what takes the role root, so none of it is begun",
        decide: Last(missing_role::hold),
    },
    Rule {
        name: "undrain",
        why: "a healthy member that clients were told to leave stays after all, so they come back before anything else happens",
        decide: Last(undrain::decide),
    },
];

/// A decision, and the rule that made it.
#[derive(Debug)]
pub struct Ruling {
    /// `None` when no rule had anything to say: everything is as wanted.
    pub rule: Option<&'static Rule>,
    /// What to do now.
    pub decision: Decision,
}

/// Asks the rules.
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
    let reason = "the cluster is paused: spec.paused is true, so nothing is touched";
    world.desired.paused.then(|| Decision::wait(None, reason))
}

fn before_scale_out(view: &View<'_>) -> Option<Decision> {
    resize::waits_for_more(view).then(|| maintenance::make_space(view).or_else(|| auth::end_watches(view)))?
}

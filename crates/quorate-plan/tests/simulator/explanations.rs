//! The explanation of each invariant, which is printed with a failure.

use crate::{access, availability, comparisons, configuration, outages, security};

/// The name and explanation of every invariant.
const INVARIANTS: &[(&str, &str)] = &[
    (
        comparisons::EXCLUSIVE,
        "a voter that hashes applies no writes, so no other voter may be down on purpose",
    ),
    (
        configuration::REACHES_NO_MEMBER,
        "a configuration that a trial or a member has rejected reaches only members that fail without it",
    ),
    (
        configuration::ONE_MEMBER,
        "a configuration with which no member can serve reaches at most one member that is not failing anyway",
    ),
    (
        configuration::HAS_SERVED,
        "a configuration with which etcd cannot start is never recorded as known-good",
    ),
    ("acknowledged write lost", "an elected leader has every entry that a quorum ever acknowledged"),
    (
        "no start on an emptied directory",
        "a member that has been started never starts on an empty data directory",
    ),
    (
        "the rest is a quorum",
        "a serving voter is taken down only if the remaining healthy voters form a quorum",
    ),
    ("leadership is handed over first", "a serving leader is neither removed nor stopped"),
    ("clients are told first", "a voter is drained for the policy's `drain` time before it is taken down"),
    ("a pause between two", "two disruptions are at least the policy's `settle` time apart"),
    (
        "no restart without a trial",
        "a serving voter restarts only after a trial of that exact change has passed",
    ),
    ("one disruptive step", "a decision takes down at most one member"),
    ("one membership change", "a decision makes at most one membership change, and changes never overlap"),
    ("messages decide nothing", "the decision and the status are the same if every message is random text"),
    ("one learner", "etcd allows only one learner"),
    (
        "wiped only after the removal was read back",
        "once the cluster has formed, a member is deleted only if it is absent from a confirmed member \
         list",
    ),
    (
        "a bad spec reaches one member",
        "once the cluster has formed, at most one intact voter has options that etcd rejects or a version \
         that crashes on its data, apart from those that were failing anyway",
    ),
    ("times go together", "every member's heartbeat interval is compatible with every election timeout"),
    ("unconfirmed list", "membership changes require a confirmed member list"),
    (
        "nobody is given up while the data differ",
        "after a comparison reports a divergence, an intact voter is removed only on request",
    ),
    (
        "nobody is given up for a bad spec",
        "a voter that crashes because of its options is removed only to scale in",
    ),
    (
        "hands off when a majority's data is lost",
        "when the data of a majority is lost, no voter is stopped or removed",
    ),
    ("state new only before the cluster formed", "a joining member gets the state `existing`"),
    ("names are never used again", "member names are never reused"),
    (
        "promoted only when caught up",
        "a learner is promoted only within `catch_up` entries of the newest entry",
    ),
    ("paused", "no changes are made to a paused cluster"),
    ("unmanaged members are kept", "a member that was added with etcdctl is never removed"),
    (
        "no cluster is given up unheard",
        "a bootstrap times out only if a member responds, reports that it has no leader, or is observed \
         locally",
    ),
    (
        "every listed URL has a scheme that all members have",
        "throughout a switch between plaintext and TLS, every member can dial every URL in the member list",
    ),
    (
        "mutually trusting healthy voters are a quorum",
        "if the running, intact voters form a quorum, so do those that accept each other's certificates, \
         ignoring partitions and faults that block renewals",
    ),
    (
        "members that are up talk to each other",
        "any two running members share a scheme and trust each other, ignoring partitions and expired \
         certificates",
    ),
    (
        "clients reach all members under one scheme",
        "no member listens only on plaintext while another listens only on TLS",
    ),
    ("everybody trusts who signs", "a CA issues certificates only after every member trusts it"),
    ("nothing is left that it signed", "a CA is dropped only after its certificates are no longer in use"),
    (
        "clients get the time to fetch",
        "two steps of a CA rotation are at least the policy's `spread` time apart",
    ),
    ("minor versions are neighbours", "no member runs 3.5 while another runs 3.7"),
    (
        "a refused version touches nobody",
        "no member gets a version if, for any member, that would skip a minor version or violate a version \
         floor",
    ),
    (
        "a snapshot is kept before another minor version",
        "the first member changes its minor version only if a complete snapshot from the last hour exists",
    ),
    (
        "3.7 only after a raft snapshot under 3.6",
        "a member is upgraded to 3.7 only if it has taken a raft snapshot since it last ran 3.5",
    ),
    (
        "a downgrade is enabled before the first goes down",
        "the cluster version and a member's storage version are lowered before that member is downgraded",
    ),
    (
        "nothing of a downgrade is left",
        "in a settled cluster, no downgrade is enabled, and the cluster version and all storage versions \
         match the spec",
    ),
    (
        "hands off while certificates are missing",
        "a member's peer or client TLS settings do not change while the corresponding certificates are \
         unusable",
    ),
    (
        "converges when faults stop",
        "within 15 minutes the cluster stays settled for 10 s, unless the data of a majority is lost, in \
         which case every intact voter runs and the decision reports the loss",
    ),
    (
        "settles only when all is as wanted",
        "a settled cluster has the desired size, healthy members that match the spec, a single CA and no \
         drained member",
    ),
    (
        "no restart on an unreachable machine",
        "a member is not restarted while its machine is known to be unreachable, because the restart would happen at \
         an unknown later time",
    ),
    (
        crate::status_checks::KNOWN,
        "the status counts no more running voters than there are, and does not call a cluster unavailable because \
         the operator cannot reach it",
    ),
    (
        crate::status_checks::GREEN,
        "Ready needs all desired voters, and Degraded is False only with at least three voters, none of which is \
         down or on an unreachable machine",
    ),
    (
        crate::waits::WAITS_TERMINATE,
        "a wait that lasts two minutes names a command, the spec or an obstacle to starting a member, and running \
         the named commands leads to a settled cluster or to a recovery",
    ),
    (
        crate::moves::KEEPS_VOTERS,
        "a healthy voter that is due for a move is removed only if `size` healthy voters remain, or if its successor \
         needs its room",
    ),
    (
        crate::moves::BRIEFLY_EVEN,
        "a voter beyond `size` is promoted only while all voters are healthy, and one that is not the leader is drained",
    ),
    (
        crate::moves::COSTS_NOTHING,
        "while no successor can start, the cluster keeps its voters, and other changes of the spec are applied",
    ),
    (crate::invariants::ON_PROOF, "a voter is removed for lost data only if its data is really lost"),
    (
        security::NEVER_WEAKENS,
        "once all members listen only on TLS, no member gets a plaintext listener until the spec asks for one",
    ),
    (
        security::STAYS_PLAIN,
        "while the spec leaves TLS unset, no member of a plaintext cluster gets a TLS listener",
    ),
    (
        availability::SERVED_IN_TIME,
        "if a quorum has its data and the spec can run, clients are served within two minutes, not counting the wait \
         for a node that is on its way",
    ),
    (
        availability::AVAILABLE,
        "Available is True only if a ready voter could be reached during the observation, through the Service on \
         Kubernetes",
    ),
    (
        outages::CONVERGES,
        "the cluster ends up with the spec's configuration, whichever others no longer work",
    ),
    (outages::PROTECTS, "while the known-good configuration works, all members but one serve clients"),
    (
        outages::NOT_REJECTED,
        "a Pod may wait five minutes for its node, and the rolling update then continues",
    ),
    (outages::REACHABLE, "a Pod template whose Pods never become ready is never recorded as known-good"),
    (outages::KEEPS_CAS, "a recovery or an adoption keeps the CAs whose Secrets still exist"),
    (access::KEEPS_ACCESS, "no step closes the operator's last way in"),
    (
        access::KEEPS_ROUTES,
        "a cluster that has served without authentication keeps an endpoint until that is enabled",
    ),
    (access::STAYS_CLOSED, "a cluster that has always required authentication gets no endpoint without it"),
    (access::ENDS_ACCESS, "while AuthReady is True, no client holds a watch that it could not open again"),
    ("no panic", "computing the decision and the status never panics"),
];

/// Returns the explanation of an invariant.
pub fn explanation(invariant: &str) -> Option<&'static str> {
    INVARIANTS.iter().find(|item| item.0 == invariant).map(|item| item.1)
}

#[test]
fn every_invariant_that_a_mutation_breaks_is_explained() {
    for (mutation, invariant, _) in crate::mutations::TABLE {
        assert!(explanation(invariant).is_some(), "{mutation:?}: {invariant} is not explained");
    }
}

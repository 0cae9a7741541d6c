//! Builds the planner's view of a member from its Kubernetes objects and its guard's state. Does no I/O.

mod clients;
mod container;
mod data;
mod process;
#[cfg(test)]
mod tests;

use jiff::{SignedDuration, Timestamp};

pub(crate) use self::data::started;
use quorate_member::guard::protocol::GuardReport;
use quorate_plan::{Drift, Member, MemberName, MemberTemplate, PeerDomain, Scheme};

use self::{
    clients::{closed, draining, returned},
    data::{data, is_ephemeral},
    process::process,
};
use crate::{
    cache::{
        cached::{MemberView, PodView, PvcView},
        pod_wait::PodWait,
    },
    labels, render,
};

/// Everything that was observed about one member.
#[derive(Debug, Clone)]
pub(crate) struct Facts<'a> {
    /// The member's EtcdMember.
    pub member: &'a MemberView,
    /// The member's Pod, if it exists.
    pub pod: Option<&'a PodView>,
    /// The member's PVC, if it exists.
    pub pvc: Option<&'a PvcView>,
    /// The guard's report, if it sent a usable one in this pass.
    pub guard: Option<&'a GuardReport>,
    /// The message about the guard, if it is too old for its report to be used.
    pub old_guard: Option<&'a str>,
    /// Whether the member's node has stopped reporting, so that the Pod's status is out of date.
    pub node_failed: bool,
    /// How far the node's clock is ahead of the operator's, according to the guard's response.
    pub clock_offset: Option<SignedDuration>,
    /// When the operator first observed the Pod in its current readiness state.
    pub readiness_observed_at: Option<Timestamp>,
    /// Since when something other than the operator's readiness gate has kept the Pod unready, by the node's clock.
    pub obstructed_since: Option<Timestamp>,
    /// When the operator first observed that the member has no Pod for its current spec.
    pub without_pod_since: Option<Timestamp>,
    /// When the Pod was bound to a node.
    pub scheduled: Option<Timestamp>,
    /// Whether the member's cluster has formed.
    pub formed: bool,
    /// Whether the Pods of all peers that the member needs for its first start have IP addresses.
    pub peers_placed: bool,
    /// Why the volume is permanently unreachable, if that is certain.
    pub volume_gone: Option<&'a str>,
    /// What the Pod is waiting for.
    pub pod_wait: Option<PodWait>,
    /// The last error that prevented the member's objects from being created.
    pub creation_error: Option<&'a str>,
    /// When a restart of all members was last requested.
    pub restart_all: Option<Timestamp>,
    /// How the member differs from the spec, if recreating its Pod would fix that.
    pub drift: Option<Drift>,
    /// How the member's volume differs from the spec, if only a new volume would fix that.
    pub misplaced: Option<String>,
    /// The scheme that clients should use, provided that the member listens on it.
    pub clients: Scheme,
    /// The DNS domain of the cluster's members.
    pub domain: &'a PeerDomain,
    /// The time of the observation.
    pub now: Timestamp,
}

/// Returns the member as the planner sees it.
pub(crate) fn from_facts(facts: &Facts<'_>) -> Member {
    let Facts { member, pod, .. } = facts;
    let spec = &member.object.spec;
    let name = MemberName(member.identity.name.clone());

    let created = member.object.metadata.creation_timestamp.as_ref().map(|time| time.0);
    // A learner's age counts from its admission, so a slow Pod start before that does not count against it.
    let admitted = spec.admitted.as_deref().and_then(|text| text.parse().ok());

    let annotations = member.object.metadata.annotations.as_ref();
    let annotation = |name: &str| annotations.and_then(|all| all.get(name));
    let (peer_url, second_peer_url) = facts.domain.peer_urls(&name, spec.transport.peer.listen);
    let member_template = MemberTemplate {
        version: spec.version,
        options: spec.options.clone(),
        transport: spec.transport.clone(),
    };

    let data = data(facts);
    let (process, blocker) = process(facts);
    let misplaced = match facts.volume_gone {
        // A member that never started has no data to lose, but it needs a new volume all the same.
        Some(reason) if !data.started => Some(reason.to_owned()),
        _ => facts.misplaced.clone(),
    };

    Member {
        client_url: client_url(facts, &name),
        peer_url,
        second_peer_url,
        admission: spec.admission.clone(),
        blocker,
        supervised: true,
        supervisor_responded: facts.guard.is_some(),
        drift: facts.drift.clone(),
        ephemeral: is_ephemeral(facts),
        closed: closed(facts),
        awaits_probe: facts.obstructed_since.is_none(),
        awaits_service: pod.is_some_and(|pod| !pod.identity.deleting && pod.in_service != Some(true)),
        unready_since: pod.filter(|pod| !pod.ready.is).and_then(|pod| pod.ready.since.or(pod.created)),
        clock_offset: facts.clock_offset,
        misplaced,
        draining: draining(facts),
        returned: returned(facts),
        restart_requested: annotation(labels::RESTART)
            .and_then(|text| text.parse().ok())
            .max(facts.restart_all),
        replace_requested: annotation(labels::REPLACE).is_some(),
        node: pod.and_then(|pod| pod.node.clone()).unwrap_or_default(),
        ..Member::new(name, member_template, admitted.or(created).unwrap_or(facts.now), process, data)
    }
}

/// Returns the client URL with the desired scheme, or the first URL if the member does not listen on it.
fn client_url(facts: &Facts<'_>, name: &MemberName) -> String {
    let listen = facts.member.object.spec.transport.client.listen;
    let urls = render::client_urls(&name.0, &facts.domain.0, listen);
    let preferred = urls.iter().find(|url| Scheme::from_url(url) == facts.clients);
    preferred.or(urls.first()).cloned().unwrap_or_default()
}

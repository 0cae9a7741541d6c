//! One look at the members of a cluster on Kubernetes: their objects and their guards.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_etcd::Endpoint;
use quorate_member::guard::protocol::{
    CLIENT_PORT, CLIENT_TLS_PORT, GuardState, METRICS_PORT, PEER_PORT, PEER_TLS_PORT,
};
use quorate_plan::{
    Admission, ClusterState, Data, Desired, Incarnation, MemberName, PeerDomain, Process, Recipe, Scheme,
    Snapshot, transport::Listen,
};

use super::{
    cluster::KubernetesPlatform,
    desired::annotation,
    formed::formed_with,
    guards,
    incarnation::{self, Facts},
    volumes::fit,
};
use crate::{
    cache::cached::{ClaimView, MemberView, PodView},
    labels, render,
};

/// One look at a member.
pub(crate) struct ObservedMember {
    /// The member in the words of the plan.
    pub(crate) incarnation: Incarnation,
    /// Where it is reached, once its Pod has an address.
    pub(crate) endpoint: Option<Endpoint>,
    /// The snapshots on its volume.
    pub(crate) snapshots: Vec<Snapshot>,
    /// What came back, if the cluster began with its data.
    pub(crate) restored: Option<String>,
    /// Whether the kubelet says that it serves.
    pub(crate) ready: bool,
    /// Whether etcd was started on its volume, and no record says so yet.
    pub(crate) first_start: bool,
}

/// Whether it is still to be recorded that etcd was started on a member's volume, for the time when its guard can't say so.
/// Those that form a cluster need no such record: that it formed says it of all of them.
fn is_first_start(member: &MemberView, guard: Option<&GuardState>) -> bool {
    let admission = member.object.spec.admission.as_ref();
    let joined = admission.is_some_and(|told| told.state == ClusterState::Existing);
    joined && !member.started() && guard.is_some_and(|guard| guard.started && guard.present)
}

/// How the Pod of a member differs from what its EtcdMember says: the operator ended between the two.
fn stale(member: &MemberView, pod: Option<&PodView>) -> Option<String> {
    let made_from = pod.filter(|pod| !pod.identity.deleting)?.fingerprint.as_ref()?;
    (*made_from != render::pod_fingerprint(&member.object))
        .then(|| "its Pod was made before its last change".to_owned())
}

/// What was changed since a member was made that only another one can have.
fn made_otherwise(member: &EtcdMember, cluster: &EtcdCluster) -> Option<String> {
    let changed = |field: &str| Some(format!("{field} was changed after it was made"));
    if fit::made_otherwise(member.spec.storage.as_ref(), cluster.spec.storage.as_ref()) {
        return changed("spec.storage");
    }
    if member.spec.restores != render::first_data(cluster) { changed("spec.bootstrap.from") } else { None }
}

/// Where the operator reaches a member: in plain text, as long as it listens so.
fn url(address: &str, listen: Listen, plain: u16, secure: u16) -> String {
    match listen.has(Scheme::Http) {
        true => guards::url(Scheme::Http, address, plain),
        false => guards::url(Scheme::Https, address, secure),
    }
}

impl KubernetesPlatform {
    /// What kept the objects of a member from being made, last.
    pub(crate) fn setback(&self, member: &MemberView) -> Option<String> {
        let all = self.shared.setbacks.lock();
        all.get(&member.identity.key()).cloned()
    }

    /// What a member's objects and guard say, put together. `clients`: how clients are to talk to it; `misplaced`: by name,
    /// how storage differs where only another volume mends that.
    pub(crate) async fn observe_member(
        &self,
        member: &MemberView,
        cluster: &EtcdCluster,
        clients: Scheme,
        domain: &PeerDomain,
        misplaced: &BTreeMap<String, String>,
    ) -> ObservedMember {
        let name = &member.identity.name;
        let (pod, claim) = (self.objects.pod(name), self.objects.claim(name));
        let answer = match &pod {
            Some(pod) if !pod.identity.deleting => self.shared.guards.ask(pod).await,
            _ => None,
        };
        let now = Timestamp::now();
        let (guard, date) = answer.unzip();
        let ahead = date.flatten().map(|date| date.duration_since(now));
        let setback = self.setback(member);
        let formed = formed_with(cluster, &member.object);
        let volume_gone = self.volumes.gone(&self.objects.writer, pod.as_deref(), claim.as_deref()).await;
        let facts = Facts {
            member,
            pod: pod.as_deref(),
            claim: claim.as_deref(),
            guard: guard.as_ref(),
            ahead,
            seen: pod.as_deref().and_then(|pod| self.seen(pod)),
            formed: formed.is_some(),
            peers_placed: self.peers_placed(member),
            volume_gone: volume_gone.as_deref(),
            setback: setback.as_deref(),
            behind: render::difference(&member.object, cluster)
                .or_else(|| stale(member, pod.as_deref()))
                .or_else(|| self.in_place.unchangeable(member, pod.as_deref()?, cluster)),
            restart_all: annotation(cluster, labels::RESTART_ALL),
            misplaced: match formed {
                Some(_) => misplaced.get(name).cloned(),
                // Nothing is lost with the members of a cluster that never formed.
                None => made_otherwise(&member.object, cluster),
            },
            clients,
            domain,
            now,
        };
        let incarnation = incarnation::incarnation(&facts);
        let first_start = is_first_start(member, guard.as_ref());
        let transport = &member.object.spec.transport;
        let ready = pod.as_ref().is_some_and(|pod| !pod.identity.deleting && pod.ready.is);
        let endpoint = pod.and_then(|pod| pod.address.clone()).map(|address| Endpoint {
            client_url: url(&address, transport.client.listen, CLIENT_PORT, CLIENT_TLS_PORT),
            peer_url: url(&address, transport.peer.listen, PEER_PORT, PEER_TLS_PORT),
            metrics_url: Some(guards::url(Scheme::Http, &address, METRICS_PORT)),
        });
        let (snapshots, restored) =
            guard.map(|guard| (guard.snapshots, formed.and(guard.restored))).unwrap_or_default();
        ObservedMember { incarnation, endpoint, snapshots, restored, ready, first_start }
    }

    /// Whether the Pods of all that form a cluster with this member have addresses.
    pub(crate) fn peers_placed(&self, member: &MemberView) -> bool {
        let Some(admission) = &member.object.spec.admission else { return true };
        admission.state == ClusterState::Existing
            || admission
                .initial_cluster
                .iter()
                .all(|peer| self.objects.pod(&peer.name).is_some_and(|pod| pod.address.is_some()))
    }

    /// A claim of a cluster that formed, whose EtcdMember was deleted by somebody else: a member whose data is there.
    pub(crate) fn orphan(&self, claim: &ClaimView, domain: &PeerDomain, desired: &Desired) -> Incarnation {
        let name = MemberName(claim.identity.name.clone());
        let (peer_url, second_peer_url) = domain.peer_urls(&name, claim.transport.peer.listen);
        let version = claim.version.as_ref().and_then(|text| text.parse().ok()).unwrap_or(desired.version);
        let (options, transport) = (desired.options.clone(), claim.transport.clone());
        let created = claim.created.unwrap_or(Timestamp::UNIX_EPOCH);
        let namespace = &self.objects.namespace;
        let why =
            format!("its EtcdMember was deleted and is made again over its claim in namespace {namespace}");
        let process = Process::Blocked { why, at: Timestamp::UNIX_EPOCH };
        let data = Data { started: true, present: true };
        Incarnation {
            peer_url,
            second_peer_url,
            admission: Some(Admission::over_data()),
            ..Incarnation::new(name, Recipe { version, options, transport }, created, process, data)
        }
    }

    /// Writes down since when each Pod is seen to be ready or not: Kubernetes tells only in which second that came about.
    pub(crate) fn note_readiness(&self) {
        let pods = self.objects.writer.stores.pods.of_cluster(&self.objects.namespace, &self.objects.name);
        let mut seen = self.seen.lock();
        let (before, now) = (std::mem::take(&mut *seen), Timestamp::now());
        let states = pods.iter().map(|pod| (pod.identity.uid.clone(), pod.ready.is));
        seen.extend(states.map(|state| {
            let since = before.get(&state).copied().unwrap_or(now);
            (state, since)
        }));
    }

    fn seen(&self, pod: &PodView) -> Option<Timestamp> {
        let seen = self.seen.lock();
        seen.get(&(pod.identity.uid.clone(), pod.ready.is)).copied()
    }

    /// Writes down since when which data is seen to be lost.
    pub(crate) fn note_losses(&self, incarnations: &mut [Incarnation]) {
        let mut lost = self.lost.lock();
        for one in incarnations.iter_mut() {
            if one.data.started && !one.data.present {
                one.lost_since = Some(*lost.entry(one.name.clone()).or_insert_with(Timestamp::now));
            } else {
                lost.remove(&one.name);
            }
        }
    }
}

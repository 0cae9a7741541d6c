//! Observes the members of a cluster through their Kubernetes objects and their guards.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_etcd::Endpoint;
use quorate_member::guard::protocol::{
    CLIENT_PORT, CLIENT_TLS_PORT, GuardReport, GuardState, METRICS_PORT, PEER_PORT, PEER_TLS_PORT,
    ResourceReport,
};
use quorate_plan::{
    Admission, ClusterState, Contents, Data, Drift, DriftCause, Incarnation, MemberName, MemberTemplate,
    PeerDomain, Process, Scheme, Snapshot, configuration, elapsed, hosts::Host, transport::Listen,
};

use super::{
    cluster::KubernetesPlatform,
    desired::annotation,
    formed::formed_with,
    guards,
    incarnation::{self, Facts},
    parsed::ParsedCluster,
    velero,
    volumes::{VolumeLocation, fit},
};
use crate::{
    cache::cached::{MemberView, PodView, PvcView},
    labels, render,
};

/// How long a new Pod may be unready without casting doubt on its node.
const POD_STARTUP: Duration = Duration::from_secs(15);

/// The observed state of one member.
pub(crate) struct ObservedMember {
    /// The member as the planner sees it.
    pub(crate) incarnation: Incarnation,
    /// The member's node, once it has one.
    pub(crate) host: Option<Host>,
    /// The URLs at which the operator reaches the member, once its Pod has an IP address.
    pub(crate) endpoint: Option<Endpoint>,
    /// The snapshots on the member's volume.
    pub(crate) snapshots: Vec<Snapshot>,
    /// A description of the restored data, if the cluster was restored through this member.
    pub(crate) restored: Option<String>,
    /// Whether the kubelet reports the Pod as ready.
    pub(crate) ready: bool,
    /// Whether etcd was started on the member's volume and this has not been recorded yet.
    pub(crate) first_start: bool,
    /// The variables that the guard keeps from etcd.
    pub(crate) ignored_variables: Vec<String>,
}

/// Returns whether the first start of etcd on a member's volume still has to be recorded. The record is used
/// when the guard does not respond. Initial members need none, because a formed cluster implies their start.
fn is_first_start(member: &MemberView, guard: Option<&GuardState>) -> bool {
    let admission = member.object.spec.admission.as_ref();
    let joined = admission.is_some_and(|admission| admission.state == ClusterState::Existing);
    joined && !member.started() && guard.is_some_and(|guard| guard.started && guard.present)
}

/// Detects a Pod that is older than its EtcdMember's spec. This happens if the operator exits between
/// updating the EtcdMember and deleting the Pod.
fn stale(member: &MemberView, pod: Option<&PodView>, formed: bool) -> Option<Drift> {
    if velero::is_orphaned_voter(pod?, formed) {
        return Some(Drift::new(DriftCause::Guard, "its Pod no longer belongs to its EtcdMember"));
    }
    // Recreating a restored Pod too early would interrupt Velero, which may be copying files through it.
    let fingerprint = pod
        .filter(|pod| !pod.identity.deleting && pod.owner.is_some())?
        .fingerprint
        .as_ref()?;
    let message = "its Pod was created before the last change to its EtcdMember";
    (*fingerprint != render::pod_fingerprint(&member.object))
        .then(|| Drift::new(DriftCause::StalePod(fingerprint.clone()), message))
}

/// Returns a Pod that is being deleted as a Pod that is running, but that no Service routes clients to.
fn still_running(pod: &PodView) -> PodView {
    let mut pod = pod.clone();
    (pod.identity.deleting, pod.ready.is) = (false, false);
    pod.ready.why = "it was deleted, and stops as soon as its node returns".into();
    pod
}

/// Detects a failed node without permission to read nodes: unlike a kubelet, the node controller gives no message when
/// it marks a Pod as not ready.
fn is_on_failed_node(PodView { ready, .. }: &PodView) -> bool {
    !ready.is && ready.since.is_some() && ready.why.is_empty()
}

/// Names a spec field that changed after the member was created and that only a new member can apply.
fn changed_since_creation(member: &EtcdMember, cluster: &EtcdCluster) -> Option<String> {
    changed_storage(member, cluster).or_else(|| {
        (member.spec.restores != render::first_data(cluster))
            .then(|| "spec.bootstrap.from changed after the member was created".into())
    })
}

fn changed_storage(member: &EtcdMember, cluster: &EtcdCluster) -> Option<String> {
    fit::volume_spec_differs(member.spec.storage.as_ref(), cluster.spec.storage.as_ref())
        .then(|| "spec.storage changed after the member was created".into())
}

/// Returns the URL at which the operator reaches a member. Prefers HTTP as long as the member listens on it.
fn url(address: &str, listen: Listen, plain: u16, secure: u16) -> String {
    match listen.has(Scheme::Http) {
        true => guards::url(Scheme::Http, address, plain),
        false => guards::url(Scheme::Https, address, secure),
    }
}

impl KubernetesPlatform {
    /// Returns the last error that prevented a member's objects from being created.
    pub(crate) fn creation_error(&self, member: &MemberView) -> Option<String> {
        let all = self.shared.setbacks.lock();
        all.get(&member.identity.key()).cloned()
    }

    /// Observes a member's objects and queries its guard.
    ///
    /// `clients` is the scheme that clients should use. `misplaced` maps member names to storage differences
    /// that require a new volume.
    pub(crate) async fn observe_member(
        &self,
        member: &MemberView,
        parsed: &ParsedCluster,
        clients: Scheme,
        domain: &PeerDomain,
        misplaced: &BTreeMap<String, String>,
    ) -> ObservedMember {
        let cluster = &*parsed.cluster;
        let name = &member.identity.name;
        let (pod, pvc) = (self.objects.pod(name), self.objects.pvc(name));
        let VolumeLocation { lost_reason: volume_gone, node: volume_node } =
            self.volumes.locate(&self.objects.writer, pod.as_deref(), pvc.as_deref()).await;
        let node = pod.as_ref().and_then(|pod| pod.node.clone()).or(volume_node);
        let (response, host) = self.query_guard_and_node(pod.as_deref(), node.as_deref()).await;
        // A Pod on a silent node keeps running although it is being deleted.
        let lingers = response.is_some() && pod.as_ref().is_some_and(|pod| pod.identity.deleting);
        let pod = pod.map(|pod| if lingers { Arc::new(still_running(&pod)) } else { pod });
        let now = Timestamp::now();
        let (report, date) = response.unzip();
        let guard_blocker = report.as_ref().and_then(GuardReport::blocker);
        let guard_contents = report.as_ref().and_then(|report| report.data.clone()).map(Contents::from);
        let space = report.as_ref().and_then(|report| report.space);
        let ignored_variables = report
            .as_ref()
            .map(|report| report.ignored_variables.clone())
            .unwrap_or_default();
        let pod_wait = match &pod {
            Some(pod) => Box::pin(self.pod_wait(member, pod, pvc.as_deref())).await,
            None => None,
        };
        let (guard, measured) = report.map(|report| (report.state, report.resources)).unzip();
        let measured = pod
            .as_ref()
            .map(|pod| self.last_resource_report(pod, measured))
            .unwrap_or_default();
        let clock_offset = date.flatten().map(|date| date.duration_since(now));
        let creation_error = self.creation_error(member);
        let formed = formed_with(cluster, &member.object);
        let facts = Facts {
            member,
            pod: pod.as_deref(),
            pvc: pvc.as_deref(),
            guard: guard.as_ref(),
            guard_blocker,
            guard_contents,
            node_failed: host.as_ref().is_some_and(|host| host.trouble.is_some())
                || pod.as_deref().is_some_and(is_on_failed_node),
            clock_offset,
            seen: pod.as_deref().and_then(|pod| self.seen(pod)),
            formed: formed.is_some(),
            peers_placed: self.peers_placed(member),
            volume_gone: volume_gone.as_deref(),
            pod_wait,
            setback: creation_error.as_deref(),
            drift: self.drift(member, pod.as_deref(), parsed, &measured),
            restart_all: annotation(cluster, labels::RESTART_ALL),
            misplaced: match formed {
                Some(_) if member.object.spec.admission.is_some() => misplaced.get(name).cloned(),
                // A field that the spec omits matches any PVC, but a reserved member must not keep a reverted mistake.
                Some(_) => changed_storage(&member.object, cluster),
                // The cluster has never formed, so replacing the member loses no data.
                None => changed_since_creation(&member.object, cluster),
            },
            clients,
            domain,
            now,
        };
        let mut incarnation = Incarnation {
            resources: self.resources(member, pod.as_deref(), cluster, measured, space),
            in_place: self.in_place.observe(&self.objects, cluster, member, creation_error.is_some()),
            pod: Some(render::member_pod(&member.object.spec)),
            on_cloud_node: node.as_deref().is_some_and(|node| self.nodes.is_in_cloud(node)),
            node: node.unwrap_or_default(),
            ..incarnation::incarnation(&facts)
        };
        // The data goes with the Pod, whose deletion cannot be canceled.
        if lingers && incarnation.ephemeral {
            incarnation.data.contents = Contents::Absent;
        }
        let first_start = is_first_start(member, guard.as_ref()) && !incarnation.data.is_unreadable();
        let transport = &member.object.spec.transport;
        let ready = pod.as_ref().is_some_and(|pod| !pod.identity.deleting && pod.ready.is);
        let endpoint = pod.and_then(|pod| pod.address.clone()).map(|address| Endpoint {
            client_url: url(&address, transport.client.listen, CLIENT_PORT, CLIENT_TLS_PORT),
            peer_url: url(&address, transport.peer.listen, PEER_PORT, PEER_TLS_PORT),
            metrics_url: Some(guards::url(Scheme::Http, &address, METRICS_PORT)),
        });
        let (snapshots, restored) = guard
            .map(|guard| (guard.snapshots, formed.and(guard.restored)))
            .unwrap_or_default();
        ObservedMember {
            incarnation,
            host,
            endpoint,
            snapshots,
            restored,
            ready,
            first_start,
            ignored_variables,
        }
    }

    /// Returns how a member differs from the spec, if recreating its Pod would fix that.
    fn drift(
        &self,
        member: &MemberView,
        pod: Option<&PodView>,
        parsed: &ParsedCluster,
        measured: &ResourceReport,
    ) -> Option<Drift> {
        // This comes first, because the planner ignores a difference from a spec that it has rejected.
        let is_formed = formed_with(&parsed.cluster, &member.object).is_some();
        if let Some(stale) = stale(member, pod, is_formed) {
            return Some(stale);
        }
        if let Some(message) = render::pod_difference(&member.object.spec, parsed.desired.pod.as_ref()?) {
            return Some(Drift::new(DriftCause::Pod(render::pod_fingerprint(&member.object)), message));
        }

        let restart = measured
            .needs_restart
            .then(|| "etcd follows its new memory limit only after a restart".to_owned());
        let message = self
            .in_place
            .unchangeable(&self.objects, member, pod?, &parsed.cluster)
            .or(restart)?;
        Some(Drift::new(DriftCause::InPlaceUpdate, message))
    }

    /// Returns the response of a member's guard, and the state of its node. The guard of a Pod that is being
    /// deleted is asked only if the node is not ready, because it is otherwise about to exit.
    async fn query_guard_and_node(
        &self,
        pod: Option<&PodView>,
        node: Option<&str>,
    ) -> (Option<(GuardReport, Option<Timestamp>)>, Option<Host>) {
        let (Some(pod), Some(node)) = (pod, node) else {
            return (None, None);
        };
        let (guards, deleting) = (&self.shared.guards, pod.identity.deleting);
        let response = if deleting { None } else { guards.report(pod).await };
        let starting = pod
            .created
            .is_some_and(|created| elapsed(created, Timestamp::now()) < POD_STARTUP);
        let in_doubt = !starting && (response.is_none() || !pod.ready.is);
        let host =
            Box::pin(self.nodes.host(&self.objects.writer, node, in_doubt, self.moves_on_drain())).await;
        (
            if deleting && host.trouble.is_some() {
                guards.report(pod).await
            } else {
                response
            },
            Some(host),
        )
    }

    /// Returns whether the Pods of all initial members have IP addresses. True for a member that joins later.
    pub(crate) fn peers_placed(&self, member: &MemberView) -> bool {
        let Some(admission) = &member.object.spec.admission else {
            return true;
        };
        admission.state == ClusterState::Existing
            || admission
                .initial_cluster
                .iter()
                .all(|peer| self.objects.pod(&peer.name).is_some_and(|pod| pod.address.is_some()))
    }

    /// Describes a member of a formed cluster whose EtcdMember was deleted externally, but whose PVC remains.
    pub(crate) fn orphan(&self, pvc: &PvcView, domain: &PeerDomain, parsed: &ParsedCluster) -> Incarnation {
        let name = MemberName(pvc.identity.name.clone());
        let (peer_url, second_peer_url) = domain.peer_urls(&name, pvc.transport.peer.listen);
        let assumed = configuration::assumed(&parsed.desired, &parsed.configurations, pvc.transport.clone());
        let version = pvc
            .version
            .as_ref()
            .and_then(|text| text.parse().ok())
            .unwrap_or(assumed.version);
        let member_template = MemberTemplate { version, ..assumed };
        let created = pvc.created.unwrap_or(Timestamp::UNIX_EPOCH);
        let namespace = &self.objects.namespace;
        let reason = format!(
            "its EtcdMember was deleted and is being recreated from its PVC in namespace {namespace}"
        );
        let process = Process::Blocked { why: reason, at: Timestamp::UNIX_EPOCH };
        let data = Data::known(true, true);
        Incarnation {
            peer_url,
            second_peer_url,
            has_unknown_template: true,
            admission: Some(Admission::over_data()),
            ..Incarnation::new(name, member_template, created, process, data)
        }
    }

    /// Records when each Pod was first observed in its current readiness state. Kubernetes records the
    /// transition only in whole seconds.
    pub(crate) fn record_readiness(&self) {
        let pods = self
            .objects
            .writer
            .stores
            .pods
            .of_cluster(&self.objects.namespace, &self.objects.name);
        let mut seen = self.seen.lock();
        let (before, now) = (std::mem::take(&mut *seen), Timestamp::now());
        let states = pods.iter().map(|pod| (pod.identity.uid.clone(), pod.ready.is));
        seen.extend(states.map(|state| {
            let since = before.get(&state).copied().unwrap_or(now);
            (state, since)
        }));
    }

    /// Returns whether a Pod existed when this pass began its observation. True if the caller has made no observation.
    pub(super) fn was_observed(&self, pod: &PodView) -> bool {
        self.observed.lock().is_none() || self.seen.lock().keys().any(|(uid, _)| *uid == pod.identity.uid)
    }

    fn seen(&self, pod: &PodView) -> Option<Timestamp> {
        let seen = self.seen.lock();
        seen.get(&(pod.identity.uid.clone(), pod.ready.is)).copied()
    }

    /// Records when each member's data was first observed to be lost, and sets `lost_since`.
    pub(crate) fn record_data_loss(&self, incarnations: &mut [Incarnation]) {
        let mut lost = self.lost.lock();
        for member in incarnations.iter_mut() {
            let contents = &member.data.contents;
            let known = lost.remove(&member.name).filter(|(known, _)| known == contents);
            if member.data.started && matches!(contents, Contents::Absent | Contents::Terminating) {
                let since = known.map_or_else(Timestamp::now, |(_, since)| since);
                lost.insert(member.name.clone(), (contents.clone(), since));
                member.lost_since = Some(since);
            }
        }
    }
}

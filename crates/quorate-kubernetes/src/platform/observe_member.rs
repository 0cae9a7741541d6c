//! Observes the members of a cluster through their Kubernetes objects and their guards.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_api::{BackupSource, EtcdCluster, EtcdMember};
use quorate_etcd::Endpoint;
use quorate_member::guard::protocol::{
    CLIENT_PORT, CLIENT_TLS_PORT, GuardReport, METRICS_PORT, PEER_PORT, PEER_TLS_PORT, ResourceReport,
};
use quorate_plan::{
    Admission, ClusterState, Contents, Data, Desired, Drift, DriftCause, Member, MemberName, MemberTemplate,
    PeerDomain, ProblemKind, Process, Scheme, Snapshot, SpecProblem, Transport, configuration, elapsed,
    hosts::Host, security, transport::Listen,
};

use super::{
    cluster::KubernetesPlatform,
    desired::annotation,
    formed::formed_with,
    guards::{self, Query},
    member::{self, Facts},
    parsed::ParsedCluster,
    velero,
    volumes::{VolumeLocation, compare},
};
use crate::{
    cache::cached::{MemberView, PodView, PvcView, recorded_transport},
    error::GuardError,
    labels, render,
};

/// How long a new Pod may be unready without casting doubt on its node.
const POD_STARTUP: Duration = Duration::from_secs(15);

/// The observed state of one member.
pub(crate) struct ObservedMember {
    /// The member as the planner sees it.
    pub(crate) member: Member,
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
    /// The message about the guard, if it is too old.
    pub(crate) old_guard: Option<String>,
}

/// Returns whether the first start of etcd on a member's volume still has to be recorded. The record is used
/// when the guard does not respond. Initial members need none, because a formed cluster implies their start.
fn is_first_start(member: &MemberView, guard: Option<&GuardReport>) -> bool {
    let admission = member.object.spec.admission.as_ref();
    let joined = admission.is_some_and(|admission| admission.state == ClusterState::Existing);
    joined && !member.started() && guard.is_some_and(|guard| guard.started && guard.has_data())
}

/// Detects a Pod that is older than its EtcdMember's spec. This happens if the operator exits between
/// updating the EtcdMember and deleting the Pod.
fn stale_pod_drift(member: &MemberView, pod: Option<&PodView>, formed: bool) -> Option<Drift> {
    let pod = pod?;
    if velero::is_orphaned_voter(pod, formed) {
        return Some(Drift::new(DriftCause::Orphaned, "its Pod no longer belongs to its EtcdMember"));
    }

    // Recreating a restored Pod too early would interrupt Velero, which may be copying files through it.
    if pod.identity.deleting || pod.owner.is_none() {
        return None;
    }

    let fingerprint = pod.fingerprint.as_ref()?;
    if *fingerprint == render::pod_fingerprint(&member.object) {
        return None;
    }

    let message = "its Pod was created before the last change to its EtcdMember";
    Some(Drift::new(DriftCause::StalePod(fingerprint.clone()), message))
}

/// Returns a Pod that is being deleted as a Pod that is running, but that no Service routes clients to.
fn still_running(pod: &PodView) -> PodView {
    let mut pod = pod.clone();
    pod.identity.deleting = false;
    pod.ready.is = false;
    pod.ready.reason = "it was deleted, and stops as soon as its node returns".into();
    pod
}

/// Detects a failed node without permission to read nodes: unlike a kubelet, the node controller gives no message when
/// it marks a Pod as not ready.
fn is_on_failed_node(PodView { ready, .. }: &PodView) -> bool {
    !ready.is && ready.since.is_some() && ready.reason.is_empty()
}

/// Names a spec field that changed after the member was created and that only a new member can apply.
fn changed_since_creation(member: &EtcdMember, cluster: &EtcdCluster) -> Option<String> {
    if let Some(message) = changed_storage(member, cluster) {
        return Some(message);
    }
    if data_source(member.spec.restores.clone()) != data_source(render::first_data(cluster)) {
        return Some("spec.bootstrap.from changed after the member was created".into());
    }
    None
}

/// Returns the fields of a source that select the data. `drill` does not, so changing it needs no new member.
fn data_source(source: Option<BackupSource>) -> Option<BackupSource> {
    Some(BackupSource { drill: false, ..source? })
}

fn changed_storage(member: &EtcdMember, cluster: &EtcdCluster) -> Option<String> {
    compare::volume_spec_differs(member.spec.storage.as_ref(), cluster.spec.storage.as_ref())
        .then(|| "spec.storage changed after the member was created".into())
}

fn endpoint(member: &MemberView, pod: &PodView) -> Option<Endpoint> {
    let address = pod.address.as_ref()?;
    let transport = &member.object.spec.transport;

    Some(Endpoint {
        client_url: url(address, transport.client.listen, CLIENT_PORT, CLIENT_TLS_PORT),
        peer_url: url(address, transport.peer.listen, PEER_PORT, PEER_TLS_PORT),
        metrics_url: Some(guards::url(Scheme::Http, address, METRICS_PORT)),
    })
}

/// Returns the URL at which the operator reaches a member. Prefers HTTP as long as the member listens on it.
fn url(address: &str, listen: Listen, plain_port: u16, tls_port: u16) -> String {
    if listen.has(Scheme::Http) {
        guards::url(Scheme::Http, address, plain_port)
    } else {
        guards::url(Scheme::Https, address, tls_port)
    }
}

/// Returns the difference from the spec that only a replacement of the member can remove.
fn replacement_reason(
    member: &MemberView,
    cluster: &EtcdCluster,
    is_formed: bool,
    misplaced: &BTreeMap<String, String>,
) -> Option<String> {
    // The cluster has never formed, so replacing the member loses no data.
    if !is_formed {
        return changed_since_creation(&member.object, cluster);
    }

    // A field that the spec omits matches any PVC, but a reserved member must not keep a reverted mistake.
    if member.object.spec.admission.is_none() {
        return changed_storage(&member.object, cluster);
    }

    misplaced.get(&member.identity.name).cloned()
}

impl KubernetesPlatform {
    /// Returns the last error that prevented a member's objects from being created.
    pub(crate) fn creation_error(&self, member: &MemberView) -> Option<String> {
        let errors = self.shared.creation_errors.lock();
        errors.get(&member.identity.key()).map(|error| error.message.clone())
    }

    /// Returns the first refusal to create the objects of a member that follows the spec.
    pub(super) fn refused_member(&self, members: &[Member], desired: &Desired) -> Option<SpecProblem> {
        // The successor in a move may be denied only until its predecessor has made room.
        let has_surplus = members.len() > desired.size.get();

        members.iter().find_map(|member| {
            let follows_spec = member.pod == desired.pod && member.misplaced.is_none();
            if !follows_spec || (has_surplus && member.admission.is_none()) {
                return None;
            }

            let object = self.objects.member(&member.name)?;
            let error = self.shared.creation_errors.lock().get(&object.identity.key()).cloned()?;
            if error.kind == ProblemKind::NotApplied || error.generation != object.object.metadata.generation
            {
                return None;
            }

            Some(SpecProblem {
                kind: error.kind,
                message: format!("cannot create member {}: {}", member.name, error.message),
            })
        })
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
        let pod = self.objects.pod(name);
        let pvc = self.objects.pvc(name);

        let VolumeLocation { lost_reason: volume_gone, node: volume_node } =
            self.volumes.locate(&self.objects.writer, pod.as_deref(), pvc.as_deref()).await;
        let node = pod.as_ref().and_then(|pod| pod.node.clone()).or(volume_node);
        let (response, host) = self.query_guard_and_node(pod.as_deref(), node.as_deref()).await;

        // A Pod on an unreachable node keeps running although it is being deleted.
        let is_lingering =
            !matches!(response, Query::NoResponse) && pod.as_ref().is_some_and(|pod| pod.identity.deleting);
        let pod = pod.map(|pod| {
            if is_lingering {
                Arc::new(still_running(&pod))
            } else {
                pod
            }
        });

        let now = Timestamp::now();
        let (guard, date, old_guard) = match response {
            Query::Reported(report, date) => (Some(*report), date, None),
            Query::TooOld => (None, None, Some(GuardError::TooOld(name.clone()).to_string())),
            Query::NoResponse => (None, None, None),
        };
        let space = guard.as_ref().and_then(|guard| guard.space);

        let pod_wait = match &pod {
            Some(pod) => Box::pin(self.pod_wait(member, pod, pvc.as_deref())).await,
            None => None,
        };

        let resource_report = match &pod {
            Some(pod) => self.last_resource_report(pod, guard.as_ref().map(|guard| guard.resources.clone())),
            None => ResourceReport::default(),
        };
        let clock_offset = date.map(|date| date.duration_since(now));

        let creation_error = self.creation_error(member);
        let formed = formed_with(cluster, &member.object);
        let node_failed = host.as_ref().is_some_and(|host| host.problem.is_some())
            || pod.as_deref().is_some_and(is_on_failed_node);
        let misplaced = replacement_reason(member, cluster, formed.is_some(), misplaced);

        let facts = Facts {
            member,
            pod: pod.as_deref(),
            pvc: pvc.as_deref(),
            guard: guard.as_ref(),
            old_guard: old_guard.as_deref(),
            node_failed,
            clock_offset,
            readiness_observed_at: pod.as_deref().and_then(|pod| self.readiness_observed_at(pod)),
            obstructed_since: pod.as_deref().and_then(|pod| pod.obstructed_since),
            without_pod_since: self.pod_gaps.since(member),
            scheduled: pod.as_deref().and_then(|pod| pod.scheduled),
            formed: formed.is_some(),
            peers_placed: self.peers_placed(member),
            volume_gone: volume_gone.as_deref(),
            pod_wait,
            creation_error: creation_error.as_deref(),
            drift: self.drift(member, pod.as_deref(), parsed, &resource_report),
            restart_all: annotation(cluster, labels::RESTART_ALL),
            misplaced,
            clients,
            domain,
            now,
        };

        let mut observed = Member {
            resources: self.resources(member, pod.as_deref(), cluster, resource_report, space),
            in_place: self.in_place.observe(&self.objects, cluster, member, creation_error.is_some()),
            pod: Some(render::member_pod(&member.object.spec)),
            on_cloud_node: node.as_deref().is_some_and(|node| self.nodes.is_in_cloud(node)),
            node: node.unwrap_or_default(),
            ..member::from_facts(&facts)
        };
        // The data goes with the Pod, whose deletion cannot be canceled.
        if is_lingering && observed.ephemeral {
            observed.data.contents = Contents::Absent;
        }

        let first_start = is_first_start(member, guard.as_ref()) && !observed.data.is_unreadable();
        let ready = pod.as_ref().is_some_and(|pod| !pod.identity.deleting && pod.ready.is);
        let endpoint = pod.and_then(|pod| endpoint(member, &pod));

        let mut snapshots = Vec::new();
        let mut restored = None;
        let mut ignored_variables = Vec::new();
        if let Some(guard) = guard {
            ignored_variables = guard.ignored_variables;
            snapshots = guard.snapshots;
            if formed.is_some() {
                restored = guard.restored;
            }
        }

        ObservedMember {
            member: observed,
            host,
            endpoint,
            snapshots,
            restored,
            ready,
            first_start,
            ignored_variables,
            old_guard,
        }
    }

    /// Returns how a member differs from the spec, if recreating its Pod would fix that.
    fn drift(
        &self,
        member: &MemberView,
        pod: Option<&PodView>,
        parsed: &ParsedCluster,
        resource_report: &ResourceReport,
    ) -> Option<Drift> {
        // This comes first, because the planner ignores a difference from a spec that it has rejected.
        let is_formed = formed_with(&parsed.cluster, &member.object).is_some();
        if let Some(drift) = stale_pod_drift(member, pod, is_formed) {
            return Some(drift);
        }
        if let Some(message) = render::pod_difference(&member.object.spec, parsed.desired.pod.as_ref()?) {
            return Some(Drift::new(DriftCause::Pod(render::pod_fingerprint(&member.object)), message));
        }

        if let Some(message) = self.in_place.recreate_reason(member, pod?, &parsed.cluster) {
            return Some(Drift::new(DriftCause::InPlaceUpdate, message));
        }
        if resource_report.needs_restart {
            let message = "etcd follows its new memory limit only after a restart";
            return Some(Drift::new(DriftCause::InPlaceUpdate, message));
        }

        None
    }

    /// Returns the response of a member's guard, and the state of its node. The guard of a Pod that is being
    /// deleted is asked only if the node is not ready, because it is otherwise about to exit.
    async fn query_guard_and_node(&self, pod: Option<&PodView>, node: Option<&str>) -> (Query, Option<Host>) {
        let (Some(pod), Some(node)) = (pod, node) else {
            return (Query::NoResponse, None);
        };

        let guards = &self.shared.guards;
        let is_deleting = pod.identity.deleting;
        let mut response = if is_deleting {
            Query::NoResponse
        } else {
            guards.query(pod).await
        };

        let is_starting = pod
            .created
            .is_some_and(|created| elapsed(created, Timestamp::now()) < POD_STARTUP);
        let is_suspect = !is_starting && (matches!(response, Query::NoResponse) || !pod.ready.is);
        let host =
            Box::pin(self.nodes.host(&self.objects.writer, node, is_suspect, self.moves_on_drain())).await;

        if is_deleting && host.problem.is_some() {
            response = guards.query(pod).await;
        }
        (response, Some(host))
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

    /// Returns the transport of a member of which only the PVC remains. If the PVC does not record it, the member listens
    /// like the others.
    pub(super) fn transport_on_volume(&self, name: &MemberName, desired: &Desired) -> Transport {
        if let Some(pvc) = self.objects.pvc(&name.0)
            && let Some(transport) = recorded_transport(&pvc)
        {
            return transport.clone();
        }

        match self.objects.members().first() {
            Some(member) => member.object.spec.transport.clone(),
            None => security::desired_listeners(desired),
        }
    }

    /// Describes a member of a formed cluster whose EtcdMember was deleted externally, but whose PVC remains.
    pub(crate) fn orphan(&self, pvc: &PvcView, domain: &PeerDomain, parsed: &ParsedCluster) -> Member {
        let name = MemberName(pvc.identity.name.clone());
        let transport = self.transport_on_volume(&name, &parsed.desired);
        let (peer_url, second_peer_url) = domain.peer_urls(&name, transport.peer.listen);

        let assumed = configuration::assumed(&parsed.desired, &parsed.configurations, transport);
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
        let process = Process::Blocked { reason, at: Timestamp::UNIX_EPOCH };
        let data = Data::known(true, true);

        Member {
            peer_url,
            second_peer_url,
            has_unknown_template: true,
            admission: Some(Admission::over_data()),
            ..Member::new(name, member_template, created, process, data)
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
            .for_cluster(&self.objects.namespace, &self.objects.name);

        let mut seen = self.readiness_since.lock();
        let previous = std::mem::take(&mut *seen);
        let now = Timestamp::now();
        for pod in &pods {
            let state = (pod.identity.uid.clone(), pod.ready.is);
            let since = previous.get(&state).copied().unwrap_or(now);
            seen.insert(state, since);
        }
    }

    /// Returns whether a Pod existed when this pass began its observation. True if the caller has made no observation.
    pub(super) fn was_observed(&self, pod: &PodView) -> bool {
        self.observed.lock().is_none()
            || self.readiness_since.lock().keys().any(|(uid, _)| *uid == pod.identity.uid)
    }

    fn readiness_observed_at(&self, pod: &PodView) -> Option<Timestamp> {
        let seen = self.readiness_since.lock();
        seen.get(&(pod.identity.uid.clone(), pod.ready.is)).copied()
    }

    /// Records when each member's data was first observed to be lost, and sets `lost_since`.
    pub(crate) fn record_data_loss(&self, members: &mut [Member]) {
        let mut lost = self.data_lost_since.lock();
        for member in members.iter_mut() {
            let contents = &member.data.contents;
            let previous = lost.remove(&member.name);

            if member.data.started && matches!(contents, Contents::Absent | Contents::Terminating) {
                let since = match previous {
                    Some((previous_contents, since)) if previous_contents == *contents => since,
                    _ => Timestamp::now(),
                };
                lost.insert(member.name.clone(), (contents.clone(), since));
                member.lost_since = Some(since);
            }
        }
    }
}

//! Runs the Pod that records a cluster's change log.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm, Pod, PreferredSchedulingTerm};
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{BackupPolicy, EtcdCluster};
use quorate_backup::{
    Checked,
    pod::RECIPIENTS,
    recorder::state::{self, RecorderCheck},
};
use quorate_etcd::http::Http;
use quorate_plan::{
    Scheme,
    backlog::Backlog,
    backups::Recording,
    elapsed,
    status::{ConditionType, quorum_serves},
};
use tracing::{info, warn};

use super::{
    caches::{Caches, WorkerView, is_owned_by, published_id},
    liveness::{Liveness, no_response_message},
    progress::{PodProgress, has_terminated},
};
use crate::{
    api_server::writes::USUAL_START,
    cache::store::Key,
    error::CallError,
    labels::FINGERPRINT,
    platform::{guards::url, nodes::Nodes},
    render,
};

/// The minimum age at which a Pod that has ended is replaced. A kubelet can reject every new Pod at once.
const REPLACE_AFTER: Duration = Duration::from_secs(30);
/// The timeout of a request to a recorder.
const DEADLINE: Duration = Duration::from_secs(2);
/// How long a recorder may take to check the store, before a Pod does that instead.
const CHECK_DEADLINE: Duration = Duration::from_secs(8);
/// How long a new Pod may be unready without casting doubt on its node.
const POD_STARTUP: Duration = Duration::from_secs(15);

/// Observes the recorders of all clusters.
pub(super) struct Recorders {
    http: Http,
    nodes: Nodes,
    states: Mutex<BTreeMap<Key, RecorderState>>,
}

#[derive(Debug, Clone, Default)]
struct RecorderState {
    liveness: Liveness,
    /// The URL of the recorder, if it responds and records.
    url: Option<String>,
    /// The node of the last recorder that was lost, until another recorder works.
    failed_node: Option<String>,
}

impl Recorders {
    pub(crate) fn new() -> Self {
        Self { http: Http::new(), nodes: Nodes::default(), states: Mutex::default() }
    }

    /// Drops the state of the clusters that no longer exist.
    pub(crate) fn retain(&self, exists: impl Fn(&Key) -> bool) {
        self.states.lock().retain(|key, _| exists(key));
    }

    /// Returns the backlog that a cluster's recorder last reported.
    pub(crate) fn backlog(&self, key: &Key) -> Option<Backlog> {
        self.states.lock().get(key)?.liveness.backlog()
    }

    /// Has a cluster's recorder check the store. Returns `None` if it does not, for example because it is of an earlier
    /// release.
    pub(crate) async fn check(&self, key: &Key, check: &RecorderCheck) -> Option<Checked> {
        let url = self.states.lock().get(key)?.url.clone()?;
        let url = url + &state::check_path(&format!("{}/{}", key.namespace, key.name));
        let body = serde_json::to_vec(check).ok()?;

        let reply = self.http.post(&url, "", body, CHECK_DEADLINE).await.ok()?;
        if reply.status != 200 {
            return None;
        }
        serde_json::from_slice(&reply.body).ok()
    }

    /// Returns the state of a recorder, or `None` if it is lost.
    async fn observe(&self, caches: &Caches<'_>, key: &Key, view: &WorkerView) -> Option<Recording> {
        let RecorderState { liveness, failed_node, .. } =
            self.states.lock().get(key).cloned().unwrap_or_default();
        let pod = &view.pod;
        let now = Timestamp::now();
        let mut liveness = liveness.for_pod(pod);
        let url = url(Scheme::Http, &pod.status.pod_ip, state::PORT);

        if liveness.is_due(now) && !pod.status.pod_ip.is_empty() {
            let path = state::path(&format!("{}/{}", key.namespace, key.name));
            let reply = self.http.get(&format!("{url}{path}"), DEADLINE).await.ok();
            liveness.record_response(reply.and_then(|reply| serde_json::from_slice(&reply.body).ok()), now);
        }

        let is_lost = match &pod.spec.node_name {
            Some(node) if liveness.needs_node(pod) && view.is_older_than(POD_STARTUP, now) => {
                let host = self.nodes.host(&caches.shared.writer, node, true, false).await;
                host.problem.is_some()
            }
            _ => liveness.is_lost(pod),
        };
        let mut recording = if is_lost {
            None
        } else {
            Some(liveness.recording(pod, now))
        };
        if matches!(recording, Some(Recording::Fails(_)))
            && pod.status.phase == "Pending"
            && let PodProgress::Starts(reason) = caches.shared.writer.explained_progress(pod).await
        {
            recording = Some(Recording::Fails(reason));
        }

        let failed_node = match recording {
            None => pod.spec.node_name.clone(),
            Some(Recording::Works) => None,
            Some(_) => failed_node,
        };
        let can_check_store = recording == Some(Recording::Works) && liveness.responds();
        let url = can_check_store.then_some(url);
        self.states
            .lock()
            .insert(key.clone(), RecorderState { liveness, url, failed_node });

        recording
    }
}

/// Makes a Pod prefer any other node. The scheduler takes a dead node for healthy at first.
fn avoid_node(pod: &mut Pod, node: String) {
    let other = NodeSelectorRequirement {
        key: "metadata.name".into(),
        operator: "NotIn".into(),
        values: Some(vec![node]),
    };
    let preference = NodeSelectorTerm { match_fields: Some(vec![other]), match_expressions: None };

    let affinity = pod.spec.get_or_insert_default().affinity.get_or_insert_default();
    let nodes = affinity.node_affinity.get_or_insert_default();
    let terms = nodes
        .preferred_during_scheduling_ignored_during_execution
        .get_or_insert_default();
    terms.push(PreferredSchedulingTerm { preference, weight: 100 });
}

/// Returns the member that cannot load a backup as long as one of `recorders` keeps the store's disk on its node.
async fn blocked_restore(
    caches: &Caches<'_>,
    key: &Key,
    cluster: &EtcdCluster,
    recorders: &[Arc<WorkerView>],
) -> Option<String> {
    let writer = &caches.shared.writer;
    let claim = cluster.spec.backup.as_ref()?.store.claim_name.as_ref()?;
    let members = writer.stores.members_of(&key.namespace, &key.name);
    let member = members.iter().find(|member| render::succeeds(&member.object, cluster))?;
    let needs_store = member.object.spec.restores.as_ref()?.store.claim_name.as_ref() == Some(claim);
    if !needs_store {
        return None;
    }

    let pod = writer.stores.pods.get(&key.namespace, &member.identity.name)?;
    let is_late = pod.phase == "Pending" && elapsed(pod.created?, Timestamp::now()) >= USUAL_START;
    let has_recorder_elsewhere = recorders
        .iter()
        .any(|view| view.pod.spec.node_name.is_some() && view.pod.spec.node_name != pod.node);
    let is_blocked = is_late && (pod.node.is_none() || has_recorder_elsewhere);
    if !is_blocked {
        return None;
    }

    let is_single_node = writer.is_single_node(&key.namespace, claim).await.ok()?;
    is_single_node.then(|| member.identity.name.clone())
}

/// Returns whether the policy asks for encryption, and a recorder does not encrypt for exactly its recipients.
fn has_wrong_recipients(view: &WorkerView, policy: &BackupPolicy) -> bool {
    policy.recipients().is_some_and(|recipients| {
        view.pod.annotations().get(RECIPIENTS) != Some(&render::fingerprint(&recipients))
    })
}

/// Returns whether a recorder matches the desired Pod, and is not due for replacement.
fn is_current(view: &WorkerView, desired: &Pod, now: Timestamp) -> bool {
    let fingerprint = desired.annotations().get(FINGERPRINT);
    let is_replaceable = has_terminated(&view.pod) && view.is_older_than(REPLACE_AFTER, now);
    fingerprint.is_some() && view.pod.annotations().get(FINGERPRINT) == fingerprint && !is_replaceable
}

/// Deletes the recorders that must not continue, and removes them from `pods`.
async fn stop_unwanted(
    caches: &Caches<'_>,
    pods: &mut Vec<Arc<WorkerView>>,
    policy: Option<&BackupPolicy>,
    blocks_restore: bool,
) -> Result<(), CallError> {
    let unwanted = match policy {
        None => std::mem::take(pods),
        Some(_) if blocks_restore => std::mem::take(pods),
        // Even if no replacement can start, nothing more may be written in plain text or for a removed key.
        Some(policy) => pods.extract_if(.., |view| has_wrong_recipients(view, policy)).collect(),
    };

    delete_all(caches, &unwanted).await
}

async fn delete_all(caches: &Caches<'_>, pods: &[Arc<WorkerView>]) -> Result<(), CallError> {
    for view in pods {
        caches.delete_pod(&caches.recorders, view).await?;
    }
    Ok(())
}

/// Ensures that a cluster has exactly one recorder Pod that matches the spec, or none if the spec asks for none or
/// the cluster is asleep, and returns the recorder's state. Changes nothing while the cluster is paused, and
/// creates nothing while it is unavailable.
pub(super) async fn reconcile(
    recorders: &Recorders,
    caches: &Caches<'_>,
    key: &Key,
    cluster: &EtcdCluster,
) -> Result<Option<Recording>, CallError> {
    let now = Timestamp::now();
    let policy = cluster.spec.backup.as_ref().filter(|policy| policy.continuous);
    let mut pods = caches.recorders.for_cluster(&key.namespace, &key.name);
    pods.retain(|view| is_owned_by(&view.pod, cluster) && !view.identity.deleting);

    if !cluster.spec.paused {
        // A recorder that has been stopped continues from its last revision, on the node of the restored member.
        let blocked_member = blocked_restore(caches, key, cluster, &pods).await;
        stop_unwanted(caches, &mut pods, policy, blocked_member.is_some()).await?;

        if let Some(member) = blocked_member {
            if let Some(pod) = caches.shared.writer.pod(&key.namespace, &member).await? {
                caches.shared.writer.reschedule(&pod).await?;
            }
            let reason = format!(
                "the recorder is stopped, because {member} needs the disk of the store for a restore"
            );
            return Ok(policy.map(|_| Recording::Fails(reason)));
        }
    }

    let holds = |kind| cluster.status.as_ref().is_some_and(|status| status.holds(kind));
    let members = caches.voters(cluster);
    if cluster.spec.asleep && holds(ConditionType::Asleep) {
        // A member whose Pod is terminating may still accept writes.
        let member_pods = &caches.shared.writer.stores.pods;
        let have_members_stopped = members
            .iter()
            .all(|member| member_pods.get(&key.namespace, &member.identity.name).is_none());
        if have_members_stopped && !cluster.spec.paused {
            delete_all(caches, &pods).await?;
        }

        let reason = "the cluster is asleep, so there are no changes to record";
        return Ok(policy.map(|_| Recording::Fails(reason.to_owned())));
    }

    let is_serving = cluster.status.as_ref().is_some_and(quorum_serves) && published_id(cluster).is_some();
    if cluster.spec.paused || cluster.spec.asleep || !is_serving {
        if policy.is_none() {
            return Ok(None);
        }
        let Some(view) = pods.pop() else {
            return Ok(Some(Recording::Starts));
        };

        let recording = recorders.observe(caches, key, &view).await;
        return Ok(Some(recording.unwrap_or_else(|| Recording::Fails(no_response_message(&view.pod)))));
    }

    if let Some(reason) = policy.and_then(render::unusable_policy) {
        return Ok(Some(Recording::Fails(reason)));
    }
    let desired = policy.and_then(|policy| {
        let members: Vec<_> = members.iter().map(|member| &member.object).collect();
        render::recorder(cluster, policy, &members, &caches.shared.render_context(&key.namespace))
    });
    let desired = match desired.transpose() {
        Ok(desired) => desired,
        Err(error) => return Ok(Some(Recording::Fails(error.to_string()))),
    };

    pods.sort_by_key(|view| Reverse(view.pod.creation_timestamp()));
    let current_index = desired
        .as_ref()
        .and_then(|desired| pods.iter().position(|view| is_current(view, desired, now)));
    let current = current_index.map(|index| pods.remove(index));
    delete_all(caches, &pods).await?;

    match desired {
        Some(desired) => ensure_running(recorders, caches, key, policy, current.as_deref(), desired)
            .await
            .map(Some),
        None => Ok(policy.map(|_| Recording::Starts)),
    }
}

/// Returns the state of the `current` recorder. Creates the `desired` Pod if there is no recorder, or if it is lost.
async fn ensure_running(
    recorders: &Recorders,
    caches: &Caches<'_>,
    key: &Key,
    policy: Option<&BackupPolicy>,
    current: Option<&WorkerView>,
    mut desired: Pod,
) -> Result<Recording, CallError> {
    if let Some(view) = current {
        if let Some(recording) = recorders.observe(caches, key, view).await {
            return Ok(recording);
        }

        // A Pod on a dead node stays until the node is deleted, so a template that leads back to it must not add more.
        let node = &view.pod.spec.node_name;
        let pods = caches.recorders.for_cluster(&key.namespace, &key.name);
        let terminating_on_node = pods
            .iter()
            .filter(|other| other.identity.deleting && other.pod.spec.node_name == *node)
            .count();
        if terminating_on_node > 1 {
            return Ok(Recording::Fails(no_response_message(&view.pod)));
        }

        warn!(
            cluster = key.name,
            namespace = key.namespace,
            pod = view.identity.name,
            node = node.as_deref(),
            "replacing a recorder that does not respond"
        );
        // The Pod stays in the cache, where the watch marks it as terminating.
        caches.shared.writer.delete_of_backups(&view.pod).await?;
    }

    let failed_node = recorders.states.lock().get(key).and_then(|state| state.failed_node.clone());
    if let Some(node) = failed_node {
        avoid_node(&mut desired, node);
    }
    let pod = caches.create_pod(&caches.recorders, &desired, policy).await?;
    info!(cluster = key.name, namespace = key.namespace, pod, "created recorder Pod");

    Ok(current.map_or(Recording::Starts, |lost| Recording::Fails(no_response_message(&lost.pod))))
}

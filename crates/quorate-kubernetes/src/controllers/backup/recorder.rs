//! Runs the Pod that records a cluster's change log.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_backup::pod::RECIPIENTS;
use quorate_plan::{backups::Recording, status::ConditionType};
use tracing::info;

use super::{
    caches::{Caches, WorkerView, is_owned_by, published_id},
    progress::has_terminated,
    status::of_recorder,
};
use crate::{cache::store::Key, error::CallError, labels::FINGERPRINT, render};

/// The minimum age at which a Pod that has ended is replaced. A kubelet can reject every new Pod at once.
const REPLACE_AFTER: Duration = Duration::from_secs(30);

/// Ensures that a cluster has exactly one recorder Pod that matches the spec, or none if the spec asks for none or
/// the cluster is asleep, and returns the recorder's state. Changes nothing while the cluster is paused, and
/// creates nothing while it is unavailable.
pub(super) async fn reconcile(
    caches: &Caches<'_>,
    key: &Key,
    cluster: &EtcdCluster,
) -> Result<Option<Recording>, CallError> {
    let (store, now) = (&caches.recorders, Timestamp::now());
    let policy = cluster.spec.backup.as_ref().filter(|policy| policy.continuous);
    let mut pods = store.of_cluster(&key.namespace, &key.name);
    pods.retain(|view| is_owned_by(&view.pod, cluster) && !view.identity.deleting);
    // Even if no replacement can start, nothing more may be written in plain text or for a removed key.
    let recipients =
        policy.and_then(|policy| policy.recipients()).map(|recipients| render::fingerprint(&recipients));
    let leaks = |view: &WorkerView| {
        recipients.is_some() && view.pod.annotations().get(RECIPIENTS) != recipients.as_ref()
    };
    for view in pods.extract_if(.., |view| !cluster.spec.paused && leaks(view)).collect::<Vec<_>>() {
        caches.delete_pod(store, &view).await?;
    }
    let state = |view: Option<&WorkerView>| {
        policy.map(|_| view.map_or(Recording::Starts, |view| of_recorder(&view.pod, now)))
    };
    let holds = |kind| cluster.status.as_ref().is_some_and(|status| status.holds(kind));
    let members = caches.voters(cluster);
    if cluster.spec.asleep && holds(ConditionType::Asleep) {
        // A member whose Pod is terminating may still accept writes.
        let member_pods = &caches.shared.writer.stores.pods;
        let stopped =
            members.iter().all(|member| member_pods.get(&key.namespace, &member.identity.name).is_none());
        for view in pods.iter().filter(|_| stopped && !cluster.spec.paused) {
            caches.delete_pod(store, view).await?;
        }
        let reason = "the cluster is asleep, so there are no changes to record";
        return Ok(policy.map(|_| Recording::Fails(reason.to_owned())));
    }
    let serves = holds(ConditionType::Available) && published_id(cluster).is_some();
    if cluster.spec.paused || cluster.spec.asleep || !serves {
        return Ok(state(pods.pop().as_deref()));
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
    let fingerprint = desired.as_ref().and_then(|desired| desired.annotations().get(FINGERPRINT));
    let fits = |view: &WorkerView| {
        let replaceable = has_terminated(&view.pod) && view.is_older_than(REPLACE_AFTER, now);
        fingerprint.is_some() && view.pod.annotations().get(FINGERPRINT) == fingerprint && !replaceable
    };
    let retained = pods.iter().position(|view| fits(view)).map(|index| pods.remove(index));
    for view in pods {
        caches.delete_pod(store, &view).await?;
    }
    if let (Some(desired), None) = (&desired, &retained) {
        let pod = caches.create_pod(store, desired, policy).await?;
        info!(cluster = key.name, namespace = key.namespace, pod, "created recorder Pod");
    }
    Ok(state(retained.as_deref()))
}

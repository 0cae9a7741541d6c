//! Runs the member controller, which keeps every member's Pod and PVC in place. It needs no quorum.

use std::{future::pending, sync::Arc};

use futures::FutureExt;
use quorate_telemetry::metrics::Metrics;
use tokio::sync::mpsc;

use super::apply::MemberController;
use crate::{
    cache::store::Key,
    controllers::reconcile::{Controller, Requeue, triggers},
    error::KubernetesError,
    platform::cluster::{CreationError, Shared},
};

/// Runs the member controller. Members are reconciled independently, so a failing member delays no other.
pub(crate) async fn run(
    controller: Arc<MemberController>,
    metrics: Arc<Metrics>,
    events: mpsc::UnboundedReceiver<Key>,
    workers: usize,
) {
    let controller = &controller;
    let due = triggers(events, pending);
    let reconcile = |key: Key| {
        async move {
            // Read first, so that the failure of one template is never reported for its correction.
            let member = controller.shared.writer.stores.members.get(&key.namespace, &key.name);
            let generation = member.and_then(|member| member.readable()?.object.metadata.generation);

            let result = controller.reconcile(&key).await;
            publish_result(&controller.shared, key, generation, &result);
            result
        }
        .boxed()
    };

    Controller::new("members")
        .workers(workers)
        .metrics(&metrics)
        .run(due, &reconcile)
        .await;
}

/// Tells the cluster controller why a member's objects could not be created.
fn publish_result(shared: &Shared, key: Key, generation: Option<i64>, result: &Requeue) {
    let quota = match result {
        Err(KubernetesError::Call(error)) => error.exceeded_quota(),
        _ => None,
    };
    match quota {
        Some(quota) => shared.exceeded_quotas.lock().insert(key.clone(), quota),
        None => shared.exceeded_quotas.lock().remove(&key),
    };

    let mut errors = shared.creation_errors.lock();
    match result {
        Ok(_) => _ = errors.remove(&key),
        // Any other error says nothing about an earlier refusal.
        Err(KubernetesError::Call(error)) if !error.is_refusal() && errors.contains_key(&key) => {}
        Err(error) => {
            let message = error.to_string();
            errors.insert(key, CreationError { generation, kind: error.problem_kind(), message });
        }
    }
}

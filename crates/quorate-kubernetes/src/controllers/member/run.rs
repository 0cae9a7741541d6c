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
    platform::cluster::Shared,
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
            let result = controller.reconcile(&key).await;
            publish_result(&controller.shared, key, &result);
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
fn publish_result(shared: &Shared, key: Key, result: &Requeue) {
    let quota = match result {
        Err(KubernetesError::Call(error)) => error.exceeded_quota(),
        _ => None,
    };
    match quota {
        Some(quota) => shared.exceeded_quotas.lock().insert(key.clone(), quota),
        None => shared.exceeded_quotas.lock().remove(&key),
    };

    match result {
        Ok(_) => shared.setbacks.lock().remove(&key),
        Err(error) => shared.setbacks.lock().insert(key, error.to_string()),
    };
}

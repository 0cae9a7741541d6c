//! Finds out whether the operator is running, from its Deployment.

use kube::{
    Api, ResourceExt,
    api::ListParams,
    core::{ApiResource, GroupVersionKind, Object},
};
use serde_json::Value;

use super::server::Server;
use crate::labels;

/// The state of the operator's Deployments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperatorState {
    /// A replica is ready.
    Running,
    /// No replica in this namespace is ready, but one may be starting.
    NotReady(String),
    /// The Deployment in this namespace is scaled to zero.
    ScaledToZero(String),
    /// There is no Deployment. The operator may still run outside Kubernetes.
    NotInstalled,
    /// The user may not list Deployments in all namespaces, or the request failed.
    Unknown,
}

impl OperatorState {
    /// Returns the problem and what to do about it, if the operator is known not to run.
    pub fn outage(&self) -> Option<String> {
        match self {
            Self::NotReady(namespace) => {
                Some(format!("no operator is running; check its Pods with `kubectl get pods -n {namespace}`"))
            }
            Self::ScaledToZero(namespace) => Some(format!(
                "no operator is running, because its Deployment in namespace {namespace} is scaled to 0; start it with \
                 `kubectl scale`"
            )),
            Self::Running | Self::NotInstalled | Self::Unknown => None,
        }
    }

    /// Like [`Self::outage`], but also reports an operator that does not seem to be installed.
    pub fn warning(&self) -> Option<String> {
        let missing = "no operator seems to be running, because no Deployment has the label \
                       app.kubernetes.io/name=quorate; install it with the Helm chart or deploy/quorate.yaml";
        self.outage().or_else(|| (*self == Self::NotInstalled).then(|| missing.to_owned()))
    }
}

impl Server {
    /// Returns the state of the operator.
    pub async fn operator(&self) -> OperatorState {
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("apps", "v1", "Deployment"));
        let api = Api::<Object<Value, Value>>::all_with(self.client.clone(), &kind);
        let selector = ListParams::default().labels(&format!("{}=quorate", labels::APP_NAME));
        let Ok(found) = api.list(&selector).await else { return OperatorState::Unknown };
        let ready = |one: &Object<Value, Value>| one.status.as_ref()?.get("readyReplicas")?.as_i64();
        if found.iter().any(|item| ready(item).is_some_and(|ready| ready > 0)) {
            return OperatorState::Running;
        }
        let desired = found.iter().find(|item| item.spec.get("replicas").and_then(Value::as_i64) != Some(0));
        match (desired, found.items.first()) {
            (Some(one), _) => OperatorState::NotReady(one.namespace().unwrap_or_default()),
            (None, Some(one)) => OperatorState::ScaledToZero(one.namespace().unwrap_or_default()),
            (None, None) => OperatorState::NotInstalled,
        }
    }
}

//! Finds out whether the operator is running, from its Deployment, and whether it leads, from its Lease.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use jiff::fmt::rfc2822;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{
    Api, ResourceExt,
    api::ListParams,
    client::Body,
    core::{ApiResource, GroupVersionKind, Object, ObjectMeta},
};
use quorate_api::EtcdCluster;
use quorate_plan::status::{MAX_AGE, with_age};
use serde_json::Value;

use super::server::{Server, is_name};
use crate::{cache::store::Identity, labels};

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
        if *self != Self::NotInstalled {
            return self.outage();
        }

        let message = "no operator seems to be running, because no Deployment has the label \
                       app.kubernetes.io/name=quorate; install it with the Helm chart or deploy/quorate.yaml";
        Some(message.to_owned())
    }
}

type Deployment = Object<Value, Value>;

/// What a command can tell about the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperatorHealth {
    /// The state of its Deployments.
    pub state: OperatorState,
    /// The time since any operator last renewed its Lease, if that is known. An idle operator writes nothing else, so this is
    /// the age of every status.
    lease_age: Option<Duration>,
    /// See [`labels::OUTDATED`].
    outdated: BTreeMap<String, u64>,
}

impl From<OperatorState> for OperatorHealth {
    fn from(state: OperatorState) -> Self {
        Self { state, lease_age: None, outdated: BTreeMap::new() }
    }
}

impl OperatorHealth {
    /// Reads the operator's Deployments and their Leases. Without access to the Deployments, reads the Leases that the
    /// clusters name in their status.
    pub async fn read(server: &Server) -> Self {
        let deployments = server.deployments().await;
        let keys: BTreeSet<Option<String>> = match &deployments {
            Some(deployments) => deployments.iter().map(lease_key).collect(),
            None => server.published_leases().await.into_iter().map(Some).collect(),
        };
        let leases = join_all(keys.iter().map(|key| server.lease(key.as_deref()))).await;

        // `None` sorts first: an operator whose Lease is unknown may be the one that works.
        let lease_age = leases.iter().map(|lease| lease.as_ref().map(|(_, age)| *age)).min().flatten();

        let outdated = leases
            .iter()
            .flatten()
            .filter(|(_, age)| *age <= MAX_AGE)
            .filter_map(|(lease, _)| outdated_clusters(lease))
            .flatten()
            .collect();

        Self { state: state(deployments.as_deref()), lease_age, outdated }
    }

    /// Returns why the stored status of a cluster is outdated, if it is.
    pub fn why_outdated(&self, cluster: &ObjectMeta) -> Option<String> {
        if let Some(outage) = self.outage() {
            return Some(outage);
        }

        let age = self.outdated.get(&Identity::from_metadata(cluster).key().to_string())?;
        let message = "the operator cannot write the status; a webhook or the API server may reject or delay its writes, \
                       so check the operator's log";
        Some(with_age(message, Duration::from_secs(*age)))
    }

    /// Returns the problem and what to do about it, if no operator is running or leading.
    pub fn outage(&self) -> Option<String> {
        let cause = self.state.outage().or_else(|| self.lease_outage())?;
        match self.lease_age {
            Some(age) => Some(with_age(&cause, age)),
            None => Some(cause),
        }
    }

    fn lease_outage(&self) -> Option<String> {
        if self.lease_age? <= MAX_AGE {
            return None;
        }

        let advice = match self.state {
            OperatorState::Unknown => "ask an administrator whether the operator is running",
            _ => "the API server or a webhook may be too slow, so check the operator's log",
        };
        Some(format!("no operator has renewed its Lease; {advice}"))
    }

    /// Like [`Self::outage`], but also reports an operator that does not seem to be installed.
    pub fn warning(&self) -> Option<String> {
        self.outage().or_else(|| self.state.warning())
    }

    /// Like [`Self::warning`], for a command that shows a status. Also reports that nothing is known about the operator.
    pub fn caveat(&self) -> Option<String> {
        if let Some(warning) = self.warning() {
            return Some(warning);
        }

        let message = "the age of the status is unknown, because neither the operator's Deployment nor its Lease can be \
                       read (see docs/reference/permissions.md)";
        let is_unknown = self.state == OperatorState::Unknown && self.lease_age.is_none();
        is_unknown.then(|| message.to_owned())
    }
}

impl Server {
    /// Returns the state of the operator.
    pub async fn operator(&self) -> OperatorState {
        state(self.deployments().await.as_deref())
    }

    async fn deployments(&self) -> Option<Vec<Deployment>> {
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("apps", "v1", "Deployment"));
        let api = Api::<Deployment>::all_with(self.client.clone(), &kind);
        let selector = ListParams::default().labels(&format!("{}=quorate", labels::APP_NAME));
        Some(api.list(&selector).await.ok()?.items)
    }

    /// Returns the Leases that the clusters in the namespace name, or else those in all namespaces.
    async fn published_leases(&self) -> Vec<String> {
        let clusters = match self.list::<EtcdCluster>(Some(self.namespace.as_str()), "").await {
            Ok(clusters) if !clusters.is_empty() => clusters,
            _ => self.list::<EtcdCluster>(None, "").await.unwrap_or_default(),
        };

        clusters
            .iter()
            .filter_map(|cluster| cluster.pointer("/status/operatorLease")?.as_str())
            .map(str::to_owned)
            .collect()
    }

    /// Returns a Lease and its age by the API server's clock, so the clocks of this machine and of the operator do not matter.
    async fn lease(&self, key: Option<&str>) -> Option<(Lease, Duration)> {
        let (namespace, name) = key?.split_once('/')?;
        if !is_name(namespace) || !is_name(name) {
            return None;
        }

        let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}");
        let request = hyper::Request::get(path).body(Body::empty()).ok()?;
        let response = self.client.send(request).await.ok()?;

        let date = response.headers().get("date")?.to_str().ok()?;
        let now = rfc2822::parse(date).ok()?.timestamp();
        let body = response.into_body().collect_bytes().await.ok()?;
        let lease: Lease = serde_json::from_slice(&body).ok()?;

        let last_write = lease
            .managed_fields()
            .iter()
            .filter_map(|entry| Some(entry.time.as_ref()?.0))
            .max()?;
        let age = now.duration_since(last_write).try_into().unwrap_or_default();
        Some((lease, age))
    }
}

fn outdated_clusters(lease: &Lease) -> Option<BTreeMap<String, u64>> {
    serde_json::from_str(lease.annotations().get(labels::OUTDATED)?).ok()
}

fn lease_key(deployment: &Deployment) -> Option<String> {
    Some(format!("{}/{}", deployment.namespace()?, lease_name(deployment)?))
}

/// Returns the name of the Lease, unless arguments may override the environment or disable the election.
fn lease_name(deployment: &Deployment) -> Option<&str> {
    let container = deployment.spec.pointer("/template/spec/containers/0")?;
    let list = |field| container.get(field).and_then(Value::as_array).into_iter().flatten();

    if list("args").filter_map(Value::as_str).any(overrides_lease) {
        return None;
    }

    let variable =
        list("env").find(|variable| variable.get("name").is_some_and(|name| name == "QUORATE_LEASE_NAME"))?;
    variable.get("value")?.as_str()
}

fn overrides_lease(argument: &str) -> bool {
    argument.starts_with("--lease-") || argument == "--no-leader-election"
}

fn state(deployments: Option<&[Deployment]>) -> OperatorState {
    let Some(deployments) = deployments else {
        return OperatorState::Unknown;
    };

    if deployments.iter().any(has_ready_replica) {
        OperatorState::Running
    } else if let Some(deployment) = deployments.iter().find(|deployment| !is_scaled_to_zero(deployment)) {
        OperatorState::NotReady(deployment.namespace().unwrap_or_default())
    } else if let Some(deployment) = deployments.first() {
        OperatorState::ScaledToZero(deployment.namespace().unwrap_or_default())
    } else {
        OperatorState::NotInstalled
    }
}

fn has_ready_replica(deployment: &Deployment) -> bool {
    deployment
        .status
        .as_ref()
        .and_then(|status| status.get("readyReplicas")?.as_i64())
        .is_some_and(|replicas| replicas > 0)
}

fn is_scaled_to_zero(deployment: &Deployment) -> bool {
    deployment.spec.get("replicas").and_then(Value::as_i64) == Some(0)
}

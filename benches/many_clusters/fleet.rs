//! An API server, an operator and the simulated infrastructure, on which the sections create their clusters.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use jiff::SignedDuration;
use k8s_openapi::{
    api::core::v1::Namespace, apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use kube::{Api, Client, api::PostParams};
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_util::yaml;
use serde_json::json;
use tokio::{sync::mpsc, task::JoinSet};

use crate::{
    NAMESPACE, backups, kubelet,
    operator::{self, Operator},
    pods::Pods,
    server::{Server, ServerBinaries},
    watches::Watches,
};

/// The number of resources that are applied concurrently.
const CONCURRENT_APPLIES: usize = 16;

/// The fields are dropped in this order, because members outlive their operator, and the watches end with the API server.
pub struct Fleet {
    pub operator: Operator,
    _simulation: JoinSet<()>,
    pub pods: Arc<Pods>,
    pub watches: Arc<Watches>,
    pub client: Client,
    pub server: Server,
}

impl Fleet {
    /// Starts a fleet without clusters.
    pub async fn start(binaries: &ServerBinaries) -> Self {
        let server = Server::start(binaries).await;
        let client = server.client().await;
        prepare(&client).await;

        let mut simulation = JoinSet::new();
        let pods = Arc::new(Pods::default());
        let (events, seen) = mpsc::unbounded_channel();
        let watches = Watches::start(&mut simulation, &client, events);
        simulation.spawn(kubelet::run(client.clone(), Arc::clone(&pods), seen));

        let operator = Operator::start(&server).await;
        Self { operator, _simulation: simulation, pods, watches, client, server }
    }

    /// Applies `count` EtcdClusters, and returns their names.
    pub async fn apply(&self, count: usize) -> Vec<String> {
        let names: Vec<_> = (1..=count).map(|number| format!("cluster-{number}")).collect();
        stream::iter(&names)
            .for_each_concurrent(CONCURRENT_APPLIES, |name| apply(&self.client, name))
            .await;
        names
    }

    /// Waits until a condition is True for `count` clusters, and returns that time.
    pub async fn until(&self, condition: &str, count: usize) -> Instant {
        let Some(at) = self.watches.until("EtcdCluster", condition, count).await else {
            let reached = self.watches.count("EtcdCluster", condition);
            panic!("{reached} of {count} are {condition}; {}", self.operator.log());
        };
        at
    }
}

/// Creates the CRDs and the namespace.
async fn prepare(client: &Client) {
    let crd_api = Api::<CustomResourceDefinition>::all(client.clone());
    for plural in ["etcdbackups", "etcdclusters", "etcdmembers", "etcdusers"] {
        // The binary's own CRDs, because their schemas and rules are part of the cost of each write.
        let output = operator::command().args(["crds", plural]).output().unwrap();
        let crd = yaml::from_str(&String::from_utf8(output.stdout).unwrap()).unwrap();
        crd_api.create(&PostParams::default(), &crd).await.unwrap();
    }
    let namespace: Namespace = serde_json::from_value(json!({ "metadata": { "name": NAMESPACE } })).unwrap();
    Api::all(client.clone())
        .create(&PostParams::default(), &namespace)
        .await
        .unwrap();
    // The API server takes a moment to start serving a new CRD.
    let params = Default::default();
    let (clusters, members) =
        (Api::<EtcdCluster>::all(client.clone()), Api::<EtcdMember>::all(client.clone()));
    while clusters.list(&params).await.is_err() || members.list(&params).await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn apply(client: &Client, name: &str) {
    let cluster: EtcdCluster = serde_json::from_value(json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "EtcdCluster",
        "metadata": { "name": name, "namespace": NAMESPACE },
        "spec": {
            "size": 3,
            "auth": { "mode": "Enabled" },
            "backup": backups::policy(SignedDuration::from_hours(12)),
        },
    }))
    .unwrap();
    Api::namespaced(client.clone(), NAMESPACE)
        .create(&PostParams::default(), &cluster)
        .await
        .unwrap();
}

//! Measures the time from an edit to the operator's first resulting write, or to the end of the operation.

use std::time::{Duration, Instant};

use futures::future::join_all;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PostParams},
};
use quorate_api::EtcdCluster;
use quorate_kubernetes::labels;
use serde_json::{Value, json};

use crate::{
    NAMESPACE,
    watches::{Watches, uid},
};

/// The number of edits of each kind.
const EDITS: usize = 100;
/// The number of times that a single cluster is scaled up and down. Each round takes several seconds.
const ROUNDS: usize = 5;
/// The number of clusters that are edited at once.
const CONCURRENT_EDITS: usize = 10;
/// The pause between edits, so that the effects of one edit do not overlap with the next.
const PAUSE: Duration = Duration::from_millis(200);

/// Edits the clusters.
pub struct Edits<'a> {
    pub client: &'a Client,
    pub watches: &'a Watches,
    pub clusters: &'a [String],
}

impl Edits<'_> {
    fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client.clone(), NAMESPACE)
    }

    /// Measures the baseline without the operator: the time from a write to its watch event. Every other
    /// measurement includes this time twice.
    pub async fn none(&self) -> Vec<Duration> {
        let api = self.api::<ConfigMap>();
        let name = "edited";
        let created = ConfigMap { metadata: meta(name), ..ConfigMap::default() };
        api.create(&PostParams::default(), &created).await.unwrap();
        let mut times = Vec::new();
        for count in 0..EDITS {
            tokio::time::sleep(PAUSE).await;
            let text = Value::from(count.to_string());
            let change = json!({ "data": { "count": text } });
            let edit = async { merge(&api, name, change).await };
            let seen = self
                .watches
                .after(edit, |seen| seen.kind() == "ConfigMap" && seen.field("/data/count") == Some(&text));
            times.extend(seen.await);
        }
        times
    }

    /// Measures the time from deleting a Pod until it is recreated.
    pub async fn pod_deleted(&self) -> Vec<Duration> {
        let api = self.api::<Pod>();
        let pods = self.watches.names("EtcdMember");
        let mut times = Vec::new();
        for count in 0..EDITS {
            tokio::time::sleep(PAUSE).await;
            // The stride is coprime to the number of Pods. Deleting consecutive Pods of one cluster would
            // cost it its quorum.
            let name = &pods[count * 7 % pods.len()];
            let Some(old) = self.watches.get("Pod", name) else {
                continue;
            };
            let now = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };
            let edit = async { api.delete(name, &now).await.map(drop) };
            let seen = self.watches.after(edit, |seen| {
                seen.kind() == "Pod"
                    && !seen.deleted
                    && seen.object.name_any() == *name
                    && uid(&seen.object) != uid(&old)
            });
            times.extend(seen.await);
        }
        times
    }

    /// Measures the time from toggling `spec.paused` until the status reflects it.
    pub async fn paused(&self) -> Vec<Duration> {
        let api = self.api::<EtcdCluster>();
        let mut times = Vec::new();
        for count in 0..EDITS {
            tokio::time::sleep(PAUSE).await;
            // Each cluster is paused and resumed before the next cluster is edited.
            let (name, paused) = (&self.clusters[count / 2 % self.clusters.len()], count % 2 == 0);
            let edit = async { merge(&api, name, json!({ "spec": { "paused": paused } })).await };
            let seen = self.watches.after(edit, |seen| {
                seen.kind() == "EtcdCluster" && seen.object.name_any() == *name && seen.is("Paused") == paused
            });
            times.extend(seen.await);
        }
        times
    }

    /// Measures the time from setting `spec.size` to 5 until a new EtcdMember is created.
    pub async fn grown(&self) -> Vec<Duration> {
        let mut times = Vec::new();
        if let [only] = self.clusters {
            for _ in 0..ROUNDS {
                times.extend(self.grow(only).await);
                self.settled(only, 5).await;
                let api = self.api::<EtcdCluster>();
                merge(&api, only, json!({ "spec": { "size": 3 } })).await.unwrap();
                self.settled(only, 3).await;
            }
            return times;
        }
        // Each cluster continues scaling while the next cluster is edited.
        for name in self.clusters.iter().take(EDITS) {
            tokio::time::sleep(PAUSE).await;
            times.extend(self.grow(name).await);
        }
        for name in self.clusters.iter().take(EDITS) {
            self.settled(name, 5).await;
        }
        times
    }

    /// Sets `spec.size` of several clusters at once, and measures the time until each is Ready with that size.
    pub async fn scaled_concurrently(&self, size: i64) -> Vec<Duration> {
        let api = self.api::<EtcdCluster>();
        let scale = async |name: &String| {
            let start = Instant::now();
            merge(&api, name, json!({ "spec": { "size": size } })).await.unwrap();
            self.settled(name, size).await;
            start.elapsed()
        };

        join_all(self.clusters.iter().take(CONCURRENT_EDITS).map(scale)).await
    }

    async fn grow(&self, name: &str) -> Option<Duration> {
        let api = self.api::<EtcdCluster>();
        let known = self.watches.names("EtcdMember");
        let edit = async { merge(&api, name, json!({ "spec": { "size": 5 } })).await };
        let seen = self.watches.after(edit, |seen| {
            seen.kind() == "EtcdMember"
                && !seen.deleted
                && seen.object.labels().get(labels::CLUSTER).is_some_and(|cluster| cluster == name)
                && !known.contains(&seen.object.name_any())
        });
        seen.await
    }

    /// Waits until the cluster's status is Ready with the given size.
    async fn settled(&self, name: &str, size: i64) {
        for _ in 0..30_000 {
            let cluster = self.watches.get("EtcdCluster", name).expect("the cluster does not exist");
            let conditions = cluster.data["status"]["conditions"].as_array().cloned().unwrap_or_default();
            let ready = conditions
                .iter()
                .any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
            if ready && cluster.data["status"]["size"] == size {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("cluster {name} did not reach {size} ready members");
    }
}

fn meta(name: &str) -> kube::core::ObjectMeta {
    kube::core::ObjectMeta { name: Some(name.to_owned()), ..Default::default() }
}

/// Applies a merge patch.
pub async fn merge<K>(api: &Api<K>, name: &str, change: Value) -> kube::Result<()>
where
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    api.patch(name, &PatchParams::default(), &Patch::Merge(change)).await.map(drop)
}

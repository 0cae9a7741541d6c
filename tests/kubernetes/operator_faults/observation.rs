//! Observes a cluster independently of the operator: its Kubernetes objects and etcd's member list.

use std::{collections::BTreeSet, time::Duration};

use k8s_openapi::api::{
    core::v1::{PersistentVolumeClaim, Pod, Secret, Service},
    policy::v1::PodDisruptionBudget,
};
use kube::{Api, Resource, ResourceExt, api::ListParams};
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_kubernetes::labels;
use quorate_test::{kubernetes::namespace::TestNamespace, load::connect};

/// How long etcd may take to respond.
const ETCD_TIMEOUT: Duration = Duration::from_secs(2);

/// etcd's cluster ID and member list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listed {
    pub cluster: u64,
    /// Each member's ID, name and learner flag.
    pub members: BTreeSet<(u64, String, bool)>,
}

/// The name and UID of each object.
pub type Objects = BTreeSet<(String, String)>;

/// The state of a cluster at one moment.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    pub cluster: Option<EtcdCluster>,
    pub members: Objects,
    pub pods: Objects,
    pub pvcs: Objects,
    services: Objects,
    budgets: Objects,
    secrets: Objects,
    pub addresses: Vec<String>,
    pub etcd: Option<Listed>,
}

async fn all<K>(namespace: &TestNamespace) -> Vec<K>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>
        + Clone
        + serde::de::DeserializeOwned
        + std::fmt::Debug,
{
    let api: Api<K> = namespace.api();
    api.list(&ListParams::default()).await.expect("the request succeeds").items
}

fn objects<K: ResourceExt>(all: &[K]) -> Objects {
    all.iter()
        .map(|object| (object.name_any(), object.uid().unwrap_or_default()))
        .collect()
}

fn names(objects: &Objects) -> Vec<&str> {
    objects.iter().map(|(name, _)| name.as_str()).collect()
}

impl Observation {
    /// Observes the cluster `demo`.
    pub fn take(namespace: &TestNamespace) -> Self {
        namespace.wait_for(async {
            let pods: Vec<Pod> = all(namespace).await;
            let ips = pods.iter().filter_map(|pod| pod.status.as_ref()?.pod_ip.clone());
            let addresses: Vec<_> = ips.map(|ip| format!("http://{ip}:2379")).collect();
            Self {
                cluster: namespace
                    .api::<EtcdCluster>()
                    .get_opt("demo")
                    .await
                    .expect("the request succeeds"),
                members: objects(&all::<EtcdMember>(namespace).await),
                pvcs: objects(&all::<PersistentVolumeClaim>(namespace).await),
                services: objects(&all::<Service>(namespace).await),
                budgets: objects(&all::<PodDisruptionBudget>(namespace).await),
                secrets: objects(&all::<Secret>(namespace).await),
                pods: objects(&pods),
                etcd: listed(&addresses).await,
                addresses,
            }
        })
    }

    /// Returns the etcd cluster ID recorded in the EtcdCluster's annotation.
    pub fn recorded(&self) -> Option<u64> {
        let annotation = self.cluster.as_ref()?.annotations().get(labels::FORMED)?;
        u64::from_str_radix(annotation.split_once('/')?.1, 16).ok()
    }

    /// Returns whether the status is up to date with the spec and reports `size` ready members.
    pub fn ready(&self, size: i64) -> bool {
        let Some(cluster) = &self.cluster else {
            return false;
        };
        let Some(status) = &cluster.status else {
            return false;
        };

        status.is("Ready")
            && status.observed_generation == cluster.metadata.generation
            && (status.size, status.ready_members) == (size, size)
    }

    /// Returns how many members match the spec.
    pub fn updated(&self) -> i64 {
        let status = self.cluster.as_ref().and_then(|cluster| cluster.status.as_ref());
        status.map_or(0, |status| status.updated_members)
    }

    /// Describes each difference from a settled cluster of `size` members.
    pub fn deviations(&self, size: i64) -> Vec<String> {
        let mut deviations = Vec::new();
        let status = self
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.status.clone())
            .unwrap_or_default();
        let expected: Vec<_> = status.members.iter().map(|member| member.name.as_str()).collect();
        if !self.ready(size) {
            deviations.push(format!("the status is {}", serde_json::to_string(&status).unwrap()));
        }

        let kinds = [("EtcdMembers", &self.members), ("Pods", &self.pods), ("PVCs", &self.pvcs)];
        for (kind, present) in kinds {
            if names(present) != expected {
                deviations
                    .push(format!("the {kind} are {:?}, but the members are {expected:?}", names(present)));
            }
        }
        if names(&self.services) != ["demo", "demo-peers"] || self.budgets.len() != 1 {
            deviations.push(format!(
                "Services {:?}, PodDisruptionBudgets {:?}",
                names(&self.services),
                names(&self.budgets)
            ));
        }

        let secrets = self.expected_secrets(&expected);
        if names(&self.secrets) != secrets {
            deviations.push(format!("the Secrets are {:?}, expected {secrets:?}", names(&self.secrets)));
        }

        let etcd = self.etcd.clone().unwrap_or_default();
        let mut voters: Vec<_> = etcd
            .members
            .iter()
            .filter(|(_, _, learner)| !learner)
            .map(|(_, name, _)| name.as_str())
            .collect();
        voters.sort_unstable();
        if voters != expected || etcd.members.len() != voters.len() {
            deviations.push(format!("etcd lists {:x?}, but the members are {expected:?}", etcd.members));
        }
        if self.recorded() != Some(etcd.cluster) {
            deviations.push(format!(
                "etcd's cluster ID is {:x}, but {:x?} is recorded",
                etcd.cluster,
                self.recorded()
            ));
        }

        deviations
    }

    /// Returns the sorted names of the Secrets expected for these members. A plain-text cluster has none.
    fn expected_secrets(&self, members: &[&str]) -> Vec<String> {
        let tls = self.cluster.as_ref().and_then(|cluster| cluster.spec.tls.as_ref());
        let mode = tls.and_then(|tls| tls.peer.as_ref()?.mode.as_deref());
        if mode == Some("Disabled") {
            return Vec::new();
        }

        let own = ["demo-client", "demo-client-ca", "demo-peer-ca"].map(str::to_owned);
        let mut all: Vec<_> = members.iter().map(|name| format!("{name}-tls")).chain(own).collect();
        all.sort_unstable();
        all
    }
}

/// Returns the member list of the first member that passes a linearizable read. A removed member would return
/// a stale list.
async fn listed(addresses: &[String]) -> Option<Listed> {
    for address in addresses {
        let response = async {
            let mut client = connect(address).await?;
            client.get("confirm", None).await.ok()?;
            client.member_list().await.ok()
        };
        if let Ok(Some(response)) = tokio::time::timeout(ETCD_TIMEOUT, response).await {
            let members = response.members().iter();
            return Some(Listed {
                cluster: response
                    .header()
                    .map(etcd_client::ResponseHeader::cluster_id)
                    .unwrap_or_default(),
                members: members
                    .map(|member| (member.id(), member.name().to_owned(), member.is_learner()))
                    .collect(),
            });
        }
    }
    None
}

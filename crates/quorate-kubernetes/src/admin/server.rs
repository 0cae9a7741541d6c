//! Reads and updates the objects of a cluster through the Kubernetes API server.

use std::sync::Arc;

use futures::AsyncReadExt;
use jiff::Timestamp;
use k8s_openapi::{
    NamespaceResourceScope,
    api::core::v1::{Namespace, Pod, Secret},
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ListParams, LogParams, Patch, PatchParams, PostParams},
    core::{ApiResource, DynamicObject},
};
use quorate_api::{BackupStore, EtcdBackup, EtcdCluster, EtcdMember};
use quorate_plan::join::JoinRequest;
use serde_json::{Value, json};

use super::{
    cluster::{Cluster, desired_metadata},
    error::{AdminError, call_error},
};
use crate::{
    api_server::writes::ApiWriter,
    certificates::SecretView,
    labels,
    render::{RestoreRequest, SecretData, common_metadata},
};

/// How many lines [`Server::log_tail`] requests.
const TAIL_LINES: i64 = 10_000;

/// A client for the selected API server and namespace.
///
/// It shares the operator's connection layer, but has no caches, and its errors are addressed to a user. Every method
/// fails if the API server rejects the request or does not respond.
pub struct Server {
    pub(super) client: Client,
    /// The server's URL and its proxy, if any, for error messages.
    pub(super) url: String,
    /// The namespace of the cluster.
    pub namespace: String,
}

impl Server {
    pub(super) fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    fn clusters(&self) -> Api<Cluster> {
        let kind = ApiResource::erase::<EtcdCluster>(&());
        Api::namespaced_with(self.client.clone(), &self.namespace, &kind)
    }

    fn failed(&self, description: &str) -> impl Fn(kube::Error) -> AdminError {
        move |error| call_error(&self.url, description, &error)
    }

    /// Lists the clusters in all namespaces.
    pub async fn all_clusters(&self) -> Result<Vec<Cluster>, AdminError> {
        let api = Api::all_with(self.client.clone(), &ApiResource::erase::<EtcdCluster>(&()));
        let list = api.list(&ListParams::default()).await;
        Ok(list.map_err(self.failed("cannot list EtcdClusters in all namespaces"))?.items)
    }

    /// Returns the cluster called `name`, or else the only cluster in the namespace.
    pub async fn cluster(&self, name: Option<&str>) -> Result<Cluster, AdminError> {
        let namespace = &self.namespace;
        if let Some(name) = name.filter(|name| is_name(name)) {
            let description = format!("cannot read EtcdCluster {name} in namespace {namespace}");
            if let Some(found) = self.clusters().get_opt(name).await.map_err(self.failed(&description))? {
                return Ok(found);
            }
        }

        let description = format!("cannot list EtcdClusters in namespace {namespace}");
        let mut found = self
            .clusters()
            .list(&ListParams::default())
            .await
            .map_err(self.failed(&description))?
            .items;

        match (name, found.len()) {
            (None, 1) => found.pop().ok_or(AdminError::Failed(description)),
            (_, 0) => Err(self.no_cluster_error(name).await),
            (name, _) => Err(AdminError::NotFound(describe_choices(namespace, name, &found))),
        }
    }

    /// Returns the error for a namespace that has no clusters or does not exist.
    async fn no_cluster_error(&self, name: Option<&str>) -> AdminError {
        let namespace = &self.namespace;
        let lookup = Api::<Namespace>::all(self.client.clone()).get_metadata_opt(namespace).await;

        let message = match (lookup, name) {
            // A user who cannot read namespaces is only told that the namespace has no clusters.
            (Ok(None), _) => {
                format!(
                    "namespace {namespace} not found; list namespaces with `kubectl get namespaces` and select one \
                     with -n"
                )
            }
            (_, Some(name)) => format!(
                "EtcdCluster {name} not found: namespace {namespace} has no EtcdClusters; select another namespace \
                 with -n"
            ),
            (_, None) => {
                format!(
                    "no EtcdCluster found in namespace {namespace}; create one, or select another namespace with -n"
                )
            }
        };

        AdminError::NotFound(message)
    }

    /// Lists the members of a cluster, sorted by name.
    pub async fn members(&self, cluster: &Cluster) -> Result<Vec<EtcdMember>, AdminError> {
        let name = cluster.name_any();
        let uid = cluster.uid();

        let description =
            format!("cannot list the EtcdMembers of cluster {name} in namespace {}", self.namespace);
        let selector = ListParams::default().labels(&format!("{}={name}", labels::CLUSTER));
        let list = self
            .api::<EtcdMember>()
            .list(&selector)
            .await
            .map_err(self.failed(&description))?;

        let mut members = list.items;
        members.retain(|member| Some(&member.spec.cluster_uid) == uid.as_ref());
        members.sort_by_key(ResourceExt::name_any);
        Ok(members)
    }

    /// Returns the member called `name`, or an error that lists the existing members.
    pub async fn member(&self, name: &str) -> Result<EtcdMember, AdminError> {
        let namespace = &self.namespace;
        if let Some(found) = self.member_opt(name).await? {
            return Ok(found);
        }

        let description = format!("cannot list EtcdMembers in namespace {namespace}");
        let list = self.api::<EtcdMember>().list_metadata(&ListParams::default()).await;
        let names: Vec<_> = list
            .map_err(self.failed(&description))?
            .items
            .iter()
            .map(ResourceExt::name_any)
            .collect();

        let others = if names.is_empty() {
            "the namespace has no members, so select another with -n".to_owned()
        } else {
            format!("the members are {}", names.join(", "))
        };
        Err(AdminError::NotFound(format!("member {name} not found in namespace {namespace}; {others}")))
    }

    /// Returns the member called `name`, if it exists.
    pub async fn member_opt(&self, name: &str) -> Result<Option<EtcdMember>, AdminError> {
        if !is_name(name) {
            return Ok(None);
        }

        let description = format!("cannot read EtcdMember {name} in namespace {}", self.namespace);
        self.api::<EtcdMember>().get_opt(name).await.map_err(self.failed(&description))
    }

    /// Returns the Pod called `name`, if it exists.
    pub async fn pod(&self, name: &str) -> Result<Option<Pod>, AdminError> {
        let description = format!("cannot read Pod {name} in namespace {}", self.namespace);
        self.api::<Pod>().get_opt(name).await.map_err(self.failed(&description))
    }

    /// Returns a container's last log line, or `None` if it has not started or the user cannot read logs.
    pub async fn last_line(&self, pod: &str, container: &str) -> Option<String> {
        let params =
            LogParams { container: Some(container.to_owned()), tail_lines: Some(1), ..LogParams::default() };
        let log = self.api::<Pod>().logs(pod, &params).await.ok()?;
        log.lines().next().map(str::to_owned)
    }

    /// Returns a container's whole log.
    pub async fn log(&self, pod: &str, container: &str) -> Result<String, AdminError> {
        let description = format!("cannot read the log of Pod {pod} in namespace {}", self.namespace);
        let params = LogParams { container: Some(container.to_owned()), ..LogParams::default() };
        self.api::<Pod>().logs(pod, &params).await.map_err(self.failed(&description))
    }

    /// Returns the end of the log of a container's current or `previous` run: all of it, or at least `limit` bytes.
    pub async fn log_tail(
        &self,
        (namespace, pod): (&str, &str),
        container: &str,
        previous: bool,
        limit: usize,
    ) -> Result<String, AdminError> {
        let description = format!("cannot read the log of Pod {pod} in namespace {namespace}");

        // `limit_bytes` would drop the newest lines.
        let params = LogParams {
            container: Some(container.to_owned()),
            previous,
            tail_lines: Some(TAIL_LINES),
            ..LogParams::default()
        };
        let api = Api::<Pod>::namespaced(self.client.clone(), namespace);
        let mut stream = Box::pin(api.log_stream(pod, &params).await.map_err(self.failed(&description))?);

        let mut bytes = Vec::new();
        loop {
            let count = (&mut stream)
                .take(limit as u64)
                .read_to_end(&mut bytes)
                .await
                .map_err(|error| AdminError::Failed(format!("{description}: {error}")))?;
            if count == 0 {
                break;
            }
            bytes.drain(..bytes.len().saturating_sub(limit));
        }

        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns `/metrics` of a Pod, through the API server's proxy.
    pub async fn metrics(&self, pod: &str, port: u16) -> Result<String, AdminError> {
        let namespace = &self.namespace;
        let description = format!("cannot read the metrics of Pod {pod} in namespace {namespace}");
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:{port}/proxy/metrics");

        self.client
            .request_text(hyper::Request::get(path).body(Vec::new())?)
            .await
            .map_err(self.failed(&description))
    }

    /// Lists the objects that match a label selector, in one namespace or in all. They are untyped, so that invalid
    /// objects are readable too.
    pub async fn list<K: Resource<DynamicType = ()>>(
        &self,
        namespace: Option<&str>,
        selector: &str,
    ) -> Result<Vec<Value>, AdminError> {
        let client = self.client.clone();
        let kind = ApiResource::erase::<K>(&());
        let (api, location): (Api<DynamicObject>, _) = match namespace {
            Some(name) => (Api::namespaced_with(client, name, &kind), format!("namespace {name}")),
            None => (Api::all_with(client, &kind), "all namespaces".to_owned()),
        };

        let description = format!("cannot list {}s in {location}", kind.kind);
        let found = api
            .list(&ListParams::default().labels(selector))
            .await
            .map_err(self.failed(&description))?;
        Ok(found.items.iter().map(serde_json::to_value).collect::<Result<_, _>>()?)
    }

    /// Returns the operator's writer, which adapts a Pod to the namespace's security constraints.
    pub(super) fn writer(&self) -> ApiWriter {
        ApiWriter::new(self.client.clone(), Arc::default())
    }

    /// Refuses a store whose Secret is known to be missing. A Pod with this template would wait for it.
    pub async fn check_store(&self, store: &BackupStore, template: Option<&Value>) -> Result<(), AdminError> {
        if !store.secret_name.as_deref().is_some_and(is_name) {
            return Ok(());
        }

        match self.writer().missing_secret(&self.namespace, store, template).await {
            Some(message) => Err(AdminError::Refused(message)),
            None => Ok(()),
        }
    }

    /// Creates an EtcdBackup with the common metadata of its cluster.
    pub async fn create_backup(&self, cluster: &Cluster, mut backup: EtcdBackup) -> Result<(), AdminError> {
        common_metadata::add(&mut backup.metadata, &desired_metadata(cluster));

        let description =
            format!("cannot create EtcdBackup {} in namespace {}", backup.name_any(), self.namespace);
        self.api()
            .create(&PostParams::default(), &backup)
            .await
            .map(drop)
            .map_err(self.failed(&description))
    }

    /// Returns the EtcdBackup called `name`.
    pub async fn backup(&self, name: &str) -> Result<EtcdBackup, AdminError> {
        let description = format!("cannot read EtcdBackup {name} in namespace {}", self.namespace);
        self.api().get(name).await.map_err(self.failed(&description))
    }

    /// Sets `spec.size`.
    pub async fn resize(&self, cluster: &Cluster, size: i64) -> Result<(), AdminError> {
        let name = cluster.name_any();
        let description =
            format!("cannot update spec.size of EtcdCluster {name} in namespace {}", self.namespace);

        // The UID is a precondition, so that a cluster that was recreated in the meantime is not changed.
        let change = json!({ "metadata": { "uid": cluster.uid() }, "spec": { "size": size } });
        let patched = self
            .clusters()
            .patch(&name, &PatchParams::default(), &Patch::Merge(&change))
            .await;
        patched.map(drop).map_err(self.failed(&description))
    }

    /// Sets the annotation `request` on a cluster to the current time.
    ///
    /// The time has sub-second precision, because the request may refer to an event in the same second.
    pub async fn request_on_cluster(&self, cluster: &Cluster, request: &str) -> Result<(), AdminError> {
        self.annotate::<EtcdCluster>(cluster, json!({ request: Timestamp::now().to_string() }))
            .await
    }

    /// Sets the annotation `request` on a member to the current time.
    pub async fn request_on_member(&self, member: &EtcdMember, request: &str) -> Result<(), AdminError> {
        self.annotate::<EtcdMember>(member, json!({ request: Timestamp::now().to_string() }))
            .await
    }

    /// Annotates a cluster with a request to replace its data.
    pub async fn request_data(&self, cluster: &Cluster, request: &RestoreRequest) -> Result<(), AdminError> {
        let annotations = json!({
            labels::REPLACE_DATA: serde_json::to_string(request)?,
            labels::REPLACE_DATA_REFUSED: null,
        });
        self.annotate::<EtcdCluster>(cluster, annotations).await
    }

    /// Annotates a cluster with a request to check its backup store.
    pub async fn request_store_check(&self, cluster: &Cluster) -> Result<(), AdminError> {
        let annotations = json!({ labels::CHECK_BACKUPS: jiff::Timestamp::now().to_string() });
        self.annotate::<EtcdCluster>(cluster, annotations).await
    }

    /// Annotates a cluster with a request to finish or abandon its migration.
    pub async fn request_join_end(&self, cluster: &Cluster, request: JoinRequest) -> Result<(), AdminError> {
        let text = format!("{}/{}", cluster.uid().unwrap_or_default(), json!(request));
        self.annotate::<EtcdCluster>(cluster, json!({ labels::JOIN_REQUEST: text }))
            .await
    }

    /// Returns the contents of a Secret, which are empty if the Secret does not exist.
    pub async fn secret(&self, name: &str) -> Result<SecretData, AdminError> {
        let description = format!("cannot read Secret {name} in namespace {}", self.namespace);
        let found = self.api::<Secret>().get_opt(name).await.map_err(self.failed(&description))?;
        Ok(found.map(|secret| SecretView::new(secret).held).unwrap_or_default())
    }

    async fn annotate<K: Resource<DynamicType = ()>>(
        &self,
        object: &impl ResourceExt,
        annotations: Value,
    ) -> Result<(), AdminError> {
        let name = object.name_any();
        let kind = ApiResource::erase::<K>(&());
        let description = format!("cannot annotate {} {name} in namespace {}", kind.kind, self.namespace);

        let change = json!({ "metadata": { "uid": object.uid(), "annotations": annotations } });
        let api = Api::<DynamicObject>::namespaced_with(self.client.clone(), &self.namespace, &kind);
        let patched = api.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(&change)).await;
        patched.map(drop).map_err(self.failed(&description))
    }
}

/// Returns whether `text` can be an object name. Other input must not reach the request URL, where it could
/// address a different resource.
pub fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'))
}

fn describe_choices(namespace: &str, name: Option<&str>, found: &[Cluster]) -> String {
    let names: Vec<_> = found.iter().map(ResourceExt::name_any).collect();
    let names = names.join(", ");

    match name {
        Some(name) => {
            format!("EtcdCluster {name} not found in namespace {namespace}; the clusters are {names}")
        }
        None => format!("namespace {namespace} has several EtcdClusters: {names}; specify one by name"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_name_cannot_alter_the_request_path() {
        for (text, fits) in [
            ("demo", true),
            ("demo-x4k2p", true),
            ("a.b", true),
            ("", false),
            ("..", false),
            ("../pods", false),
            ("demo/status", false),
            ("demo?watch=1", false),
            ("Demo", false),
        ] {
            assert_eq!(is_name(text), fits, "{text:?}");
        }
    }

    #[test]
    fn several_clusters_are_named() {
        let cluster = |name: &str| Cluster::new(name, &ApiResource::erase::<EtcdCluster>(&()), json!({}));
        let found = [cluster("a"), cluster("b")];
        assert_eq!(
            describe_choices("ns", None, &found),
            "namespace ns has several EtcdClusters: a, b; specify one by name"
        );
        assert_eq!(
            describe_choices("ns", Some("c"), &found),
            "EtcdCluster c not found in namespace ns; the clusters are a, b"
        );
    }
}

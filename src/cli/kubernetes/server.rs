//! Reads and updates the objects of a cluster through the Kubernetes API server.

use std::{fmt::Debug, sync::Arc};

use futures::AsyncReadExt;
use hyper::Uri;
use jiff::Timestamp;
use k8s_openapi::{
    NamespaceResourceScope,
    api::core::v1::{Namespace, Pod, Secret},
};
use kube::{
    Api, Client, Config, Resource, ResourceExt,
    api::{ListParams, LogParams, Patch, PatchParams, PostParams},
    config::{KubeConfigOptions, Kubeconfig},
    core::{ApiResource, DynamicObject, GroupVersionKind, Object},
};
use quorate_api::{BackupPolicy, DataRequest, EtcdBackup, EtcdCluster, EtcdMember};
use quorate_etcd::chain;
use quorate_kubernetes::{
    api_server::{client, writes::ApiWriter},
    certificates::SecretView,
    labels,
    render::Held,
};
use quorate_plan::{join::JoinRequest, status::ClusterStatus};
use quorate_telemetry::metrics::Metrics;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::api_error;
use crate::cli::{
    Target,
    exit::{CommandError, ExitCode},
};

/// How many lines [`Server::log_tail`] requests.
const TAIL_LINES: i64 = 10_000;

/// An EtcdCluster with an untyped spec, so that its status is readable even if the spec is invalid.
pub(in crate::cli) type Cluster = Object<Value, ClusterStatus>;

/// Returns the cluster's `spec.backup`, if it is present and valid.
pub(super) fn backup_policy(cluster: &Cluster) -> Option<BackupPolicy> {
    serde_json::from_value(cluster.spec.get("backup")?.clone()).ok()
}

/// A client for the selected API server and namespace.
pub(in crate::cli) struct Server {
    client: Client,
    /// The server's URL and its proxy, if any, for error messages.
    url: String,
    pub namespace: String,
}

impl Server {
    /// Loads the kubeconfig, or the service account when running in a Pod. Makes no API call.
    pub(in crate::cli) async fn of(target: &Target) -> Result<Self, CommandError> {
        let config = config(target).await?;
        let mut url = config.cluster_url.to_string().trim_end_matches('/').to_owned();
        if let Some(proxy) = config.proxy_url.as_ref().and_then(Uri::authority) {
            // Strip the proxy credentials.
            let address = proxy.as_str().rsplit('@').next().unwrap_or_default();
            url = format!("{url} through the proxy {address}");
        }
        let namespace = target.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let client = client::client(config, Arc::new(Metrics::of_operator()))?;
        Ok(Self { client, url, namespace })
    }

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

    fn failed(&self, what: &str) -> impl Fn(kube::Error) -> CommandError {
        move |error| api_error::of_call(&self.url, what, &error)
    }

    /// Lists the clusters in all namespaces.
    pub(super) async fn all(&self) -> Result<Vec<Cluster>, CommandError> {
        let api = Api::all_with(self.client.clone(), &ApiResource::erase::<EtcdCluster>(&()));
        let list = api.list(&ListParams::default()).await;
        Ok(list.map_err(self.failed("cannot list EtcdClusters in all namespaces"))?.items)
    }

    /// Returns the cluster called `name`, or else the only cluster in the namespace.
    pub(in crate::cli) async fn cluster(&self, name: Option<&str>) -> Result<Cluster, CommandError> {
        let namespace = &self.namespace;
        if let Some(name) = name.filter(|name| is_name(name)) {
            let what = format!("cannot read EtcdCluster {name} in namespace {namespace}");
            if let Some(found) = self.clusters().get_opt(name).await.map_err(self.failed(&what))? {
                return Ok(found);
            }
        }
        let what = format!("cannot list EtcdClusters in namespace {namespace}");
        let mut found = self.clusters().list(&ListParams::default()).await.map_err(self.failed(&what))?.items;
        match (name, found.len()) {
            (None, 1) => found.pop().ok_or_else(|| CommandError::failed(what)),
            (_, 0) => Err(self.nothing(name).await),
            (name, _) => Err(CommandError::new(ExitCode::NotFound, choice(namespace, name, &found))),
        }
    }

    /// Returns the namespace of the operator if it is installed and none of its replicas is ready. Returns `None`
    /// if the user may not list Deployments.
    pub(super) async fn stopped_operator(&self) -> Option<String> {
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("apps", "v1", "Deployment"));
        let api = Api::<Object<Value, Value>>::all_with(self.client.clone(), &kind);
        let own = ListParams::default().labels(&format!("{}=quorate", labels::APP_NAME));
        let found = api.list(&own).await.ok()?.items;
        let ready = |one: &Object<Value, Value>| {
            one.status.as_ref().and_then(|status| status.get("readyReplicas")?.as_i64())
        };
        found.first().filter(|_| found.iter().all(|one| ready(one).unwrap_or_default() == 0))?.namespace()
    }

    /// Returns the error for a namespace that has no clusters or does not exist.
    async fn nothing(&self, name: Option<&str>) -> CommandError {
        let namespace = &self.namespace;
        let known = Api::<Namespace>::all(self.client.clone()).get_metadata_opt(namespace).await;
        let message = match (known, name) {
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
        CommandError::new(ExitCode::NotFound, message)
    }

    /// Lists the members of a cluster, sorted by name.
    pub(super) async fn members(&self, cluster: &Cluster) -> Result<Vec<EtcdMember>, CommandError> {
        let (name, uid) = (cluster.name_any(), cluster.uid());
        let what = format!("cannot list the EtcdMembers of cluster {name} in namespace {}", self.namespace);
        let only = ListParams::default().labels(&format!("{}={name}", labels::CLUSTER));
        let list = self.api::<EtcdMember>().list(&only).await.map_err(self.failed(&what))?;
        let mut members = list.items;
        members.retain(|one| Some(&one.spec.cluster_uid) == uid.as_ref());
        members.sort_by_key(ResourceExt::name_any);
        Ok(members)
    }

    /// Returns the member called `name`, or an error that lists the existing members.
    pub(super) async fn member(&self, name: &str) -> Result<EtcdMember, CommandError> {
        let namespace = &self.namespace;
        if let Some(found) = self.member_opt(name).await? {
            return Ok(found);
        }
        let what = format!("cannot list EtcdMembers in namespace {namespace}");
        let list = self.api::<EtcdMember>().list_metadata(&ListParams::default()).await;
        let names: Vec<_> =
            list.map_err(self.failed(&what))?.items.iter().map(ResourceExt::name_any).collect();
        let others = match names.is_empty() {
            true => "the namespace has no members, so select another with -n".to_owned(),
            false => format!("the members are {}", names.join(", ")),
        };
        Err(CommandError::new(
            ExitCode::NotFound,
            format!("member {name} not found in namespace {namespace}; {others}"),
        ))
    }

    /// Returns the member called `name`, if it exists.
    pub(super) async fn member_opt(&self, name: &str) -> Result<Option<EtcdMember>, CommandError> {
        if !is_name(name) {
            return Ok(None);
        }
        let what = format!("cannot read EtcdMember {name} in namespace {}", self.namespace);
        self.api::<EtcdMember>().get_opt(name).await.map_err(self.failed(&what))
    }

    /// Returns the Pod called `name`, if it exists.
    pub(super) async fn pod(&self, name: &str) -> Result<Option<Pod>, CommandError> {
        let what = format!("cannot read Pod {name} in namespace {}", self.namespace);
        self.api::<Pod>().get_opt(name).await.map_err(self.failed(&what))
    }

    /// Returns a container's last log line, or `None` if it has not started or the user cannot read logs.
    pub(super) async fn last_line(&self, pod: &str, container: &str) -> Option<String> {
        let last =
            LogParams { container: Some(container.to_owned()), tail_lines: Some(1), ..LogParams::default() };
        self.api::<Pod>().logs(pod, &last).await.ok()?.lines().next().map(str::to_owned)
    }

    /// Returns a container's whole log.
    pub(super) async fn log(&self, pod: &str, container: &str) -> Result<String, CommandError> {
        let what = format!("cannot read the log of Pod {pod} in namespace {}", self.namespace);
        let all = LogParams { container: Some(container.to_owned()), ..LogParams::default() };
        self.api::<Pod>().logs(pod, &all).await.map_err(self.failed(&what))
    }

    /// Returns the end of the log of a container's current or `previous` run: all of it, or at least `limit` bytes.
    pub(in crate::cli) async fn log_tail(
        &self,
        (namespace, pod): (&str, &str),
        container: &str,
        previous: bool,
        limit: usize,
    ) -> Result<String, CommandError> {
        let what = format!("cannot read the log of Pod {pod} in namespace {namespace}");
        // `limit_bytes` would drop the newest lines.
        let (container, tail_lines) = (Some(container.to_owned()), Some(TAIL_LINES));
        let end = LogParams { container, previous, tail_lines, ..LogParams::default() };
        let api = Api::<Pod>::namespaced(self.client.clone(), namespace);
        let mut stream = Box::pin(api.log_stream(pod, &end).await.map_err(self.failed(&what))?);
        let (mut bytes, broken) = (Vec::new(), |error| CommandError::failed(format!("{what}: {error}")));
        while (&mut stream).take(limit as u64).read_to_end(&mut bytes).await.map_err(broken)? > 0 {
            bytes.drain(..bytes.len().saturating_sub(limit));
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns `/metrics` of a Pod, through the API server's proxy.
    pub(in crate::cli) async fn metrics(&self, pod: &str, port: u16) -> Result<String, CommandError> {
        let namespace = &self.namespace;
        let what = format!("cannot read the metrics of Pod {pod} in namespace {namespace}");
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:{port}/proxy/metrics");
        self.client
            .request_text(hyper::Request::get(path).body(Vec::new())?)
            .await
            .map_err(self.failed(&what))
    }

    /// Lists the objects that match a label selector, in one namespace or in all. They are untyped, so that invalid
    /// objects are readable too.
    pub(in crate::cli) async fn list<K: Resource<DynamicType = ()>>(
        &self,
        namespace: Option<&str>,
        selector: &str,
    ) -> Result<Vec<Value>, CommandError> {
        let (client, kind) = (self.client.clone(), ApiResource::erase::<K>(&()));
        let (api, place): (Api<DynamicObject>, _) = match namespace {
            Some(name) => (Api::namespaced_with(client, name, &kind), format!("namespace {name}")),
            None => (Api::all_with(client, &kind), "all namespaces".to_owned()),
        };
        let what = format!("cannot list {}s in {place}", kind.kind);
        let found = api.list(&ListParams::default().labels(selector)).await.map_err(self.failed(&what))?;
        Ok(found.items.iter().map(serde_json::to_value).collect::<Result<_, _>>()?)
    }

    /// Returns the operator's writer, which adapts a Pod to the namespace's security constraints.
    pub(super) fn writer(&self) -> ApiWriter {
        ApiWriter::new(self.client.clone(), Arc::default())
    }

    /// Creates an EtcdBackup.
    pub(super) async fn create_backup(&self, backup: &EtcdBackup) -> Result<(), CommandError> {
        let what = format!("cannot create EtcdBackup {} in namespace {}", backup.name_any(), self.namespace);
        self.api().create(&PostParams::default(), backup).await.map(drop).map_err(self.failed(&what))
    }

    /// Returns the EtcdBackup called `name`.
    pub(super) async fn backup(&self, name: &str) -> Result<EtcdBackup, CommandError> {
        let what = format!("cannot read EtcdBackup {name} in namespace {}", self.namespace);
        self.api().get(name).await.map_err(self.failed(&what))
    }

    /// Sets `spec.size`.
    pub(super) async fn resize(&self, cluster: &Cluster, size: i64) -> Result<(), CommandError> {
        let name = cluster.name_any();
        let what = format!("cannot update spec.size of EtcdCluster {name} in namespace {}", self.namespace);
        // The UID is a precondition, so that a cluster that was recreated in the meantime is not changed.
        let change = json!({ "metadata": { "uid": cluster.uid() }, "spec": { "size": size } });
        let patched = self.clusters().patch(&name, &PatchParams::default(), &Patch::Merge(&change)).await;
        patched.map(drop).map_err(self.failed(&what))
    }

    /// Sets the annotation `request` on a cluster to the current time.
    ///
    /// The time has sub-second precision, because the request may refer to an event in the same second.
    pub(super) async fn request_on_cluster(
        &self,
        cluster: &Cluster,
        request: &str,
    ) -> Result<(), CommandError> {
        self.ask(self.clusters(), "EtcdCluster", cluster, request).await
    }

    /// Sets the annotation `request` on a member to the current time.
    pub(super) async fn request_on_member(
        &self,
        member: &EtcdMember,
        request: &str,
    ) -> Result<(), CommandError> {
        self.ask(self.api(), "EtcdMember", member, request).await
    }

    /// Annotates a cluster with a request to replace its data.
    pub(super) async fn request_data(
        &self,
        cluster: &Cluster,
        request: &DataRequest,
    ) -> Result<(), CommandError> {
        let annotations = json!({ labels::REPLACE_DATA: serde_json::to_string(request)?, labels::REPLACE_DATA_REFUSED: null });
        self.patch_annotations(self.clusters(), "EtcdCluster", cluster, annotations).await
    }

    /// Annotates a cluster with a request to finish or abandon its migration.
    pub(super) async fn request_join_end(
        &self,
        cluster: &Cluster,
        request: JoinRequest,
    ) -> Result<(), CommandError> {
        let text = format!("{}/{}", cluster.uid().unwrap_or_default(), json!(request));
        self.annotate(self.clusters(), "EtcdCluster", cluster, labels::JOIN_REQUEST, &text).await
    }

    /// Returns the contents of a Secret, which are empty if the Secret does not exist.
    pub(super) async fn secret(&self, name: &str) -> Result<Held, CommandError> {
        let what = format!("cannot read Secret {name} in namespace {}", self.namespace);
        let found = self.api::<Secret>().get_opt(name).await.map_err(self.failed(&what))?;
        Ok(found.map(|secret| SecretView::of(secret).held).unwrap_or_default())
    }

    async fn ask<K>(&self, api: Api<K>, kind: &str, object: &K, request: &str) -> Result<(), CommandError>
    where
        K: ResourceExt + Clone + DeserializeOwned + Debug,
    {
        self.annotate(api, kind, object, request, &Timestamp::now().to_string()).await
    }

    async fn annotate<K>(
        &self,
        api: Api<K>,
        kind: &str,
        object: &K,
        annotation: &str,
        text: &str,
    ) -> Result<(), CommandError>
    where
        K: ResourceExt + Clone + DeserializeOwned + Debug,
    {
        self.patch_annotations(api, kind, object, json!({ annotation: text })).await
    }

    async fn patch_annotations<K>(
        &self,
        api: Api<K>,
        kind: &str,
        object: &K,
        annotations: Value,
    ) -> Result<(), CommandError>
    where
        K: ResourceExt + Clone + DeserializeOwned + Debug,
    {
        let name = object.name_any();
        let what = format!("cannot annotate {kind} {name} in namespace {}", self.namespace);
        let change = json!({ "metadata": { "uid": object.uid(), "annotations": annotations } });
        let patched = api.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(&change)).await;
        patched.map(drop).map_err(self.failed(&what))
    }
}

async fn config(target: &Target) -> Result<Config, CommandError> {
    let options = KubeConfigOptions { context: target.context.clone(), ..KubeConfigOptions::default() };
    let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let config = match &target.kubeconfig {
        Some(file) => {
            let read = async { client::config(Kubeconfig::read_from(file)?, &options).await };
            let describe = |why| format!("cannot load --kubeconfig {}: {why}", file.display());
            read.await.map_err(|error| describe(chain(&error)))
        }
        None if target.context.is_none() && !set("KUBECONFIG") && set("KUBERNETES_SERVICE_HOST") => {
            let describe = |why| {
                format!(
                    "cannot use this Pod's service account: {why}; specify a kubeconfig with --kubeconfig"
                )
            };
            Config::incluster().map_err(|error| describe(chain(&error)))
        }
        None => {
            let describe = |why| {
                format!(
                    "cannot load a kubeconfig: {why}; specify a file with --kubeconfig or KUBECONFIG, and a context \
                     with --context"
                )
            };
            let read = async { client::config(Kubeconfig::read()?, &options).await };
            read.await.map_err(|error| describe(chain(&error)))
        }
    };
    config.map_err(CommandError::failed)
}

/// Returns whether `text` can be an object name. Other input must not reach the request URL, where it could
/// address a different resource.
pub(in crate::cli) fn is_name(text: &str) -> bool {
    let allowed = |one: char| one.is_ascii_lowercase() || one.is_ascii_digit() || one == '-' || one == '.';
    text.starts_with(|one: char| one.is_ascii_alphanumeric()) && text.chars().all(allowed)
}

fn choice(namespace: &str, name: Option<&str>, found: &[Cluster]) -> String {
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
    fn a_name_is_never_an_address() {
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
            choice("ns", None, &found),
            "namespace ns has several EtcdClusters: a, b; specify one by name"
        );
        assert_eq!(
            choice("ns", Some("c"), &found),
            "EtcdCluster c not found in namespace ns; the clusters are a, b"
        );
    }
}

//! A test namespace on a real Kubernetes cluster, with helpers that change and inspect its etcd clusters.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::Command,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::{TryStreamExt, future::try_join_all, io};
use k8s_openapi::{
    ByteString,
    api::{
        core::v1::{self, Event, PersistentVolumeClaim, Pod, Secret},
        discovery::v1::EndpointSlice,
    },
};
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, LogParams},
    runtime::watcher,
};
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_plan::status::ClusterStatus;
use quorate_util::yaml;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    kubectl::{CommandOutput, Namespace, WAIT_TIMEOUT},
    load::{Endpoints, Load},
};

/// How often the status is polled. Each poll is a call to an API server that has little CPU to spare.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Disables TLS. TLS has its own tests, and the other tests are simpler without certificates.
pub const IN_PLAIN_TEXT: &str = "tls: {peer: {mode: Disabled}, client: {mode: Disabled}}";

/// Dozens of etcd processes share the machine, and each uses a fifth less CPU when limited to one core.
const ONE_CPU: &str = "extraEnv: {GOMAXPROCS: \"1\"}";

/// A namespace and a Kubernetes client for it.
pub struct TestNamespace {
    /// Runs kubectl in the namespace.
    pub kubectl: Namespace,
    runtime: tokio::runtime::Runtime,
    client: Client,
    started_at: Instant,
    /// Whether members get a small CPU request, so that the clusters of concurrent tests fit on one node.
    small_requests: bool,
    /// The kubeconfig with which manifests are applied and the scenario runs, instead of that of the tests.
    pub(crate) user: Option<tempfile::NamedTempFile>,
}

impl TestNamespace {
    /// Creates a namespace that enforces the restricted Pod Security Standard.
    pub fn new(prefix: &str) -> Self {
        let kubectl = Namespace::create(prefix);
        let label = "pod-security.kubernetes.io/enforce=restricted";
        kubectl.must(&["label", "namespace", kubectl.name(), label], "");

        let runtime = runtime();
        let client = runtime.block_on(Client::try_default()).expect("KUBECONFIG selects a cluster");
        Self { kubectl, runtime, client, started_at: Instant::now(), small_requests: true, user: None }
    }

    /// Like [`Self::new`], for clusters with the operator's default requests.
    pub fn with_default_requests(prefix: &str) -> Self {
        let mut namespace = Self::new(prefix);
        namespace.small_requests = false;
        namespace
    }

    /// Creates a namespace with the cluster `demo`, and waits until all members are ready.
    pub fn with_cluster(prefix: &str, size: i64) -> Self {
        let namespace = Self::new(prefix);
        namespace.apply("demo", &format!("size: {size}"));
        namespace.wait_ready("demo", size);
        namespace
    }

    /// Returns the API for a resource kind in this namespace.
    pub fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client.clone(), self.kubectl.name())
    }

    /// Blocks on a future.
    pub fn wait_for<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// Applies an EtcdCluster. `spec` is block-style YAML, indented by two spaces. TLS is disabled unless
    /// `spec` has a `tls` field.
    pub fn apply(&self, name: &str, spec: &str) {
        let tls = if spec.contains("tls: ") { "" } else { IN_PLAIN_TEXT };
        let spec = match spec.trim().split_once("etcd: {") {
            Some((before, options)) => format!("{before}etcd: {{{ONE_CPU}, {options}"),
            None => format!("{}\netcd: {{{ONE_CPU}}}", spec.trim()),
        };
        self.apply_spec(name, &format!("{spec}\n{tls}"));
    }

    /// Applies an EtcdCluster without changing its TLS settings or etcd options.
    pub fn apply_spec(&self, name: &str, spec: &str) {
        let mut spec: Value = yaml::from_str(spec.trim()).unwrap();
        if self.small_requests {
            request_little_cpu(&mut spec);
        }

        let manifest = json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "EtcdCluster",
            "metadata": {"name": name},
            "spec": spec,
        });
        self.apply_as_user(&manifest.to_string());
    }

    /// Runs `quorate` for this namespace, asserts that it succeeds, and returns its stdout.
    pub fn quorate(&self, args: &[&str]) -> String {
        let mut command = Command::new("timeout");
        command.arg("240").arg(crate::up::built_quorate());
        let output = command.args(args).args(["--namespace", self.kubectl.name()]).output().unwrap();

        let message = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{args:?}: {message}{}", String::from_utf8_lossy(&output.stderr));
        message
    }

    /// Scales the cluster `demo` with `kubectl scale`.
    pub fn scale(&self, size: i64) {
        self.kubectl.must(&["scale", "etcd", "demo", &format!("--replicas={size}")], "");
    }

    /// Returns the status of a cluster, or the default if it has none yet.
    pub fn status(&self, name: &str) -> ClusterStatus {
        let found = self
            .wait_for(self.api::<EtcdCluster>().get_opt(name))
            .expect("the request succeeds");
        found.and_then(|cluster| cluster.status).unwrap_or_default()
    }

    /// Waits until `done` accepts the status, and returns the time taken.
    pub fn wait(&self, name: &str, description: &str, done: impl Fn(&ClusterStatus) -> bool) -> Duration {
        self.wait_up_to(name, description, WAIT_TIMEOUT, done)
    }

    /// Like `wait`, for a change that takes minutes.
    pub fn wait_up_to(
        &self,
        name: &str,
        description: &str,
        limit: Duration,
        done: impl Fn(&ClusterStatus) -> bool,
    ) -> Duration {
        let start = Instant::now();
        loop {
            let status = self.status(name);
            let elapsed = start.elapsed();
            if done(&status) {
                return elapsed;
            }

            assert!(
                elapsed < limit,
                "{description}: timed out after {limit:?}\n{}",
                self.describe(name, &status)
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until only the members' PVCs exist. A deleted PVC remains until its Pod is gone.
    pub fn wait_for_pvcs(&self) {
        let start = Instant::now();
        while self.pvcs() != self.names() {
            let pvcs = self.pvcs();
            assert!(start.elapsed() < WAIT_TIMEOUT, "the PVCs do not match the members: {pvcs:?}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the cluster is ready with `size` members.
    pub fn wait_ready(&self, name: &str, size: i64) -> Duration {
        self.wait(name, &format!("{size} ready"), |status| {
            status.is("Ready") && status.ready_members == size && status.size == size
        })
    }

    /// Waits until the cluster `demo` is ready with its current spec.
    pub fn wait_applied(&self) -> Duration {
        let cluster = self.wait_for(self.api::<EtcdCluster>().get("demo")).unwrap();
        let generation = cluster.metadata.generation;

        self.wait_up_to("demo", "the spec is applied", Duration::from_secs(360), |status| {
            status.observed_generation == generation && status.is("Ready")
        })
    }

    /// Returns the status, objects and Events to print when a wait times out.
    pub fn describe(&self, name: &str, status: &ClusterStatus) -> String {
        let output = |args: &[&str]| self.kubectl.run(args, "").out;
        format!(
            "{}\n{}\n{}\n{}",
            serde_json::to_string_pretty(status).unwrap(),
            output(&["get", "etcdmembers,pods,pvc", "--output=wide"]),
            output(&["describe", "etcd", name]),
            output(&["get", "events", "--sort-by=.lastTimestamp"]),
        )
    }

    /// Returns the member names from the status.
    pub fn names(&self) -> Vec<String> {
        self.status("demo").members.into_iter().map(|member| member.name).collect()
    }

    /// Returns the name of the leader.
    pub fn leader(&self) -> String {
        self.status("demo").leader.expect("a leader")
    }

    /// Returns the name of a follower.
    pub fn follower(&self) -> String {
        let status = self.status("demo");
        status
            .members
            .iter()
            .map(|member| member.name.clone())
            .find(|name| Some(name) != status.leader.as_ref())
            .expect("a follower")
    }

    /// Returns the names of the Pods that are not terminating.
    pub fn pods(&self) -> Vec<String> {
        let list = self
            .wait_for(self.api::<Pod>().list_metadata(&ListParams::default()))
            .expect("the request succeeds");

        list.items
            .iter()
            .filter(|pod| pod.metadata.deletion_timestamp.is_none())
            .map(ResourceExt::name_any)
            .collect()
    }

    /// Returns the names of the PVCs.
    pub fn pvcs(&self) -> Vec<String> {
        let list = self.wait_for(self.api::<PersistentVolumeClaim>().list_metadata(&ListParams::default()));
        list.expect("the request succeeds")
            .items
            .iter()
            .map(ResourceExt::name_any)
            .collect()
    }

    /// Returns the IP address of a member's Pod.
    pub fn address(&self, member: &str) -> String {
        let pod = self.wait_for(self.api::<Pod>().get(member)).expect("the request succeeds");
        pod.status.and_then(|status| status.pod_ip).expect("an address")
    }

    /// Returns the UID of a Pod, or `None` if it is missing or terminating.
    pub fn pod_uid(&self, name: &str) -> Option<String> {
        let pod = self
            .wait_for(self.api::<Pod>().get_metadata_opt(name))
            .expect("the request succeeds");
        pod.filter(|pod| pod.metadata.deletion_timestamp.is_none())
            .and_then(|pod| pod.metadata.uid)
    }

    /// Returns the UIDs of the members' Pods, in the order of `names`.
    pub fn pod_uids(&self) -> Vec<Option<String>> {
        self.names().iter().map(|name| self.pod_uid(name)).collect()
    }

    /// Returns whether a Pod's `Ready` condition is true.
    pub fn pod_ready(&self, name: &str) -> bool {
        let pod = self.wait_for(self.api::<Pod>().get_opt(name)).expect("the request succeeds");
        let conditions = pod
            .and_then(|pod| pod.status)
            .and_then(|status| status.conditions)
            .unwrap_or_default();
        conditions
            .iter()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True")
    }

    /// Returns whether a deleted Pod has a ready successor. Use this with `--wait=false`: kubectl 1.32 can mistake
    /// the successor for the deleted Pod, and wait forever.
    pub fn pod_recreated(&self, name: &str) -> bool {
        self.pod_uid(name).is_some() && self.pod_ready(name)
    }

    /// Returns the EtcdMembers.
    pub fn members(&self) -> Vec<EtcdMember> {
        let list = self.wait_for(self.api::<EtcdMember>().list(&ListParams::default()));
        list.expect("the request succeeds").items
    }

    /// Returns the Events of EtcdClusters as `reason: message`.
    pub fn events(&self) -> Vec<String> {
        let list = self
            .wait_for(self.api::<Event>().list(&ListParams::default()))
            .expect("the request succeeds");

        list.items
            .into_iter()
            .filter(|event| event.involved_object.kind.as_deref() == Some("EtcdCluster"))
            .map(|event| {
                format!("{}: {}", event.reason.unwrap_or_default(), event.message.unwrap_or_default())
            })
            .collect()
    }

    /// Deletes a Pod without waiting.
    pub fn delete_pod(&self, name: &str) {
        self.kubectl.must(&["delete", "pod", name, "--wait=false"], "");
    }

    /// Requests the eviction of a Pod, without retrying.
    pub fn evict(&self, name: &str) -> CommandOutput {
        let namespace = self.kubectl.name();
        let body = format!(
            r#"{{"apiVersion":"policy/v1","kind":"Eviction","metadata":{{"name":"{name}","namespace":"{namespace}"}}}}"#
        );
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
        self.kubectl.run(&["create", "--raw", &path, "--filename", "-"], &body)
    }

    /// Deletes a member's Pod and PVC.
    pub fn delete_with_data(&self, name: &str) {
        self.delete_all_with_data(&[name]);
    }

    /// Deletes the Pods and PVCs of several members with one command. Between two commands, the operator has
    /// time to replace the first member.
    pub fn delete_all_with_data(&self, names: &[impl AsRef<str>]) {
        let mut args = vec!["delete", "pvc,pod", "--wait=false", "--grace-period=0", "--force"];
        args.extend(names.iter().map(AsRef::as_ref));
        self.kubectl.must(&args, "");
    }

    /// Like `delete_all_with_data`, but waits until the members' processes have exited. The members must be running.
    ///
    /// A deleted member votes until the kubelet has stopped it, and a status without a leader may only show an
    /// election. The Pod is gone by then, but a log stream that is already open ends with the container.
    pub fn destroy_members(&self, names: &[impl AsRef<str>]) {
        let pods = self.api::<Pod>();
        let params = LogParams { container: Some("etcd".into()), follow: true, ..LogParams::default() };
        let requests = names.iter().map(|name| pods.log_stream(name.as_ref(), &params));
        let logs = self.wait_for(try_join_all(requests)).expect("the members are running");

        self.delete_all_with_data(names);

        for log in logs {
            self.wait_for(async { timeout(WAIT_TIMEOUT, io::copy_buf(log, &mut io::sink())).await })
                .expect("the kubelet stops the member")
                .expect("the log is read to its end");
        }
    }

    /// Returns the URLs of a Service's ready endpoints, kept up to date by a watch.
    pub fn endpoints(&self, service: &str) -> Endpoints {
        self.endpoints_by(service, ready)
    }

    /// Like `endpoints`, but `urls` derives the URLs from each EndpointSlice.
    pub fn endpoints_by(
        &self,
        service: &str,
        urls: impl Fn(&EndpointSlice) -> Vec<String> + Send + 'static,
    ) -> Endpoints {
        let slices = Arc::new(UrlsBySlice::default());
        let shared = Arc::clone(&slices);
        let namespace = self.kubectl.name().to_owned();
        let selector = format!("kubernetes.io/service-name={service}");

        // The watch needs its own thread, because the load reads the endpoints while the test is blocked.
        // The thread runs until the process exits.
        std::thread::spawn(move || runtime().block_on(watch_slices(&namespace, &selector, urls, &shared)));

        Arc::new(move || slices.lock().unwrap().values().flatten().cloned().collect())
    }

    /// Starts writing `rate` keys per second to the endpoints of the client Service. The test needs the tag `write_load`.
    pub fn load(&self, rate: u32) -> Load {
        self.load_at(self.endpoints("demo"), PathBuf::new(), rate)
    }

    /// Like `load`, with the given endpoints. `tls` is the directory with the TLS client's files.
    pub fn load_at(&self, endpoints: Endpoints, tls: PathBuf, rate: u32) -> Load {
        assert_load_is_exclusive();

        let start = Instant::now();
        while endpoints().len() < 3 {
            assert!(
                start.elapsed() < WAIT_TIMEOUT,
                "the client Service has too few endpoints: {:?}",
                endpoints()
            );
            std::thread::sleep(POLL_INTERVAL);
        }

        Load::secured(endpoints, tls, rate)
    }
}

impl Drop for TestNamespace {
    fn drop(&mut self) {
        println!(
            "namespace {} existed for {:.0} s",
            self.kubectl.name(),
            self.started_at.elapsed().as_secs_f64()
        );
    }
}

type UrlsBySlice = Mutex<BTreeMap<String, Vec<String>>>;

async fn watch_slices(
    namespace: &str,
    selector: &str,
    urls: impl Fn(&EndpointSlice) -> Vec<String>,
    slices: &UrlsBySlice,
) {
    let client = Client::try_default().await.expect("KUBECONFIG selects a cluster");
    let api = Api::<EndpointSlice>::namespaced(client, namespace);
    let mut events = Box::pin(watcher(api, watcher::Config::default().labels(selector)));

    loop {
        match events.try_next().await {
            Ok(Some(watcher::Event::Apply(slice) | watcher::Event::InitApply(slice))) => {
                let urls = urls(&slice);
                slices.lock().unwrap().insert(slice.name_any(), urls);
            }
            Ok(Some(watcher::Event::Delete(slice))) => {
                slices.lock().unwrap().remove(&slice.name_any());
            }
            Ok(Some(_)) => {}
            Ok(None) | Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Gives the etcd container a small CPU request, unless the spec has a request for it.
fn request_little_cpu(spec: &mut Value) {
    let list = &mut spec["podTemplate"]["spec"]["containers"];
    let mut containers = list.as_array().cloned().unwrap_or_default();
    if containers.iter().all(|container| container["name"] != "etcd") {
        containers.push(json!({"name": "etcd"}));
    }

    for etcd in containers.iter_mut().filter(|container| container["name"] == "etcd") {
        if etcd["resources"]["requests"]["cpu"].is_null() {
            etcd["resources"]["requests"]["cpu"] = json!("30m");
        }
    }

    *list = containers.into();
}

/// Waits until no namespace is terminating, because the operator makes API calls for the objects in those.
pub fn until_all_gone() {
    let start = Instant::now();
    runtime().block_on(async {
        let client = Client::try_default().await.expect("KUBECONFIG selects a cluster");
        let api = Api::<v1::Namespace>::all(client);

        loop {
            let list = api.list_metadata(&ListParams::default()).await.expect("the request succeeds");
            if list.items.iter().all(|object| object.metadata.deletion_timestamp.is_none()) {
                return;
            }

            assert!(start.elapsed() < WAIT_TIMEOUT, "deleted namespaces are still terminating");
            tokio::time::sleep(3 * POLL_INTERVAL).await;
        }
    });
}

/// Asserts that the tags of the current test keep other tests from starting a load at the same time. Two loads leave the
/// API server and the kubelet too little CPU. A benchmark has no tags, and runs alone.
pub(super) fn assert_load_is_exclusive() {
    const EXCLUSIVE_TAGS: [&str; 5] = ["write_load", "alone", "nodes", "vm", "uninstalls"];

    let Some(test) = test_name() else {
        return;
    };

    let is_exclusive = test.split("__").skip(1).any(|tag| EXCLUSIVE_TAGS.contains(&tag));
    assert!(is_exclusive, "{test} starts a write load on Kubernetes; give it the tag `write_load`");
}

/// Returns the path of the running test. Without cargo-nextest, only the test's own thread knows it.
fn test_name() -> Option<String> {
    if let Ok(name) = std::env::var("NEXTEST_TEST_NAME") {
        return Some(name);
    }

    let thread = std::thread::current();
    thread.name().filter(|name| name.contains("::")).map(str::to_owned)
}

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// Returns the plain-text URLs of the ready endpoints in an EndpointSlice.
pub fn ready(slice: &EndpointSlice) -> Vec<String> {
    addresses(slice).map(|address| format!("http://{address}:2379")).collect()
}

/// Returns the addresses of the ready endpoints in an EndpointSlice.
pub fn addresses(slice: &EndpointSlice) -> impl Iterator<Item = &String> {
    slice
        .endpoints
        .iter()
        .filter(|endpoint| endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) == Some(true))
        .flat_map(|endpoint| &endpoint.addresses)
}

/// Returns the target port of a named Service port in an EndpointSlice.
pub fn port(slice: &EndpointSlice, name: &str) -> Option<i32> {
    let ports = slice.ports.iter().flatten();
    ports
        .filter(|port| port.name.as_deref() == Some(name))
        .find_map(|port| port.port)
}

/// Returns the data of a Secret, or `None` if it does not exist.
pub fn secret(namespace: &TestNamespace, name: &str) -> Option<BTreeMap<String, String>> {
    let found = namespace
        .wait_for(namespace.api::<Secret>().get_opt(name))
        .expect("the request succeeds")?;

    let entries = found.data.unwrap_or_default().into_iter();
    Some(
        entries
            .map(|(name, ByteString(bytes))| (name, String::from_utf8(bytes).unwrap()))
            .collect(),
    )
}

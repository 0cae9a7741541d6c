//! Makes CPU and memory scarce, for tests and benchmarks.

use std::path::Path;

use serde_json::json;

use crate::{
    common::{HANG_TIMEOUT, SECONDS, kubectl::Namespace},
    namespace::TestNamespace,
};

/// Returns the line of a spec that sets the `resources` of the etcd container.
pub fn with_resources(resources: &str) -> String {
    format!("podTemplate: {{spec: {{containers: [{{name: etcd, resources: {{{resources}}}}}]}}}}")
}

/// One Pod for each CPU, which requests 400m and runs a busy loop until this value is dropped.
pub struct BusyPods(Namespace);

impl BusyPods {
    pub fn start() -> Self {
        let busy = Self(Namespace::create("quorate-neighbors"));
        // etcd's image has no shell, so the Pods use the node's.
        let dirs = ["bin", "lib", "lib64", "usr"].into_iter().filter(|dir| Path::new("/").join(dir).exists());
        let mount = |name| {
            let path = format!("/{name}");
            (
                json!({"name": name, "hostPath": {"path": path}}),
                json!({"name": name, "mountPath": path, "readOnly": true}),
            )
        };
        let (volumes, mounts): (Vec<_>, Vec<_>) = dirs.map(mount).unzip();
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "busy-"},
            "spec": {
                "terminationGracePeriodSeconds": 1,
                // Ends the loop if the test is killed.
                "activeDeadlineSeconds": 900,
                "securityContext": {"runAsUser": 65532},
                "volumes": volumes,
                "containers": [{
                    "name": "busy", "image": "quay.io/coreos/etcd:v3.6.16", "volumeMounts": mounts,
                    "command": ["/bin/sh", "-c", "while :; do :; done"], "resources": {"requests": {"cpu": "400m"}},
                }],
            },
        });
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            busy.0.must(&["create", "--filename", "-"], &pod.to_string());
        }
        busy.0.must(&["wait", "--for=condition=Ready", "--timeout=120s", "pods", "--all"], "");
        busy
    }
}

impl Drop for BusyPods {
    fn drop(&mut self) {
        self.0.run(&["delete", "pods", "--all"], "");
    }
}

/// Writes up to `count` values of `bytes` each to the leader of the plain-text cluster `demo`, and stops at the first
/// failure. Returns the number of acknowledged writes.
pub fn write_values(namespace: &TestNamespace, count: usize, bytes: usize) -> usize {
    let Some(leader) = namespace.status("demo").leader else { return 0 };
    let url = format!("http://{}:2379", namespace.address(&leader));
    namespace.wait_for(async {
        let options = etcd_client::ConnectOptions::new().with_timeout(SECONDS(15));
        let mut client = etcd_client::Client::connect([url], Some(options)).await.unwrap();
        for written in 0..count {
            if client.put(format!("large/{written}"), vec![b'x'; bytes], None).await.is_err() {
                return written;
            }
        }
        count
    })
}

/// Returns the sum of a member's series with this name.
pub fn metric(namespace: &TestNamespace, member: &str, name: &str) -> f64 {
    let path = format!("/api/v1/namespaces/{}/pods/{member}:2381/proxy/metrics", namespace.kubectl.name());
    let page = namespace.kubectl.eventually(&["get", "--raw", &path], HANG_TIMEOUT);
    let series = page.lines().filter(|line| line.split([' ', '{']).next() == Some(name));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

//! Makes CPU and memory scarce, for tests and benchmarks.

use std::path::Path;

use etcd_client::Client;
use serde_json::{Value, json};

use super::{clients, namespace::TestNamespace};
use crate::{
    SECONDS,
    kubectl::{Namespace, TIMEOUT_FLAG},
    load::connect_with,
};

/// The line of a spec that enables backups and the recorder. The schedule stays out of the way.
pub const WITH_BACKUPS: &str =
    "backup: {store: {claimName: backups}, schedule: '0 0 1 1 *', continuous: true}";

/// Returns the line of a spec that sets the `resources` of the etcd container.
pub fn with_resources(resources: &str) -> String {
    format!("podTemplate: {{spec: {{containers: [{{name: etcd, resources: {{{resources}}}}}]}}}}")
}

/// One Pod for each CPU, which requests 400m and runs a busy loop until this value is dropped.
pub struct BusyPods(Namespace);

impl BusyPods {
    pub fn start() -> Self {
        let busy = Self(Namespace::create("quorate-neighbors"));

        let pod = busy_pod();
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            busy.0.must(&["create", "--filename", "-"], &pod.to_string());
        }
        busy.0
            .must(&["wait", "--for=condition=Ready", TIMEOUT_FLAG, "pods", "--all"], "");

        busy
    }
}

impl Drop for BusyPods {
    fn drop(&mut self) {
        self.0.run(&["delete", "pods", "--all"], "");
    }
}

fn busy_pod() -> Value {
    // etcd's image has no shell, so the Pods use the node's.
    let mut volumes = Vec::new();
    let mut mounts = Vec::new();
    for name in ["bin", "lib", "lib64", "usr"] {
        let path = format!("/{name}");
        if Path::new(&path).exists() {
            volumes.push(json!({"name": name, "hostPath": {"path": path}}));
            mounts.push(json!({"name": name, "mountPath": path, "readOnly": true}));
        }
    }

    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"generateName": "busy-"},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            // Ends the loop if the test is killed.
            "activeDeadlineSeconds": 900,
            "securityContext": {"runAsUser": 65532},
            "volumes": volumes,
            "containers": [{
                "name": "busy",
                "image": "quay.io/coreos/etcd:v3.6.18",
                "volumeMounts": mounts,
                "command": ["/bin/sh", "-c", "while :; do :; done"],
                "resources": {"requests": {"cpu": "400m"}},
            }],
        },
    })
}

/// Creates the PVC that [`WITH_BACKUPS`] names.
pub fn create_backup_volume(namespace: &TestNamespace) {
    let pvc = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    namespace.kubectl.must(&["apply", "--filename", "-"], &pvc.to_string());
}

/// Connects to the leader of the cluster `demo`, as its administrator if it has TLS. Returns `None` without a leader.
pub fn leader_client(namespace: &TestNamespace) -> Option<Client> {
    let status = namespace.status("demo");
    let leader = status
        .members
        .iter()
        .find(|member| status.leader.as_ref() == Some(&member.name))?;
    let address = namespace.address(&leader.name);

    if !leader.client_url.starts_with("https://") {
        return namespace
            .wait_for(Client::connect([format!("http://{address}:2379")], None))
            .ok();
    }

    let dir = tempfile::tempdir().unwrap();
    clients::fetch(namespace, dir.path());
    namespace.wait_for(connect_with(&format!("https://{address}:2384"), dir.path()))
}

/// Writes up to `count` values of `bytes` each to the leader of the cluster `demo`, and stops at the first failure.
/// Returns the number of acknowledged writes.
pub fn write_values(namespace: &TestNamespace, count: usize, bytes: usize) -> usize {
    let Some(mut client) = leader_client(namespace) else {
        return 0;
    };

    namespace.wait_for(async {
        for written in 0..count {
            let put = client.put(format!("large/{written}"), vec![b'x'; bytes], None);
            let result = tokio::time::timeout(SECONDS(15), put).await;
            if !matches!(result, Ok(Ok(_))) {
                return written;
            }
        }
        count
    })
}

/// Returns the sum of a member's series with this name.
pub fn metric(namespace: &TestNamespace, member: &str, name: &str) -> f64 {
    let path = format!("/api/v1/namespaces/{}/pods/{member}:2381/proxy/metrics", namespace.kubectl.name());
    let page = namespace.kubectl.eventually(&["get", "--raw", &path]);

    let series = page.lines().filter(|line| line.split([' ', '{']).next() == Some(name));
    series
        .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
        .sum()
}

//! Volumes that a test provides for its cluster.

use std::{fs, ops::Deref, os::unix::fs::PermissionsExt, path::PathBuf, process::Command};

use quorate_test::kubernetes::namespace::TestNamespace;

/// A test's StorageClass and its volumes, backed by directories on this machine, which is the only node.
pub struct Volumes<N: Deref<Target = TestNamespace>> {
    namespace: N,
    dir: PathBuf,
}

impl<N: Deref<Target = TestNamespace>> Volumes<N> {
    /// Creates a StorageClass named after the namespace.
    pub fn new(namespace: N) -> Self {
        Self::with_class(namespace, false)
    }

    /// Like `new`, but the StorageClass allows volume expansion. No driver performs the expansion.
    pub fn expandable(namespace: N) -> Self {
        Self::with_class(namespace, true)
    }

    fn with_class(namespace: N, expands: bool) -> Self {
        let name = namespace.kubectl.name();
        let class = format!(
            "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {{name: {name}}}\n\
             provisioner: kubernetes.io/no-provisioner\nvolumeBindingMode: WaitForFirstConsumer\n\
             allowVolumeExpansion: {expands}\n"
        );
        namespace.kubectl.must(&["apply", "--filename", "-"], &class);
        Self { dir: std::env::temp_dir().join(name), namespace }
    }

    /// Creates a volume and returns its directory. `node` pins the volume to a node, as the ZFS driver of OpenEBS does.
    pub fn add(&self, number: usize, node: Option<&str>) -> PathBuf {
        let dir = self.dir.join(number.to_string());
        fs::create_dir_all(&dir).unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o777)).unwrap();

        let class = self.namespace.kubectl.name();
        let node_affinity = node.map(|node| {
            format!(
                "  nodeAffinity: {{required: {{nodeSelectorTerms: [{{matchExpressions: \
                 [{{key: openebs.io/nodeid, operator: In, values: [{node}]}}]}}]}}}}\n"
            )
        });
        let volume = format!(
            "apiVersion: v1\nkind: PersistentVolume\nmetadata: {{name: {class}-{number}}}\nspec:\n\
             \x20 storageClassName: {class}\n\x20 capacity: {{storage: 1Gi}}\n\x20 accessModes: [ReadWriteOnce]\n\
             \x20 persistentVolumeReclaimPolicy: Retain\n\x20 hostPath: {{path: {}}}\n{}",
            dir.display(),
            node_affinity.unwrap_or_default()
        );
        self.namespace.kubectl.must(&["apply", "--filename", "-"], &volume);

        dir
    }

    /// Returns the spec of a three-member cluster that uses this StorageClass.
    pub fn spec(&self) -> String {
        spec(self.namespace.kubectl.name(), "1Gi")
    }

    /// Returns the name of the member whose PVC is bound to the volume.
    pub fn holder(&self, number: usize) -> String {
        let volume = format!("{}-{number}", self.namespace.kubectl.name());
        let pvc = "--output=jsonpath={.spec.claimRef.name}";
        self.namespace.kubectl.must(&["get", "pv", &volume, pvc], "")
    }
}

impl<N: Deref<Target = TestNamespace>> Drop for Volumes<N> {
    fn drop(&mut self) {
        let class = self.namespace.kubectl.name();
        for number in 0..9 {
            let _ = Command::new("umount").arg(self.dir.join(number.to_string())).output();
            let volume = format!("{class}-{number}");
            self.namespace
                .kubectl
                .run(&["delete", "pv", &volume, "--ignore-not-found", "--wait=false"], "");
        }

        self.namespace
            .kubectl
            .run(&["delete", "storageclass", class, "--wait=false"], "");
        let _ = fs::remove_dir_all(&self.dir);
    }
}

pub fn spec(class: &str, size: &str) -> String {
    format!(
        "size: 3\nstorage:\n  volumeClaimTemplate:\n    spec:\n      storageClassName: {class}\n      \
         resources: {{requests: {{storage: {size}}}}}"
    )
}

/// Returns the directory on this machine that backs a member's volume.
pub fn volume_dir(namespace: &TestNamespace, member: &str) -> PathBuf {
    let volume = namespace
        .kubectl
        .must(&["get", "pvc", member, "--output=jsonpath={.spec.volumeName}"], "");
    let path = namespace
        .kubectl
        .must(&["get", "pv", &volume, "--output=jsonpath={.spec.hostPath.path}"], "");
    PathBuf::from(path)
}

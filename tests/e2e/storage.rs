//! Volumes that are full, or on a node that does not come back. Made by the test, as a local provisioner does.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf, process::Command};

use crate::{common::SECONDS, load_report::unplanned, namespace::TestNamespace};

/// Volumes of a storage class of the test's own, in folders of this machine, which is the only node.
pub struct Volumes<'a> {
    namespace: &'a TestNamespace,
    folder: PathBuf,
}

impl<'a> Volumes<'a> {
    /// Makes the class, which bears the name of the namespace.
    fn new(namespace: &'a TestNamespace) -> Self {
        Self::of_class(namespace, false)
    }

    /// The same with a class that says it expands volumes; nobody does.
    pub fn expandable(namespace: &'a TestNamespace) -> Self {
        Self::of_class(namespace, true)
    }

    fn of_class(namespace: &'a TestNamespace, expands: bool) -> Self {
        let name = namespace.kubectl.name();
        let class = format!(
            "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {{name: {name}}}\n\
             provisioner: kubernetes.io/no-provisioner\nvolumeBindingMode: WaitForFirstConsumer\n\
             allowVolumeExpansion: {expands}\n"
        );
        namespace.kubectl.must(&["apply", "--filename", "-"], &class);
        Self { namespace, folder: std::env::temp_dir().join(name) }
    }

    /// Makes a volume; `node` is the only one that has it, by its label `kubernetes.io/hostname`.
    pub fn add(&self, number: usize, node: Option<&str>) -> PathBuf {
        let folder = self.folder.join(number.to_string());
        fs::create_dir_all(&folder).unwrap();
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
        let class = self.namespace.kubectl.name();
        let only = node.map(|node| {
            format!(
                "  nodeAffinity: {{required: {{nodeSelectorTerms: [{{matchExpressions: \
                 [{{key: kubernetes.io/hostname, operator: In, values: [{node}]}}]}}]}}}}\n"
            )
        });
        let volume = format!(
            "apiVersion: v1\nkind: PersistentVolume\nmetadata: {{name: {class}-{number}}}\nspec:\n\
             \x20 storageClassName: {class}\n\x20 capacity: {{storage: 1Gi}}\n\x20 accessModes: [ReadWriteOnce]\n\
             \x20 persistentVolumeReclaimPolicy: Retain\n\x20 hostPath: {{path: {}}}\n{}",
            folder.display(),
            only.unwrap_or_default()
        );
        self.namespace.kubectl.must(&["apply", "--filename", "-"], &volume);
        folder
    }

    /// The spec of a cluster of three over this class.
    pub fn spec(&self) -> String {
        spec(self.namespace.kubectl.name(), "1Gi")
    }

    /// The member that has a volume.
    pub fn holder(&self, number: usize) -> String {
        let volume = format!("{}-{number}", self.namespace.kubectl.name());
        let claim = "--output=jsonpath={.spec.claimRef.name}";
        self.namespace.kubectl.must(&["get", "pv", &volume, claim], "")
    }
}

impl Drop for Volumes<'_> {
    fn drop(&mut self) {
        let class = self.namespace.kubectl.name();
        for number in 0..9 {
            let _ = Command::new("umount").arg(self.folder.join(number.to_string())).output();
            let volume = format!("{class}-{number}");
            self.namespace.kubectl.run(&["delete", "pv", &volume, "--ignore-not-found", "--wait=false"], "");
        }
        self.namespace.kubectl.run(&["delete", "storageclass", class, "--wait=false"], "");
        let _ = fs::remove_dir_all(&self.folder);
    }
}

pub fn spec(class: &str, size: &str) -> String {
    format!(
        "size: 3\nstorage:\n  volumeClaimTemplate:\n    spec:\n      storageClassName: {class}\n      \
         resources: {{requests: {{storage: {size}}}}}"
    )
}

#[test]
fn a_full_volume_is_named_and_its_member_kept() {
    let namespace = TestNamespace::new("quorate-full");
    let volumes = Volumes::new(&namespace);
    let folders: Vec<_> = (0..3).map(|number| volumes.add(number, None)).collect();
    let small = folders[0].to_str().unwrap();
    let mounted =
        Command::new("mount").args(["-t", "tmpfs", "-o", "size=192m,mode=777", "tmpfs", small]).status();
    assert!(mounted.is_ok_and(|status| status.success()), "this test needs permission to mount a tmpfs");
    namespace.apply("demo", &volumes.spec());
    namespace.wait_ready("demo", 3);
    let (member, names) = (volumes.holder(0), namespace.names());
    let load = namespace.load(200);
    let ballast = folders[0].join("ballast");
    let filled = Command::new("dd")
        .args(["if=/dev/zero", "bs=64k", &format!("of={}", ballast.display())])
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&filled.stderr).contains("No space left"), "{filled:?}");
    let told = namespace.wait("demo", "no space left on device, in a condition", SECONDS(30), |status| {
        let degraded = status.condition("Degraded");
        degraded.is_some_and(|one| {
            one.message.contains("no space left on device") && one.message.contains(&member)
        })
    });
    println!("a full volume: told after {:.1} s", told.as_secs_f64());
    assert!(namespace.status("demo").is("Available"));
    fs::remove_file(ballast).unwrap();
    let took = namespace.wait_ready("demo", 3);
    unplanned("a full volume, then room again", told + took, &load.finish());
    assert_eq!(namespace.names(), names, "nobody is replaced");
}

/// A Node without a kubelet, on which nothing can run.
fn ghost(name: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Node\nmetadata: {{name: {name}, labels: {{kubernetes.io/hostname: {name}}}}}\n\
         spec: {{taints: [{{key: ghost, effect: NoSchedule}}]}}\n"
    )
}

/// What the only node is called by volumes.
fn call_node(namespace: &TestNamespace, name: &str) {
    let label = format!("kubernetes.io/hostname={name}");
    namespace.kubectl.must(&["label", "node", "node1", "--overwrite", &label], "");
}

#[test]
fn a_member_on_a_node_that_is_gone_for_good_is_replaced() {
    let namespace = TestNamespace::new("quorate-node");
    let node = format!("{}-node", namespace.kubectl.name());
    let volumes = Volumes::new(&namespace);
    // As long as the members start, the node bears the name of the one that will be lost.
    volumes.add(0, Some(&node));
    volumes.add(1, None);
    volumes.add(2, None);
    call_node(&namespace, &node);
    namespace.apply("demo", &volumes.spec());
    namespace.wait_ready("demo", 3);
    call_node(&namespace, "node1");
    namespace.kubectl.must(&["apply", "--filename", "-"], &ghost(&node));
    let (lost, names) = (volumes.holder(0), namespace.names());
    volumes.add(3, None);
    let load = namespace.load(100);
    namespace.delete_pod(&lost);
    namespace.wait("demo", "its Pod can't be scheduled", SECONDS(30), |status| {
        status.condition("Degraded").is_some_and(|one| one.message.contains("can't be scheduled"))
    });
    std::thread::sleep(SECONDS(10));
    assert_eq!(namespace.names(), names, "the node may come back, so its member is waited for");
    let taint = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
    namespace.kubectl.must(&["taint", "node", &node, taint], "");
    let took = namespace.wait("demo", "a new member", SECONDS(60), |status| {
        status.is("Ready") && status.ready_members == 3 && status.members.iter().all(|one| one.name != lost)
    });
    unplanned("a node taken out of service", took, &load.finish());
    namespace.kubectl.must(&["delete", "node", &node], "");

    // The next one is on a node that nobody ever sees again.
    let gone = format!("{}-gone", namespace.kubectl.name());
    call_node(&namespace, &gone);
    volumes.add(4, Some(&gone));
    let names = namespace.names();
    namespace
        .kubectl
        .must(&["annotate", "etcdmember", &namespace.follower(), "quorate.dev/replace-requested=now"], "");
    namespace.wait("demo", "a member on that node", SECONDS(60), |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().any(|one| !names.contains(&one.name))
    });
    call_node(&namespace, "node1");
    volumes.add(5, None);
    replaced(&namespace, &volumes.holder(4), "a node that was deleted");
}

/// Waits until a member is replaced by another one after its Pod was deleted.
fn replaced(namespace: &TestNamespace, lost: &str, what: &str) {
    let load = namespace.load(50);
    namespace.delete_pod(lost);
    let took = namespace.wait("demo", what, SECONDS(60), |status| {
        status.is("Ready") && status.ready_members == 3 && status.members.iter().all(|one| one.name != lost)
    });
    unplanned(what, took, &load.finish());
}

#[test]
fn a_member_whose_volume_was_deleted_is_replaced() {
    let namespace = TestNamespace::new("quorate-volume");
    let volumes = Volumes::new(&namespace);
    (0..4).for_each(|number| drop(volumes.add(number, None)));
    namespace.apply("demo", &volumes.spec());
    namespace.wait_ready("demo", 3);
    let taken = (0..4).find(|number| !volumes.holder(*number).is_empty()).unwrap();
    let (volume, lost) = (format!("{}-{taken}", namespace.kubectl.name()), volumes.holder(taken));
    // As after a disk that is thrown away: the claim keeps the name of a volume that is no more.
    namespace.kubectl.must(&["delete", "pv", &volume, "--wait=false"], "");
    let unprotected = r#"--patch={"metadata":{"finalizers":null}}"#;
    namespace.kubectl.must(&["patch", "pv", &volume, "--type=merge", unprotected], "");
    let phase = || namespace.kubectl.must(&["get", "pvc", &lost, "--output=jsonpath={.status.phase}"], "");
    let start = std::time::Instant::now();
    while phase() != "Lost" {
        assert!(start.elapsed() < SECONDS(30), "the claim is {}", phase());
        std::thread::sleep(SECONDS(1));
    }
    assert!(namespace.names().contains(&lost), "etcd runs on as long as its Pod does");
    replaced(&namespace, &lost, "a volume that was deleted");
}

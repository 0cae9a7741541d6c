//! Full volumes, deleted volumes and lost nodes. The tests create the volumes, as a local provisioner would.

use std::{fs, process::Command};

use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, tag};

use crate::{load_report::unplanned, storage::Volumes};

#[tag(soak, root, write_load)]
#[test]
fn a_full_volume_is_reported_and_its_member_kept() {
    let namespace = TestNamespace::new("quorate-full");
    let volumes = Volumes::new(&namespace);
    let dirs: Vec<_> = (0..3).map(|number| volumes.add(number, None)).collect();
    let small = dirs[0].to_str().unwrap();
    let mounted = Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=192m,mode=777", "tmpfs", small])
        .status();
    assert!(mounted.is_ok_and(|status| status.success()), "this test needs permission to mount a tmpfs");
    namespace.apply("demo", &volumes.spec());
    namespace.wait_ready("demo", 3);
    let (member, names) = (volumes.holder(0), namespace.names());
    let load = namespace.load(200);
    let ballast = dirs[0].join("ballast");
    let filled = Command::new("dd")
        .args(["if=/dev/zero", "bs=64k", &format!("of={}", ballast.display())])
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&filled.stderr).contains("No space left"), "{filled:?}");
    let reported = namespace.wait("demo", "no space left on device, in a condition", |status| {
        let degraded = status.condition("Degraded");
        degraded.is_some_and(|condition| {
            condition.message.contains("no space left on device") && condition.message.contains(&member)
        })
    });
    println!("a full volume: reported after {:.1} s", reported.as_secs_f64());
    assert!(namespace.status("demo").is("Available"));
    fs::remove_file(ballast).unwrap();
    let elapsed = namespace.wait_ready("demo", 3);
    unplanned("a full volume, then space freed", reported + elapsed, &load.finish());
    assert_eq!(namespace.names(), names, "no member may be replaced");
}

/// Returns the manifest of a Node that has no kubelet and accepts no Pods.
fn fake_node(name: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Node\nmetadata: {{name: {name}, labels: {{openebs.io/nodeid: {name}}}}}\n\
         spec: {{taints: [{{key: fake_node, effect: NoSchedule}}]}}\n"
    )
}

/// Sets the only node's `openebs.io/nodeid` label, which the volumes' node affinity matches.
fn set_node_id(namespace: &TestNamespace, name: &str) {
    let label = format!("openebs.io/nodeid={name}");
    namespace.kubectl.must(&["label", "node", "node1", "--overwrite", &label], "");
}

#[tag(soak, write_load)]
#[test]
fn a_member_on_a_permanently_lost_node_is_replaced() {
    let namespace = TestNamespace::new("quorate-node");
    let node = format!("{}-node", namespace.kubectl.name());
    let volumes = Volumes::new(&namespace);
    // While the members start, the real node has the ID of the node that will be lost.
    volumes.add(0, Some(&node));
    volumes.add(1, None);
    volumes.add(2, None);
    set_node_id(&namespace, &node);
    namespace.apply("demo", &volumes.spec());
    namespace.wait_ready("demo", 3);
    set_node_id(&namespace, "node1");
    namespace.kubectl.must(&["apply", "--filename", "-"], &fake_node(&node));
    let (lost, names) = (volumes.holder(0), namespace.names());
    volumes.add(3, None);
    let load = namespace.load(100);
    namespace.delete_pod(&lost);
    namespace.wait("demo", "the unschedulable Pod is reported", |status| {
        status
            .condition("Degraded")
            .is_some_and(|condition| condition.message.contains("cannot be scheduled"))
    });
    std::thread::sleep(SECONDS(10));
    assert_eq!(namespace.names(), names, "the member must be kept while its node may return");
    let taint = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
    namespace.kubectl.must(&["taint", "node", &node, taint], "");
    let elapsed = namespace.wait("demo", "a new member", |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().all(|member| member.name != lost)
    });
    unplanned("a node taken out of service", elapsed, &load.finish());
    namespace.kubectl.must(&["delete", "node", &node], "");

    // The next member is on a node whose Node object no longer exists.
    let gone = format!("{}-gone", namespace.kubectl.name());
    set_node_id(&namespace, &gone);
    volumes.add(4, Some(&gone));
    let names = namespace.names();
    namespace
        .kubectl
        .must(&["annotate", "etcdmember", &namespace.follower(), "quorate.dev/replace-requested=now"], "");
    namespace.wait("demo", "a member on that node", |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().any(|member| !names.contains(&member.name))
    });
    set_node_id(&namespace, "node1");
    volumes.add(5, None);
    replaced(&namespace, &volumes.holder(4), "a node that was deleted");
}

/// Deletes a member's Pod and waits until the member is replaced.
fn replaced(namespace: &TestNamespace, lost: &str, description: &str) {
    let load = namespace.load(50);
    namespace.delete_pod(lost);
    let elapsed = namespace.wait("demo", description, |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().all(|member| member.name != lost)
    });
    unplanned(description, elapsed, &load.finish());
}

#[tag(soak, write_load)]
#[test]
fn a_member_whose_volume_was_deleted_is_replaced() {
    let namespace = TestNamespace::new("quorate-volume");
    let volumes = Volumes::new(&namespace);
    (0..4).for_each(|number| drop(volumes.add(number, None)));
    namespace.apply("demo", &volumes.spec());
    namespace.wait_ready("demo", 3);
    let taken = (0..4).find(|number| !volumes.holder(*number).is_empty()).unwrap();
    let (volume, lost) = (format!("{}-{taken}", namespace.kubectl.name()), volumes.holder(taken));
    // Simulate a discarded disk: the PVC still refers to a volume that no longer exists.
    namespace.kubectl.must(&["delete", "pv", &volume, "--wait=false"], "");
    let unprotected = r#"--patch={"metadata":{"finalizers":null}}"#;
    namespace
        .kubectl
        .must(&["patch", "pv", &volume, "--type=merge", unprotected], "");
    let phase = || {
        namespace
            .kubectl
            .must(&["get", "pvc", &lost, "--output=jsonpath={.status.phase}"], "")
    };
    let start = std::time::Instant::now();
    while phase() != "Lost" {
        assert!(start.elapsed() < SECONDS(30), "the PVC's phase is {}", phase());
        std::thread::sleep(SECONDS(1));
    }
    assert!(namespace.names().contains(&lost), "the member must be kept while its Pod is running");
    replaced(&namespace, &lost, "a volume that was deleted");
}

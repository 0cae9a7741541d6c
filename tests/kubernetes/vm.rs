//! What differs on a node with cgroup v2 and systemd. The node is emulated and slow, so all cases share one cluster,
//! which has one member there.

use quorate_api::EtcdBackup;
use quorate_plan::status::{ConditionType, Reason};
use quorate_test::{
    SECONDS,
    kubectl::TIMEOUT_FLAG,
    kubernetes::{
        machines::{LOCAL, ON_ADDED_NODES, member_on, on_vm},
        namespace::TestNamespace,
        pressure::{leader_client, write_values},
    },
    output::assert_contains_all,
    tag,
};
use serde_json::json;

use crate::{
    migration::adoption::until,
    resources::{outgrow_the_page_cache, resize, wait_for_reason},
};

const NODE: &str = "node20";
const POD_CGROUPS: &str = "/sys/fs/cgroup/kubepods.slice/*/*";

const BACKUP: &str = "
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdBackup
metadata: {name: killed}
spec:
  cluster: demo
  store: {claimName: backups}
  podTemplate:
    spec:
      nodeSelector: {vm: 'yes'}
      containers: [{name: backup, resources: {limits: {memory: 200Mi}}}]
";

#[tag(soak, vm)]
#[test]
fn a_member_is_managed_on_cgroup_v2_and_systemd() {
    let namespace = TestNamespace::new("quorate-vm");
    apply(&namespace, "cpu: 1, memory: 256Mi");
    namespace.wait_applied();
    let names = namespace.names();
    let member = member_on(&namespace, NODE);

    a_resize_reaches_the_cgroup(&namespace, &member);
    a_killed_backup_names_its_memory_limit(&namespace);
    throttling_is_reported(&namespace, &member);
    a_killed_member_is_reported_and_returns(&namespace, &member);
    a_leader_hands_over_when_its_node_reboots(&namespace, &member);
    a_lack_of_memory_is_reported_and_the_limit_raised(&namespace, &member);

    assert_eq!(namespace.names(), names, "no member is replaced");
}

fn apply(namespace: &TestNamespace, limits: &str) {
    let container = format!("{{name: etcd, resources: {{requests: {{cpu: 500m}}, limits: {{{limits}}}}}}}");
    let template = format!("podTemplate: {{spec: {{{ON_ADDED_NODES}, containers: [{container}]}}}}");
    // With the default timing, the slow member would lose its leadership on its own.
    let timing = "etcd: {heartbeatInterval: 500, electionTimeout: 5000}";

    namespace.apply("demo", &format!("size: 3\ntls: {{}}\n{timing}\n{LOCAL}\n{template}"));
}

/// Waits until a Pod's container runs, and returns the directory of the cgroup that systemd has created for it.
fn cgroup(namespace: &TestNamespace, pod: &str) -> String {
    let path = "--output=jsonpath={.status.containerStatuses[?(@.state.running)].containerID}";
    let container = || namespace.kubectl.run(&["get", "pod", pod, path], "").out;
    let container = until("the container runs", container, |id| id.starts_with("containerd://"));

    let id = container.trim().trim_start_matches("containerd://");
    on_vm(&format!("cd {POD_CGROUPS}/cri-containerd-{id}.scope; pwd"))
}

/// Makes the kernel kill a container. The kubelet would refuse such a limit, and the next container does not get it.
fn exhaust_memory(namespace: &TestNamespace, pod: &str) {
    on_vm(&format!("echo 256K >{}/memory.max", cgroup(namespace, pod)));
}

fn a_resize_reaches_the_cgroup(namespace: &TestNamespace, member: &str) {
    let cgroup = cgroup(namespace, member);

    apply(namespace, "cpu: 2, memory: 256Mi");
    namespace.wait_applied();

    assert_eq!(on_vm(&format!("cat {cgroup}/cpu.max")), "200000 100000");
}

fn a_leader_hands_over_when_its_node_reboots(namespace: &TestNamespace, member: &str) {
    let listed = namespace
        .status("demo")
        .members
        .into_iter()
        .find(|listed| listed.name == member)
        .unwrap();
    let id = u64::from_str_radix(&listed.id.unwrap(), 16).unwrap();
    namespace.wait_for(leader_client(namespace).unwrap().move_leader(id)).unwrap();
    namespace.wait("demo", "the member leads", |status| status.leader.as_deref() == Some(member));

    // The link outlives the Pod's log directory.
    on_vm(&format!("ln -f $(ls -v /var/log/pods/*_{member}_*/etcd/*.log | tail -n 1) /root/etcd.log"));
    let boot_id = on_vm("cat /proc/sys/kernel/random/boot_id");
    let endpoints = namespace.endpoints("demo");
    until("all members are in the Service", || endpoints().len(), |count| *count == 3);

    on_vm("systemctl reboot");
    until("the member has left the Service", || endpoints().len(), |count| *count == 2);
    namespace
        .kubectl
        .must(&["wait", "node", NODE, "--for=condition=Ready=Unknown", TIMEOUT_FLAG], "");
    assert_eq!(endpoints().len(), 2);
    assert_eq!(write_values(namespace, 1, 10), 1);

    let elapsed = namespace.wait_up_to("demo", "the member returns", SECONDS(900), |status| {
        status.is("Ready") && endpoints().len() == 3
    });
    println!("the member has returned after {elapsed:.0?}");
    assert_ne!(on_vm("cat /proc/sys/kernel/random/boot_id"), boot_id);
    assert_contains_all(&on_vm("tail -n 300 /root/etcd.log"), &["transferred leadership"]);
}

fn a_lack_of_memory_is_reported_and_the_limit_raised(namespace: &TestNamespace, member: &str) {
    outgrow_the_page_cache(namespace, member);

    apply(namespace, "cpu: 2, memory: 1Gi");

    // A restart for the new GOMEMLIMIT may delete a cgroup at any time.
    let limits = || on_vm(&format!("cat {POD_CGROUPS}/*.scope/memory.max || true"));
    until("the container has the new limit", limits, |limits| limits.contains("1073741824"));

    namespace.wait_up_to("demo", "the shortage has ended", SECONDS(600), |status| {
        status.is("Ready") && !status.holds(ConditionType::MemoryPressure)
    });
}

/// With cgroup v2, the kernel kills every process of the container, so none is left to report the cause.
fn a_killed_backup_names_its_memory_limit(namespace: &TestNamespace) {
    // This much data keeps an emulated backup busy until it is killed.
    assert_eq!(write_values(namespace, 25, 200_000), 25);
    namespace.kubectl.must(&["apply", "--filename", "-"], BACKUP);
    exhaust_memory(namespace, "killed");

    let status = || {
        namespace
            .wait_for(namespace.api::<EtcdBackup>().get("killed"))
            .unwrap()
            .status
            .unwrap_or_default()
    };
    let status = until("the backup is over", status, |status| status.is_over());

    assert_contains_all(
        &format!("{:?}", status.conditions),
        &["ran out of memory", "resources.limits.memory (now 200Mi)", "spec.backup.podTemplate"],
    );
}

fn a_killed_member_is_reported_and_returns(namespace: &TestNamespace, member: &str) {
    namespace.wait_applied();
    exhaust_memory(namespace, member);

    wait_for_reason(namespace, ConditionType::MemoryPressure, Reason::OutOfMemory, member);
    until("the member is ready", || namespace.pod_ready(member), |is_ready| *is_ready);
    namespace.wait_applied();
}

fn throttling_is_reported(namespace: &TestNamespace, member: &str) {
    resize(namespace, member, &json!({"requests": {"cpu": "200m"}, "limits": {"cpu": "200m"}}));

    namespace.wait("demo", "the member is throttled", |status| {
        write_values(namespace, 10, 10);
        let pressure = status.get(ConditionType::CpuPressure);
        pressure.is_some_and(|pressure| pressure.message.contains(&format!("throttles {member}")))
    });

    resize(namespace, member, &json!({"requests": {"cpu": "500m"}, "limits": {"cpu": "2"}}));
}

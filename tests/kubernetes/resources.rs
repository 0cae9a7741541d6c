//! The status names a lack of CPU or memory, and correcting the spec is the only step that a recovery needs.

use jiff::Timestamp;
use quorate_plan::status::{ConditionType, Reason};
use quorate_test::{
    SECONDS,
    kubernetes::{
        namespace::{IN_PLAIN_TEXT, TestNamespace},
        pressure::{WITH_BACKUPS, create_backup_volume, leader_client, metric, with_resources, write_values},
    },
    scenario::Platform,
    tag,
};
use serde_json::{Value, json};

use crate::migration::adoption::{etcdctl, until};

const MIB: f64 = (1 << 20) as f64;

fn apply(namespace: &TestNamespace, resources: &str) {
    namespace.apply("demo", &format!("size: 3\n{}", with_resources(resources)));
}

fn cluster(prefix: &str, resources: &str) -> TestNamespace {
    let namespace = TestNamespace::new(prefix);
    apply(&namespace, resources);
    namespace.wait_applied();
    assert_eq!(etcdctl(&namespace, &["put", "key", "kept"]), "OK");
    namespace
}

/// Waits for a condition with this reason, whose message names `field`.
pub fn wait_for_reason(namespace: &TestNamespace, kind: ConditionType, reason: Reason, field: &str) {
    namespace.wait_up_to("demo", reason.name(), SECONDS(360), |status| {
        status
            .get(kind)
            .is_some_and(|found| found.reason() == Some(reason) && found.message.contains(field))
    });
}

fn wait_until_all_are_down(namespace: &TestNamespace) {
    namespace.wait("demo", "all members are down", |status| {
        !status.holds(ConditionType::Available)
            && status.members.iter().all(|member| !namespace.pod_ready(&member.name))
    });
}

/// Applies a spec with `resources`, and checks that the same members return with their data.
fn assert_recovers(namespace: &TestNamespace, resources: &str) {
    let members = namespace.names();
    apply(namespace, resources);
    println!("recovered after {:?}", namespace.wait_applied());
    assert_eq!(namespace.names(), members);
    assert_eq!(etcdctl(namespace, &["get", "key", "--print-value-only"]), "kept");
}

/// Resizes a Pod as an autoscaler or an administrator does.
pub fn resize(namespace: &TestNamespace, pod: &str, resources: &Value) {
    let patch = json!({"spec": {"containers": [{"name": "etcd", "resources": resources}]}}).to_string();
    namespace
        .kubectl
        .must(&["patch", "pod", pod, "--subresource=resize", "--patch", &patch], "");
}

/// Counts the Pods that run with this limit.
fn pods_with_limit(namespace: &TestNamespace, kind: &str, limit: &str) -> usize {
    let path = format!("--output=jsonpath={{.items[*].status.containerStatuses[0].resources.limits.{kind}}}");
    let limits = namespace.kubectl.must(&["get", "pods", &path], "");
    limits.split_whitespace().filter(|found| *found == limit).count()
}

fn go_memory_limits(namespace: &TestNamespace) -> Vec<f64> {
    let in_mib = |name: &String| (metric(namespace, name, "go_gc_gomemlimit_bytes") / MIB).round();
    namespace.names().iter().map(in_mib).collect()
}

#[tag(soak)]
#[test]
fn a_higher_limit_brings_back_members_that_ran_out_of_memory() {
    let namespace = TestNamespace::new("quorate-oom");
    let apply = |limit: &str| {
        let resources = with_resources(&format!("limits: {{memory: {limit}}}"));
        namespace.apply(
            "demo",
            &format!("size: 3\ntls: {{}}\nauth: {{mode: Enabled}}\n{WITH_BACKUPS}\n{resources}"),
        );
        namespace.wait_applied();
    };
    let back_up = || {
        assert!(namespace.quorate(&["backup", "demo"]).contains("verified  yes"));
        namespace.wait_up_to("demo", "authentication and backups work", SECONDS(360), |status| {
            ["AuthReady", "BackedUp", "Recording"].iter().all(|kind| status.is(kind))
        });
    };
    create_backup_volume(&namespace);
    apply("200Mi");
    back_up();
    let members = namespace.names();
    assert_eq!(go_memory_limits(&namespace), [150.0; 3]);
    let written = write_values(&namespace, 400, 1_000_000);
    assert!(written < 400, "the values must not fit");
    namespace.wait_up_to("demo", "the members keep running out of memory", SECONDS(360), |status| {
        // After the first kill, the data may still fit.
        write_values(&namespace, 400, 1_000_000);
        let lost = status.get(ConditionType::QuorumLost);
        lost.is_some_and(|lost| {
            lost.is_true() && lost.message.contains("times in a row; it ran out of memory")
        })
    });
    wait_for_reason(
        &namespace,
        ConditionType::MemoryPressure,
        Reason::OutOfMemory,
        "resources.limits.memory",
    );
    apply("1Gi");
    assert_eq!(namespace.names(), members);
    let mut client = leader_client(&namespace).unwrap();
    let last = namespace.wait_for(client.get(format!("large/{}", written - 1), None)).unwrap();
    assert_eq!(last.count(), 1);
    back_up();
}

#[tag(soak)]
#[test]
fn a_limit_range_below_the_default_requests_lowers_them() {
    let namespace = TestNamespace::with_default_requests("quorate-limit-range");
    let restrict = |limits: Value| {
        let range = json!({
            "apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small"}, "spec": {"limits": [limits]},
        });
        namespace.kubectl.must(&["apply", "--filename", "-"], &range.to_string());
    };
    let requests = |pod: &str| {
        let path = "--output=jsonpath={.spec.containers[0].resources.requests}";
        serde_json::from_str::<Value>(&namespace.kubectl.must(&["get", "pod", pod, path], "")).unwrap()
    };
    let (max, small) = (json!({"cpu": "90m", "memory": "120Mi"}), json!({"cpu": "20m", "memory": "32Mi"}));
    restrict(json!({"type": "Container", "max": max, "defaultRequest": small}));
    create_backup_volume(&namespace);
    namespace.apply("demo", &format!("size: 3\n{WITH_BACKUPS}"));
    namespace.wait_applied();
    for member in namespace.names() {
        assert_eq!(requests(&member), max);
    }
    assert!(namespace.quorate(&["backup", "demo"]).contains("verified  yes"));
    namespace.wait("demo", "changes are recorded", |status| status.is("Recording"));

    // The init container's default request is below this minimum, so the namespace's own defaults apply.
    restrict(json!({"type": "Container", "max": max, "defaultRequest": small, "min": small}));
    let follower = namespace.follower();
    namespace.kubectl.must(&["delete", "pod", &follower], "");
    until("the Pod is recreated", || namespace.pod_ready(&follower), |ready| *ready);
    assert_eq!(requests(&follower), small);
    assert!(namespace.quorate(&["backup", "demo"]).contains("verified  yes"));
    let recorder = "--selector=quorate.dev/records";
    namespace.kubectl.must(&["delete", "pods", recorder], "");
    let ready = "--output=jsonpath={.items[*].status.containerStatuses[0].ready}";
    let ready = || namespace.kubectl.must(&["get", "pods", recorder, ready], "");
    until("the recorder is recreated", ready, |ready| ready == "true");
}

#[tag(soak)]
#[test]
fn a_heap_that_outgrows_gomemlimit_is_reported_before_the_container_is_full() {
    let namespace = cluster("quorate-heap", "limits: {memory: 400Mi}");
    // etcd keeps all these raft entries in memory.
    assert_eq!(write_values(&namespace, 1200, 200_000), 1200);
    let member = namespace.leader();
    while metric(&namespace, &member, "go_memstats_next_gc_bytes") < 300.0 * MIB {
        assert_eq!(write_values(&namespace, 20, 200_000), 20);
    }
    wait_for_reason(&namespace, ConditionType::MemoryPressure, Reason::NearMemoryLimit, &member);
    assert!(metric(&namespace, &member, "go_memstats_sys_bytes") < 0.9 * 400.0 * MIB);
    apply(&namespace, "limits: {memory: 2Gi}");
    namespace.wait_up_to("demo", "etcd has the new limit", SECONDS(360), |status| {
        status.is("Ready")
            && !status.holds(ConditionType::MemoryPressure)
            && go_memory_limits(&namespace) == [1536.0; 3]
    });
}

#[tag(soak)]
#[test]
fn a_recovery_fits_into_the_memory_limit_of_the_members() {
    let mut namespace = cluster("quorate-fits", "limits: {memory: 400Mi}");
    // The write-ahead log has all these entries, and the recovery reads them into memory.
    assert_eq!(write_values(&namespace, 1200, 200_000), 1200);
    let survivor = namespace.leader();
    let members = namespace.status("demo").members;
    namespace.lose(&Vec::from_iter(members.iter().filter(|member| member.name != survivor)));

    namespace.quorate(&["recover", "--yes", "--timeout=200s"]);
    assert!(
        etcdctl(&namespace, &["get", "--prefix", "large/", "--count-only", "-w", "fields"]).contains("1200")
    );
    let restarts = "--output=jsonpath={.items[*].status.containerStatuses[0].restartCount}";
    assert_eq!(namespace.kubectl.must(&["get", "pods", restarts], ""), "0 0 0");
}

#[tag(soak)]
#[test]
fn members_near_their_memory_limit_are_reported_until_it_is_raised() {
    let namespace = TestNamespace::new("quorate-near");
    // With the user's own GOMEMLIMIT, only the container's memory counts.
    let apply = |limit: &str| {
        let resources = with_resources(&format!("limits: {{memory: {limit}}}"));
        let etcd = "etcd: {extraEnv: {GOMAXPROCS: '1', GOMEMLIMIT: 300MiB}}";
        namespace.apply_spec("demo", &format!("size: 3\n{IN_PLAIN_TEXT}\n{etcd}\n{resources}"));
    };
    apply("400Mi");
    namespace.wait_applied();
    // etcd keeps all these raft entries in memory.
    assert_eq!(write_values(&namespace, 1500, 200_000), 1500);
    namespace.wait_up_to("demo", "memory gets scarce", SECONDS(720), |status| {
        // At this rate, the last tenth of the limit lasts longer than the guard needs to report it.
        write_values(&namespace, 3, 200_000);
        namespace.kubectl.must(
            &["annotate", "etcd", "demo", "--overwrite", &format!("reconcile={}", Timestamp::now())],
            "",
        );
        std::thread::sleep(SECONDS(1));
        status.reason(ConditionType::MemoryPressure) == Some(Reason::NearMemoryLimit)
    });
    wait_for_reason(
        &namespace,
        ConditionType::MemoryPressure,
        Reason::NearMemoryLimit,
        "resources.limits.memory",
    );
    apply("2Gi");
    namespace.wait_up_to("demo", "the shortage has ended", SECONDS(360), |status| {
        status.is("Ready") && !status.holds(ConditionType::MemoryPressure)
    });
}

/// Writes data that fits into a memory limit of 256Mi as raft entries, but not a second time as the database.
pub fn outgrow_the_page_cache(namespace: &TestNamespace, member: &str) {
    assert_eq!(write_values(namespace, 550, 200_000), 550);
    wait_for_reason(namespace, ConditionType::MemoryPressure, Reason::DatabaseExceedsMemory, member);
}

#[tag(soak)]
#[test]
fn a_database_that_does_not_fit_into_the_page_cache_is_reported() {
    let namespace = cluster("quorate-uncached", "limits: {memory: 256Mi}");

    outgrow_the_page_cache(&namespace, &namespace.leader());

    let events = || namespace.events().join("\n");
    until("an Event warns", events, |events| events.contains("DatabaseExceedsMemory: "));
}

#[tag(soak)]
#[test]
fn a_resize_that_the_kubelet_refuses_is_applied_with_a_new_pod() {
    let namespace = cluster("quorate-page-cache", "limits: {memory: 1Gi}");
    let members = namespace.names();
    let pods = namespace.pod_uids();
    assert_eq!(write_values(&namespace, 20, 1_000_000), 20);

    // The files fill the page cache, which the kubelet counts as memory in use.
    let follower = namespace.follower();
    for copy in 0..12 {
        let file = format!("/var/lib/etcd/copy-{copy}");
        namespace
            .kubectl
            .must(&["exec", &follower, "--container=etcd", "--", "etcdctl", "snapshot", "save", &file], "");
    }
    let refusing = namespace.pod_uid(&follower);

    apply(&namespace, "limits: {memory: 256Mi}");
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::RollingOut, "below current usage");
    namespace.wait_applied();

    assert_eq!(pods_with_limit(&namespace, "memory", "256Mi"), 3);
    assert_eq!(namespace.names(), members);
    let recreated: Vec<_> = pods.into_iter().filter(|uid| !namespace.pod_uids().contains(uid)).collect();
    assert_eq!(recreated, [refusing]);
}

#[tag(soak)]
#[test]
fn a_memory_limit_that_is_too_low_stops_at_one_member() {
    let namespace = cluster("quorate-shrink", "limits: {memory: 512Mi}");
    let pods = namespace.pod_uids();
    assert_eq!(write_values(&namespace, 100, 1_000_000), 100);

    // The kubelet does not lower a limit below the memory in use.
    apply(&namespace, "limits: {memory: 64Mi}");
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::RollingOut, "below current usage");
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::RolloutStopped, "out of memory");
    namespace.wait_up_to("demo", "the member returns with the previous limit", SECONDS(360), |status| {
        pods_with_limit(&namespace, "memory", "512Mi") == 3
            && status.members.iter().all(|member| namespace.pod_ready(&member.name))
    });

    assert_recovers(&namespace, "limits: {memory: 512Mi}");
    assert_eq!(namespace.pod_uids().iter().filter(|uid| pods.contains(uid)).count(), 2);
}

#[tag(soak)]
#[test]
fn a_spec_below_a_manual_resize_is_a_decrease() {
    let namespace = cluster("quorate-manual", "limits: {cpu: 200m, memory: 256Mi}");
    let pods = namespace.pod_uids();
    for name in namespace.names() {
        resize(&namespace, &name, &json!({"limits": {"cpu": "2", "memory": "2Gi"}}));
    }
    until("the Pods are resized", || pods_with_limit(&namespace, "cpu", "2"), |count| *count == 3);

    apply(&namespace, "limits: {cpu: 200m, memory: 320Mi}");
    namespace.wait("demo", "the first member is checked", |status| {
        status
            .get(ConditionType::Progressing)
            .is_some_and(|found| found.message.contains("keeps serving"))
            && pods_with_limit(&namespace, "cpu", "2") == 2
    });

    namespace.wait_applied();
    assert_eq!(pods_with_limit(&namespace, "memory", "320Mi"), 3);
    assert_eq!(namespace.pod_uids(), pods);
}

#[tag(soak)]
#[test]
fn a_manual_resize_that_the_node_defers_restarts_no_member() {
    let namespace = cluster("quorate-deferred", "");
    let pods = namespace.pod_uids();
    assert_recovers(&namespace, "requests: {memory: 160Mi}");

    let follower = namespace.follower();
    let node = namespace
        .kubectl
        .must(&["get", "pod", &follower, "--output=jsonpath={.spec.nodeName}"], "");
    let memory = namespace
        .kubectl
        .must(&["get", "node", &node, "--output=jsonpath={.status.allocatable.memory}"], "");
    resize(&namespace, &follower, &json!({"requests": {"memory": memory}}));
    let pending = r#"--output=jsonpath={.status.conditions[?(@.type=="PodResizePending")].reason}"#;
    let reason = || namespace.kubectl.must(&["get", "pod", &follower, pending], "");
    until("the node defers the resize", reason, |reason| reason == "Deferred");

    // The operator gives up its own resize within this time.
    std::thread::sleep(SECONDS(60));
    let spec = format!("size: 3\n{}", with_resources("requests: {memory: 160Mi}"));
    namespace.apply("demo", &spec.replace("{spec:", "{metadata: {labels: {team: blue}}, spec:"));
    namespace.wait_applied();

    assert_eq!(namespace.pod_uids(), pods);
    assert_eq!(reason(), "Deferred");
}

/// Binds each member's volume to the node of its Pod, like a local volume. Returns the memory of such a node in KiB.
fn bind_volumes_to_nodes(namespace: &TestNamespace) -> u64 {
    let get = |kind: &str, name: &str, field: &str| {
        namespace
            .kubectl
            .must(&["get", kind, name, &format!("--output=jsonpath={{{field}}}")], "")
    };

    let mut node = String::new();
    for name in namespace.names() {
        node = get("pod", &name, ".spec.nodeName");
        let on_node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
        let affinity = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}});
        let patch = json!({"spec": {"nodeAffinity": affinity}}).to_string();
        namespace
            .kubectl
            .must(&["patch", "pv", &get("pvc", &name, ".spec.volumeName"), "--patch", &patch], "");
    }

    get("node", &node, ".status.allocatable.memory")
        .trim_end_matches("Ki")
        .parse()
        .unwrap()
}

#[tag(soak)]
#[test]
fn an_edit_that_needs_a_new_pod_stops_no_member_on_a_local_volume_without_room() {
    const LIMITED: &str = "requests: {memory: 128Mi}, limits: {memory: 512Mi}";
    let namespace = cluster("quorate-no-room", LIMITED);
    let memory = bind_volumes_to_nodes(&namespace);
    let pods = namespace.pod_uids();

    // The kubelet defers a request for all of the node's memory, and twice as much can never fit.
    for (case, resources, pod_fields) in [
        ("a resize", format!("requests: {{memory: {memory}Ki}}, limits: {{memory: {memory}Ki}}"), ""),
        ("without the limit", format!("requests: {{memory: {memory}Ki}}"), ""),
        ("larger than the node", format!("requests: {{memory: {}Ki}}", 2 * memory), ""),
        (
            "with another field",
            format!("requests: {{memory: {memory}Ki}}"),
            "terminationGracePeriodSeconds: 31, ",
        ),
    ] {
        let template = with_resources(&resources).replace("{spec: {", &format!("{{spec: {{{pod_fields}"));
        namespace.apply("demo", &format!("size: 3\n{template}"));
        let stopped = namespace.wait_up_to("demo", case, SECONDS(360), |status| {
            assert_eq!(namespace.pod_uids(), pods, "{case}: a Pod was deleted");
            status
                .get(ConditionType::SpecApplied)
                .is_some_and(|found| found.message.contains("a node without room"))
        });
        println!("{case}: the update stopped after {stopped:?}");

        assert_recovers(&namespace, LIMITED);
        let requests = "--output=jsonpath={.items[*].spec.containers[0].resources.requests.memory}";
        assert_eq!(namespace.kubectl.must(&["get", "pods", requests], ""), "128Mi 128Mi 128Mi", "{case}");
        assert_eq!(namespace.pod_uids(), pods, "{case}");
    }

    assert_recovers(&namespace, "requests: {memory: 160Mi}");
    assert!(namespace.pod_uids().iter().all(|uid| !pods.contains(uid)), "an edit that fits gets new Pods");
}

#[tag(soak, write_load)]
#[test]
fn a_mistyped_cpu_limit_reaches_one_member() {
    let namespace = cluster("quorate-mistyped", "limits: {cpu: 2}");
    let (leader, pods) = (namespace.leader(), namespace.pod_uids());
    // The kernel's smallest quota is 10m, which an idle follower does not always reach.
    let load = namespace.load(20);
    apply(&namespace, "requests: {cpu: 2m}, limits: {cpu: 2m}");
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::RolloutStopped, "1 of 3 members updated");
    // The update would go on within this time.
    std::thread::sleep(SECONDS(40));
    load.abandon();
    let limits = "--output=jsonpath={.items[*].spec.containers[0].resources.limits.cpu}";
    assert_eq!(namespace.kubectl.must(&["get", "pods", limits], "").matches("2m").count(), 1);
    namespace
        .kubectl
        .must(&["exec", &leader, "--container=etcd", "--", "etcdctl", "put", "other", "key"], "");
    assert_recovers(&namespace, "limits: {cpu: 2}");
    assert_eq!(namespace.pod_uids(), pods);
}

/// Stops the cluster with a CPU limit, and then applies a spec with `resources`.
fn assert_recovers_from_throttling(prefix: &str, resources: &str) {
    let namespace = cluster(prefix, "limits: {cpu: 1}");
    let load = namespace.load(200);
    apply(&namespace, "limits: {cpu: 30m}");
    wait_for_reason(&namespace, ConditionType::CpuPressure, Reason::CpuThrottled, "resources.limits.cpu");
    // The update stops at one member, but a limit can also become too low later.
    for name in namespace.names() {
        resize(&namespace, &name, &json!({"requests": {"cpu": "1m"}, "limits": {"cpu": "1m"}}));
    }
    wait_until_all_are_down(&namespace);
    load.abandon();

    assert_recovers(&namespace, resources);
    namespace.wait("demo", "the shortage has ended", |status| !status.holds(ConditionType::CpuPressure));
}

#[tag(soak, write_load)]
#[test]
fn a_cpu_limit_that_stops_the_cluster_is_named_and_can_be_raised() {
    assert_recovers_from_throttling("quorate-throttled", "requests: {cpu: 200m}, limits: {cpu: 2}");
}

#[tag(soak, write_load)]
#[test]
fn a_cpu_limit_that_stops_the_cluster_is_named_and_can_be_removed() {
    // Kubernetes cannot remove a limit in place.
    assert_recovers_from_throttling("quorate-unlimited", "");
}

#[tag(soak)]
#[test]
fn an_eviction_is_reported_with_the_resource() {
    let namespace = cluster("quorate-evicted", "");
    apply(&namespace, "limits: {ephemeral-storage: 1Mi}");
    wait_for_reason(&namespace, ConditionType::Evicted, Reason::Evicted, "ephemeral");
    assert_recovers(&namespace, "");
}

/// Gives the cluster and all its members a setting with which no Pod works, and then corrects the spec. A rolling
/// update would stop at one member, but a setting can also break later, as when an image or a node label is deleted.
fn assert_outage_is_corrected(prefix: &str, spec: &str, of_member: &Value) {
    let namespace = cluster(prefix, "");
    namespace.apply("demo", &format!("size: 3\npaused: true\n{spec}"));
    namespace.wait("demo", "paused", |status| status.holds(ConditionType::Paused));
    for name in namespace.names() {
        let patch = json!({ "spec": of_member }).to_string();
        namespace
            .kubectl
            .must(&["patch", "etcdmember", &name, "--type=merge", "--patch", &patch], "");
    }
    namespace.kubectl.must(&["delete", "pods", "--all"], "");
    namespace.apply("demo", &format!("size: 3\n{spec}"));
    until("the Pods are recreated", || namespace.pods(), |pods| pods.len() == 3);
    wait_until_all_are_down(&namespace);
    assert_recovers(&namespace, "");
}

#[tag(soak)]
#[test]
fn a_bad_node_selector_is_corrected_without_quorum() {
    let template = json!({"spec": {"nodeSelector": {"pool": "deleted"}}});
    assert_outage_is_corrected(
        "quorate-selector",
        &format!("podTemplate: {template}"),
        &json!({"podTemplate": template}),
    );
}

#[tag(soak)]
#[test]
fn a_bad_image_is_corrected_without_quorum() {
    let image = "localhost:1/etcd:v3.6.18";
    assert_outage_is_corrected("quorate-no-image", &format!("image: {image}"), &json!({"image": image}));
}

#[tag(soak)]
#[test]
fn a_bad_flag_is_corrected_without_quorum() {
    let options = json!({"options": {"extraArgs": {"max-txn-ops": "many"}}});
    assert_outage_is_corrected("quorate-flag", "etcd: {extraArgs: {max-txn-ops: many}}", &options);
}

#[tag(soak)]
#[test]
fn a_cluster_of_an_earlier_release_keeps_its_requests_and_is_told_what_to_set() {
    let namespace = TestNamespace::with_default_requests("quorate-legacy");
    namespace.apply("demo", "size: 3");
    namespace.wait_applied();
    let (members, pods) = (namespace.names(), namespace.pod_uids());
    namespace
        .kubectl
        .must(&["annotate", "etcdmembers", "--all", "quorate.dev/resource-defaults-"], "");
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::Applied, "resources.requests");
    namespace.scale(5);
    namespace.wait_applied();
    assert_eq!(members.iter().map(|name| namespace.pod_uid(name)).collect::<Vec<_>>(), pods);
    for new in namespace.names().iter().filter(|name| !members.contains(name)) {
        let cpu = "--output=jsonpath={.spec.containers[0].resources.requests.cpu}";
        assert_eq!(namespace.kubectl.must(&["get", "pod", new, cpu], ""), "10m");
    }
}

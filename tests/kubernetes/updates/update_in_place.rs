//! Pod template changes that are applied to running Pods, and changes that the API server rejects.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_test::{kubernetes::namespace::TestNamespace, load::RATE, tag};

use super::restarts::members_restart_one_at_a_time;
use crate::load_report::planned;

fn template(label: &str, memory: &str) -> String {
    format!(
        "size: 3\npodTemplate:\n  metadata: {{labels: {{team: {label}}}, annotations: {{note: {memory}}}}}\n  spec:\n    \
         containers: [{{name: etcd, resources: {{limits: {{memory: {memory}}}}}}}]"
    )
}

pub fn pods(namespace: &TestNamespace) -> Vec<Pod> {
    namespace
        .names()
        .iter()
        .map(|name| namespace.wait_for(namespace.api::<Pod>().get(name)).unwrap())
        .collect()
}

/// Returns the memory limit that the kubelet has applied, which lags behind the Pod's spec.
pub fn memory(pod: &Pod) -> Option<String> {
    let status = pod
        .status
        .as_ref()?
        .container_statuses
        .as_ref()?
        .iter()
        .find(|status| status.name == "etcd")?;
    Some(status.resources.as_ref()?.limits.as_ref()?.get("memory")?.0.clone())
}

#[tag(oldest, write_load)]
#[test]
fn labels_and_resources_change_in_place_and_members_restart_on_request() {
    let namespace = TestNamespace::new("quorate-soft");
    namespace.apply("demo", &template("red", "512Mi"));
    namespace.wait_ready("demo", 3);

    labels_and_resources_change_in_place_and_an_invalid_label_stops_at_one_member(&namespace);
    members_restart_one_at_a_time(&namespace, &template("green", "768Mi"));
}

/// Expects the label `red` and 512Mi, and leaves the label `green` and 768Mi.
fn labels_and_resources_change_in_place_and_an_invalid_label_stops_at_one_member(namespace: &TestNamespace) {
    let uids = |pods: &[Pod]| pods.iter().map(|pod| pod.uid()).collect::<Vec<_>>();
    let before = uids(&pods(namespace));
    let load = namespace.load(RATE);
    namespace.apply("demo", &template("blue", "768Mi"));
    let elapsed = namespace.wait("demo", "labels and resources", |status| {
        let all = pods(namespace);
        status.is("Ready")
            && status.is("SpecApplied")
            && all
                .iter()
                .all(|pod| pod.labels().get("team").is_some_and(|team| team == "blue"))
            && all
                .iter()
                .all(|pod| pod.annotations().get("note").is_some_and(|note| note == "768Mi"))
            && all.iter().all(|pod| memory(pod).as_deref() == Some("768Mi"))
    });
    planned("labels and resources", &load.finish());
    let after = pods(namespace);
    assert_eq!(uids(&after), before, "no Pod may be recreated");
    let restarts = after
        .iter()
        .flat_map(|pod| pod.status.clone().unwrap().container_statuses.unwrap());
    assert_eq!(
        restarts.map(|container| container.restart_count).sum::<i32>(),
        0,
        "no container may be restarted"
    );
    println!("labels, annotations and memory of three Pods changed in place: {:.1} s", elapsed.as_secs_f64());

    // Kubernetes rejects this label value, so no Pod can be created with it.
    namespace.apply("demo", &template("'not a label'", "768Mi"));
    namespace.wait("demo", "the rolling update stops", |status| {
        status
            .condition("Progressing")
            .is_some_and(|condition| condition.reason == "RolloutStopped")
    });
    assert_eq!(uids(&pods(namespace)), before, "no Pod may be deleted");
    namespace.apply("demo", &template("green", "768Mi"));
    namespace.wait("demo", "recovered", |status| {
        status.is("Ready")
            && status.is("SpecApplied")
            && pods(namespace)
                .iter()
                .all(|pod| pod.labels().get("team").is_some_and(|team| team == "green"))
    });
}

#[tag(soak)]
#[test]
fn a_limit_removed_from_the_spec_is_removed_from_every_pod() {
    let namespace = TestNamespace::new("quorate-limit");
    // The ResourceQuota requires a CPU limit on every container, including the one that installs the guard.
    namespace
        .kubectl
        .must(&["create", "quota", "limits", "--hard=limits.cpu=20"], "");
    let limits = |limits: &str| {
        format!(
            "size: 3\npodTemplate: {{spec: {{containers: [{{name: etcd, resources: {{limits: {{{limits}}}}}}}]}}}}"
        )
    };
    namespace.apply("demo", &limits("cpu: 1, memory: 512Mi"));
    namespace.wait_ready("demo", 3);
    namespace.apply("demo", &limits("cpu: 1"));
    namespace.wait("demo", "no Pod has a memory limit", |status| {
        status.is("Ready")
            && status.is("SpecApplied")
            && pods(&namespace).iter().all(|pod| memory(pod).is_none())
    });
}

#[tag(soak)]
#[test]
fn a_new_checksum_or_restart_time_restarts_every_member_and_an_unchanged_one_none() {
    let namespace = TestNamespace::new("quorate-checksum");
    let apply = |annotations: &str| {
        namespace.apply(
            "demo",
            &format!("size: 3\npodTemplate: {{metadata: {{annotations: {{{annotations}}}}}}}"),
        );
        namespace.wait_applied();
        namespace.pod_uids()
    };

    let mut before = apply("checksum/config: a");
    assert_eq!(apply("checksum/config: a, note: b"), before);

    for annotations in ["checksum/config: b", "checksum/config: b, kubectl.kubernetes.io/restartedAt: now"] {
        let after = apply(annotations);
        assert!(after.iter().all(|uid| !before.contains(uid)), "{annotations}");
        before = after;
    }
}

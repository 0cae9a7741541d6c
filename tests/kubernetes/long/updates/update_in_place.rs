//! Further cases of [`crate::update_in_place`].

use quorate_test::{kubernetes::namespace::TestNamespace, tag};

use crate::update_in_place::{memory, pods};

#[tag(gate)]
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

#[tag(gate)]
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

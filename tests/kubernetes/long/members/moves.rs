//! Further cases of [`crate::moves`].

use quorate_test::{kubectl::TIMEOUT_FLAG, kubernetes::namespace::TestNamespace, tag};

use crate::{
    adoption::etcdctl,
    moves::{wait_for_progress, wait_until_replaced},
};

#[tag(gate)]
#[test]
fn a_member_is_removed_first_only_if_that_frees_the_quota() {
    let namespace = TestNamespace::with_cluster("quorate-quota", 3);
    let (names, old) = (namespace.names(), namespace.follower());
    assert_eq!(etcdctl(&namespace, &["put", "key", "kept"]), "OK");
    let limit_pvcs = |count: u32| {
        let quota = format!(
            "{{apiVersion: v1, kind: ResourceQuota, metadata: {{name: team}}, spec: {{hard: {{persistentvolumeclaims: {count}}}}}}}"
        );
        namespace.kubectl.must(&["apply", "--filename", "-"], &format!("---\n{quota}"));
        let enforced = format!("--for=jsonpath={{.status.hard.persistentvolumeclaims}}={count}");
        namespace
            .kubectl
            .must(&["wait", "resourcequota/team", &enforced, TIMEOUT_FLAG], "");
    };

    // Without the old member, the quota would still be full.
    limit_pvcs(2);
    namespace.quorate(&["replace", &old]);
    wait_for_progress(&namespace, &["waiting for its successor", "exceeded quota: team"]);
    assert!(names.iter().all(|name| namespace.pod_ready(name)));

    limit_pvcs(3);
    wait_for_progress(&namespace, &["removing it first", "exceeded quota: team"]);
    wait_until_replaced(&namespace, &[old]);
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}

//! The isolation table on Kubernetes.

use quorate_test::{
    kubectl::{Namespace, TIMEOUT_FLAG},
    kubernetes::namespace::TestNamespace,
    scenario::isolation::{Cluster, MISTYPED_KEY, kubernetes::APPLY},
};

pub fn kubernetes() -> TestNamespace {
    TestNamespace::new("quorate-isolation")
}

/// Requests a backup, and waits until it has the condition `outcome`.
fn back_up(kubectl: &Namespace, name: &str, outcome: &str) {
    let spec = "{cluster: demo, store: {claimName: backups}}";
    kubectl.must(
        &APPLY,
        &format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdBackup\nmetadata: {{name: {name}}}\nspec: {spec}"
        ),
    );
    kubectl.must(&["wait", "etcdbackup", name, &format!("--for=condition={outcome}"), TIMEOUT_FLAG], "");
}

#[test]
fn a_mistyped_recipient_stops_only_the_backups() {
    let mut cluster = Cluster::healthy(kubernetes());
    // The API server checks the length of a key, but not its checksum.
    cluster.edit_backup(&format!("schedule: '* * * * *', encryption: {{recipients: [{MISTYPED_KEY}q]}}"));
    for condition in ["SpecApplied", "BackedUp", "Recording"] {
        cluster.reports(condition, "recipient 1");
    }
    let kubectl = &cluster.survives().platform.kubectl;
    back_up(kubectl, "refused", "Failed");
    assert_eq!(kubectl.must(&["get", "pods", "--selector=quorate.dev/records", "--output=name"], ""), "");
    // `BackedUp` reports the failed backup until a later backup succeeds.
    cluster
        .edit(&[], "")
        .wait("the spec is applied", |status| status.is("SpecApplied") && status.is("Ready"));
    back_up(&cluster.platform.kubectl, "taken", "Complete");
    cluster.recovers();
}

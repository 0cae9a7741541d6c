//! The life of an operator and a cluster under a policy that denies every object without a certain label.

use quorate_test::{
    kubectl::{Namespace, TIMEOUT_FLAG},
    kubernetes::{PVC, namespace::TestNamespace},
    tag,
    tree::{output_text, run, tool},
    users,
};

use crate::{
    admission::{Policy, REFUSAL},
    helpers::wait_for,
    migration::adoption::until,
};

/// The kinds whose objects follow a change of the spec.
const KINDS: &str = "etcdmembers,pods,pvc,services,secrets,poddisruptionbudgets";

fn spec(labels: &str) -> String {
    format!(
        "size: 3
auth: {{mode: Enabled}}
commonMetadata: {{labels: {{{labels}}}, annotations: {{example.com/contact: shop}}}}
podTemplate: {{metadata: {{labels: {{tier: template}}}}}}
backup: {{store: {{claimName: backups}}, schedule: '0 3 1 1 *', continuous: true}}"
    )
}

fn create_labeled(namespace: &TestNamespace, manifest: &str) {
    let manifest = manifest.replacen("metadata: {", "metadata: {labels: {team: a}, ", 1);
    namespace.kubectl.must(&["create", "--filename=-"], &manifest);
}

/// Returns the objects that match a label selector, apart from the PVC that the test has created.
fn selected(namespace: &TestNamespace, kinds: &str, selector: &str) -> Vec<String> {
    let names = namespace
        .kubectl
        .must(&["get", kinds, "--output=name", "--selector", selector], "");
    names
        .lines()
        .filter(|name| *name != "persistentvolumeclaim/backups")
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_chart_installs_an_operator_that_takes_the_lead() {
    let namespace = TestNamespace::new("quorate-labeled-operator");
    let watched = Namespace::create("quorate-labeled-watched");
    let _policy = Policy::requiring_label(&namespace, "team", &["a"]);

    // With another name, the commands of other tests do not take this operator for theirs.
    let values = format!(
        "--set=commonLabels.team=a,nameOverride=labeled,replicas=1,crds.install=false,rbac.clusterReads=false,watchNamespaces={{{}}}",
        watched.name()
    );
    let install =
        ["install", "labeled", "charts/quorate", "--labels=team=a", "--wait", TIMEOUT_FLAG, &values];
    output_text(&run(&tool("helm"), &[&install[..], &["--namespace", namespace.kubectl.name()]].concat()))
        .unwrap();

    let leases = || selected(&namespace, "leases", "team=a");
    until("the operator has a Lease", leases, |leases| leases.len() == 1);
}

#[tag(slow)]
#[test]
fn a_cluster_is_created_relabeled_backed_up_and_restored() {
    let namespace = TestNamespace::new("quorate-labels");
    let _policy = Policy::requiring_label(&namespace, "team", &["a", "b"]);
    create_labeled(&namespace, PVC);
    create_labeled(&namespace, &users::app("app", "secret: {annotations: {example.com/copy-to: shop}}"));

    namespace.apply_spec("demo", &spec("team: a, cost: '1', tier: common"));
    namespace.wait_applied();
    namespace
        .kubectl
        .must(&["wait", "etcduser/app", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let annotations = namespace
        .kubectl
        .must(&["get", "secret/app-etcd", "--output=jsonpath={.metadata.annotations}"], "");
    assert!(
        annotations.contains(r#"copy-to":"shop""#) && annotations.contains(r#"contact":"shop""#),
        "{annotations}"
    );
    assert_ne!(selected(&namespace, "events.events.k8s.io", "cost=1"), [""; 0]);

    let pods = namespace.pod_uids();
    namespace.apply_spec("demo", &spec("team: b"));
    namespace.wait_applied();
    for selector in ["team!=b", "cost", "tier=common"] {
        // A Pod that has taken a backup stays as it is.
        let selector = format!("{selector},!quorate.dev/backup-of");
        until(&format!("nothing has {selector}"), || selected(&namespace, KINDS, &selector), Vec::is_empty);
    }
    assert_eq!(selected(&namespace, "pods", "tier=template").len(), 3);
    assert_eq!(namespace.pod_uids(), pods);

    a_denied_edit_keeps_no_member_from_restarting(&namespace);

    assert!(namespace.quorate(&["backup", "demo"]).contains("verified  yes"));
    namespace.quorate(&["backup", "list", "demo"]);
    namespace.quorate(&["restore", "demo", "--yes"]);
    namespace.wait_applied();
    assert!(namespace.status("demo").is("Restored"));
}

fn a_denied_edit_keeps_no_member_from_restarting(namespace: &TestNamespace) {
    namespace.apply_spec("demo", &spec("team: c"));
    wait_for(namespace, "Stalled", &["Unknown", REFUSAL]);

    let follower = namespace.follower();
    let uid = namespace.pod_uid(&follower);
    namespace.delete_pod(&follower);
    let is_back = || namespace.pod_uid(&follower) != uid && namespace.pod_ready(&follower);
    until("the member serves in a new Pod", is_back, |is_back| *is_back);

    namespace.apply_spec("demo", &spec("team: b"));
    namespace.wait_applied();
}

//! The operator's chart, from its installation in the last release to an upgrade, an uninstall and a reinstall.

use std::time::Instant;

use quorate_test::{
    keys,
    kubectl::{Namespace, TIMEOUT_FLAG},
    tag,
};

use crate::charts::operator_chart::{
    cluster_snapshot::{self, ClusterSnapshot},
    etcdctl, name, pods,
    release::{self, OlderChart, Release, RemovedOperator},
    wait_recreated,
};

const CRD: &str = "crd/etcdclusters.quorate.dev";

fn is_outdated(namespace: &Namespace) -> bool {
    let path = ["get", CRD, "--output=jsonpath={.spec.names.categories}"];
    namespace.must(&path, "").contains("outdated")
}

#[tag(soak, last_release, uninstalls)]
#[test]
fn the_cluster_survives_a_chart_upgrade_uninstall_and_reinstall() {
    let helm = release::helm();
    let start = Instant::now();
    let done = |description: &str| println!("{:5.1} s  {description}", start.elapsed().as_secs_f64());
    let clusters = Namespace::create("quorate-helm-clusters");
    done(&format!("started; the cluster's namespace is {}", clusters.name()));
    let _other = RemovedOperator::remove();
    clusters.must(&["get", CRD], "");
    let release = Release::new(helm);

    let older = OlderChart::find();
    // The CRDs already exist and are owned by the manifest.
    let first = ["--take-ownership", "--force-conflicts", "--set=replicas=1,log.level=trace"];
    release.run(
        &[&["install", "quorate", older.chart(), &older.values, "--create-namespace"], &first[..]].concat(),
    );
    done("installed");
    assert!(is_outdated(&clusters), "the older CRD must be installed");
    let roles = || {
        let label = "--selector=app.kubernetes.io/name=quorate";
        clusters.must(&["get", "clusterroles,clusterrolebindings", label, "--output=name"], "")
    };
    let named = roles();
    clusters.must(&["apply", "--filename", "-"], include_str!("../../../examples/demo.yaml"));
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let before = pods(&clusters);
    assert_eq!(before.len(), 3, "{before:?}");
    etcdctl(&clusters, &before[0], &["put", "kept", "through it all"]);
    keys::assert_no_key_is_exposed(&clusters, release.namespace());
    clusters.must(&["apply", "--filename", "-"], cluster_snapshot::TUNED);
    clusters.must(&["wait", "etcd/tuned", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let tuned = clusters.must(&["get", "etcd/tuned", "--output=jsonpath={.status.members[0].name}"], "");
    let readable = [name(&before[0]), &tuned];
    readable.iter().for_each(|pod| cluster_snapshot::fill(&clusters, pod));
    let stored = ClusterSnapshot::take(&clusters, &readable);
    done("both clusters are serving, and the trace log contains no private key");

    release.run(&["upgrade", "quorate", "charts/quorate", "--set=replicas=2,log.format=json"]);
    assert!(!is_outdated(&clusters), "the upgrade must update the CRDs");
    let path = "jsonpath={.status.readyReplicas} {.spec.template.spec.containers[0].args}";
    let deployment = ["get", "deployment/quorate", "--namespace", release.namespace(), "--output", path];
    assert_eq!(clusters.must(&deployment, ""), r#"2 ["operator","--log-format=json"]"#);
    assert_eq!(roles(), named, "the upgrade must keep the names of the RBAC objects");
    done("upgraded, with two replicas and the newer CRD");
    release.run(&["test", "quorate"]);
    done("helm test");
    stored.assert_same(&ClusterSnapshot::take(&clusters, &readable), "the upgrade");
    let operator = ["deployment/quorate", "--namespace", release.namespace()];
    clusters.must(&[&["rollout", "restart"], &operator[..]].concat(), "");
    clusters.must(&[&["rollout", "status", TIMEOUT_FLAG], &operator[..]].concat(), "");
    clusters.must(&["wait", "etcd", "--all", "--for=condition=Ready", TIMEOUT_FLAG], "");
    cluster_snapshot::assert_settled(&clusters);
    stored.assert_same(&ClusterSnapshot::take(&clusters, &readable), "the operator restart");
    clusters.must(&["delete", "etcd/tuned", "--wait=false"], "");
    done("objects, members and keys are unchanged after the upgrade and an operator restart");

    let auth = r#"{.status.conditions[?(@.type=="AuthReady")].reason}"#;
    for (spec, path, value) in [
        (r#"{"auth": {"mode": "Enabled"}}"#, auth, "Enabled"),
        (r#"{"version": "3.7.5"}"#, "{.status.version}", "3.7.5"),
        (r#"{"auth": {"mode": "Disabled"}}"#, auth, "Disabled"),
    ] {
        clusters
            .must(&["patch", "etcd/demo", "--type=merge", "--patch", &format!(r#"{{"spec": {spec}}}"#)], "");
        clusters
            .must(&["wait", "etcd/demo", &format!("--for=jsonpath={path}={value}"), "--timeout=280s"], "");
    }
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let before = pods(&clusters);
    done("Pods with the older guard changed their minor version while authentication was enabled");

    release.run(&["uninstall", "quorate"]);
    let gone = clusters.run(&deployment, "");
    assert!(!gone.ok && gone.err.contains("NotFound"), "{}{}", gone.out, gone.err);
    assert_eq!(pods(&clusters), before, "the Pods must be unchanged");
    clusters.must(&["get", CRD, "etcd/demo"], "");
    assert!(etcdctl(&clusters, &before[1], &["get", "kept"]).contains("through it all"));
    done("uninstalled: the cluster is still serving");

    // Without an operator, the Pod is not recreated.
    clusters.must(&["delete", "pod", name(&before[0]), TIMEOUT_FLAG], "");
    assert_eq!(pods(&clusters), before[1..]);
    release.run(&["install", "quorate", "charts/quorate"]);
    assert!(roles().contains(&format!("{}:quorate", release.namespace())), "{}", roles());
    let after = wait_recreated(&clusters, &before);
    assert!(etcdctl(&clusters, &after[0], &["get", "kept"]).contains("through it all"));
    done("reinstalled: the operator recreated the missing Pod");

    let alone = format!("--set=watchNamespaces={{{}}},rbac.clusterReads=false", clusters.name());
    release.run(&["upgrade", "quorate", "charts/quorate", &alone]);
    assert_eq!(roles(), "", "no cluster-wide permissions may remain");
    clusters.must(&["delete", "pod", name(&after[0]), TIMEOUT_FLAG], "");
    wait_recreated(&clusters, &after);
    done("restricted to one namespace: the namespaced permissions are sufficient");
}

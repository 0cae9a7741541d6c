//! The real Prometheus discovers the operator and the members, and evaluates the chart's alerts and dashboard.

use quorate_test::{
    kubernetes::{
        namespace::TestNamespace,
        pressure::{WITH_BACKUPS, create_backup_volume},
    },
    prometheus::{Prometheus, job},
    tree,
};
use quorate_util::yaml;
use serde_json::{Value, json};

const REPOSITORY: &str = "https://git.example.com/quorate/";

/// Starts Prometheus with the chart's PrometheusRule.
fn start_prometheus(namespace: &TestNamespace) -> Prometheus {
    let links = format!("--set=metrics.prometheusRule.runbookBaseUrl={REPOSITORY}");
    let template = [
        "template",
        "charts/quorate",
        "--show-only=templates/prometheusrule.yaml",
        "--set=metrics.prometheusRule.enabled=true",
        &links,
    ];
    let rule: Value =
        yaml::from_str(&tree::output_text(&tree::run(&tree::tool("helm"), &template)).unwrap()).unwrap();
    let [mut operator, mut members] = ["quorate", "etcd"].map(job);
    for job in [&mut operator, &mut members] {
        job["kubernetes_sd_configs"][0]["kubeconfig_file"] = json!(std::env::var("KUBECONFIG").unwrap());
    }
    // Leave out the clusters of other tests.
    let own = namespace.kubectl.name();
    members["kubernetes_sd_configs"][0]["namespaces"] = json!({"names": [own]});
    operator["metric_relabel_configs"] =
        json!([{"source_labels": ["etcd_namespace"], "regex": format!("|{own}"), "action": "keep"}]);
    Prometheus::start(&tree::tool("prometheus"), &[operator, members], &rule["spec"], 5)
}

#[test]
fn alerts_are_quiet_through_planned_changes_and_fire_when_quorum_is_lost() {
    let namespace = TestNamespace::new("quorate-monitoring");
    create_backup_volume(&namespace);
    let apply = |fields: &str| {
        namespace.apply_spec("demo", &format!("{fields}\nauth: {{mode: Enabled}}\n{WITH_BACKUPS}"))
    };
    apply("size: 3\nversion: 3.5.37");
    namespace.wait("demo", "the first backup", |status| {
        ["Ready", "BackedUp", "Recording"].iter().all(|kind| status.is(kind))
    });
    let prometheus = start_prometheus(&namespace);
    prometheus.assert_quiet("an idle cluster");
    for rule in prometheus.rules() {
        let path = rule["annotations"]["runbook_url"].as_str().unwrap().strip_prefix(REPOSITORY).unwrap();
        assert!(tree::read(path).contains(rule["name"].as_str().unwrap()), "{path}");
    }

    for (size, version) in [(3, "3.6.18"), (5, "3.6.18"), (3, "3.7.5")] {
        apply(&format!("size: {size}\nversion: {version}"));
        namespace.wait_applied();
        prometheus.assert_quiet(&format!("the change to {size} members of etcd {version}"));
    }
    for request in ["restart", "replace"] {
        namespace.quorate(&[request, &namespace.leader(), "--wait"]);
        namespace.wait_applied();
    }
    prometheus.assert_quiet("the restart and the replacement of the leader");

    namespace.delete_all_with_data(&namespace.names()[..2]);
    prometheus.wait_firing(&["EtcdQuorumLost", "EtcdNoLeader"]);
    prometheus.wait_pending(&[
        "EtcdMemberDown",
        "EtcdDegraded",
        "EtcdMembersMissing",
        "EtcdChangesNotRecorded",
    ]);
    prometheus.assert_dashboard_has_data(|query| !query.contains("registrator_"));
}

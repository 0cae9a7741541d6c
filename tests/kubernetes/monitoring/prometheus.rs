//! The real Prometheus discovers the operator and the members, and evaluates the chart's alerts and dashboard.

use quorate_test::{
    kubectl::kubectl_path,
    kubernetes::{
        namespace::TestNamespace,
        pressure::{WITH_BACKUPS, create_backup_volume, leader_client},
    },
    prometheus::{Prometheus, job},
    tag,
    terminal::Terminal,
    tree,
};
use quorate_util::yaml;
use serde_json::{Value, json};

const REPOSITORY: &str = "https://git.example.com/quorate/";
const RECOVER: &str = "troubleshooting/disaster-recovery#recover-from-permanent-quorum-loss";
const RESTORE: &str = "troubleshooting/disaster-recovery#restore-in-place";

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

fn apply(namespace: &TestNamespace, fields: &str) {
    namespace.apply_spec("demo", &format!("{fields}\nauth: {{mode: Enabled}}\n{WITH_BACKUPS}"));
}

fn start_cluster(prefix: &str, version: &str) -> TestNamespace {
    let namespace = TestNamespace::new(prefix);
    create_backup_volume(&namespace);
    apply(&namespace, &format!("size: 3\nversion: {version}"));
    namespace.wait("demo", "the first backup", |status| {
        ["Ready", "BackedUp", "Recording"].iter().all(|kind| status.is(kind))
    });
    namespace
}

#[tag(soak)]
#[test]
fn alerts_are_quiet_through_planned_changes() {
    let namespace = start_cluster("quorate-monitoring", "3.5.37");
    let prometheus = start_prometheus(&namespace);
    prometheus.assert_quiet("an idle cluster");
    for rule in prometheus.rules() {
        let path = rule["annotations"]["runbook_url"]
            .as_str()
            .unwrap()
            .strip_prefix(REPOSITORY)
            .unwrap();
        assert!(tree::read(path).contains(rule["name"].as_str().unwrap()), "{path}");
    }

    for (size, version) in [(3, "3.6.18"), (5, "3.6.18"), (3, "3.7.5")] {
        apply(&namespace, &format!("size: {size}\nversion: {version}"));
        namespace.wait_applied();
        prometheus.assert_quiet(&format!("the change to {size} members of etcd {version}"));
    }
    for request in ["restart", "replace"] {
        namespace.quorate(&[request, &namespace.leader(), "--wait"]);
        namespace.wait_applied();
    }
    prometheus.assert_quiet("the restart and the replacement of the leader");
}

#[tag(soak)]
#[test]
fn an_outage_fires_an_alert_whose_runbook_ends_it() {
    let namespace = start_cluster("quorate-outage", "3.7.5");
    namespace
        .wait_for(leader_client(&namespace).unwrap().put("key", "kept", None))
        .unwrap();
    let terminal = Terminal::open(&[("kubectl", &kubectl_path())]);
    terminal
        .set("etcd-demo", namespace.kubectl.name())
        .set("NAMESPACE", namespace.kubectl.name())
        .set("CLUSTER", "demo");

    let prometheus = start_prometheus(&namespace);
    let assert_serves = || {
        namespace.wait_ready("demo", 3);
        prometheus.wait_for_health();
        let found = namespace.wait_for(leader_client(&namespace).unwrap().get("key", None)).unwrap();
        assert_eq!(found.kvs()[0].value(), b"kept");
    };
    assert_serves();

    let lost = &namespace.names()[..2];
    namespace.delete_all_with_data(lost);
    prometheus.wait_for_outage("EtcdQuorumLost");
    prometheus.wait_for_outage("EtcdNoLeader");
    prometheus.wait_pending(&[
        "EtcdMemberDown",
        "EtcdDegraded",
        "EtcdMembersMissing",
        "EtcdChangesNotRecorded",
    ]);
    terminal.diagnose("EtcdQuorumLost", "MajorityDataLost");
    terminal.set("MEMBER", &lost.join(" ")).run(RECOVER);
    assert_serves();

    namespace.delete_all_with_data(&namespace.names());
    prometheus.wait_for_outage("EtcdQuorumLost");
    terminal.diagnose("EtcdQuorumLost", "MajorityDataLost");
    // The backups are not encrypted.
    terminal.set("--identity-secret", "").set("backup-identity", "").run(RESTORE);
    assert_serves();

    prometheus.assert_dashboard_has_data(|query| !query.contains("registrator_"));
}

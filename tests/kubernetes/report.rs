//! `quorate report` contains no secrets, and works on a broken cluster and with few permissions.

use std::{fs, path::Path};

use k8s_openapi::api::core::v1::Secret;
use kube::{ResourceExt, api::ListParams};
use quorate_test::{
    SECONDS,
    kubernetes::namespace::{TestNamespace, secret},
    load::connect_with,
    report::{ALWAYS_SLOW, INVALID, MARK, Report, Secrets, USER, spec},
    tag,
    up::command,
};
use serde_json::{Value, json};

use crate::tls::eventually;

fn apply(namespace: &TestNamespace, arguments: &str) {
    let template = format!(
        "podTemplate: {{metadata: {{annotations: {{name: {MARK}-annotation}}}}, \
         spec: {{containers: [{{name: etcd, env: [{{name: PASSWORD, value: {MARK}-template}}]}}]}}}}"
    );
    namespace.apply_spec("demo", &format!("size: 3\n{}\n{template}", spec(arguments).join("\n")));
}

/// Returns the private keys and passwords in the namespace's Secrets, and the bearer tokens of the guards.
fn generated(namespace: &TestNamespace) -> Secrets {
    let mut secrets = Secrets::new();
    let all = namespace
        .wait_for(namespace.api::<Secret>().list(&ListParams::default()))
        .unwrap()
        .items;
    let entries = all.into_iter().flat_map(|secret| secret.data.unwrap_or_default());
    let private: Vec<_> = entries
        .filter(|(name, _)| name.ends_with(".key") || name == "password")
        .collect();
    assert!(private.len() >= 9, "two CAs, two keys of each member, and clients");
    private
        .iter()
        .for_each(|(_, bytes)| secrets.add(str::from_utf8(&bytes.0).unwrap()));
    namespace
        .members()
        .iter()
        .for_each(|member| secrets.add(&member.uid().unwrap()));
    secrets
}

/// Writes a kubeconfig for a user who may only read EtcdClusters.
fn restrict(namespace: &TestNamespace, path: &Path) {
    let must = |line: &str| namespace.kubectl.must(&Vec::from_iter(line.split(' ')), "");
    must("create role reader --verb=get,list --resource=etcdclusters.quorate.dev");
    must("create rolebinding reader --role=reader --user=reader");
    namespace.kubectl.eventually(&["get", "etcd", "demo", "--as=reader"]);
    let mut config: Value =
        serde_json::from_str(&must("config view --raw --minify --flatten --output=json")).unwrap();
    config["users"][0]["user"]["as"] = json!("reader");
    fs::write(path, config.to_string()).unwrap();
}

#[tag(alone)]
#[test]
fn a_report_has_no_secrets_and_survives_failures() {
    let namespace = TestNamespace::new("quorate-report");
    let name = namespace.kubectl.name();
    apply(&namespace, ALWAYS_SLOW);
    namespace.kubectl.must(&["apply", "--filename", "-"], USER);
    namespace.wait_up_to("demo", "authentication", SECONDS(360), |status| {
        status.is("Ready") && status.is("AuthReady")
    });
    eventually("the Secrets exist", || {
        ["demo-client", "billing-etcd"]
            .iter()
            .all(|item| secret(&namespace, item).is_some())
    });
    let mut secrets = generated(&namespace);

    let (data, dir) = (secret(&namespace, "demo-client").unwrap(), tempfile::tempdir().unwrap());
    for (file, text) in [
        ("name", &format!("demo.{name}.svc")),
        ("client.crt", &data["tls.crt"]),
        ("client.key", &data["tls.key"]),
        ("ca.crt", &data["ca.crt"]),
    ] {
        fs::write(dir.path().join(file), text).unwrap();
    }
    let member = namespace.leader();
    let url = format!("https://{}:2384", namespace.address(&member));
    namespace.wait_for(async { secrets.plant(connect_with(&url, dir.path()).await.unwrap()).await });
    let take = |more: &[&str]| {
        Report::take(&secrets, |arguments| {
            command(&[arguments, &["demo", "--namespace", name], more].concat(), None)
        })
    };
    let report = take(&[]);
    let raw_log = namespace.kubectl.must(&["logs", &member, "--container=etcd"], "");
    report.assert_complete(&format!("members/{member}"), &raw_log);
    let raw_pod = namespace.kubectl.must(&["get", "pod", &member, "--output=json"], "");
    assert!(raw_pod.contains(&format!("{MARK}-template")) && raw_pod.contains(&format!("{MARK}-annotation")));
    report.assert_has("spec.yaml", "kubectl.kubernetes.io/last-applied-configuration");
    report.assert_has("pods.yaml", "name: PASSWORD");
    report.assert_has("events.yaml", "kind: EtcdCluster");
    report.assert_has("etcdusers.yaml", "name: billing");
    report.assert_has("etcdmembers.yaml", &member);
    report.assert_has("pvcs.yaml", &member);
    let of_operator =
        |(file, text): (&String, &String)| file.starts_with("operator/") && text.contains(" INFO ");
    assert!(report.files.iter().any(of_operator), "{:?}", report.files.keys());

    // etcd rejects an edit, and the status quotes its last line.
    apply(&namespace, &format!("{ALWAYS_SLOW}, {INVALID}"));
    namespace.wait("demo", "the edit is rejected", |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.message.contains(&format!("invalid value \"{MARK}")))
    });
    take(&[]).assert_has("status.yaml", "last log line: [redacted]");

    let kubeconfig = dir.path().join("kubeconfig");
    restrict(&namespace, &kubeconfig);
    let report = take(&["--kubeconfig", kubeconfig.to_str().unwrap()]);
    report.assert_has("status.yaml", &member);
    for file in ["pods.yaml", "events.yaml", "explain.txt", "operator"] {
        report.assert_lacks(file, "ask an administrator");
    }
}

#[tag(soak, alone)]
#[test]
fn a_report_has_the_log_of_a_crash_without_secrets() {
    // The members of a new cluster keep crashing, because they have no configuration to return to.
    let namespace = TestNamespace::new("quorate-report-crash");
    apply(&namespace, INVALID);

    let crashed = || {
        let mut members = namespace.status("demo").members.into_iter();
        members
            .find(|condition| condition.message.as_ref().is_some_and(|message| message.contains("in a row")))
    };
    let found = std::cell::RefCell::new(None);
    eventually("a member is in a crash loop", || {
        found.replace(crashed());
        found.borrow().is_some()
    });
    let crashed = found.take().unwrap().name;

    let report = Report::take(&Secrets::new(), |arguments| {
        command(&[arguments, &["demo", "--namespace", namespace.kubectl.name()]].concat(), None)
    });
    report.assert_has("spec.yaml", "max-txn-ops");
    report.assert_has("pods.yaml", "terminated");
    report.assert_lacks(&format!("members/{crashed}/metrics.txt"), "");
    let logs =
        ["etcd.log", "etcd.previous.log"].map(|file| report.files.get(&format!("members/{crashed}/{file}")));
    assert!(
        logs.iter()
            .flatten()
            .any(|log| log.contains(r#"invalid value "[redacted]" for flag"#)),
        "{logs:?}"
    );
}

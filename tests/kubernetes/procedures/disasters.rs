//! The disaster recovery runbook. The application keeps its first certificate, unless the manual says otherwise.

use std::fs;

use jiff::Timestamp;
use quorate_test::{tag, users::app};
use quorate_util::yaml;
use serde_json::{Value, json};

use super::site::Site;

const ASSESS: &str = "troubleshooting/disaster-recovery#assess-the-situation";
const ADOPT: &str = "troubleshooting/disaster-recovery#adopt-the-pvcs-of-a-deleted-cluster";
const IN_PLACE: &str = "troubleshooting/disaster-recovery#restore-in-place";
const TOTAL_LOSS: &str = "troubleshooting/disaster-recovery#recover-from-total-loss";

/// Stops the followers, and keeps their Pods from being recreated until the quota `stop` is deleted.
fn stop_majority(site: &Site) -> Vec<String> {
    let leader = site.home.leader();
    let followers = Vec::from_iter(site.home.names().into_iter().filter(|name| *name != leader));
    site.terminal.sh(&format!(
        "kubectl create -n etcd-demo quota stop --hard=pods=0
         kubectl wait -n etcd-demo quota/stop --for=jsonpath={{.status.hard.pods}}=0 --timeout=2m
         kubectl delete -n etcd-demo pod {}",
        followers.join(" ")
    ));
    site.wait_for_reason("Available", "MajorityDown");
    followers
}

fn assert_recovered(site: &Site, value: &str) {
    site.wait_healthy();
    assert_eq!(site.get(), value);
}

#[tag(soak, object_store)]
#[test]
fn a_cluster_survives_the_loss_of_its_quorum_a_bad_write_and_the_loss_of_all_members() {
    const RECOVER: &str = "troubleshooting/disaster-recovery#recover-from-permanent-quorum-loss";
    const UNDO: &str = "troubleshooting/disaster-recovery#undo-a-bad-write-or-deletion";
    let site = Site::start("quorate-quorum", "tls: {}");
    let terminal = &site.terminal;
    site.put_and_record("first");
    stop_majority(&site);
    assert!(terminal.run(ASSESS).contains("MajorityDown"));
    terminal.diagnose("EtcdQuorumLost", "MajorityDown");
    terminal.diagnose("EtcdNoLeader", "elect");
    terminal.sh("kubectl delete -n etcd-demo quota stop");
    terminal.run("troubleshooting/disaster-recovery#a-majority-is-down-but-its-data-is-intact");
    assert_recovered(&site, "first");

    site.put("second");
    for member in stop_majority(&site) {
        terminal.set("MEMBER", &member).step(RECOVER, "delete pvc,pod");
    }
    terminal.sh("kubectl delete -n etcd-demo quota stop");
    site.wait_for_reason("Available", "MajorityDataLost");
    terminal.step(RECOVER, "quorate recover");
    terminal.step(RECOVER, "former-data-of");
    assert_recovered(&site, "second");

    site.put_and_record("good");
    terminal.set("-10m", &Timestamp::now().to_string()).step(UNDO, "create secret");
    site.put_and_record("bad");
    terminal.run(UNDO);
    assert_eq!(site.get(), "good");

    site.put_and_record("last");
    terminal
        .set("MEMBER", &site.home.names().join(" "))
        .step(RECOVER, "delete pvc,pod");
    site.wait_for_reason("Available", "MajorityDataLost");
    terminal.run(IN_PLACE);
    assert_recovered(&site, "last");
}

/// Writes `value`, deletes the cluster and all objects of these `kinds`, and recreates the store's Secret.
fn lose(site: &Site, value: &str, kinds: &str) {
    site.put_and_record(value);
    site.terminal
        .sh("kubectl delete -n etcd-demo etcd,etcdusers,etcdbackups --all --cascade=foreground");
    site.terminal.sh(&format!("kubectl delete -n etcd-demo {kinds} --all"));
    site.create_store_secret();
}

/// Writes the saved manifest to `demo.yaml`, with the `spec.bootstrap` that a section of the manual shows.
fn write_manifest(site: &Site, section: Option<&str>) {
    let mut spec = site.spec.clone();
    if let Some(section) = section {
        let shown: Value = yaml::from_str(&site.terminal.code(section, "bootstrap:")).unwrap();
        spec["bootstrap"] = shown["spec"]["bootstrap"].clone();
    }
    let cluster = "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {name: demo}";
    let text = format!("{cluster}\nspec: {spec}\n{}", app("app", "secret: {}"));
    fs::write(site.terminal.path("demo.yaml"), text).unwrap();
}

fn recreate(site: &Site, section: Option<&str>) {
    write_manifest(site, section);
    site.terminal.sh("kubectl apply -n etcd-demo -f demo.yaml");
}

#[tag(soak, object_store)]
#[test]
fn a_cluster_returns_after_each_kind_of_total_loss() {
    const GITOPS: &str = "guides/gitops#write-one-manifest-for-the-first-day-and-for-a-disaster";
    let mut site = Site::start("quorate-total-loss", "tls: {}");
    lose(&site, "gitops", "pvc,secrets");
    // The new cluster's backups lack the CAs, so the next restore depends on the saved Secrets.
    site.spec["backup"]["encryption"]["includeCredentials"] = json!(false);
    let terminal = &site.terminal;
    recreate(&site, Some(GITOPS));
    site.wait("the missing key is reported", |status| {
        status
            .operation
            .as_ref()
            .is_some_and(|operation| operation.reason.contains("no private key"))
    });
    terminal.step(GITOPS, "kubectl create secret");
    assert_recovered(&site, "gitops");

    let cas = ["demo-peer-ca", "demo-client-ca"];
    for name in cas {
        terminal.sh(&format!("kubectl get -n etcd-demo secret {name} -o yaml >{name}.yaml"));
    }
    lose(&site, "saved CAs", "pvc,secrets");
    terminal.sh(
        r#"kubectl get -n etcd-demo secret backup-keys --template='{{range $k, $v := .data}}{{$k}}={{base64decode $v | println}}{{end}}' >s3.env
           kubectl delete -n etcd-demo secret backup-keys"#,
    );
    terminal.step(TOTAL_LOSS, "backup-identity -n");
    write_manifest(&site, Some(TOTAL_LOSS));
    assert!(terminal.run(TOTAL_LOSS).contains("Restored"));
    assert_recovered(&site, "saved CAs");

    let timeline = site.home.status("demo").cluster_id.unwrap();
    lose(&site, "recreated empty", "pvc,secrets");
    recreate(&site, None);
    site.home.wait_applied();
    site.fetch_credentials();
    terminal.step(IN_PLACE, "create secret");
    assert!(terminal.set("ID", &timeline).step(IN_PLACE, "backup list").contains(&timeline));
    let flag = terminal.code(IN_PLACE, "--timeline");
    for step in ["--dry-run", "etcd-demo --identity-secret"] {
        terminal.sh(&format!("{} {flag}", terminal.code(IN_PLACE, step).trim()));
    }
    assert_recovered(&site, "recreated empty");

    lose(&site, "adopted", "secrets");
    assert!(terminal.step(ADOPT, "get pvc").contains("demo-"));
    write_manifest(&site, Some(ADOPT));
    terminal.run(ADOPT);
    site.wait_healthy();
    site.fetch_credentials();
    assert_eq!(site.get(), "adopted");
}

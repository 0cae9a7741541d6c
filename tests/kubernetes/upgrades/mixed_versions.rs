//! An operator of an earlier release beside the current one, as during an upgrade and a rollback.

use std::{
    path::Path,
    process::{Child, Command},
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{ResourceExt, api::ListParams};
use quorate_api::EtcdBackup;
use quorate_pki::{Ca, Request};
use quorate_test::{
    SECONDS,
    kubernetes::{PVC, namespace::TestNamespace, pools::Pool},
    ports::free_port,
    tag,
    up::{quorate_path, release},
};
use serde_json::json;

use crate::{
    migration::adoption::{etcdctl, until},
    operator_faults::{operator::Operator, scenario::Scenario, script::Script},
    updates::node_pools::{is_rejected, postpone_retry},
};

const FINGERPRINT: &str = "quorate.dev/fingerprint";
/// The number of revisions at which an extra backup is due.
const AFTER_REVISIONS: usize = 5;

#[tag(gate, no_operator, last_release)]
#[test]
fn an_operator_of_dc998d0_and_the_current_one_take_over_from_each_other() {
    assert_operators_take_over(&release("dc998d0"), "3.6.18");
}

/// Each release begins to scale the cluster and is killed, and the other release finishes.
fn assert_operators_take_over(old: &Path, default_version: &str) {
    let scenario = Scenario::new("quorate-mixed");
    let candidate = |binary: &Path, identity: &str| {
        let namespaces = [scenario.namespace.kubectl.name()];
        Operator::start_binary(binary, &scenario.proxy, &namespaces, Script::default(), Some(identity))
    };
    let mut leader = candidate(old, "old");
    scenario.settled(3, SECONDS(150));
    scenario.write();

    for (binary, identity, from, to) in [(&*quorate_path(), "new", 3, 5), (old, "old-again", 5, 3)] {
        let standby = candidate(binary, identity);
        scenario.namespace.scale(to);
        // Two surplus members are removed in quick succession, so a scale-in has to be interrupted at its drain.
        let drains = || scenario.namespace.members().iter().any(|member| member.spec.draining.is_some());
        scenario
            .until("scaling has begun", SECONDS(60), |observed| observed.members.len() != from || drains());
        assert!(standby.connection.writes().is_empty(), "{identity}: {:?}", standby.connection.writes());
        std::mem::replace(&mut leader, standby).kill();
        scenario.settled(to, SECONDS(150));
        assert!(!leader.connection.writes().is_empty(), "{identity} did not take over");
        let version = scenario.namespace.status("demo").version;
        assert_eq!(
            version.as_deref(),
            Some(default_version),
            "the cluster keeps the default of the old release"
        );
        scenario.write();
    }
    assert!(scenario.member_ids() <= 5, "etcd has had {} members", scenario.member_ids());
    scenario.assert_nothing_lost();
}

/// The edit passes its trial, so an operator that did not know of the rejection would give it to a member.
#[tag(gate, no_operator, last_release)]
#[test]
fn an_edit_that_dc998d0_rejected_stays_rejected_until_it_is_reverted() {
    let scenario = Scenario::new("quorate-mixed-rejection");
    let namespace = &scenario.namespace;
    let start = |binary: &Path| {
        Operator::start_binary(binary, &scenario.proxy, &[namespace.kubectl.name()], Script::default(), None)
    };
    let missing = Pool::new(namespace, "missing");

    let old = start(&release("dc998d0"));
    scenario.settled(3, SECONDS(150));
    scenario.write();
    missing.select();
    namespace.wait("demo", "the edit is rejected", is_rejected);
    postpone_retry(namespace);
    namespace
        .wait("demo", "the member has returned", |status| missing.pods() == 0 && status.ready_members == 3);
    old.kill();
    let before = scenario.observe().pods;

    let _new = start(&quorate_path());
    namespace.scale(5);
    let scaled = scenario.until("five members serve", SECONDS(240), |observed| {
        observed.pods.len() == 5 && namespace.status("demo").ready_members == 5
    });
    assert!(is_rejected(&namespace.status("demo")));
    assert_eq!(missing.pods(), 0, "the new members have the known-good configuration");
    assert!(before.is_subset(&scaled.pods), "{before:?} became {:?}", scaled.pods);

    namespace.apply("demo", "size: 5");
    assert_eq!(scenario.settled(5, SECONDS(150)).pods, scaled.pods, "the revert restarts no member");
    scenario.assert_nothing_lost();
}

/// The oldest clusters lack the Secret that records which source of certificates is in use.
#[tag(gate, no_operator)]
#[test]
fn a_cluster_with_certificates_in_secrets_keeps_its_pods_without_a_record_of_their_source() {
    let spec = "size: 3\ntls: {peer: {mode: Secret, secretName: leaf}, \
                client: {mode: Secret, secretName: ca, plaintext: true}}";
    let scenario = Scenario::with_spec("quorate-mixed-tls", spec);
    let (home, now, year) = (&scenario.namespace, Timestamp::now(), SECONDS(365 * 24 * 3600));
    let ca = Ca::generate("ours", now, year).unwrap();
    let peers = format!("demo-peers.{}.svc.cluster.local", home.kubectl.name());
    let names = vec![format!("*.{peers}"), peers, "127.0.0.1".into()];
    let leaf = ca.issue(&Request { common_name: "peer".into(), names }, now, year).unwrap();
    for (name, certificate, key) in
        [("leaf", &*leaf.certificate, &leaf.key), ("ca", ca.certificate(), ca.key())]
    {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name },
            "stringData": { "ca.crt": ca.certificate(), "tls.crt": certificate, "tls.key": key.reveal() },
        });
        home.kubectl.must(&["create", "--filename=-"], &secret.to_string());
    }
    let run = |size: i64| {
        let _operator = scenario.operator(Script::default());
        home.scale(size);
        let observed = scenario.until("every member is up to date", SECONDS(150), |observed| {
            observed.ready(size)
                && observed.updated() == size
                && i64::try_from(observed.pods.len()) == Ok(size)
        });
        assert!(home.status("demo").is("CertificatesReady"));
        scenario.write();
        observed.pods
    };

    let created = run(3);
    home.kubectl.must(&["delete", "secret", "demo-tls-source"], "");
    let upgraded = run(5);
    assert!(created.is_subset(&upgraded), "{created:?} became {upgraded:?}");
    home.wait_for(home.api::<Secret>().get("demo-tls-source")).unwrap();
    scenario.assert_nothing_lost();
}

/// An operator whose Pods get its own build, unlike those of [`Operator`]. It is killed on drop.
struct OperatorWithImage(Child);

impl OperatorWithImage {
    fn start(binary: &Path, image: &str, namespace: &TestNamespace) -> Self {
        let child = Command::new(binary)
            .args(["operator", "--image", image, "--cluster-domain", "cluster.local", "--no-leader-election"])
            .args(["--namespace", namespace.kubectl.name(), "--http", &format!("127.0.0.1:{}", free_port())])
            .spawn()
            .unwrap();
        Self(child)
    }
}

impl Drop for OperatorWithImage {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tag(gate, no_operator, last_release)]
#[test]
fn a_cluster_of_e2e7a12_keeps_its_members_and_backups() {
    const OLD_IMAGE: &str = "quorate:e2e7a12-dev";
    const NEW_IMAGE: &str = "quorate:dev";
    let namespace = TestNamespace::new("quorate-mixed-upgrade");
    let extra = format!("extraBackups: {{afterRevisions: {AFTER_REVISIONS}, minInterval: 1s}}");
    let backup =
        format!("{{store: {{claimName: backups}}, schedule: 0 0 29 2 *, continuous: true, {extra}}}");
    let spec =
        format!("size: 3\ntls: {{peer: {{mode: Managed}}, client: {{mode: Managed}}}}\nbackup: {backup}");
    namespace.kubectl.must(&["apply", "--filename=-"], PVC);
    namespace.apply("demo", &format!("{spec}\ndrainPolicy: Replace"));

    let old = OperatorWithImage::start(&release("e2e7a12"), OLD_IMAGE, &namespace);
    wait_backed_up(&namespace);
    let old_backup = take_extra_backup(&namespace);
    let pods = member_pods(&namespace);
    let backups = backup_uids(&namespace);
    assert_eq!(pods.matches(OLD_IMAGE).count(), 3, "{pods}");
    drop(old);

    // Unlike the members, the recorder follows the operator's image.
    let _new = OperatorWithImage::start(&quorate_path(), NEW_IMAGE, &namespace);
    let path = "--output=jsonpath={.items[*].spec.initContainers[0].image} {..containerStatuses[0].ready}";
    let recorder = || {
        namespace
            .kubectl
            .must(&["get", "pods", "--selector=quorate.dev/records", path], "")
    };
    until("the recorder was replaced", recorder, |found| *found == format!("{NEW_IMAGE} true"));
    wait_backed_up(&namespace);
    assert_eq!(backup_uids(&namespace), backups, "no backup was repeated or deleted");

    let new_backup = take_extra_backup(&namespace);
    assert_eq!(
        new_backup.annotations()[FINGERPRINT],
        old_backup.annotations()[FINGERPRINT],
        "a backup with another fingerprint counts as outdated"
    );

    // The status of a new generation can only come from the current operator.
    namespace.apply("demo", &format!("{spec}\ndrainPolicy: Evict"));
    namespace.wait_applied();
    assert_eq!(namespace.status("demo").updated_members, 3);
    assert_eq!(member_pods(&namespace), pods, "no member was restarted or replaced");

    // The earlier guards run the trial of an edit, and are replaced with their Pods.
    let members = namespace.names();
    namespace.apply("demo", &format!("{spec}\netcd: {{snapshotCount: 5000}}"));
    namespace.wait_applied();
    assert_eq!(member_pods(&namespace).matches(NEW_IMAGE).count(), 3);
    assert_eq!(namespace.names(), members);
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}

fn wait_backed_up(namespace: &TestNamespace) {
    namespace.wait("demo", "the cluster is backed up", |status| {
        ["Ready", "BackedUp", "Recording"].iter().all(|name| status.is(name))
    });
}

/// Returns a line for each member's Pod, with its UID, the guard's image and the number of restarts.
fn member_pods(namespace: &TestNamespace) -> String {
    let fields =
        "{.metadata.uid} {.spec.initContainers[0].image} {.status.containerStatuses[*].restartCount}";
    let path = format!("--output=jsonpath={{range .items[*]}}{fields}{{\"\\n\"}}{{end}}");
    namespace
        .kubectl
        .must(&["get", "pods", "--selector=quorate.dev/member", &path], "")
}

fn backups(namespace: &TestNamespace) -> Vec<EtcdBackup> {
    namespace.wait_for(namespace.api().list(&ListParams::default())).unwrap().items
}

fn backup_uids(namespace: &TestNamespace) -> Vec<Option<String>> {
    backups(namespace).iter().map(ResourceExt::uid).collect()
}

/// Writes until an extra backup is due, and returns it once it is verified.
fn take_extra_backup(namespace: &TestNamespace) -> EtcdBackup {
    let before = backup_uids(namespace);
    for _ in 0..AFTER_REVISIONS {
        etcdctl(namespace, &["put", "key", "kept"]);
    }

    let is_new_and_verified = |backup: &EtcdBackup| {
        !before.contains(&backup.uid()) && backup.status.as_ref().is_some_and(|status| status.verified)
    };
    let find = || backups(namespace).into_iter().find(is_new_and_verified);
    until("an extra backup was verified", find, Option::is_some).unwrap()
}

//! An operator of the last release beside the current one, as during an upgrade and a rollback.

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
    up::{last_release, quorate_path},
};
use serde_json::json;

use crate::{
    migration::adoption::{etcdctl, until},
    operator_faults::{operator::Operator, scenario::Scenario, script::Script},
    updates::node_pools::{is_rejected, select_and_reject},
};

const NEW_IMAGE: &str = "quorate:dev";
const FINGERPRINT: &str = "quorate.dev/fingerprint";
/// The number of revisions at which an extra backup is due.
const AFTER_REVISIONS: usize = 5;
/// The default etcd version of the last release.
const DEFAULT_VERSION: &str = "3.6.18";

/// Each release begins to scale the cluster and is killed, and the other release finishes.
#[tag(gate, no_operator, last_release, slow)]
#[test]
fn the_last_release_and_the_current_operator_take_over_from_each_other() {
    let scenario = Scenario::new("quorate-mixed");
    let namespace = &scenario.namespace;
    let candidate = |binary: &Path, identity: &str| {
        let namespaces = [namespace.kubectl.name()];
        Operator::start_binary(binary, &scenario.proxy, &namespaces, Script::default(), Some(identity))
    };

    let old = candidate(&last_release(), "old");
    scenario.settled(3, SECONDS(150));
    scenario.write();
    let missing = Pool::new(namespace, "missing");
    reject_edit(namespace, &missing);
    let pods = scenario.observe().pods;
    let member_ids = scenario.member_ids();

    let new = candidate(&quorate_path(), "new");
    interrupt_scaling(&scenario, 3, 5, old, &new);
    let scaled = scenario.until("five members serve", SECONDS(240), |observed| {
        observed.pods.len() == 5 && namespace.status("demo").ready_members == 5
    });
    assert!(!new.connection.writes().is_empty(), "the current operator did not take over");
    assert!(is_rejected(&namespace.status("demo")));
    assert_eq!(missing.pods(), 0, "the new members have the known-good configuration");
    assert!(pods.is_subset(&scaled.pods), "{pods:?} became {:?}", scaled.pods);

    namespace.apply("demo", "size: 5");
    assert_eq!(scenario.settled(5, SECONDS(150)).pods, scaled.pods, "the revert restarts no member");
    assert_eq!(namespace.status("demo").version.as_deref(), Some(DEFAULT_VERSION));
    scenario.write();

    let old = candidate(&last_release(), "old-again");
    interrupt_scaling(&scenario, 5, 3, new, &old);
    scenario.settled(3, SECONDS(150));
    assert!(!old.connection.writes().is_empty(), "the last release did not take over");
    assert_eq!(namespace.status("demo").version.as_deref(), Some(DEFAULT_VERSION));
    scenario.write();

    assert_eq!(scenario.member_ids(), member_ids + 2, "only the scale-out added members");
    scenario.assert_nothing_lost();
}

/// Rejects an edit that passes its trial. An operator that did not know of the rejection would give that
/// edit to a member.
fn reject_edit(namespace: &TestNamespace, missing: &Pool<'_>) {
    select_and_reject(namespace, missing);
    namespace.wait("demo", "the edit is rejected", is_rejected);
    namespace
        .wait("demo", "the member has returned", |status| missing.pods() == 0 && status.ready_members == 3);
}

/// Scales the cluster, and kills the leading operator once it has begun.
fn interrupt_scaling(scenario: &Scenario, from: usize, to: i64, leader: Operator, standby: &Operator) {
    scenario.namespace.scale(to);

    // Two surplus members are removed in quick succession, so a scale-in has to be interrupted at its drain.
    let drains = || scenario.namespace.members().iter().any(|member| member.spec.draining.is_some());
    scenario.until("scaling has begun", SECONDS(60), |observed| observed.members.len() != from || drains());

    assert!(standby.connection.writes().is_empty(), "{:?}", standby.connection.writes());
    leader.kill();
}

/// The oldest clusters lack the Secret that records which source of certificates is in use.
#[tag(soak, no_operator)]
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

#[tag(gate, no_operator, last_release, slow)]
#[test]
fn an_upgrade_and_a_rollback_keep_the_members_the_spec_and_the_backups() {
    let namespace = TestNamespace::new("quorate-mixed-upgrade");
    let old_image = last_release_image();
    namespace.kubectl.must(&["apply", "--filename=-"], PVC);
    namespace.apply("demo", &spec("drainPolicy: Evict"));

    let old = OperatorWithImage::start(&last_release(), &old_image, &namespace);
    wait_backed_up(&namespace);
    let first_backup = take_extra_backup(&namespace);
    assert_eq!(member_pods(&namespace).matches(&old_image).count(), 3);

    let new = take_over(&namespace, old, &quorate_path(), NEW_IMAGE, "drainPolicy: Replace");
    assert_has_same_fingerprint(&take_extra_backup(&namespace), &first_backup);

    // The earlier guards run the trial of an edit, and are replaced with their Pods.
    let members = namespace.names();
    namespace.apply("demo", &spec("etcd: {snapshotCount: 5000}"));
    namespace.wait_applied();
    assert_eq!(member_pods(&namespace).matches(NEW_IMAGE).count(), 3);
    assert_eq!(namespace.names(), members);

    let edit = "etcd: {snapshotCount: 5000}\ndrainPolicy: Replace";
    let _old = take_over(&namespace, new, &last_release(), &old_image, edit);
    assert_has_same_fingerprint(&take_extra_backup(&namespace), &first_backup);

    let fields = "--output=jsonpath={.spec.drainPolicy} {.spec.bootstrap.from.drill}";
    assert_eq!(namespace.kubectl.must(&["get", "etcd/demo", fields], ""), "Replace true");
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}

/// Returns the image of the last release, which has the name of that build's directory as its tag.
fn last_release_image() -> String {
    let binary = last_release();
    format!("quorate:{}", binary.parent().unwrap().file_name().unwrap().display())
}

/// Returns the spec of a drill with TLS, a change log and extra backups, followed by `more` fields. The restore finds no backup.
fn spec(more: &str) -> String {
    let store = "store: {claimName: backups}";
    let extra = format!("extraBackups: {{afterRevisions: {AFTER_REVISIONS}, minInterval: 1s}}");

    format!(
        "size: 3\n\
         tls: {{peer: {{mode: Managed}}, client: {{mode: Managed}}}}\n\
         bootstrap: {{from: {{{store}, optional: true, drill: true}}}}\n\
         backup: {{{store}, schedule: 0 0 29 2 *, continuous: true, {extra}}}\n\
         {more}"
    )
}

/// Replaces the operator with another build, which must keep the Pods, the Secrets and the backups. `edit` is a change of the
/// [`spec`] that restarts no member.
fn take_over(
    namespace: &TestNamespace,
    previous: OperatorWithImage,
    binary: &Path,
    image: &str,
    edit: &str,
) -> OperatorWithImage {
    wait_backed_up(namespace);
    let pods = member_pods(namespace);
    let secrets = secret_owners(namespace);
    let backups = backup_uids(namespace);

    drop(previous);
    let operator = OperatorWithImage::start(binary, image, namespace);

    // Unlike the members, the recorder follows the operator's image.
    let path = "--output=jsonpath={.items[*].spec.initContainers[0].image} {..containerStatuses[0].ready}";
    let recorder = || {
        namespace
            .kubectl
            .must(&["get", "pods", "--selector=quorate.dev/records", path], "")
    };
    until("the recorder was replaced", recorder, |found| *found == format!("{image} true"));
    wait_backed_up(namespace);
    assert_eq!(backup_uids(namespace), backups, "no backup was repeated or deleted");

    // The status of a new generation can only come from the new operator.
    namespace.apply("demo", &spec(edit));
    namespace.wait_applied();
    assert_eq!(namespace.status("demo").updated_members, 3);
    assert_eq!(member_pods(namespace), pods, "no member was restarted or replaced");
    assert_eq!(secret_owners(namespace), secrets);

    operator
}

fn assert_has_same_fingerprint(backup: &EtcdBackup, earlier: &EtcdBackup) {
    assert_eq!(
        backup.annotations()[FINGERPRINT],
        earlier.annotations()[FINGERPRINT],
        "a backup with another fingerprint counts as outdated"
    );
}

/// Returns a line for each Secret, with its name, its UID and its owners. They decide whether the CAs outlive the cluster.
fn secret_owners(namespace: &TestNamespace) -> String {
    let fields = "{.metadata.name} {.metadata.uid} {.metadata.ownerReferences[*].uid}";
    let path = format!("--output=jsonpath={{range .items[*]}}{fields}{{\"\\n\"}}{{end}}");
    namespace.kubectl.must(&["get", "secrets", &path], "")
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

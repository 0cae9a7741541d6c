//! A recovery or restore keeps the TLS mode and the authentication that the spec omits.

use std::{fs, os::unix::fs::PermissionsExt};

use quorate_plan::{transport::Listen, version::Minor};
use quorate_test::{
    etcd::{binary, save_snapshot_with_authentication},
    kubernetes::{PVC, namespace::TestNamespace},
    tag,
};

use super::{run, wait_for_prompt};
use crate::{
    migration::adoption::{etcdctl, until},
    storage::volume_dir,
    tls::DISABLED,
};

const UNSET: &str = "size: 3";

/// Recovers a cluster whose first new member cannot be scheduled, so that for a moment it has no member at all. Asserts
/// that every member listens as `expected`.
fn recover_at_the_second_attempt(namespace: &TestNamespace, expected: Listen) {
    let members = || {
        let members = namespace.members();
        for member in &members {
            let transport = &member.spec.transport;
            assert_eq!((transport.peer.listen, transport.client.listen), (expected, expected), "{member:?}");
        }
        members
    };
    etcdctl(namespace, &["put", "key", "kept"]);
    namespace.destroy_members(&namespace.names()[1..]);
    wait_for_prompt(namespace, &["will be recovered"]);

    namespace
        .apply_spec("demo", &format!("{UNSET}\npodTemplate: {{spec: {{nodeSelector: {{pool: none}}}}}}"));
    let (code, progress) = run(namespace, &["recover", "--yes", "--timeout=1s"]);
    assert_eq!(code, Some(5), "{progress}");
    let first = until(
        "only the new member is left",
        members,
        |members| matches!(&members[..], [member] if member.spec.restores.is_some()),
    );

    namespace.apply_spec("demo", UNSET);
    namespace.wait("demo", "the cluster is recovered", |status| {
        members().len() == 3 && status.is("Ready") && status.is("Restored")
    });

    let first_name = first[0].metadata.name.as_ref().unwrap();
    assert!(!namespace.names().contains(first_name), "the first attempt must have been given up");
    assert_eq!(etcdctl(namespace, &["get", "key", "--print-value-only"]), "kept");
}

#[tag(gate, slow)]
#[test]
fn a_recovery_keeps_tls_on_and_a_restore_keeps_authentication_on() {
    let namespace = TestNamespace::new("quorate-stays-secure");
    namespace.apply_spec("demo", UNSET);
    namespace.wait_ready("demo", 3);

    recover_at_the_second_attempt(&namespace, Listen::Tls);
    a_backup_from_before_authentication_does_not_turn_it_off(&namespace);
}

#[tag(soak)]
#[test]
fn a_recovery_keeps_tls_off() {
    let namespace = TestNamespace::new("quorate-stays-plain");
    namespace.apply_spec("demo", DISABLED);
    namespace.wait_ready("demo", 3);

    // Now the cluster is like one that predates TLS by default.
    namespace.apply_spec("demo", UNSET);
    namespace.wait_applied();

    recover_at_the_second_attempt(&namespace, Listen::Plain);
    restore_snapshot_with_authentication(&namespace);
}

#[tag(soak)]
#[test]
fn a_snapshot_with_authentication_gets_the_operators_users() {
    let namespace = TestNamespace::new("quorate-foreign-snapshot");
    namespace.apply_spec("demo", UNSET);
    namespace.wait_ready("demo", 3);

    restore_snapshot_with_authentication(&namespace);
}

fn restore_snapshot_with_authentication(namespace: &TestNamespace) {
    // The backup makes Kubernetes provision the volume.
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    namespace.quorate(&["backup", "--claim=backups"]);

    let file = volume_dir(namespace, "backups").join("snap.db");
    save_snapshot_with_authentication(&binary(Minor::V3_6), &file);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();

    let summary = namespace.quorate(&["restore", "--claim=backups/snap.db", "--yes"]);
    assert!(summary.contains("the data has authentication enabled"), "{summary}");
    // Only an administrator can add members.
    namespace.wait_ready("demo", 3);
}

/// Expects a cluster without authentication, and leaves it enabled.
fn a_backup_from_before_authentication_does_not_turn_it_off(namespace: &TestNamespace) {
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    namespace.quorate(&["backup", "--claim=backups"]);

    namespace.apply_spec("demo", &format!("{UNSET}\nauth: {{mode: Enabled}}"));
    namespace.wait("demo", "authentication is enabled", |status| status.is("AuthReady"));
    namespace.apply_spec("demo", UNSET);
    namespace.wait_applied();

    let summary = namespace.quorate(&["restore", "--claim=backups", "--yes"]);
    assert!(summary.contains("authentication is enabled, although"), "{summary}");

    // With the mode unset, the operator only reports what it reads from etcd, as an administrator.
    namespace.wait("demo", "authentication is still enabled", |status| {
        let applied = status.condition("SpecApplied");
        applied.is_some_and(|applied| applied.message.contains("stays enabled"))
    });
}

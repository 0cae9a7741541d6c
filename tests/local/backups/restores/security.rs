//! Lost members and old backups weaken neither TLS nor authentication.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    age::Key,
    etcd::{binary, save_snapshot_with_authentication},
    output::{assert_contains_all, succeeds},
    tag,
    up::Up,
};

use crate::backups::{manifests, restore};

const PLAINTEXT: &str = ", tls: {peer: {mode: Disabled}, client: {mode: Disabled}}";

/// Replaces the optional fields of the spec, and waits until they are applied.
fn apply(up: &Up, fields: &str) {
    let generation = up.status().observed_generation;
    up.write_spec(&format!("{{size: 3, version: {}{fields}}}", up.binary.version));
    up.wait("the edit is applied", SECONDS(120), |status| {
        status.observed_generation > generation && status.is("SpecApplied") && status.is("Ready")
    });
}

/// Starts a cluster with `tls`, takes a backup, and returns the URL of the store.
fn start(tls: &str) -> (Up, String) {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.write_spec(&format!("{{size: 3, version: {}{tls}}}", up.binary.version));
    up.run();
    up.wait_ready(3);

    let store = up.dir().join("store").display().to_string();
    up.succeed(&["backup", "--to", &store]);
    (up, store)
}

#[tag(gate)]
#[test]
fn an_unset_tls_mode_stays_on_when_all_members_are_lost() {
    lose_all_members_with_an_unset_mode(", tls: {peer: {mode: Managed}}", "https://");
}

#[tag(soak)]
#[test]
fn an_unset_tls_mode_stays_off_when_all_members_are_lost() {
    lose_all_members_with_an_unset_mode(PLAINTEXT, "http://");
}

fn lose_all_members_with_an_unset_mode(tls: &str, scheme: &str) {
    let (mut up, store) = start(tls);
    apply(&up, "");
    let lost = up.names();
    assert_eq!(up.interrupt(), Some(0));
    lost.iter().for_each(|name| fs::remove_dir_all(up.member_dir(name)).unwrap());

    succeeds(&restore(&up, &store, &["--yes"]));
    up.run();
    up.wait_ready(3);

    for member in up.status().members {
        assert!(!lost.contains(&member.name));
        assert!(member.peer_url.starts_with(scheme) && member.client_url.starts_with(scheme), "{member:?}");
    }
}

#[tag(gate, go_tools)]
#[test]
fn a_lost_ca_comes_from_an_earlier_backup() {
    let dir = tempfile::tempdir().unwrap();
    let key = Key::generate(&dir.path().join("key"), &[]);
    let store = dir.path().join("store").display().to_string();
    fs::create_dir(&store).unwrap();

    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let encryption = format!("encryption: {{recipients: [{}], includeCredentials: true}}", key.recipient);
    up.apply(&format!("backup: {{store: {{url: '{store}'}}, schedule: 0 0 29 2 *, {encryption}}}"), "");
    up.run();
    up.wait_ready(3);
    up.succeed(&["backup"]);

    let bundle = up.dir().join("tls/ca.crt");
    let trusted = fs::read_to_string(&bundle).unwrap();
    let client_cas = up.dir().join("tls/authorities/client");
    fs::remove_dir_all(&client_cas).unwrap();
    up.succeed(&["backup"]);
    assert_eq!(up.interrupt(), Some(0));
    fs::remove_dir_all(up.dir().join("tls")).unwrap();

    let summary = succeeds(&restore(&up, &store, &["--yes", "--identity", &key.file]));
    assert_contains_all(&summary, &["taken from the backup: peer CA, client CA"]);
    up.run();
    up.wait_ready(3);
    assert_eq!(fs::read_to_string(&bundle).unwrap(), trusted);

    up.succeed(&["backup"]);
    let notes = String::from_utf8(up.command(&["backup", "list"]).stderr).unwrap();
    let former = &manifests(store.as_ref())[0].0;
    let directory = former.dir.rsplit_once('/').unwrap().0;
    assert_contains_all(&notes, &["spec.backup.keep does not cover the earlier timeline", directory]);
    assert_eq!(notes.lines().count(), 1, "{notes}");
}

#[tag(gate)]
#[test]
fn a_backup_from_before_authentication_does_not_turn_it_off() {
    restore_from_before_authentication("");
}

#[tag(soak)]
#[test]
fn a_backup_from_before_authentication_does_not_turn_it_off_without_tls() {
    restore_from_before_authentication(PLAINTEXT);
}

fn restore_from_before_authentication(tls: &str) {
    let (mut up, store) = start(tls);
    apply(&up, &format!("{tls}, auth: {{mode: Enabled}}"));
    up.wait("authentication is enabled", SECONDS(120), |status| status.is("AuthReady"));
    apply(&up, "");
    assert_eq!(up.interrupt(), Some(0));

    let summary = succeeds(&restore(&up, &store, &["--yes"]));
    assert_contains_all(&summary, &["authentication is enabled, although"]);

    // With the mode unset, the reconciler only reports what it reads from etcd, as an administrator.
    up.run();
    up.wait("authentication is still enabled", SECONDS(120), |status| {
        let applied = status.condition("SpecApplied");
        status.is("Ready") && applied.is_some_and(|applied| applied.message.contains("stays enabled"))
    });
}

#[tag(gate)]
#[test]
fn a_snapshot_with_authentication_gets_quorates_users() {
    restore_snapshot_with_authentication("");
}

#[tag(soak)]
#[test]
fn a_snapshot_with_authentication_gets_quorates_users_without_tls() {
    restore_snapshot_with_authentication(PLAINTEXT);
}

fn restore_snapshot_with_authentication(tls: &str) {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.write_spec(&format!("{{size: 3, version: {}{tls}}}", up.binary.version));
    let file = up.dir().join("snap.db");
    save_snapshot_with_authentication(&up.binary, &file);

    let summary = succeeds(&restore(&up, file.to_str().unwrap(), &[]));
    assert_contains_all(&summary, &["the data has authentication enabled"]);

    // Only an administrator can add members.
    up.run();
    up.wait_ready(3);
}

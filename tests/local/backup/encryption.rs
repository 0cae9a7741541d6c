//! Compressed and encrypted backups, checked with the real age, zstd and etcdutl.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_backup::{EtcdBinaries, Identities, Origin, PastState, Source, format::layout::RecoveryTarget};
use quorate_plan::version::Minor;
use quorate_standalone::supervisor::{cluster_dir::ClusterDir, tls::ensure_password};
use quorate_test::{
    age::{Key, SECRET},
    etcd::binary,
    in_process::runtime,
    load::{connect_with, endpoints},
    output::{assert_contains_all, succeeds},
    tag,
    up::{self, Up},
};
use serde_json::Value;

use super::with_client;
use crate::bad_input::wait_for;

/// Returns the files below `dir` that contain `text`.
pub fn containing(dir: &Path, text: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let found = entries.flat_map(|path| {
        if path.is_dir() {
            containing(&path, text)
        } else {
            let bytes = fs::read(&path).unwrap_or_default();
            Vec::from_iter(String::from_utf8_lossy(&bytes).contains(text).then_some(path))
        }
    });
    found.collect()
}

/// Returns the spec field for continuous backup to a directory, with more fields.
pub fn policy(store: &Path, more: &str) -> String {
    format!(
        "backup: {{store: {{url: '{}'}}, schedule: 0 0 29 2 *, continuous: true, {more}}}",
        store.display()
    )
}

pub fn write(up: &Up, key: &str, value: &str) -> i64 {
    with_client(up, async |client| client.put(key, value, None).await.unwrap().header().unwrap().revision())
}

#[tag(soak, go_tools)]
#[test]
fn clients_still_connect_after_a_total_loss_of_etcd_3_5() {
    total_loss(Minor::V3_5);
}

#[tag(go_tools)]
#[test]
fn clients_still_connect_after_a_total_loss_of_etcd_3_6() {
    total_loss(Minor::V3_6);
}

#[tag(soak, go_tools)]
#[test]
fn clients_still_connect_after_a_total_loss_of_etcd_3_7() {
    total_loss(Minor::V3_7);
}

fn total_loss(minor: Minor) {
    let dir = tempfile::tempdir().unwrap();
    let (key, store) = (Key::generate(&dir.path().join("key"), &["-pq"]), dir.path().join("store"));
    let (url, mut up) = (store.to_str().unwrap(), Up::prepare(&binary(minor), 3));
    let encryption = format!("encryption: {{recipients: [{}], includeCredentials: true}}", key.recipient);
    // The same manifest is right on the first day and after the loss.
    let spec = format!(
        "{{size: 3, version: {}, auth: {{mode: Enabled}}, {}, \
         bootstrap: {{from: {{store: {{url: '{url}'}}, optional: true, identity: {{files: ['{}']}}}}}}}}",
        up.binary.version,
        policy(&store, &encryption),
        key.file
    );
    fs::create_dir(&store).unwrap();
    up.write_spec(&spec);
    let password = ensure_password(&ClusterDir::new(up.dir())).unwrap();
    up.run();
    up.wait_ready(3);
    wait_for(&up, "AuthReady", "True", &[]);
    wait_for(&up, "Recording", "True", &[]);
    assert_contains_all(&up.succeed(&["backup"]), &["verified  yes"]);
    let revision = write(&up, "key", SECRET);
    write(&up, "key", "last");
    up.interrupt();
    for text in [SECRET, password.reveal(), "PRIVATE KEY"] {
        assert_eq!(containing(&store, text), [] as [PathBuf; 0]);
    }

    let mut new = Up::prepare(&up.binary, 3);
    new.write_spec(&spec);
    new.run();
    new.wait_ready(3);
    let value = runtime().block_on(async {
        let mut client = connect_with(&endpoints(&new.dir())[0], &up.dir().join("tls")).await.unwrap();
        client.get("key", None).await.unwrap().kvs()[0].value().to_vec()
    });
    assert_eq!(value, b"last", "with the certificate and the CA of the lost cluster");
    assert_eq!(ensure_password(&ClusterDir::new(new.dir())).unwrap(), password);
    assert_contains_all(&new.log(), &["taken from the backup: peer CA, client CA, admin password"]);
    let state = ["record.yaml", "status.yaml"].map(|name| fs::read_to_string(new.dir().join(name)).unwrap());
    assert!(!(state.concat() + &new.log()).contains(&key.private()));
    let timeline = up.status().cluster_id.unwrap();
    drop(new);

    let flags = ["--from", url, "--of", "demo", "--timeline", &timeline, "--identity", &key.file];
    let secrets = succeeds(&up::command(&[&["backup", "credentials"], &flags[..]].concat(), None));
    let secrets: Vec<Value> = secrets
        .split("\n---\n")
        .map(|text| quorate_util::yaml::from_str(text).unwrap())
        .collect();
    let names: Vec<_> = secrets.iter().map(|secret| &secret["metadata"]["name"]).collect();
    assert_eq!(names, ["demo-peer-ca", "demo-client-ca", "demo-login"]);
    assert_eq!(secrets[2]["stringData"]["password"], password.reveal());
    let list = succeeds(&up::command(&[&["backup", "credentials", "-o", "json"], &flags[..]].concat(), None));
    assert_eq!(serde_json::from_str::<Value>(&list).unwrap()["items"], Value::from(secrets));

    runtime().block_on(async {
        let at = Some(RecoveryTarget::Revision(revision));
        let source =
            Source { own_cluster: "demo".into(), url: url.into(), cluster: None, at, highest_revision: None };
        let selection =
            quorate_backup::timeline::Selection { timeline: timeline.parse().ok(), ..Default::default() };
        let origin = Origin::select(&source, &selection, &[]).await.unwrap().unwrap();
        let origin = origin.unlock(Identities::load([&key.file]).unwrap()).await.unwrap();
        assert_eq!(
            origin.credentials("copy").await.unwrap(),
            None,
            "a copy must not trust the same certificates"
        );
        let binaries = EtcdBinaries::locate(&up.binary.path).unwrap();
        let past = PastState::open(&origin, &binaries, dir.path(), &|_, _, _| {}).await.unwrap();
        assert_eq!(past.revision(), revision);
        assert_eq!(past.client().current_hash_kv().await.unwrap().0, revision, "only root may ask for this");
        past.stop().await.unwrap();
    });
}

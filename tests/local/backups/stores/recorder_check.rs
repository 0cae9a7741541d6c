//! The recorder's Pod checks the store for the operator.

use quorate_backup::{
    CheckRequest, Checked,
    recorder::state::{PORT, RecorderCheck, check_path},
    timeline::Provenance,
};
use quorate_etcd::http::Http;
use quorate_plan::{ClusterId, version::Minor};
use quorate_test::{
    HANG_TIMEOUT,
    etcd::{binary, wait_until},
    in_process::runtime,
    tag,
    up::Up,
};

use crate::backups::manifests;

#[tag(soak)]
#[test]
fn a_recorder_checks_only_its_own_cluster_and_store() {
    let (store, up) = (tempfile::tempdir().unwrap(), Up::start(&binary(Minor::V3_6), 3));
    let url = store.path().to_str().unwrap();
    up.wait_ready(3);
    up.succeed(&["backup", "--store", url]);
    let (backup, _) = manifests(store.path()).remove(0);
    let (member, id) = (up.status().members.remove(0).client_url, backup.cluster_id.to_string());
    let flags = ["--of", "_/demo", "--member", &member, "--to", url, "--cluster-id", &id, "--etcd", "unused"];
    let mut recorder =
        tokio::process::Command::from(up.prepared(&[&["backup", "record"], &flags[..]].concat()));
    let (runtime, address) = (runtime(), format!("http://127.0.0.1:{PORT}{}", check_path("_/demo")));
    let _recorder = runtime.block_on(async { recorder.kill_on_drop(true).spawn().unwrap() });
    let ask = |store: &str, cluster_id, minor| {
        let version = Some(binary(minor).version);
        let request = CheckRequest { cluster_id, provenance: Provenance::default(), version, expected: None };
        let body = serde_json::to_vec(&RecorderCheck { store: store.into(), request }).unwrap();
        let reply = runtime.block_on(Http::new().post(&address, "", body, HANG_TIMEOUT)).ok()?;
        serde_json::from_slice::<Checked>(&reply.body).ok()
    };
    wait_until("the recorder responds", || ask(url, backup.cluster_id, Minor::V3_6).is_some());
    let Checked { status, needs_backup } = ask(url, backup.cluster_id, Minor::V3_6).unwrap();
    assert_eq!((status.newest.unwrap().place, status.problem, needs_backup), (backup.dir, None, false));
    assert!(ask(url, backup.cluster_id, Minor::V3_5).unwrap().needs_backup);
    assert_eq!(ask("/another", backup.cluster_id, Minor::V3_6), None);
    assert_eq!(ask(url, ClusterId(1), Minor::V3_6), None);
}

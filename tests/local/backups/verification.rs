//! A backup that fails verification is reported, does not trigger retention, and is never restored.

use std::{fs, os::unix::fs::PermissionsExt};

use quorate_backup::{EtcdBinaries, Job, format::layout::Owner, store::Store};
use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    history::{self, History},
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};

use super::{manifests, put, restore, restored, retention::backdated_copy};

#[tag(gate)]
#[test]
fn a_backup_that_differs_from_the_cluster_is_never_used() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let other = History::begin(Minor::V3_6, &[], vec![history::put("other", 0)]);

    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    assert_eq!(put(&up, "own"), other.revision, "only the data differs");
    up.succeed(&["backup", "--to", path.to_str().unwrap()]);
    let (good, _) = manifests(&path).remove(0);
    let (url, old) = (path.to_str().unwrap(), backdated_copy(&good, 1));

    // This etcdutl ignores the requested snapshot and restores the other cluster's data.
    let mut binaries = EtcdBinaries::locate(&up.binary.path).unwrap();
    let script = format!(
        "#!/bin/sh\nshift 3\nexec {:?} snapshot restore {:?} \"$@\"\n",
        binaries.etcdutl,
        other.snapshot()
    );
    binaries.etcdutl = dir.path().join("etcdutl");
    fs::write(&binaries.etcdutl, script).unwrap();
    fs::set_permissions(&binaries.etcdutl, fs::Permissions::from_mode(0o755)).unwrap();
    let member = up.status().members.remove(0);
    let outcome = runtime().block_on(async {
        let endpoint =
            Endpoint { client_url: member.client_url, peer_url: member.peer_url, metrics_url: None };
        let (store, owner) = (&Store::open(url, &[]).unwrap(), Owner::named("demo"));
        let job = Job {
            store,
            owner,
            programs: Some(binaries),
            scratch: dir.path(),
            keep: Some("1h"),
            periods: Default::default(),
        };
        let member = &MemberClient::new(endpoint, Http::new(), None);
        job.run(
            quorate_backup::LiveCluster { member, others: &[], provenance: Default::default() },
            &|_, _, _| {},
        )
        .await
        .unwrap()
    });
    assert_contains_all(
        &outcome.proven().unwrap_err(),
        &["NOT VERIFIED", "does not match the cluster's data"],
    );
    assert_eq!(manifests(&path).len(), 3, "nothing was deleted");
    assert_contains_all(
        &restored(&up, url, "latest").1,
        &[&good.dir, "skipped the backup of", "because it failed verification"],
    );

    // A damaged manifest does not prevent listing or restoring the other backups.
    fs::write(good.manifest(), "{").unwrap();
    assert_contains_all(&up.succeed(&["backup", "list", "--from", url]), &["FAILED", &old.dir]);
    assert_contains_all(
        &assert_exit_code(&restore(&up, url, &[]), 3),
        &["manifest.json is damaged", "--nearest"],
    );
    assert_contains_all(
        &assert_exit_code(&restore(&up, url, &["--nearest"]), 3),
        &["will be REPLACED", &old.dir],
    );
}

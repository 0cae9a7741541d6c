//! A backup that fails its verification is said, deletes nothing, and is never restored. A slow member fails none.

use std::{fs, os::unix::fs::PermissionsExt, thread};

use quorate::{
    backup::{Job, Programs, layout::Owner, store::Store},
    etcd::{Call, Endpoint, MemberClient, http::Http},
    plan::version::Minor,
};
use rustix::process::Signal;

use super::{manifests, put, restore, restored, retention::aged};
use crate::{
    bad_input::{ends, says},
    common::{
        SECONDS,
        etcd::{Etcd, binary, http_status, wait_until},
        in_process::runtime,
        up::Up,
    },
};

#[test]
fn a_backup_with_other_data_than_the_cluster_counts_for_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let cluster_with = |key: &str| {
        let (up, store) = (Up::start(&binary(Minor::V3_6), 3), folder.path().join(key));
        up.wait_ready(3);
        put(&up, key);
        up.succeed(&["backup", "--to", store.to_str().unwrap()]);
        (up, manifests(&store).remove(0).0, store)
    };
    let (_, other, _) = cluster_with("other");
    let (up, good, path) = cluster_with("own");
    let (url, old) = (path.to_str().unwrap(), aged(&good, 1));

    // Whatever it is asked for, this one restores the data of the other cluster.
    let mut programs = Programs::beside(&up.binary.path).unwrap();
    let script = format!(
        "#!/bin/sh\nshift 3\nexec {:?} snapshot restore {:?} \"$@\"\n",
        programs.etcdutl,
        other.snapshot()
    );
    programs.etcdutl = folder.path().join("etcdutl");
    fs::write(&programs.etcdutl, script).unwrap();
    fs::set_permissions(&programs.etcdutl, fs::Permissions::from_mode(0o755)).unwrap();
    let member = up.status().members.remove(0);
    let outcome = runtime().block_on(async {
        let endpoint =
            Endpoint { client_url: member.client_url, peer_url: member.peer_url, metrics_url: None };
        let (store, owner) = (&Store::open(url, &[]).unwrap(), Owner::named("demo"));
        let job = Job { store, owner, programs: Some(programs), scratch: folder.path(), keep: Some("1h") };
        job.run(&MemberClient::new(endpoint, Http::new(), None), &|_, _, _| {}).await.unwrap()
    });
    says(&outcome.proven().unwrap_err(), &["NOT VERIFIED", "does not hold what the cluster held"]);
    assert_eq!(manifests(&path).len(), 3, "nothing was deleted");
    says(&restored(&up, url, "latest").1, &[&good.folder, "failed its verification and is passed over"]);

    // Nor does a damaged manifest keep anybody from the other backups.
    fs::write(good.manifest(), "{").unwrap();
    says(&up.succeed(&["backup", "list", "--from", url]), &["FAILED", &old.folder]);
    says(&ends(&restore(&up, url, &[]), 1), &["manifest.json is damaged"]);
    says(
        &ends(&restore(&up, url, &["--at", "2021-01-01T00:00:00Z"]), 3),
        &["will be replaced by", &old.folder],
    );
}

#[test]
fn a_member_that_stands_still_for_a_while_is_waited_for() {
    let (folder, binary) = (tempfile::tempdir().unwrap(), binary(Minor::V3_6));
    let mut etcd = Etcd::prepare(&binary, "a", folder.path());
    etcd.start("new", &[etcd.peer()], &[]);
    wait_until("it serves", SECONDS(30), || {
        http_status(&format!("{}/readyz", etcd.metrics_url)) == Some(200)
    });
    let store = &Store::open(folder.path().join("store").to_str().unwrap(), &[]).unwrap();
    let programs = Some(Programs::beside(&binary.path).unwrap());
    let job = Job { store, owner: Owner::named("demo"), programs, scratch: folder.path(), keep: None };
    let member = MemberClient::new(Endpoint::at(&etcd.client_url), Http::new(), None);
    etcd.freeze();
    let outcome = thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(Call::Members.deadline() + SECONDS(1));
            etcd.signal(Signal::CONT);
        });
        runtime().block_on(job.run(&member, &|_, _, _| {}))
    });
    assert!(outcome.unwrap().proven().unwrap().manifest.verified.is_some());
}

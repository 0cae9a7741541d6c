//! The deletion of a large prefix, which is one revision, stops neither the change log nor backups.

use etcd_client::{DeleteOptions, Txn, TxnOp};
use quorate_plan::version::Minor;
use quorate_test::{contents, etcd::binary, output::assert_contains_all, tag, up::Up};

use crate::{
    backups::{
        continuous::{policy, wait_recorded},
        manifests, put, restored, serve, with, with_client,
    },
    bad_input::wait_for,
};

#[tag(soak, alone)]
#[test]
fn backups_continue_after_deleting_a_million_keys() {
    let store = tempfile::tempdir().unwrap();
    let (mut up, url) = (Up::prepare(&binary(Minor::V3_6), 3), store.path().to_str().unwrap());
    serve(&mut up);
    with_client(&up, async |client| {
        for first in (0..1_000_000).step_by(125) {
            let puts = (first..first + 125).map(|number| TxnOp::put(format!("/big/{number:012}"), "", None));
            client.txn(Txn::new().and_then(Vec::from_iter(puts))).await.unwrap();
        }
    });
    with(&up, &policy(store.path()));
    wait_for(&up, "Recording", "True", &[]);
    // etcd may take longer than its request timeout. The keys are checked below.
    let _ = with_client(&up, async |client| {
        client.delete("/big/", Some(DeleteOptions::new().with_prefix())).await
    });
    wait_recorded(store.path(), manifests(store.path())[0].1.revision + 1);
    up.wait_ready(3);
    wait_recorded(store.path(), put(&up, "/after"));
    let left = with_client(&up, contents::all);
    assert_eq!(left.len(), 1);
    assert_contains_all(&up.succeed(&["backup"]), &["verified  yes"]);
    assert_eq!(up.interrupt(), Some(0));
    // Without the later backups, the restore replays the deletion.
    manifests(store.path())
        .iter()
        .skip(1)
        .for_each(|(later, _)| std::fs::remove_dir_all(&later.dir).unwrap());
    assert_eq!(restored(&up, url, "latest").0, left);
}

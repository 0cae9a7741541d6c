//! A local cluster with encrypted backups, whose digests are masked with the key in `backups.key`. Its user
//! `twice` was deleted and created again, which gave it another password.

use std::fs;

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    SECONDS, contents,
    etcd::{binary, wait_until},
    in_process::runtime,
    tag,
    up::Up,
};

use crate::{
    LAST,
    backups::{all_keys, manifests, restored_into, written},
    cluster_dir::unpack_dir,
    fixture, lock_fixture_ports, unpack,
};

/// The members in the fixture use ports from 29300.
const PORT_LOCK: u16 = 29_399;

#[tag(gate)]
#[test]
fn a_cluster_continues_its_encrypted_change_log_and_keeps_its_passwords() {
    let _turn = lock_fixture_ports(PORT_LOCK);
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let store = unpack_dir(&format!("{LAST}/encrypted.tar.gz"), &up);
    unpack(&format!("{LAST}/encrypted-store.tar.gz"), &store);
    fs::remove_file(up.dir().join("status.yaml")).unwrap();
    let backups = manifests(&store);

    // Without its files, the user gets a password that is derived again.
    let password_file = up.dir().join("users/twice/password");
    let password = fs::read_to_string(&password_file).unwrap();
    fs::remove_dir_all(up.dir().join("users")).unwrap();

    up.run();
    up.wait("the cluster is backed up", SECONDS(180), is_backed_up);
    assert_eq!(all_keys(&up), written(LAST, "encrypted"));
    wait_until("the user has its files again", || password_file.exists());
    assert_eq!(fs::read_to_string(&password_file).unwrap(), password);

    runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        client.put("written", "later", None).await.unwrap();
    });
    let expected = all_keys(&up);
    up.succeed(&["down"]);

    // With another mask, the cluster would have begun another timeline, which needs a new backup.
    for new in manifests(&store).difference(&backups) {
        fs::remove_file(new).unwrap();
    }
    let identity = fixture("age-identity.txt");
    let copy = Up::prepare(&binary(Minor::V3_6), 3);
    // With TLS, the directory's client certificate may read the keys.
    copy.apply("auth: {mode: Enabled}", "");
    assert_eq!(restored_into(copy, &store, &["--identity", identity.to_str().unwrap()]), expected);
}

fn is_backed_up(status: &ClusterStatus) -> bool {
    ["Ready", "BackedUp", "Recording"].iter().all(|name| status.is(name))
}

//! Further cases of [`crate::backup::restore`].

use quorate_plan::version::Minor;
use quorate_test::{
    contents,
    etcd::{binary, wait_until},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use crate::backup::{put, restore, with, with_client};

#[tag(gate)]
#[test]
fn the_change_log_continues_after_a_restore_of_a_running_cluster() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    with(&up, &format!("backup: {{store: {{url: '{url}'}}, schedule: 0 0 29 2 *, continuous: true}}"));
    up.run();
    up.wait_ready(3);
    for round in 0..2 {
        let key = format!("written-{round}");
        let revision = put(&up, &key);
        let id = up.status().cluster_id.unwrap();
        wait_until("the write can be restored", || {
            let output = restore(&up, &format!("{url}/_/demo/{id}"), &["--at", &revision.to_string()]);
            let prompt = String::from_utf8_lossy(&output.stderr).into_owned();
            output.status.code() == Some(3) && prompt.contains("will be REPLACED")
        });
        let before = with_client(&up, contents::all);
        put(&up, "mistake");
        assert_contains_all(
            &assert_exit_code(&restore(&up, &url, &["--yes", "--timeout", "0s"]), 5),
            &["data was not changed"],
        );
        assert_eq!(up.status().cluster_id, Some(id));
        succeeds(&restore(&up, &url, &["--yes", "--at", &revision.to_string(), "--timeout", "5m"]));
        up.wait_ready(3);
        assert_eq!(with_client(&up, contents::all), before, "round {round}");
    }
}

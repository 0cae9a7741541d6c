//! Restore and recovery with a spec that does not work.

use std::{fs, os::unix::fs::symlink};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS, contents,
    etcd::binary,
    hosts::assert_refused,
    output::{assert_contains_all, succeeds},
    tag,
    up::Up,
};

use super::recover::recover;
use crate::{
    backups::{put, restore, serve, with_client},
    bad_input::{member_processes, wait_for},
    updates::rolling::fake_etcd,
};

#[tag(soak)]
#[test]
fn an_untried_edit_that_fails_gives_way_to_the_known_good_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().to_str().unwrap();
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    put(&up, "kept");
    up.succeed(&["backup", "--to", store]);
    let before = with_client(&up, contents::all);

    let unknown_flag = format!("version: {}, etcd: {{extraArgs: {{no-such-flag: x}}}}", up.binary.version);
    for (edit, error) in [(&*unknown_flag, "no-such-flag"), ("version: 3.6.99", "no etcd binary found")] {
        for is_recovery in [false, true] {
            let followers = up.followers();
            assert_eq!(up.interrupt(), Some(0));
            up.write_manifest(&format!("{{size: 3, {edit}}}"));

            let output = if is_recovery {
                followers.iter().for_each(|name| up.delete_data(name));
                recover(&up, &["--yes"])
            } else {
                assert_contains_all(&succeeds(&restore(&up, store, &["--dry-run"])), &[error]);
                restore(&up, store, &["--yes"])
            };
            assert_contains_all(&succeeds(&output), &["known-good configuration"]);

            up.run();
            up.wait("all members serve", SECONDS(120), |status| status.ready_members == 3);
            wait_for(&up, "SpecApplied", "False", &[error]);
            assert_eq!(with_client(&up, contents::all), before);
        }
    }

    let processes = member_processes(&up);
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait_ready(3);
    assert_eq!(member_processes(&up), processes);
}

#[tag(soak)]
#[test]
fn a_restore_changes_nothing_if_no_configuration_passes() {
    let dir = tempfile::tempdir().unwrap();
    let real = binary(Minor::V3_6);
    let fault = dir.path().join("fault");
    let script = format!(
        "if cat {} >&2 2>/dev/null; then exit 1; fi\nexec {} \"$@\"",
        fault.display(),
        real.path.display()
    );
    symlink(real.path.with_file_name("etcdutl"), dir.path().join("etcdutl")).unwrap();

    let mut up = Up::prepare(&fake_etcd(&dir, &real.version.to_string(), &script), 3);
    serve(&mut up);
    let store = dir.path().join("store").display().to_string();
    up.succeed(&["backup", "--to", &store]);
    let processes = member_processes(&up);

    fs::write(fault, "injected fault").unwrap();
    for flag in ["--dry-run", "--yes"] {
        assert_refused(&restore(&up, &store, &[flag]), 3, "injected fault");
    }
    assert_eq!(member_processes(&up), processes);
}

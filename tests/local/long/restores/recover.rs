//! The cases of [`crate::backup::recover`] that run in the suite `restores`.

use quorate_plan::version::Minor;
use quorate_test::{contents, etcd::binary, output::succeeds, up::Up};
use rustix::process::Signal;

use crate::backup::{put, recover::recover, with, with_client};

#[test]
fn writes_that_are_only_in_the_survivors_wal_are_recovered() {
    for minor in [Minor::V3_5, Minor::V3_6, Minor::V3_7] {
        let mut up = Up::prepare(&binary(minor), 3);
        // Make the database lag behind the write-ahead log by a minute instead of 100 ms.
        with(&up, "etcd: {extraArgs: {backend-batch-interval: 60s}}");
        up.run();
        up.wait_ready(3);
        up.kill();
        (0..20).for_each(|number| _ = put(&up, &format!("key-{number:02}")));
        let before = with_client(&up, contents::all);
        // The next entry records in the log that the earlier entries are committed.
        put(&up, "last");
        up.names().iter().for_each(|name| up.signal_member(name, Signal::KILL));
        up.followers().iter().for_each(|name| up.delete_data(name));
        succeeds(&recover(&up, &["--yes"]));
        up.run();
        up.wait_ready(3);
        assert!(with_client(&up, contents::all).starts_with(&before), "{minor}");
    }
}

//! Further cases of [`crate::backup::recover`].

use std::{fs, process::Command};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS, contents,
    corruption::corrupt_log,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};
use rustix::process::Signal;

use crate::backup::{put, recover::recover, restore, serve, with, with_client};

#[tag(gate)]
#[test]
fn the_newest_database_is_recovered_if_no_wal_is_usable() {
    for minor in Minor::ALL {
        let mut up = Up::start(&binary(minor), 3);
        up.wait_ready(3);
        let names = up.names();
        let dirs: Vec<_> = names.iter().map(|name| up.member_dir(name).join("data")).collect();
        put(&up, "in-a-damaged-record");
        assert_eq!(up.interrupt(), Some(0));
        let older = fs::read(dirs[0].join("member/snap/db")).unwrap();

        serve(&mut up);
        let revision = put(&up, "last");
        let before = with_client(&up, contents::all);
        assert_eq!(up.interrupt(), Some(0));
        fs::write(dirs[0].join("member/snap/db"), older).unwrap();
        dirs[..2].iter().for_each(|dir| corrupt_log(dir, "in-a-damaged-record"));
        fs::remove_dir_all(dirs[2].join("member/wal")).unwrap();

        let loss = format!("any write after revision {revision}");
        let prompt = assert_exit_code(&recover(&up, &[]), 3);
        assert_contains_all(&prompt, &["its write-ahead log is corrupt", &loss]);
        assert!(names.iter().all(|name| prompt.contains(&format!("{name} (revision "))), "{prompt}");

        let copy = restore(&Up::prepare(&up.binary, 3), dirs[2].to_str().unwrap(), &[]);
        assert_contains_all(&succeeds(&copy), &[&loss]);

        succeeds(&recover(&up, &["--yes"]));
        serve(&mut up);
        assert_eq!(with_client(&up, contents::all), before, "{minor}");
    }
}

#[tag(gate)]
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

#[tag(gate)]
#[test]
fn a_pending_scale_out_does_not_make_a_quorum_look_lost() {
    let mut up = Up::start(&binary(Minor::V3_6), 5);
    up.wait_ready(5);
    up.write_manifest("{size: 3}");
    up.wait_ready(3);

    let generation = up.status().observed_generation;
    up.write_manifest("{size: 5, paused: true}");
    up.wait("the edit is observed", SECONDS(60), |status| status.observed_generation > generation);
    let lost = up.follower();
    assert_eq!(up.interrupt(), Some(0));
    up.delete_data(&lost);

    let refusal = assert_exit_code(&recover(&up, &["--yes"]), 3);
    assert_contains_all(&refusal, &["2 of 3 members still have their data"]);
}

#[tag(gate)]
#[test]
fn of_two_survivors_with_the_same_revision_the_one_with_a_later_user_is_chosen() {
    let mut up = Up::start(&binary(Minor::V3_6), 5);
    up.wait_ready(5);
    let names = up.names();
    put(&up, "key");
    assert_eq!(up.interrupt(), Some(0));

    let data = |up: &Up, name: &str| up.member_dir(name).join("data");
    let aside = |up: &Up, name: &str| up.member_dir(name).join("aside");
    for name in &names[..2] {
        succeeds(
            &Command::new("cp")
                .arg("-a")
                .args([data(&up, name), aside(&up, name)])
                .output()
                .unwrap(),
        );
    }

    up.run();
    up.wait_ready(5);
    with_client(&up, async |client| client.user_add("late", "password", None).await.unwrap());
    assert_eq!(up.interrupt(), Some(0));
    names[2..].iter().for_each(|name| up.delete_data(name));

    let swap = |name: &str| {
        let temporary = up.member_dir(name).join("temporary");
        fs::rename(data(&up, name), &temporary).unwrap();
        fs::rename(aside(&up, name), data(&up, name)).unwrap();
        fs::rename(temporary, aside(&up, name)).unwrap();
    };
    for (stale, current) in [(&names[0], &names[1]), (&names[1], &names[0])] {
        swap(stale);
        let prompt = assert_exit_code(&recover(&up, &[]), 3);
        assert_contains_all(
            &prompt,
            &[
                &format!("{stale} (revision 2)"),
                &format!("{current} (revision 2)"),
                &format!("data of member {current}"),
            ],
        );
        swap(stale);
    }
}

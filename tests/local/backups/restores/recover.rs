//! `quorate recover`: a cluster that has permanently lost quorum continues with a surviving member's data.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
    time::{Duration, Instant},
};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS, contents,
    corruption::corrupt_log,
    etcd::{binary, wait_until},
    in_process::{member_dirs, runtime},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::{Up, processes_below},
};
use rustix::process::Signal;

use crate::backups::{fill, put, restore, serve, with, with_client};

pub fn recover(up: &Up, more: &[&str]) -> Output {
    let (etcd, port) = (up.binary.path.to_str().unwrap(), up.port.to_string());
    up.command(&[&["recover", "--etcd", etcd, "--port", &port], more].concat())
}

/// Kills `quorate recover` as soon as etcd is running on the copy of the survivor's data.
fn killed(up: &Up, survivor: &str) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["recover", "--yes", "--dir"])
        .arg(up.dir())
        .arg("--etcd")
        .arg(&up.binary.path)
        .spawn()
        .unwrap();
    let log = up.dir().join(".verify").join(survivor).join("salvaged/alone/etcd.log");
    let start = Instant::now();
    while !log.exists() {
        assert!(start.elapsed() < Duration::from_secs(60), "no etcd runs on the copy");
        assert!(child.try_wait().unwrap().is_none(), "`quorate recover` exited too early");
    }
    child.kill().unwrap();
    child.wait().unwrap();
}

#[tag(gate)]
#[test]
fn a_cluster_is_recovered_from_its_last_member() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let before = runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        fill(&mut client).await;
        contents::all(&mut client).await
    });
    assert_contains_all(
        &assert_exit_code(&recover(&up, &["--yes"]), 1),
        &["another `quorate up` is already running in"],
    );
    up.kill();
    assert_contains_all(
        &assert_exit_code(&recover(&up, &["--yes"]), 3),
        &["cluster demo: it still has a quorum", "`quorate backup`"],
    );
    // Remove the stale status of the killed `up`.
    fs::remove_file(up.dir().join("status.yaml")).unwrap();
    up.run();
    up.wait_ready(3);
    let names = up.names();
    assert_eq!(up.interrupt(), Some(0));
    assert_contains_all(
        &assert_exit_code(&recover(&up, &["--yes"]), 3),
        &["3 of 3 members still have their data", "start them with `quorate up`"],
    );

    up.delete_data(&names[0]);
    fs::remove_dir_all(up.member_dir(&names[1])).unwrap();
    let old = member_dirs(&up.dir());
    let output = assert_exit_code(&recover(&up, &[]), 3);
    assert_contains_all(
        &output,
        &[&names[0], "1 unknown (member directory missing)", &format!("{} (revision ", names[2]), "--yes"],
    );
    assert_contains_all(
        &assert_exit_code(&recover(&up, &["--yes", "--member", &names[0]]), 4),
        &[&names[0], "no member with that name has usable data"],
    );
    assert_contains_all(
        &assert_exit_code(&recover(&up, &["--yes", "--timeout", "0s"]), 5),
        &["data was not changed"],
    );
    killed(&up, &names[2]);
    assert_eq!(member_dirs(&up.dir()), old, "no data was changed");
    let output = succeeds(&recover(&up, &["--yes"]));
    assert_contains_all(&output, &[&format!("the data of member {}", names[2]), "old data  moved to"]);
    assert_eq!(processes_below(&up.dir()), [0; 0], "no etcd process is left");
    up.run();
    up.wait_ready(3);
    assert!(with_client(&up, contents::all) == before);
    let urls = Vec::from_iter(up.status().members.into_iter().map(|member| member.client_url));
    wait_until("`up` has printed the endpoints of all members", || up.log().contains(&urls.join(",")));

    // A new cluster can be restored from that data directory, as from the data directory of any etcd.
    let retained = fs::read_dir(up.dir().join("replaced")).unwrap().next().unwrap().unwrap().path();
    let data = retained.join("members").join(&names[2]).join("data");
    let mut new = Up::prepare(&up.binary, 3);
    succeeds(&restore(&new, data.to_str().unwrap(), &[]));
    new.run();
    new.wait_ready(3);
    assert!(with_client(&new, contents::all) == before);

    let survivor = up.names().remove(0);
    for mode in ["--dry-run", "--yes"] {
        let output = restore(&new, up.member_dir(&survivor).join("data").to_str().unwrap(), &[mode]);
        assert_contains_all(
            &assert_exit_code(&output, 1),
            &["etcd is still running on", &survivor, "stop it first"],
        );
    }
    assert!(Path::new(&new.dir()).join("members").exists());
}

#[tag(soak)]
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

#[tag(soak)]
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

#[tag(soak)]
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

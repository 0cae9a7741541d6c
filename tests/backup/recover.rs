//! A cluster whose majority is gone for good goes on with what is left.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
    time::{Duration, Instant},
};

use quorate::plan::version::Minor;
use rustix::process::Signal;

use super::{ask, fill, put, restore, succeeds, with};
use crate::{
    bad_input::{ends, says},
    common::{
        etcd::binary,
        in_process::{folders, runtime},
        up::{Up, processes_below},
    },
    formats::keys,
};

fn recover(up: &Up, more: &[&str]) -> Output {
    let (etcd, port) = (up.binary.path.to_str().unwrap(), up.port.to_string());
    up.command(&[&["recover", "--etcd", etcd, "--port", &port], more].concat())
}

/// Kills `quorate recover` as soon as an etcd runs on its copy.
fn killed(up: &Up, survivor: &str) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["recover", "--yes", "--dir"])
        .arg(up.dir())
        .arg("--etcd")
        .arg(&up.binary.path)
        .spawn()
        .unwrap();
    let log = up.dir().join(".verify").join(survivor).join("salvaged/alone/etcd.log");
    let began = Instant::now();
    while !log.exists() {
        assert!(began.elapsed() < Duration::from_secs(60), "no etcd runs on the copy");
        assert!(child.try_wait().unwrap().is_none(), "it ended before");
    }
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn a_cluster_goes_on_with_what_its_last_member_has() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let before = runtime().block_on(async {
        let mut client = keys::client(&up.dir()).await;
        fill(&mut client).await;
        keys::all(&mut client).await
    });
    says(&ends(&recover(&up, &["--yes"]), 1), &["another `quorate up` runs on"]);
    up.kill();
    says(&ends(&recover(&up, &["--yes"]), 3), &["cluster demo serves", "`quorate backup`"]);
    // What it says is of the `up` that was killed.
    fs::remove_file(up.dir().join("status.yaml")).unwrap();
    up.run();
    up.wait_ready(3);
    let names = up.names();
    assert_eq!(up.interrupt(), Some(0));
    says(
        &ends(&recover(&up, &["--yes"]), 3),
        &["3 of 3 members have their data", "`quorate up` starts them"],
    );

    up.delete_data(&names[0]);
    fs::remove_dir_all(up.member_dir(&names[1])).unwrap();
    let old = folders(&up.dir());
    let said = ends(&recover(&up, &[]), 3);
    says(&said, &[&names[0], "1 whose folders are gone", &format!("{} (revision ", names[2]), "--yes"]);
    says(&ends(&recover(&up, &["--yes", "--member", &names[0]]), 4), &[&names[0], "no member with data"]);
    killed(&up, &names[2]);
    assert_eq!(folders(&up.dir()), old, "nothing was touched");
    let said = succeeds(&recover(&up, &["--yes"]));
    says(&said, &[&format!("what {} had", names[2]), "the former data is in"]);
    assert_eq!(processes_below(&up.dir()), [0; 0], "nobody is left");
    up.run();
    up.wait_ready(3);
    assert!(ask(&up, keys::all) == before);

    // The same folder, as that of any etcd, is what another cluster begins with.
    let kept = fs::read_dir(up.dir().join("replaced")).unwrap().next().unwrap().unwrap().path();
    let data = kept.join("members").join(&names[2]).join("data");
    let mut new = Up::prepare(&up.binary, 3);
    succeeds(&restore(&new, data.to_str().unwrap(), &[]));
    new.run();
    new.wait_ready(3);
    assert!(ask(&new, keys::all) == before);

    let survivor = up.names().remove(0);
    let said = ends(&restore(&new, up.member_dir(&survivor).join("data").to_str().unwrap(), &["--yes"]), 1);
    says(&said, &["another `quorate up` runs on"]);
    assert_eq!(new.interrupt(), Some(0));
    let said = ends(&restore(&new, up.member_dir(&survivor).join("data").to_str().unwrap(), &["--yes"]), 1);
    says(&said, &["an etcd still runs on", &survivor, "end it first"]);
    assert!(Path::new(&new.dir()).join("members").exists());
}

#[test]
fn writes_that_only_the_log_of_the_survivor_has_come_back() {
    for minor in [Minor::V3_5, Minor::V3_6, Minor::V3_7] {
        let mut up = Up::prepare(&binary(minor), 3);
        // The database lags by a minute instead of a tenth of a second.
        with(&up, "etcd: {extraArgs: {backend-batch-interval: 60s}}");
        up.run();
        up.wait_ready(3);
        up.kill();
        (0..20).for_each(|number| _ = put(&up, &format!("key-{number:02}")));
        let before = ask(&up, keys::all);
        // With the next entry, the log says that those before it are committed.
        put(&up, "last");
        up.names().iter().for_each(|name| up.signal_member(name, Signal::KILL));
        up.followers().iter().for_each(|name| up.delete_data(name));
        succeeds(&recover(&up, &["--yes"]));
        up.run();
        up.wait_ready(3);
        assert!(ask(&up, keys::all).starts_with(&before), "{minor}");
    }
}

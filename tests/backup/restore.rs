//! A restore in the place of a cluster's data: the old data or the new, whole, whatever happens.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use quorate::plan::version::Minor;

use super::{ask, fill, manifests, restore, succeeds};
use crate::{
    bad_input::{ends, says},
    common::{
        etcd::binary,
        in_process::{folders, runtime},
        up::{Up, processes_below},
    },
    formats::keys,
};

/// Runs a program of etcd that must succeed.
fn etcdctl(up: &Up, arguments: &[&str]) {
    let tls = |name: &str| up.dir().join("tls").join(name);
    let mut command = Command::new(up.binary.path.with_file_name("etcdctl"));
    command.args(arguments).env("ETCDCTL_ENDPOINTS", &up.status().members[0].client_url);
    if tls("ca.crt").exists() {
        command.env("ETCDCTL_CACERT", tls("ca.crt"));
        command.env("ETCDCTL_CERT", tls("client.crt")).env("ETCDCTL_KEY", tls("client.key"));
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
}

#[test]
fn the_data_of_a_cluster_under_tls_with_authentication_is_replaced() {
    let mut up = Up::prepare(&binary(Minor::V3_7), 3);
    up.write_spec(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    ask(&up, fill);
    etcdctl(&up, &["auth", "enable"]);
    let before = ask(&up, keys::all);
    let store = tempfile::tempdir().unwrap();
    let url = store.path().display().to_string();
    up.succeed(&["backup", "--to", &url]);
    assert_eq!(manifests(store.path())[0].1.authentication, Some(true));
    etcdctl(&up, &["del", "", "--prefix"]);

    let said = ends(&restore(&up, &url, &["--yes"]), 1);
    says(&said, &["another `quorate up` runs on", "quorate down"]);
    let (members, id) = (folders(&up.dir()), up.status().cluster_id);
    assert_eq!(up.interrupt(), Some(0));
    says(&ends(&restore(&up, &url, &[]), 3), &["the data of cluster demo", "set aside", "--yes"]);
    assert_eq!(folders(&up.dir()), members, "nothing was touched");
    let said = succeeds(&restore(&up, &url, &["--yes"]));
    says(&said, &["authentication is on", "the former data is in"]);
    up.run();
    up.wait_ready(3);
    assert_eq!(ask(&up, keys::all), before);
    assert_ne!(up.status().cluster_id, id);
    let kept: Vec<_> = fs::read_dir(up.dir().join("replaced")).unwrap().collect();
    assert_eq!(folders(&kept[0].as_ref().unwrap().path()), members, "the former data is kept");
    assert!(folders(&up.dir()).iter().all(|name| !members.contains(name)), "no name comes back");

    // Revisions go on beyond those of the first restore, too.
    let first = revision(&up);
    assert_eq!(up.interrupt(), Some(0));
    succeeds(&restore(&up, &url, &["--yes", "--at", "latest"]));
    up.run();
    up.wait_ready(3);
    assert!(revision(&up) > first + 900_000_000, "{first}");
}

fn revision(up: &Up) -> i64 {
    runtime().block_on(async {
        let mut client = keys::client(&up.dir()).await;
        client.get("nothing", None).await.unwrap().header().unwrap().revision()
    })
}

/// A file below the folder of members that are being made.
fn made(up: &Up, file: &str) -> Option<PathBuf> {
    let members = fs::read_dir(up.dir().join(".restore/members")).ok()?;
    members.flatten().map(|member| member.path().join(file)).find(|path| path.exists())
}

/// Everything that says whose the data is, and whose it was.
fn state(up: &Up) -> (Vec<String>, String) {
    (folders(&up.dir()), fs::read_to_string(up.dir().join("record.yaml")).unwrap())
}

#[test]
fn a_bad_file_or_a_crash_leaves_the_old_data_whole() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    ask(&up, fill);
    let elsewhere = tempfile::tempdir().unwrap();
    let place = |name: &str| elsewhere.path().join(name);
    let good = place("good.db");
    etcdctl(&up, &["snapshot", "save", good.to_str().unwrap()]);
    etcdctl(&up, &["put", "later", "than the snapshot"]);
    let before = ask(&up, keys::all);
    assert_eq!(up.interrupt(), Some(0));
    let old = state(&up);

    let bytes = fs::read(&good).unwrap();
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    for (name, content) in [
        ("cut.db", &bytes[..bytes.len() / 2]),
        ("flipped.db", &flipped),
        ("copy.db", &bytes[..bytes.len() - 32]),
    ] {
        fs::write(place(name), content).unwrap();
        let said = ends(&restore(&up, place(name).to_str().unwrap(), &["--yes"]), 1);
        says(&said, &[name, "no whole file", "nothing was touched"]);
    }
    says(&ends(&restore(&up, place("none.db").to_str().unwrap(), &["--yes"]), 4), &["none.db", "no backup"]);
    assert_eq!(state(&up), old);

    // It is being prepared; the data is unpacked; an etcd runs on it alone.
    for point in ["member.yaml", "data/member/snap/db", "alone/etcd.log"] {
        killed_at(&up, &good, point);
        assert_eq!(state(&up), old, "killed at {point}");
    }
    up.run();
    up.wait_ready(3);
    assert_eq!(ask(&up, keys::all), before);
    up.kill();

    // `up` was killed: its members run on until there is something to take their place.
    succeeds(&restore(&up, good.to_str().unwrap(), &["--yes"]));
    assert_eq!(up.processes(), [0; 0], "nobody is left");
    assert_eq!(processes_below(&up.dir().join(".restore")), [0; 0]);
    up.run();
    up.wait_ready(3);
    let after = ask(&up, keys::all);
    assert_eq!(after.len() + 1, before.len(), "all but what came later");
}

/// Kills a restore as soon as it has made a file.
fn killed_at(up: &Up, from: &Path, point: &str) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["restore", "--yes", "--port", &up.port.to_string(), "--dir"])
        .arg(up.dir())
        .arg("--from")
        .arg(from)
        .arg("--etcd")
        .arg(&up.binary.path)
        .spawn()
        .unwrap();
    let began = Instant::now();
    while made(up, point).is_none() {
        assert!(began.elapsed() < Duration::from_secs(60), "{point} was not made");
        assert!(child.try_wait().unwrap().is_none(), "it ended before {point} was there");
    }
    child.kill().unwrap();
    child.wait().unwrap();
}

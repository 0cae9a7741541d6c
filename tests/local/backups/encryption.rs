//! Compressed and encrypted backups, checked with the real age, zstd and etcdutl.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use jiff::Timestamp;
use quorate_backup::{EtcdBinaries, Identities, Origin, PastState, Source, format::layout::RecoveryTarget};
use quorate_plan::{Side, version::Minor};
use quorate_standalone::supervisor::{
    cluster_dir::ClusterDir,
    tls::{ensure_password, read_authorities},
};
use quorate_test::{
    SECONDS,
    age::{Key, SECRET},
    contents,
    etcd::{binary, wait_until},
    in_process::runtime,
    load::{connect_with, endpoints},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag, tree,
    up::{self, Up},
};
use serde_json::Value;

use super::{
    continuous::{log, wait_recorded},
    manifests, restore,
    retention::backdated_copy,
    with_client,
};
use crate::bad_input::wait_for;

/// Returns the files below `dir` that contain `text`.
fn containing(dir: &Path, text: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let found = entries.flat_map(|path| {
        if path.is_dir() {
            containing(&path, text)
        } else {
            let bytes = fs::read(&path).unwrap_or_default();
            Vec::from_iter(String::from_utf8_lossy(&bytes).contains(text).then_some(path))
        }
    });
    found.collect()
}

/// Returns the spec field for continuous backup to a directory, with more fields.
fn policy(store: &Path, more: &str) -> String {
    format!(
        "backup: {{store: {{url: '{}'}}, schedule: 0 0 29 2 *, continuous: true, {more}}}",
        store.display()
    )
}

fn write(up: &Up, key: &str, value: &str) -> i64 {
    with_client(up, async |client| client.put(key, value, None).await.unwrap().header().unwrap().revision())
}

quorate_test::test_versions!(
    clients_still_connect_after_a_total_loss:
    #[tag(soak, go_tools)] V3_5, #[tag(gate, go_tools)] V3_6, #[tag(soak, go_tools)] V3_7
);
fn clients_still_connect_after_a_total_loss(minor: Minor) {
    let dir = tempfile::tempdir().unwrap();
    let (key, store) = (Key::generate(&dir.path().join("key"), &["-pq"]), dir.path().join("store"));
    let (url, mut up) = (store.to_str().unwrap(), Up::prepare(&binary(minor), 3));
    let encryption = format!("encryption: {{recipients: [{}], includeCredentials: true}}", key.recipient);
    // The same manifest is right on the first day and after the loss.
    let spec = format!(
        "{{size: 3, version: {}, auth: {{mode: Enabled}}, {}, \
         bootstrap: {{from: {{store: {{url: '{url}'}}, optional: true, identity: {{files: ['{}']}}}}}}}}",
        up.binary.version,
        policy(&store, &encryption),
        key.file
    );
    fs::create_dir(&store).unwrap();
    up.write_spec(&spec);
    let password = ensure_password(&ClusterDir::new(up.dir())).unwrap();
    up.run();
    up.wait_ready(3);
    wait_for(&up, "AuthReady", "True", &[]);
    wait_for(&up, "Recording", "True", &[]);
    assert_contains_all(&up.succeed(&["backup"]), &["verified  yes"]);
    let revision = write(&up, "key", SECRET);
    write(&up, "key", "last");
    up.interrupt();
    for text in [SECRET, password.reveal(), "PRIVATE KEY"] {
        assert_eq!(containing(&store, text), [] as [PathBuf; 0]);
    }

    let mut new = Up::prepare(&up.binary, 3);
    new.write_spec(&spec);
    new.run();
    new.wait_ready(3);
    let value = runtime().block_on(async {
        let mut client = connect_with(&endpoints(&new.dir())[0], &up.dir().join("tls")).await.unwrap();
        client.get("key", None).await.unwrap().kvs()[0].value().to_vec()
    });
    assert_eq!(value, b"last", "with the certificate and the CA of the lost cluster");
    assert_eq!(ensure_password(&ClusterDir::new(new.dir())).unwrap(), password);
    assert_contains_all(&new.log(), &["taken from the backup: peer CA, client CA, admin password"]);
    let state = ["record.yaml", "status.yaml"].map(|name| fs::read_to_string(new.dir().join(name)).unwrap());
    assert!(!(state.concat() + &new.log()).contains(&key.private()));
    let timeline = up.status().cluster_id.unwrap();
    drop(new);

    a_drill_gets_no_credentials(&up, url, &["--timeline", &timeline, "--identity", &key.file]);

    let flags = ["--from", url, "--of", "demo", "--timeline", &timeline, "--identity", &key.file];
    let secrets = succeeds(&up::command(&[&["backup", "credentials"], &flags[..]].concat(), None));
    let secrets: Vec<Value> = secrets
        .split("\n---\n")
        .map(|text| quorate_util::yaml::from_str(text).unwrap())
        .collect();
    let names: Vec<_> = secrets.iter().map(|secret| &secret["metadata"]["name"]).collect();
    assert_eq!(names, ["demo-peer-ca", "demo-client-ca", "demo-login"]);
    assert_eq!(secrets[2]["stringData"]["password"], password.reveal());
    let list = succeeds(&up::command(&[&["backup", "credentials", "-o", "json"], &flags[..]].concat(), None));
    assert_eq!(serde_json::from_str::<Value>(&list).unwrap()["items"], Value::from(secrets));

    runtime().block_on(async {
        let at = Some(RecoveryTarget::Revision(revision));
        let source =
            Source { own_cluster: "demo".into(), url: url.into(), cluster: None, at, highest_revision: None };
        let selection =
            quorate_backup::timeline::Selection { timeline: timeline.parse().ok(), ..Default::default() };
        let origin = Origin::select(&source, &selection, &[]).await.unwrap().unwrap();
        let origin = origin.unlock(Identities::load([&key.file]).unwrap()).await.unwrap();
        let binaries = EtcdBinaries::locate(&up.binary.path).unwrap();
        let past = PastState::open(&origin, &binaries, dir.path(), &|_, _, _| {}).await.unwrap();
        assert_eq!(past.revision(), revision);
        assert_eq!(past.client().current_hash_kv().await.unwrap().0, revision, "only root may ask for this");
        past.stop().await.unwrap();
    });
}

/// Restores the backups of `production` under the same name into another directory.
fn a_drill_gets_no_credentials(production: &Up, url: &str, flags: &[&str]) {
    let drill = Up::prepare(&production.binary, 3);
    drill.apply("tls: {}", "");
    let note = |more: &[&str]| {
        let output = succeeds(&restore(&drill, url, &[flags, more].concat()));
        output.split_whitespace().collect::<Vec<_>>().join(" ")
    };

    assert_contains_all(
        &note(&["--dry-run"]),
        &["keep their credentials; the cluster is the original's successor"],
    );
    for more in [&["--drill", "--dry-run"][..], &["--drill"]] {
        assert_contains_all(&note(more), &["must read new credentials; the cluster is a drill"]);
    }

    for side in Side::ALL {
        let cas = |up: &Up| read_authorities(&ClusterDir::new(up.dir()), side).unwrap().observed().trusted();
        assert!(!cas(&drill).is_empty() && cas(&drill).is_disjoint(&cas(production)), "{side}");
    }
    assert!(!drill.dir().join("login/password").exists());
}

/// Does something that restarts the recorder, and waits until the new recorder has caught up.
fn restarting_recorder(up: &mut Up, change: impl FnOnce(&mut Up)) {
    let starts = |up: &Up| up.log().matches("the change log is up to date").count();
    let before = starts(up);
    change(up);
    wait_until("the recorder has started", || starts(up) > before);
}

fn configure(up: &mut Up, policy: &str) {
    restarting_recorder(up, |up| {
        up.write_manifest(&format!("{{size: 3, version: {}, {policy}}}", up.binary.version))
    });
}

/// Restores a new cluster, and returns its keys.
fn restored(up: &Up, from: &str, flags: &[&str]) -> Vec<contents::Key> {
    let mut new = Up::prepare(&up.binary, 3);
    succeeds(&restore(&new, from, flags));
    new.run();
    new.wait("a member is serving", SECONDS(90), |status| status.ready_members > 0);
    with_client(&new, contents::all)
}

#[tag(soak, go_tools)]
#[test]
fn encryption_is_turned_on_and_off_for_a_running_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, stranger] = ["a", "b", "c"].map(|name| Key::generate(&dir.path().join(name), &[]));
    let (store, other) = (dir.path().join("store"), dir.path().join("other"));
    let (url, mut up) = (store.to_str().unwrap(), Up::start(&binary(Minor::V3_6), 3));
    up.wait_ready(3);
    configure(&mut up, &policy(&store, ""));
    let plain = write(&up, "public", "readable");
    configure(&mut up, &policy(&store, "compression: none"));
    wait_recorded(&store, plain);
    let while_plain = with_client(&up, contents::all);

    // A log of encrypted segments continues a plain backup, also after a restart.
    let recipients = format!("encryption: {{recipients: [{}, {}]}}", first.recipient, second.recipient);
    configure(&mut up, &policy(&store, &recipients));
    let hidden = write(&up, SECRET, SECRET);
    let (early, at_first) = (with_client(&up, contents::all), {
        std::thread::sleep(SECONDS(1));
        Timestamp::now().to_string()
    });
    write(&up, SECRET, "changed");
    restarting_recorder(&mut up, |up| {
        up.interrupt();
        up.run();
    });
    up.wait_ready(3);
    assert_eq!(manifests(&store).len(), 1, "the recorder needed no new backup");
    assert_eq!(containing(&store, SECRET), [] as [PathBuf; 0]);
    assert_eq!(restored(&up, url, &["--at", &at_first, "--identity", &second.file]), early);
    assert_eq!(restored(&up, url, &["--at", &plain.to_string()]), while_plain, "plain data needs no key");
    let refuses_without_key = |up: &Up| {
        for (flags, cause) in
            [(&[][..], "no private key was given"), (&["--identity", &stranger.file], "other keys")]
        {
            let output = assert_exit_code(&restore(up, url, &[&["--yes", "--nearest"], flags].concat()), 3);
            assert!(output.contains(cause) && !output.contains("damaged"), "{output}");
            let output = up.command(&[&["backup", "verify"], flags].concat());
            assert_contains_all(&assert_exit_code(&output, 3), &["a private key is missing or wrong"]);
            assert!(!String::from_utf8_lossy(&output.stdout).contains("FAILED"), "{output:?}");
        }
    };
    refuses_without_key(&up);

    // Every backup is encrypted and verified, whichever store it goes to.
    assert_contains_all(&up.succeed(&["backup", "--to", other.to_str().unwrap()]), &["verified  yes"]);
    assert_eq!(containing(&other, SECRET), [] as [PathBuf; 0]);
    configure(&mut up, &policy(&store, &format!("compression: zstd, {recipients}")));
    assert_contains_all(&up.succeed(&["backup"]), &["verified  yes"]);
    let (location, manifest) = manifests(&store).pop().unwrap();
    assert_eq!(manifest.hash_kv, None, "a hash would confirm a guess of the data");
    assert_contains_all(&up.succeed(&["backup", "list"]), &["ENCODING", "plain", "zstd+age", "restorable"]);
    up.wait("the store check finds the backup", SECONDS(60), |status| {
        let newest = status.backup.as_ref().filter(|backup| backup.place == location.dir);
        status.is("BackedUp") && newest.is_some_and(|backup| backup.restorable.is_some())
    });
    refuses_without_key(&up);

    // The standard tools restore the backup without Quorate, and Quorate restores the bare file.
    let snapshot = format!("{}.zst.age", location.snapshot());
    let script = r#""$1" -d -i "$2" "$3" | zstd -d > by-hand.db && "$4" snapshot restore by-hand.db --data-dir by-hand"#;
    let mut manual = Command::new("sh");
    manual
        .args(["-c", script, "sh"])
        .arg(tree::tool("age"))
        .args([&first.file, &snapshot]);
    succeeds(
        &manual
            .arg(up.binary.path.with_file_name("etcdutl"))
            .current_dir(&dir)
            .output()
            .unwrap(),
    );
    assert!(!containing(&dir.path().join("by-hand/member/snap"), SECRET).is_empty());
    assert!(manifest.size < fs::metadata(dir.path().join("by-hand.db")).unwrap().len() / 2);
    assert_contains_all(&assert_exit_code(&restore(&up, &snapshot, &[]), 3), &["no private key was given"]);
    assert_eq!(restored(&up, &snapshot, &["--identity", &first.file]), with_client(&up, contents::all));

    // So it does with a snapshot in age's text format.
    let [bare, armored] = ["by-hand.db", "armored"].map(|name| dir.path().join(name).display().to_string());
    succeeds(&tree::run(&tree::tool("age"), &["-a", "-r", &first.recipient, "-o", &armored, &bare]));
    assert_contains_all(&assert_exit_code(&restore(&up, &armored, &[]), 3), &["no private key was given"]);
    assert_eq!(restored(&up, &armored, &["--identity", &first.file]), with_client(&up, contents::all));

    // One key from a pipe opens both states.
    let (pipe, mut writer) = std::io::pipe().unwrap();
    std::io::Write::write_all(&mut writer, first.private().as_bytes()).unwrap();
    drop(writer);
    let mut diff = up.prepared(&["diff", "--of=demo", "--identity=/dev/stdin", "--to=latest"]);
    let output = diff.arg(format!("--from={hidden}")).stdin(pipe).output().unwrap();
    assert_contains_all(&succeeds(&output), &["0 created, 1 changed, 0 deleted"]);

    // After encryption is turned off, the same timeline continues.
    write(&up, "encrypted", "");
    configure(&mut up, &policy(&store, "compression: zstd"));
    let last = write(&up, "compressed", "");
    configure(&mut up, &policy(&store, ""));
    wait_recorded(&store, last);
    assert!(
        manifests(&store).len() == 2
            && log(&store).iter().all(|name| name.timeline_dir == location.timeline_dir())
    );
    assert_eq!(
        restored(&up, url, &["--identity", &stranger.file, "--identity", &first.file]),
        with_client(&up, contents::all)
    );
    let report = up.succeed(&["backup", "verify", "--identity", &first.file]);
    assert_contains_all(&report, &[&format!("{plain}-{}", hidden + 1), &format!("{}-{last}", hidden + 2)]);
    assert_eq!(report.lines().filter(|line| line.ends_with("ok")).count(), 4, "{report}");

    // Damage is called damage, and the older backup with the log takes over.
    for file in [snapshot, format!("{}/secrets.json.age", location.dir)] {
        let intact = fs::read(&file).unwrap();
        let mut damaged = intact.clone();
        damaged[40] ^= 1;
        fs::write(&file, damaged).unwrap();
        let output = up.command(&["backup", "verify", "--identity", &first.file]);
        assert_exit_code(&output, 1);
        assert_contains_all(
            &String::from_utf8_lossy(&output.stdout),
            &["FAILED", &format!("{file} is damaged")],
        );
        let message = succeeds(&restore(&Up::prepare(&up.binary, 3), url, &["--identity", &first.file]));
        assert_contains_all(&message, &["because it is damaged", &format!("up to revision {last}")]);
        fs::write(&file, intact).unwrap();
    }

    // Retention needs no key, and leaves nothing of an encrypted backup.
    let old = backdated_copy(&manifests(&other).remove(0).0, 1);
    assert_contains_all(
        &up.succeed(&["backup", "--to", other.to_str().unwrap(), "--keep", "1d"]),
        &["1 older than 1d deleted"],
    );
    assert!(!Path::new(&old.dir).exists());

    // A private key in the wrong place is refused without being repeated.
    let private = first.private();
    let output = assert_exit_code(&restore(&up, url, &["--identity", &private]), 3);
    assert!(output.contains("not the key itself") && !output.contains(&private), "{output}");
    up.write_manifest(&format!(
        "{{size: 3, {}}}",
        policy(&store, &format!("encryption: {{recipients: [{private}]}}"))
    ));
    let output = assert_exit_code(
        &up.command(&["validate", "-f", up.dir().join("cluster.yaml").to_str().unwrap()]),
        3,
    );
    assert!(output.contains("never put the private key") && !output.contains(&private), "{output}");
    let mut mistyped = first.recipient.clone().into_bytes();
    mistyped[20] = if mistyped[20] == b'q' { b'p' } else { b'q' };
    let mistyped = format!("encryption: {{recipients: [{}]}}", String::from_utf8(mistyped).unwrap());
    up.write_manifest(&format!("{{size: 3, {}}}", policy(&store, &mistyped)));
    assert_contains_all(
        &assert_exit_code(
            &up.command(&["validate", "-f", up.dir().join("cluster.yaml").to_str().unwrap()]),
            3,
        ),
        &["checksum"],
    );
    assert!(!up.log().contains(&private));
}

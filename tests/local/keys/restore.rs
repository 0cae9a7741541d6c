//! What a partial restore changes, what it leaves alone, and what it refuses.

use std::{ffi::OsStr, os::unix::ffi::OsStrExt};

use etcd_client::{PutOptions, WatchOptions};
use quorate_plan::version::Minor;
use quorate_test::{
    output::{assert_contains_all, assert_exit_code, undo},
    tag,
    up::{Up, command},
};

use super::{compact, delete, put, restore, revision, start, state, with_client};

#[test]
fn a_deleted_prefix_is_restored_without_a_backup() {
    let limits = "etcd: {maxRequestBytes: 65536, extraArgs: {max-txn-ops: '16'}}";
    let up = start(Minor::V3_6, &format!("auth: {{mode: Enabled}}, {limits}"));
    let processes = || up.names().iter().map(|name| up.member_pid(name)).collect::<Vec<_>>();
    let started = processes();
    the_main_path(&up);
    leases_and_reserved_keys(&up);
    unusual_prefixes(&up);
    refusals(&up);
    assert_eq!(processes(), started, "no member was restarted");
}

fn the_main_path(up: &Up) {
    put(up, (0..100).map(|number| (format!("/app/{number:03}"), "secret")));
    // Together, these exceed the request limit.
    (0..3).for_each(|number| _ = put(up, [(format!("/app/large-{number}"), vec![b'x'; 40_000])]));
    let good = put(up, [("/apple", "old")]);
    let mut expected = state(up);
    delete(up, "/app/");
    let newer = [("/app/000", "changed"), ("/app/new\x1b[2J", "secret"), ("/apple", "new")];
    let (broken, at) = (put(up, newer), good.to_string());
    expected.extend(newer[1..].iter().map(|(key, value)| ((*key).into(), (*value).into())));

    let listed = up.succeed(&["diff", "--from", &at, "--prefix", "/app/"]);
    assert_contains_all(&listed, &["deleted  6       -       -           /app/001\n", r"/app/new\x1b[2J"]);
    assert_contains_all(&listed, &["1 created, 1 changed, 102 deleted"]);
    let json = up.succeed(&["diff", "--from", &at, "-o", "json"]);
    assert!(
        !listed.contains("secret") && !listed.contains('\x1b') && !json.contains("secret"),
        "{listed}{json}"
    );
    assert_contains_all(
        &up.succeed(&["diff", "--from", &at, "--values"]),
        &["/app/000\n  - secret\n  + changed\n"],
    );

    let unconfirmed = up.command(&["restore", "--prefix", "/app/", "--at", &at]);
    assert_contains_all(
        &assert_exit_code(&unconfirmed, 3),
        &["103 keys will be changed", "again with --yes"],
    );
    assert_contains_all(
        &String::from_utf8_lossy(&unconfirmed.stdout),
        &["update  /app/000\n", "and 83 more"],
    );
    let dry = restore(up, "/app/", good, &["--dry-run"]);
    assert_contains_all(
        &dry,
        &["create  /app/099\n", "keep    /app/new", "102 to create, 1 to update, 0 to delete"],
    );
    assert!(revision(up) == broken && !dry.contains("undo"), "{dry}");

    let events = with_client(up, async |client| {
        let options = WatchOptions::new().with_all_keys().with_start_revision(broken + 1);
        let mut watch = client.watch("", Some(options)).await.unwrap();
        assert_contains_all(&restore(up, "/app/", good, &[]), &["restored  103 keys", "kept      1 key"]);
        client.put("end", "", None).await.unwrap();
        let mut keys = Vec::new();
        while keys.last().is_none_or(|key| key != "end") {
            let response = watch.message().await.unwrap().unwrap();
            keys.extend(
                response
                    .events()
                    .iter()
                    .map(|event| event.kv().unwrap().key_str().unwrap().to_owned()),
            );
        }
        keys
    });
    assert!(events.len() == 104 && events[..103].iter().all(|key| key.starts_with("/app/")), "{events:?}");
    delete(up, "end");
    assert!(state(up) == expected);
    assert_contains_all(&restore(up, "/app/", good, &[]), &["restored  nothing"]);
}

fn leases_and_reserved_keys(up: &Up) {
    let (alive, revoked) = with_client(up, async |client| {
        let mut leased = async |key| {
            let lease = client.lease_grant(4000, None).await.unwrap().id();
            client.put(key, "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
            lease
        };
        (leased("/q/service").await, leased("/q/lock").await)
    });
    let good = put(up, [("/q/plain", ""), ("/quorate/test", ""), ("/registry/pods/a", "")]);
    delete(up, "/q");
    with_client(up, async |client| client.lease_revoke(revoked).await.unwrap());
    let lease = |key| {
        with_client(up, async |client| {
            client.get(key, None).await.unwrap().kvs().first().map(|kv| kv.lease())
        })
    };
    let leases = || ["/q/plain", "/q/service", "/q/lock", "/quorate/test"].map(lease);

    assert_contains_all(&restore(up, "/q", good, &[]), &["2 keys with a lease", "1 key of Quorate"]);
    assert_eq!(leases(), [Some(0), None, None, None]);
    let output = restore(up, "/q", good, &["--include-leased"]);
    assert_contains_all(&output, &["1 key whose lease has expired"]);
    assert_eq!(leases(), [Some(0), Some(alive), None, None]);
    assert_exit_code(&undo(&output), 0);
    assert_eq!(leases(), [Some(0), None, None, None]);

    delete(up, "/registry/");
    let output = up.command(&["restore", "--prefix", "/reg", "--at", &good.to_string(), "--yes"]);
    assert_contains_all(&assert_exit_code(&output, 0), &["Kubernetes API server", "stop it first"]);
}

fn unusual_prefixes(up: &Up) {
    let prefixes: [&[u8]; 3] = [b"-it's $(false) * \\n\"", b"\x1b[2J'\xff1\\\n", b"\xff"];
    for prefix in prefixes {
        let good = put(up, [([prefix, b"key"].concat(), "")]);
        delete(up, prefix);
        let (before, mut command) =
            (state(up), up.prepared(&["restore", "--at", &good.to_string(), "--yes"]));
        let output = command
            .arg(OsStr::from_bytes(&[b"--prefix=", prefix].concat()))
            .output()
            .unwrap();
        assert_exit_code(&output, 0);
        let output = String::from_utf8(output.stdout).unwrap();
        assert!(state(up).len() == before.len() + 1 && !output.contains('\x1b'), "{output}");
        assert_exit_code(&undo(&output), 0);
        assert!(state(up) == before, "{output}");
    }
}

fn refusals(up: &Up) {
    // The key fits into a request once, but not a second time in the condition.
    let good = put(up, [(format!("/big/{}", "k".repeat(40_000)), ""), ("/big/small".into(), "")]);
    delete(up, "/big/");
    let output = up.command(&["restore", "--prefix", "/big/", "--at", &good.to_string(), "--yes"]);
    assert_contains_all(
        &assert_exit_code(&output, 1),
        &["exceeds spec.etcd.maxRequestBytes", "1 of 2 keys not restored"],
    );
    assert!(state(up).contains_key(&b"/big/small"[..]));

    compact(up);
    let now = revision(up);
    let history = format!("use a revision from {now} to {now}");
    for (prefix, at, code, expected) in [
        ("/app/", "2", 4, ["revision 2 has been compacted", &history]),
        ("/app/", "-1h", 4, ["a time needs the change log", &history]),
        ("/app/", "99999", 3, ["revision 99999 does not exist", "--timeline"]),
        ("/app/*", &now.to_string(), 4, ["no key starts with /app/*", "wildcards"]),
        ("/ap/", &now.to_string(), 0, ["warning", "no key starts with /ap/"]),
        ("/quorate/", "2", 3, ["belong to Quorate", "cannot be restored"]),
    ] {
        assert_contains_all(
            &assert_exit_code(&up.command(&["restore", "--prefix", prefix, "--at", at, "--yes"]), code),
            &expected,
        );
        assert_eq!(revision(up), now);
    }
}

#[test]
fn the_flags_of_a_partial_restore_never_start_a_full_one() {
    let dir = tempfile::tempdir().unwrap();
    for flags in [
        "--delete-newer -f cluster.yaml",
        "--delete-newer --port 2379",
        "--include-leased",
        "--cluster-id 1",
        "--prefix /a/",
        "--prefix= --at 5",
        "--prefix /a/ --at 5 -f cluster.yaml",
    ] {
        let arguments: Vec<_> = ["restore", "--yes"].into_iter().chain(flags.split(' ')).collect();
        assert_exit_code(&command(&arguments, Some(dir.path())), 2);
    }
    assert_contains_all(
        &assert_exit_code(&command(&["restore", "--prefix=/a/", "--at=5"], Some(dir.path())), 4),
        &["no cluster found"],
    );
}

#[tag(soak)]
#[test]
fn a_restore_that_would_fill_the_database_is_refused() {
    let up = start(Minor::V3_6, "etcd: {quotaBackendBytes: 16777216}");
    let good = put(&up, (100..612).map(|number| (format!("/big/{number}"), vec![0; 16 << 10])));
    delete(&up, "/big/");
    let before = revision(&up);
    let output = up.command(&["restore", "--prefix", "/big/", "--at", &good.to_string(), "--yes"]);
    assert_contains_all(&assert_exit_code(&output, 3), &["the writes need about 12Mi", "quotaBackendBytes"]);
    assert_eq!(revision(&up), before);
    assert_contains_all(&restore(&up, "/big/100", good, &[]), &["restored  1 key"]);
}

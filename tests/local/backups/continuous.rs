//! Point-in-time recovery: the change log restores a cluster to any revision between backups.

use std::{fs, path::Path, time::Duration};

use etcd_client::{Client, CompactionOptions, DeleteOptions, GetOptions, PutOptions, Txn, TxnOp};
use jiff::Timestamp;
use quorate_backup::log::{Mark, SegmentName};
use quorate_plan::version::Minor;
use quorate_test::{
    contents,
    etcd::{binary, http_status, wait_until},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};
use rustix::process::Signal;

use super::{manifests, put, restore, restored, with, with_client};
use crate::bad_input::wait_for;

/// Returns the spec field for continuous backup to a directory.
pub fn policy(store: &Path) -> String {
    format!(
        "backup: {{store: {{url: 'file://{}'}}, schedule: 0 0 29 2 *, continuous: true}}",
        store.display()
    )
}

/// Starts a cluster with continuous backup and waits until the recorder is running.
pub fn recorded(minor: Minor, store: &Path) -> Up {
    let mut up = Up::prepare(&binary(minor), 3);
    with(&up, &policy(store));
    up.run();
    up.wait_ready(3);
    wait_for(&up, "Recording", "True", &[]);
    assert!(manifests(store)[0].1.verified.is_some(), "the base backup is verified");
    up
}

/// Returns the change log segments under a directory.
pub fn log(store: &Path) -> Vec<SegmentName> {
    objects(store, SegmentName::from_key)
}

/// Returns the change log marks under a directory.
pub fn marks(store: &Path) -> Vec<Mark> {
    objects(store, Mark::from_key)
}

fn objects<T>(store: &Path, parse: fn(&str) -> Option<T>) -> Vec<T> {
    let entries = fs::read_dir(store).into_iter().flatten().map(|entry| entry.unwrap().path());
    let found = entries.flat_map(|path| {
        if path.is_dir() {
            objects(&path, parse)
        } else {
            parse(path.to_str().unwrap()).into_iter().collect()
        }
    });
    found.collect()
}

pub fn wait_recorded(store: &Path, revision: i64) {
    wait_until("the revision is recorded", || log(store).iter().any(|segment| segment.last >= revision));
}

/// Writes each kind of multi-key revision: a transaction, a range delete, and keys whose lease expires
/// shortly afterwards. Returns the last revision before the lease expires.
async fn write(client: &mut Client) -> i64 {
    for number in 0..300 {
        client
            .put(format!("key-{}", number % 200), format!("{number}"), None)
            .await
            .unwrap();
    }
    let many = |number: u8| TxnOp::put(format!("many-{number}"), [number; 3000], None);
    client
        .txn(Txn::new().and_then((0..100).map(many).collect::<Vec<_>>()))
        .await
        .unwrap();
    client.delete("many-1", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    // Change the same key twice in one revision.
    let (from, put) = (
        || TxnOp::delete("many-8", Some(DeleteOptions::new().with_from_key())),
        |key| TxnOp::put(key, "", None),
    );
    client.txn(Txn::new().and_then([from(), put("many-85")])).await.unwrap();
    client.txn(Txn::new().and_then([put("many-99"), from()])).await.unwrap();
    let lease = client.lease_grant(4_000, None).await.unwrap().id();
    client.put("kept", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let lease = client.lease_grant(3, None).await.unwrap().id();
    for part in 0..2 {
        let leased = |number| {
            TxnOp::put(format!("leased-{part}-{number}"), "", Some(PutOptions::new().with_lease(lease)))
        };
        client
            .txn(Txn::new().and_then((0..100).map(leased).collect::<Vec<_>>()))
            .await
            .unwrap();
    }
    client.put("last", "", None).await.unwrap().header().unwrap().revision()
}

/// Returns all keys and the current revision.
fn now(up: &Up) -> (Vec<contents::Key>, i64) {
    let all =
        with_client(up, async |client| client.get("", Some(GetOptions::new().with_prefix())).await.unwrap());
    (all.kvs().iter().map(Into::into).collect(), all.header().unwrap().revision())
}

quorate_test::test_versions!(a_point_in_time_is_restored: #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7);
fn a_point_in_time_is_restored(minor: Minor) {
    let store = tempfile::tempdir().unwrap();
    let (up, url) = (recorded(minor, store.path()), store.path().display().to_string());
    let early = with_client(&up, write);
    let options = GetOptions::new().with_prefix().with_revision(early);
    let with_lease = with_client(&up, async |client| client.get("", Some(options)).await.unwrap());
    let with_lease: Vec<contents::Key> = with_lease.kvs().iter().map(Into::into).collect();
    wait_until("the lease expires", || now(&up).1 > early);
    // The recorder watches the leader. Kill the leader twice, so that the recorder must resume on another member.
    for _ in 0..2 {
        let leader = up.leader();
        let process = up.member_pid(&leader);
        up.signal_member(&leader, Signal::KILL);
        up.wait("the member is restarted", quorate_test::HANG_TIMEOUT, |_| up.member_pid(&leader) != process);
        let url = up.member(&leader).unwrap().client_url;
        wait_until("the member is serving", || http_status(&format!("{url}/readyz")) == Some(200));
        up.wait_ready(3);
        put(&up, &leader);
    }
    let (before, last) = now(&up);
    wait_recorded(store.path(), last);
    let time = Timestamp::now().to_string();
    // A mark settles the state at that time, even if a busy machine delays the recorder afterwards.
    wait_until("a later mark is stored", || {
        marks(store.path()).iter().any(|mark| mark.time > time.parse().unwrap())
    });
    with_client(&up, async |client| {
        client.delete("", Some(DeleteOptions::new().with_prefix())).await.unwrap()
    });
    // This backup is later than the target time, so it must not be used.
    up.succeed(&["backup", "--skip-verification"]);
    wait_recorded(store.path(), last + 1);

    let (found, output) = restored(&up, &url, &time);
    assert_eq!(found, before);
    assert_contains_all(&output, &["plus the change log", &format!("up to revision {last}, recorded at ")]);
    let (found, output) = restored(&up, &url, &early.to_string());
    assert_eq!(found, with_lease);
    assert_contains_all(&output, &[&format!("up to revision {early}, ")]);
}

#[tag(gate, slow)]
#[test]
fn a_change_of_users_gets_a_backup_that_the_next_one_supersedes() {
    let store = tempfile::tempdir().unwrap();
    let up = recorded(Minor::V3_6, store.path());
    let before = put(&up, "before").to_string();
    wait_recorded(store.path(), put(&up, "later"));
    let preview = || up.succeed(&["restore", "--dry-run", "--at", &before]);
    assert!(!preview().contains("users, roles or passwords"));

    with(&up, &format!("{}, auth: {{mode: Enabled}}", policy(store.path())));

    wait_for(&up, "BackedUp", "False", &["users, roles or passwords have changed"]);
    up.wait("another backup", quorate_test::SECONDS(180), |status| status.is("BackedUp"));
    let kinds = || Vec::from_iter(manifests(store.path()).iter().map(|(_, manifest)| manifest.is_interim));
    assert_eq!(kinds(), [false, true]);

    up.succeed(&["backup"]);
    assert_eq!(kinds(), [false, false]);
    assert_contains_all(&preview(), &["users, roles or passwords changed before the next backup"]);
}

#[tag(gate)]
#[test]
fn gaps_in_the_change_log_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let (mut up, url) = (recorded(Minor::V3_6, &store), store.display().to_string());
    wait_recorded(&store, put(&up, "recorded"));

    let first = format!("/{}", manifests(&store)[0].0.dir);
    let output = succeeds(&restore(&Up::prepare(&up.binary, 3), &first, &[]));
    assert!(
        !output.contains("the change log"),
        "the location of a backup selects only that backup: {output}"
    );

    // The time of a change that was made while the recorder was down is unknown.
    up.kill();
    let between = Timestamp::now().to_string();
    let late = put(&up, "late");
    up.run();
    wait_recorded(&store, late);
    let output = assert_exit_code(&restore(&up, &url, &["--at", &between]), 3);
    assert_contains_all(
        &output,
        &["the recorder was down or delayed", &format!("revisions {late} to {late}")],
    );
    assert_eq!(restored(&up, &url, &late.to_string()).0.len(), 2);

    // Revisions that are compacted while the recorder is down cannot be recorded.
    up.kill();
    let (lost, compacted) = (put(&up, "lost"), put(&up, "compacted"));
    with_client(&up, async |client| {
        client
            .compact(compacted, Some(CompactionOptions::new().with_physical()))
            .await
            .unwrap()
    });
    up.run();
    let revision = format!(" revision={late}");
    let reports_gap =
        |line: &str| line.contains("were compacted before they were recorded") && line.ends_with(&revision);
    up.wait("the gap is logged", Duration::from_secs(40), |_| up.log().lines().any(reports_gap));
    assert_eq!(manifests(&store).len(), 2, "the change log continues from a new backup");
    let end = put(&up, "end");
    wait_recorded(&store, end);
    let output = assert_exit_code(&restore(&up, &url, &["--at", &lost.to_string()]), 3);
    assert_contains_all(
        &output,
        &[&format!("the change log has a gap between revisions {late} and {end}"), "--nearest"],
    );
    let output =
        succeeds(&restore(&Up::prepare(&up.binary, 3), &url, &["--at", &lost.to_string(), "--nearest"]));
    assert_contains_all(&output, &[&format!("up to revision {late}"), "nearest earlier point"]);
    assert_eq!(restored(&up, &url, "latest").0.len(), 5);
    assert_contains_all(
        &assert_exit_code(&restore(&up, &url, &["--at", "4711"]), 3),
        &[&format!("nothing was recorded after revision {end}")],
    );

    // A damaged segment fails the restore before any data is replaced.
    let segment = log(&store).into_iter().find(|segment| segment.last == end).unwrap();
    let file = Path::new("/").join(segment.key());
    let mut bytes = fs::read(&file).unwrap();
    bytes[2] ^= 1;
    fs::write(&file, bytes).unwrap();
    let new = Up::prepare(&up.binary, 3);
    for mode in ["--dry-run", "--yes"] {
        assert_contains_all(&assert_exit_code(&restore(&new, &url, &[mode]), 1), &["is damaged", "SHA-256"]);
    }
}

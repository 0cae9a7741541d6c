//! Changes between backups: a cluster comes back as it was at any of its revisions.

use std::{fs, path::Path, time::Duration};

use etcd_client::{Client, CompactionOptions, DeleteOptions, GetOptions, PutOptions, Txn, TxnOp};
use jiff::Timestamp;
use quorate::{backup::log::SegmentName, plan::version::Minor};
use rustix::process::Signal;

use super::{ask, manifests, put, restore, restored, succeeds, with};
use crate::{
    bad_input::{ends, says, wait_for},
    common::{
        etcd::{binary, http_status, wait_until},
        up::Up,
    },
    formats::keys,
};

/// A cluster whose changes are recorded.
fn recorded(minor: Minor, store: &Path) -> Up {
    let mut up = Up::prepare(&binary(minor), 3);
    with(
        &up,
        &format!(
            "backup: {{store: {{url: 'file://{}'}}, schedule: 0 0 29 2 *, continuous: true}}",
            store.display()
        ),
    );
    up.run();
    up.wait_ready(3);
    wait_for(&up, "Recording", "True", &[]);
    assert!(manifests(store)[0].1.verified.is_some(), "the log begins with a verified backup");
    up
}

/// The segments below a folder.
pub fn log(store: &Path) -> Vec<SegmentName> {
    let entries = fs::read_dir(store).into_iter().flatten().map(|entry| entry.unwrap().path());
    let found = entries.flat_map(|path| match path.is_dir() {
        true => log(&path),
        false => SegmentName::of(path.to_str().unwrap()).into_iter().collect(),
    });
    found.collect()
}

fn wait_recorded(store: &Path, revision: i64) {
    wait_until("it is recorded", || log(store).iter().any(|segment| segment.last >= revision));
}

/// Whatever etcd writes into one revision: several keys, a range, and soon all keys of a lease that runs out. Gives the
/// last revision before that.
async fn write(client: &mut Client) -> i64 {
    for number in 0..300 {
        client.put(format!("key-{}", number % 200), format!("{number}"), None).await.unwrap();
    }
    let many = |number: u8| TxnOp::put(format!("many-{number}"), [number; 3000], None);
    client.txn(Txn::new().and_then((0..100).map(many).collect::<Vec<_>>())).await.unwrap();
    client.delete("many-1", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    // One key twice in a revision.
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
        client.txn(Txn::new().and_then((0..100).map(leased).collect::<Vec<_>>())).await.unwrap();
    }
    client.put("last", "", None).await.unwrap().header().unwrap().revision()
}

/// All keys, and the revision that they are of.
fn now(up: &Up) -> (Vec<keys::Key>, i64) {
    let all = ask(up, async |client| client.get("", Some(GetOptions::new().with_prefix())).await.unwrap());
    (all.kvs().iter().map(Into::into).collect(), all.header().unwrap().revision())
}

fn any_moment(minor: Minor) {
    let store = tempfile::tempdir().unwrap();
    let (up, url) = (recorded(minor, store.path()), store.path().display().to_string());
    let early = ask(&up, write);
    let options = GetOptions::new().with_prefix().with_revision(early);
    let with_lease = ask(&up, async |client| client.get("", Some(options)).await.unwrap());
    let with_lease: Vec<keys::Key> = with_lease.kvs().iter().map(Into::into).collect();
    wait_until("the lease runs out", || now(&up).1 > early);
    // The member that is watched ends, whichever of the two it is, and the next one tells what came since.
    for follower in up.followers() {
        let process = up.member_pid(&follower);
        up.signal_member(&follower, Signal::KILL);
        up.wait("it is started again", crate::common::HANG_TIMEOUT, |_| up.member_pid(&follower) != process);
        let url = up.member(&follower).unwrap().client_url;
        wait_until("it serves", || http_status(&format!("{url}/readyz")) == Some(200));
        up.wait_ready(3);
        put(&up, &follower);
    }
    let (before, last) = now(&up);
    wait_recorded(store.path(), last);
    let moment = Timestamp::now().to_string();
    std::thread::sleep(Duration::from_millis(5));
    ask(&up, async |client| client.delete("", Some(DeleteOptions::new().with_prefix())).await.unwrap());
    // Of the same second, most of the time, and too late all the same.
    up.succeed(&["backup", "--skip-verification"]);
    wait_recorded(store.path(), last + 1);

    let (found, said) = restored(&up, &url, &moment);
    assert_eq!(found, before);
    says(
        &said,
        &["and what was recorded after it", &format!("as of revision {last}, which was recorded at ")],
    );
    assert!(!said.contains("was read at"), "{said}");
    let (found, said) = restored(&up, &url, &early.to_string());
    assert_eq!(found, with_lease);
    says(&said, &[&format!("as of revision {early}, ")]);
}

#[test]
fn etcd_3_5_comes_back_as_it_was_at_any_moment() {
    any_moment(Minor::V3_5);
}

#[test]
fn etcd_3_6_comes_back_as_it_was_at_any_moment() {
    any_moment(Minor::V3_6);
}

#[test]
fn etcd_3_7_comes_back_as_it_was_at_any_moment() {
    any_moment(Minor::V3_7);
}

#[test]
fn what_was_not_recorded_is_said() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let (mut up, url) = (recorded(Minor::V3_6, &store), store.display().to_string());
    wait_recorded(&store, put(&up, "recorded"));

    let first = format!("/{}", manifests(&store)[0].0.folder);
    let said = succeeds(&restore(&Up::prepare(&up.binary, 3), &first, &[]));
    assert!(!said.contains("what was recorded after it"), "a place names that very backup: {said}");

    // While nobody recorded, it may have happened at any time.
    up.kill();
    let between = Timestamp::now().to_string();
    let late = put(&up, "late");
    up.run();
    wait_recorded(&store, late);
    let (found, told) = restored(&up, &url, &between);
    assert_eq!(found.len(), 1);
    says(&told, &["The next one was read at ", &format!("--at {late}")]);
    assert_eq!(restored(&up, &url, &late.to_string()).0.len(), 2);

    // What was compacted meanwhile is gone.
    up.kill();
    let (lost, compacted) = (put(&up, "lost"), put(&up, "compacted"));
    ask(&up, async |client| {
        client.compact(compacted, Some(CompactionOptions::new().with_physical())).await.unwrap()
    });
    up.run();
    let missing = format!("what happened after revision {late} was compacted");
    up.wait("it says so", Duration::from_secs(40), |_| up.log().contains(&missing));
    assert_eq!(manifests(&store).len(), 2, "the log goes on from another backup");
    let end = put(&up, "end");
    wait_recorded(&store, end);
    let (found, told) = restored(&up, &url, &lost.to_string());
    assert_eq!(found.len(), 2);
    says(&told, &[&format!("what happened between revision {late} and {end}, "), "was not recorded"]);
    assert_eq!(restored(&up, &url, "latest").0.len(), 5);
    says(
        &ends(&restore(&up, &url, &["--at", "4711"]), 3),
        &[&format!("nothing was recorded after revision {end}")],
    );

    // A damaged segment ends it before anything is replaced.
    let segment = log(&store).into_iter().find(|segment| segment.last == end).unwrap();
    let file = Path::new("/").join(segment.key());
    let mut bytes = fs::read(&file).unwrap();
    bytes[2] ^= 1;
    fs::write(&file, bytes).unwrap();
    let new = Up::prepare(&up.binary, 3);
    says(&ends(&restore(&new, &url, &[]), 1), &["is damaged", "SHA-256"]);
}

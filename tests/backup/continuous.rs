//! Changes between backups: a cluster comes back as it was at any of its revisions.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Child,
    time::Duration,
};

use etcd_client::{Client, CompactionOptions, DeleteOptions, PutOptions, Txn, TxnOp};
use jiff::Timestamp;
use quorate::{backup::log::SegmentName, plan::version::Minor};
use rustix::process::{Pid, Signal, kill_process};

use super::{manifests, restore, succeeds};
use crate::{
    bad_input::{ends, says},
    common::{
        etcd::{binary, wait_until},
        in_process::runtime,
        up::Up,
    },
    formats::keys::{self, Key},
};

/// `quorate backup --continuous`, which is killed with this value.
struct Recording {
    child: Child,
    said: PathBuf,
}

impl Recording {
    fn start(up: &Up, url: &str, said: &Path) -> Self {
        let file = File::options().create(true).append(true).open(said).unwrap();
        let mut command = up.prepared(&["backup", "--continuous", "--to", url]);
        Self { child: command.stderr(file).spawn().unwrap(), said: said.to_owned() }
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.said).unwrap()
    }

    fn signal(&mut self, signal: Signal) -> Option<i32> {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
        self.child.wait().unwrap().code()
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The segments below a folder.
fn log(store: &Path) -> Vec<SegmentName> {
    let entries = fs::read_dir(store).into_iter().flatten().map(|entry| entry.unwrap().path());
    let found = entries.flat_map(|path| match path.is_dir() {
        true => log(&path),
        false => SegmentName::of(path.to_str().unwrap()).into_iter().collect(),
    });
    found.collect()
}

fn wait_recorded(store: &Path, revision: i64) {
    wait_until("it is recorded", Duration::from_secs(40), || {
        log(store).iter().any(|segment| segment.last >= revision)
    });
}

async fn revision(client: &mut Client) -> i64 {
    client.get("nothing", None).await.unwrap().header().unwrap().revision()
}

/// Whatever etcd writes into one revision: several keys, a range, and soon all keys of a lease that runs out.
async fn write(client: &mut Client) {
    for number in 0..300 {
        client.put(format!("key-{}", number % 200), format!("{number}"), None).await.unwrap();
    }
    let many = |number: u8| TxnOp::put(format!("many-{number}"), [number; 3000], None);
    client.txn(Txn::new().and_then((0..100).map(many).collect::<Vec<_>>())).await.unwrap();
    client.delete("many-1", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    let lease = client.lease_grant(4_000, None).await.unwrap().id();
    client.put("kept", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let lease = client.lease_grant(3, None).await.unwrap().id();
    for part in 0..2 {
        let leased = |number| {
            TxnOp::put(format!("leased-{part}-{number}"), "", Some(PutOptions::new().with_lease(lease)))
        };
        client.txn(Txn::new().and_then((0..100).map(leased).collect::<Vec<_>>())).await.unwrap();
    }
}

/// What a cluster holds that is restored as of a moment.
fn restored(up: &Up, url: &str, at: &str) -> (Vec<Key>, String) {
    let mut new = Up::prepare(&up.binary, 3);
    let said = succeeds(&restore(&new, url, &["--at", at]));
    new.run();
    new.wait_ready(3);
    (runtime().block_on(async { keys::all(&mut keys::client(&new.dir()).await).await }), said)
}

fn any_moment(minor: Minor) {
    let up = Up::start(&binary(minor), 3);
    up.wait_ready(3);
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let url = store.display().to_string();
    let mut recording = Recording::start(&up, &url, &folder.path().join("said"));
    wait_until("it records", Duration::from_secs(20), || recording.said().contains("recording: everything"));
    says(&recording.said(), &["is the backup that the log begins with"]);

    let now = || {
        runtime().block_on(async {
            let mut client = keys::client(&up.dir()).await;
            (keys::all(&mut client).await, revision(&mut client).await)
        })
    };
    runtime().block_on(async { write(&mut keys::client(&up.dir()).await).await });
    let (with_lease, early) = now();
    wait_until("the lease runs out", Duration::from_secs(20), || now().1 > early);
    // The member that is watched ends, whichever of the two it is, and the next one tells what came since.
    for follower in up.followers() {
        up.signal_member(&follower, Signal::KILL);
        up.wait("it ended", Duration::from_secs(20), |status| status.ready_members < 3);
        up.wait_ready(3);
        runtime().block_on(async { write(&mut keys::client(&up.dir()).await).await });
    }
    let (before, last) = now();
    std::thread::sleep(Duration::from_millis(50));
    let moment = Timestamp::now().to_string();
    std::thread::sleep(Duration::from_millis(50));
    runtime().block_on(async {
        let mut client = keys::client(&up.dir()).await;
        client.delete("", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    });
    wait_recorded(&store, last + 1);
    assert_eq!(recording.signal(Signal::TERM), Some(0));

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
    let (found, _) = restored(&up, &url, "latest");
    assert_eq!(found, []);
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
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let (url, said) = (store.display().to_string(), folder.path().join("said"));
    let put = |key: &str| {
        runtime().block_on(async {
            let mut client = keys::client(&up.dir()).await;
            client.put(key, "", None).await.unwrap().header().unwrap().revision()
        })
    };
    let mut recording = Recording::start(&up, &url, &said);
    wait_until("it records", Duration::from_secs(20), || recording.said().contains("recording: everything"));
    let first = put("recorded");
    wait_recorded(&store, first);

    // While nobody recorded, it may have happened at any time.
    recording.signal(Signal::KILL);
    let between = Timestamp::now().to_string();
    let late = put("late");
    let mut recording = Recording::start(&up, &url, &said);
    wait_recorded(&store, late);
    let (found, told) = restored(&up, &url, &between);
    assert_eq!(found.len(), 1);
    says(&told, &["The next one was read at ", &format!("--at {late}")]);
    assert_eq!(restored(&up, &url, &late.to_string()).0.len(), 2);

    // What was compacted meanwhile is gone.
    recording.signal(Signal::KILL);
    let lost = put("lost");
    let compacted = put("compacted");
    runtime().block_on(async {
        let mut client = keys::client(&up.dir()).await;
        client.compact(compacted, Some(CompactionOptions::new().with_physical())).await.unwrap();
    });
    let recording = Recording::start(&up, &url, &said);
    let missing = format!("what happened after revision {late} was compacted");
    wait_until("it says so", Duration::from_secs(20), || recording.said().contains(&missing));
    wait_until("there is another backup", Duration::from_secs(20), || manifests(&store).len() == 2);
    let end = put("end");
    wait_recorded(&store, end);
    let (found, told) = restored(&up, &url, &lost.to_string());
    assert_eq!(found.len(), 2);
    says(&told, &[&format!("what happened between revision {late} and {end}, "), "was not recorded"]);
    assert_eq!(restored(&up, &url, "latest").0.len(), 5);

    // A damaged segment ends it before anything is replaced.
    let segment = log(&store).into_iter().find(|segment| segment.last == end).unwrap();
    let file = Path::new("/").join(segment.key());
    let mut bytes = fs::read(&file).unwrap();
    bytes[2] ^= 1;
    fs::write(&file, bytes).unwrap();
    let new = Up::prepare(&up.binary, 3);
    says(&ends(&restore(&new, &url, &[]), 1), &["is damaged", "SHA-256"]);
}

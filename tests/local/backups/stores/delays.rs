//! Backups and replays that are unusually slow or large. A single member is enough for these tests.

use std::{fs, path::Path, sync::Mutex, thread};

use etcd_client::Client;
use quorate_backup::{
    EtcdBinaries, Job,
    format::layout::Owner,
    log::Segment,
    recorder::{Recorder, Supervisor},
    store::{Store, StoreError},
};
use quorate_etcd::{Call, Change, Endpoint, MemberClient, http::Http};
use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::{Etcd, binary, http_status, wait_until},
    in_process::runtime,
    tag,
};
use rustix::process::Signal;
use tokio::{sync::Notify, time::Instant};

use crate::backups::continuous::log;

/// Passes each stored revision to a function, and repeats no write.
struct OnStored<F>(F);

impl<F: Fn(i64)> Supervisor for OnStored<F> {
    fn on_gap(&self, revision: i64) {
        panic!("the changes after revision {revision} are missing");
    }

    fn on_stored(&self, revision: i64, _: Option<Instant>) {
        self.0(revision);
    }

    async fn before_retry(&self, error: StoreError) -> Result<(), StoreError> {
        Err(error)
    }
}

fn member(dir: &Path, flags: &[&str]) -> (Etcd, MemberClient) {
    let mut etcd = Etcd::prepare(&binary(Minor::V3_6), "a", dir);
    etcd.start("new", &[etcd.peer()], flags);
    wait_until("the member is serving", || http_status(&format!("{}/readyz", etcd.metrics_url)) == Some(200));
    let client = MemberClient::new(Endpoint::at(&etcd.client_url), Http::new(), None);
    (etcd, client)
}

fn store(dir: &Path) -> Store {
    Store::open(dir.join("store").to_str().unwrap(), &[]).unwrap()
}

fn job<'j>(store: &'j Store, scratch: &'j Path, binaries: Option<EtcdBinaries>) -> Job<'j> {
    Job {
        store,
        owner: Owner::named("demo"),
        programs: binaries,
        scratch,
        keep: None,
        periods: Default::default(),
    }
}

#[tag(soak)]
#[test]
fn a_backup_waits_for_a_frozen_member() {
    let dir = tempfile::tempdir().unwrap();
    let ((etcd, member), store) = (member(dir.path(), &[]), store(dir.path()));
    let job = job(&store, dir.path(), Some(EtcdBinaries::locate(&binary(Minor::V3_6).path).unwrap()));
    etcd.freeze();
    let outcome = thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(Call::Members.deadline() + SECONDS(1));
            etcd.signal(Signal::CONT);
        });
        runtime().block_on(job.run(alone(&member), &|_, _, _| {}))
    });
    assert!(outcome.unwrap().proven().unwrap().manifest.verified.is_some());
}

#[tag(soak)]
#[test]
fn a_change_read_by_a_delayed_recorder_is_marked_as_late() {
    let dir = tempfile::tempdir().unwrap();
    let ((etcd, member), store) = (member(dir.path(), &[]), store(dir.path()));
    let put = || {
        let put = async { Client::connect([&etcd.client_url], None).await?.put("key", "", None).await };
        runtime().block_on(put).unwrap().header().unwrap().revision()
    };
    let (written, recorded) = (Mutex::new(None), Notify::new());
    // Once the recorder has caught up, this callback delays it as a slow backup store would.
    let supervisor = OnStored(|stored| {
        let revision = *written.lock().unwrap().get_or_insert_with(|| {
            let revision = thread::scope(|scope| scope.spawn(put).join().unwrap());
            thread::sleep(SECONDS(3));
            revision
        });
        if stored == revision {
            recorded.notify_one();
        }
    });
    runtime().block_on(async {
        job(&store, dir.path(), None).run(alone(&member), &|_, _, _| {}).await.unwrap();
        let recorder = Recorder::new(&store, Owner::named("demo"));
        tokio::select! {
            Err(error) = recorder.record(&member, &supervisor) => panic!("{error}"),
            waited = tokio::time::timeout(SECONDS(60), recorded.notified()) => waited.unwrap(),
        }
    });
    let file = Path::new("/").join(log(&dir.path().join("store"))[0].key());
    let Segment { revisions, .. } = Segment::read(&fs::read(file).unwrap()).unwrap();
    assert_eq!(revisions.iter().map(|revision| revision.late).collect::<Vec<_>>(), [true]);
}

/// etcd returns a header for each delete, which exceeds gRPC's default message limit of 4 MiB. On a slow
/// machine the deletes also take longer than etcd's request timeout.
#[tag(soak)]
#[test]
fn a_revision_of_half_a_million_deletes_is_replayed() {
    let dir = tempfile::tempdir().unwrap();
    let (etcd, member) = member(dir.path(), &["--max-txn-ops=1000000", "--max-request-bytes=100000000"]);
    let change = |number: u32, value| Change { key: number.to_be_bytes().into(), value, lease: 0 };
    let deletes = || (0..550_000).map(|number| change(number, None)).collect();
    let runtime = runtime();
    let replay = |revision, changes| {
        assert_eq!(runtime.block_on(member.replay(revision, changes)).unwrap(), revision);
    };
    replay(2, vec![change(0, Some(Vec::new()))]);
    replay(3, deletes());

    replay(4, vec![change(0, Some(Vec::new()))]);
    thread::scope(|scope| {
        scope.spawn(|| {
            wait_until("etcd has a pending proposal", || has_proposal(&etcd));
            etcd.freeze();
            thread::sleep(SECONDS(8));
            etcd.thaw();
        });
        replay(5, deletes());
    });
}

fn has_proposal(etcd: &Etcd) -> bool {
    let url = format!("{}/metrics", etcd.metrics_url);
    let metrics = runtime().block_on(Http::new().get(&url, SECONDS(5)));
    metrics.is_ok_and(|metrics| {
        String::from_utf8_lossy(&metrics.body).contains("\netcd_server_proposals_pending 1")
    })
}

fn alone(member: &MemberClient) -> quorate_backup::LiveCluster<'_> {
    quorate_backup::LiveCluster { member, others: &[], provenance: Default::default() }
}

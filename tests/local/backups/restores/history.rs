//! A long history is read without a watch that makes the member or Quorate hold all of it.

use std::{fs, path::Path};

use etcd_client::{Client, DeleteOptions, PutOptions, Txn, TxnOp};
use quorate_etcd::{Endpoint, MemberClient, WatchEvent, http::Http};
use quorate_plan::version::Minor;
use quorate_test::{
    contents,
    etcd::{Cluster, binary},
    in_process::runtime,
    tag,
    up::Up,
};

use crate::{
    backups::{
        continuous::{log, recorded, wait_recorded},
        manifests, put, restored, with_client,
    },
    monitoring::get,
};

const VALUE_BYTES: usize = 200_000;
const WRITES: usize = 400;

async fn write(client: &mut Client, count: usize) {
    for number in 0..count {
        client
            .put(format!("large-{}", number % 5), vec![number as u8; VALUE_BYTES], None)
            .await
            .unwrap();
    }
}

/// Writes revisions with several changes that are not in key order, with a lease, and with deletions.
async fn write_transactions(client: &mut Client) {
    let lease = client.lease_grant(4_000, None).await.unwrap().id();
    let puts = ["b", "a2", "a1"].map(|key| TxnOp::put(key, "", Some(PutOptions::new().with_lease(lease))));
    client.txn(Txn::new().and_then(puts)).await.unwrap();
    client.delete("a", Some(DeleteOptions::new().with_prefix())).await.unwrap();
}

/// Returns how many events the members have sent to watchers.
fn watched_events(urls: &[String]) -> usize {
    let sent = |url: &String| {
        let (_, text) = get(url.trim_start_matches("http://"), "/metrics");
        let count = text
            .lines()
            .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_events_total "));
        count.unwrap().parse::<usize>().unwrap()
    };
    urls.iter().map(sent).sum()
}

fn client_urls(up: &Up) -> Vec<String> {
    up.status().members.into_iter().map(|member| member.client_url).collect()
}

fn timelines(store: &Path) -> usize {
    fs::read_dir(store.join("_/demo")).unwrap().count()
}

#[tag(soak)]
#[test]
fn a_recorder_catches_up_from_a_snapshot() {
    for minor in Minor::ALL {
        let store = tempfile::tempdir().unwrap();
        let mut up = recorded(minor, store.path());
        let urls = client_urls(&up);
        with_client(&up, write_transactions);
        wait_recorded(store.path(), put(&up, "before"));

        up.kill();
        with_client(&up, write_transactions);
        with_client(&up, async |client| write(client, WRITES).await);
        let missed = put(&up, "missed");

        up.run();
        wait_recorded(store.path(), missed);
        up.wait_ready(3);
        wait_recorded(store.path(), put(&up, "after"));

        assert!(watched_events(&urls) < WRITES, "{minor}");
        assert!(log(store.path()).iter().all(|segment| segment.last - segment.first < 40), "{minor}");
        assert_eq!(manifests(store.path()).len(), 1, "{minor}: the log has no gap");
        let (keys, _) = restored(&up, store.path().to_str().unwrap(), "latest");
        assert!(keys == with_client(&up, contents::all), "{minor}");
    }
}

#[tag(soak)]
#[test]
fn an_import_is_found_behind_many_small_writes() {
    let store = tempfile::tempdir().unwrap();
    let mut up = recorded(Minor::V3_6, store.path());
    let urls = client_urls(&up);

    up.kill();
    with_client(&up, async |client| {
        write(client, WRITES).await;
        for _ in 0..800 {
            client.put("small", "", None).await.unwrap();
        }
    });
    let missed = put(&up, "missed");

    up.run();
    wait_recorded(store.path(), missed);
    assert!(watched_events(&urls) < WRITES);
}

#[tag(soak)]
#[test]
fn a_later_backup_finds_its_timeline_in_a_snapshot() {
    let store = tempfile::tempdir().unwrap();
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let back_up =
        || up.succeed(&["backup", "--skip-verification", "--store", store.path().to_str().unwrap()]);
    with_client(&up, write_transactions);
    back_up();

    with_client(&up, async |client| write(client, WRITES).await);
    back_up();

    assert!(watched_events(&client_urls(&up)) < WRITES);
    assert_eq!(timelines(store.path()), 1);
}

#[tag(soak)]
#[test]
fn a_large_response_to_a_watch_arrives_in_small_parts() {
    for minor in Minor::ALL {
        let cluster = Cluster::start(&binary(minor), 1, &[]);
        let client_url = cluster.members[0].client_url.clone();
        runtime().block_on(async {
            write(&mut Client::connect([&client_url], None).await.unwrap(), 50).await;
            let endpoint = Endpoint { client_url, peer_url: String::new(), metrics_url: None };
            let mut history = MemberClient::new(endpoint, Http::new(), None).history(1).await.unwrap();

            let mut revisions = Vec::new();
            while revisions.len() < 50 {
                let WatchEvent::Changes(changes) = history.next().await.unwrap() else {
                    panic!("{minor}")
                };
                assert!(changes.len() <= 10, "{minor}: {}", changes.len());
                revisions.extend(changes.iter().map(|(revision, _)| *revision));
            }
            assert_eq!(revisions, Vec::from_iter(2..=51));
        });
    }
}

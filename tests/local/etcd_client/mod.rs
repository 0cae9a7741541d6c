//! Tests `MemberClient` against real etcd: every call, and every row of the error classification table that
//! can be reproduced.

mod users;

use std::{
    future::Future,
    time::{Duration, Instant},
};

use etcd_client::{AlarmAction, AlarmType, Client};
use quorate_etcd::{Call, Class, Endpoint, Failure, MemberClient, http::Http};
use quorate_plan::{MemberId, version::Minor};
use quorate_test::{
    HANG_TIMEOUT, MILLIS, SECONDS,
    etcd::{Cluster, Etcd, binary, http_status},
    rows::RowCoverage,
};
use tokio::time::sleep;

quorate_test::test_versions!(
    every_call_and_every_row:
    #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7
);

fn every_call_and_every_row(minor: Minor) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut seen = RowCoverage::new(minor);
    runtime.block_on(async {
        membership(&mut seen).await;
        outages(&mut seen).await;
        users::alarms_and_users(&mut seen).await;
    });
    seen.assert_complete();
}

// Clients.

fn endpoint(etcd: &Etcd) -> Endpoint {
    Endpoint {
        client_url: etcd.client_url.clone(),
        peer_url: etcd.peer_url.clone(),
        metrics_url: Some(etcd.metrics_url.clone()),
    }
}

fn client(etcd: &Etcd) -> MemberClient {
    MemberClient::new(endpoint(etcd), Http::new(), None)
}

async fn raw(etcd: &Etcd) -> Client {
    Client::connect([&etcd.client_url], None).await.unwrap()
}

/// Retries a call for up to `limit` while it fails with [`Class::RetryAfter`].
async fn retry<T, F>(
    seen: &mut RowCoverage,
    limit: Duration,
    mut call: impl FnMut() -> F,
) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let start = Instant::now();
    loop {
        match call().await {
            Err(failure) => match seen.record(&failure) {
                Class::RetryAfter(_) if start.elapsed() < limit => sleep(Duration::from_millis(50)).await,
                _ => return Err(failure),
            },
            done => return done,
        }
    }
}

/// Asserts that the call failed with the given class, and returns the failure.
#[track_caller]
fn fails_as<T>(result: Result<T, Failure>, class: Class, seen: &mut RowCoverage) -> Failure {
    let failure = result.err().expect("the call fails");
    assert_eq!(seen.record(&failure), class, "{failure}");
    failure
}

/// Sleeps until the next second begins. etcd derives member IDs from the peer URL and the current second.
async fn next_second() {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    sleep(Duration::from_millis(1_020) - Duration::from_nanos(u64::from(now.subsec_nanos()))).await;
}

/// Waits for a leader and returns its index.
async fn leader(clients: &[MemberClient]) -> usize {
    for _ in 0..200 {
        for (index, client) in clients.iter().enumerate() {
            if let Ok(report) = client.report().await
                && report.leader == Some(report.id)
            {
                return index;
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
    panic!("no leader within 10 s");
}

// Scenarios.

async fn membership(seen: &mut RowCoverage) {
    let cluster = Cluster::start(&binary(seen.minor), 3, &[]);
    let clients: Vec<_> = cluster.members.iter().map(client).collect();
    let at = leader(&clients).await;
    let (lead, follower) = (&clients[at], &clients[(at + 1) % 3]);

    // The reports of a healthy cluster.
    let own = lead.report().await.unwrap();
    let other = follower.report().await.unwrap();
    assert!(
        own.ready && other.ready && own.id != other.id && !own.learner && own.alarms.is_empty(),
        "{own:?}"
    );
    assert_eq!((own.leader, other.leader, own.cluster_id), (Some(own.id), Some(own.id), other.cluster_id));
    assert_eq!(own.version, cluster.binary.version.to_string());
    assert!(
        own.db_size >= own.db_size_in_use && own.db_size_in_use > 0 && own.raft_index >= own.applied_index
    );
    let (cluster_id, list) = lead.members().await.unwrap();
    assert_eq!((cluster_id, list.len()), (own.cluster_id, 3));
    for member in &cluster.members {
        let listed = list.iter().find(|entry| entry.name == member.name).unwrap();
        assert_eq!(listed.peer_urls, std::slice::from_ref(&member.peer_url));
    }
    let mut unconfirmed_members = follower.unconfirmed_members().await.unwrap();
    let mut list = list;
    unconfirmed_members.sort_by_key(|entry| entry.id);
    list.sort_by_key(|entry| entry.id);
    assert_eq!(unconfirmed_members, list);

    // The peer port is unreachable, as it is when peers accept only each other's certificates.
    let endpoint = Endpoint { peer_url: "http://127.0.0.1:1".into(), ..endpoint(&cluster.members[at]) };
    let version = MemberClient::new(endpoint, Http::new(), None).cluster_version().await.unwrap();
    assert_eq!(version, seen.minor);

    // Data.
    let mut kv = raw(&cluster.members[at]).await;
    for key in 0..5 {
        kv.put(format!("key{key}"), "value", None).await.unwrap();
    }
    let revision = lead.report().await.unwrap().revision;
    let mut hashes = Vec::new();
    for client in &clients {
        client.read_database().await.unwrap();
        hashes.push(retry(seen, SECONDS(5), || client.hash_kv(revision)).await.unwrap());
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0] && hash.0 != 0), "{hashes:?}");
    fails_as(lead.hash_kv(revision + 99).await, Class::RetryAfter(MILLIS(200)), seen);
    kv.compact(revision, None).await.unwrap();
    // A compaction stores its own hash. Once stored, etcd returns it for all revisions up to the compaction.
    match lead.hash_kv(1).await {
        Ok((_, compacted)) => println!("etcd {}: got the hash of the compaction at {compacted}", seen.minor),
        Err(failure) => assert_eq!(seen.record(&failure), Class::RetryAfter(MILLIS(200))),
    }
    kv.put("key", "later", None).await.unwrap();
    assert_eq!(lead.hash_kv(revision + 1).await.unwrap().1, revision);

    // Leadership.
    fails_as(follower.move_leader(own.id).await, Class::RetryAfter(MILLIS(100)), seen);
    fails_as(lead.move_leader(MemberId(7)).await, Class::Refused, seen);
    lead.move_leader(own.id).await.unwrap();
    lead.move_leader(other.id).await.unwrap();
    assert_eq!(follower.report().await.unwrap().leader, Some(other.id));
    let (lead, follower) = (follower, lead);

    // A learner that is added but not started.
    let mut learner = cluster.prepare("m3");
    fails_as(lead.add_learner("foo").await, Class::Broken, seen);
    // Peer connections must be 5 s old. This learner is added only to wait for that.
    let first = retry(seen, SECONDS(15), || lead.add_learner("http://127.0.0.1:1"))
        .await
        .unwrap();
    lead.remove(first).await.unwrap();
    next_second().await;
    let id = lead.add_learner(&learner.peer_url).await.unwrap();
    fails_as(lead.add_learner(&learner.peer_url).await, Class::MineAlready, seen);
    next_second().await;
    fails_as(lead.add_learner(&learner.peer_url).await, Class::MineAlready, seen);
    let second = fails_as(lead.add_learner("http://127.0.0.1:1").await, Class::RetryAfter(SECONDS(1)), seen);
    assert_eq!(second.message, "too many learner members in cluster");
    fails_as(follower.promote(id).await, Class::RetryAfter(MILLIS(500)), seen);
    let taken = &cluster.members[0].peer_url;
    fails_as(lead.update_peer_url(id, taken).await, Class::Refused, seen);
    lead.update_peer_url(id, "http://127.0.0.1:1").await.unwrap();
    lead.update_peer_url(id, &learner.peer_url).await.unwrap();
    fails_as(lead.update_peer_url(MemberId(7), "http://127.0.0.1:2").await, Class::Ambiguous, seen);

    // A running learner.
    let mut peers: Vec<_> = cluster.members.iter().map(Etcd::peer).collect();
    peers.push(learner.peer());
    learner.start("existing", &peers, &[]);
    let joined = client(&learner);
    let report = loop {
        match joined.report().await {
            Ok(report) if report.applied_index > 0 => break report,
            _ => sleep(MILLIS(50)).await,
        }
    };
    assert!(
        report.learner && !report.ready && report.id == id && report.leader == Some(other.id),
        "{report:?}"
    );
    let listed = lead.unconfirmed_members().await.unwrap();
    assert!(listed.iter().any(|entry| entry.id == id && entry.learner));
    for result in [joined.members().await.map(drop), joined.alarms().await.map(drop)] {
        let failure = fails_as(result, Class::RetryAfter(SECONDS(1)), seen);
        let code = match seen.minor {
            Minor::V3_5 => tonic::Code::Unavailable,
            Minor::V3_6 | Minor::V3_7 => tonic::Code::FailedPrecondition,
        };
        assert_eq!(failure.code, Some(code), "{failure}");
    }
    fails_as(lead.move_leader(id).await, Class::Refused, seen);
    retry(seen, SECONDS(10), || lead.promote(id)).await.unwrap();
    fails_as(lead.promote(id).await, Class::Done, seen);
    learner.wait_ready();
    assert!(joined.report().await.unwrap().ready);

    // Remove the new member under load.
    let load: Vec<_> = (0..8)
        .map(|_| tokio::spawn(put_until_failure(learner.client_url.clone())))
        .collect();
    retry(seen, SECONDS(15), || lead.remove(id)).await.unwrap();
    for task in load {
        for error in task.await.unwrap() {
            seen.record_raw(Call::Remove, &error);
        }
    }
    fails_as(lead.remove(id).await, Class::Done, seen);
    fails_as(lead.promote(id).await, Class::Ambiguous, seen);
    learner.wait_exit();
    let (_, list) = lead.members().await.unwrap();
    assert_eq!(list.len(), 3);

    // Add, remove and add the same URL within one second.
    for _ in 0..5 {
        next_second().await;
        let id = lead.add_learner("http://127.0.0.1:1").await.unwrap();
        lead.remove(id).await.unwrap();
        match lead.add_learner("http://127.0.0.1:1").await {
            Ok(id) => lead.remove(id).await.unwrap(),
            // The call can time out on a busy machine. The member list shows whether it was applied.
            Err(failure) if seen.record(&failure) == Class::Ambiguous => {
                let (_, list) = lead.members().await.unwrap();
                for left in list.iter().filter(|entry| entry.learner) {
                    lead.remove(left.id).await.unwrap();
                }
            }
            Err(failure) => {
                assert_eq!(seen.record(&failure), Class::RetryAfter(SECONDS(1)), "{failure}");
                break;
            }
        }
    }
}

/// Writes to one member until it stops responding or three puts have failed, and returns the errors.
async fn put_until_failure(url: String) -> Vec<etcd_client::Error> {
    let mut client = Client::connect([url], None).await.unwrap();
    let mut errors = Vec::new();
    let start = Instant::now();
    while start.elapsed() < SECONDS(20) && errors.len() < 3 {
        match tokio::time::timeout(SECONDS(2), client.put("load", "value", None)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => errors.push(error),
            Err(_) => break,
        }
    }
    errors
}

async fn outages(seen: &mut RowCoverage) {
    let mut cluster = Cluster::start(&binary(seen.minor), 3, &[]);
    let clients: Vec<_> = cluster.members.iter().map(client).collect();
    let at = leader(&clients).await;
    let first = (at + 1) % 3;
    let ids = [clients[0].report().await, clients[1].report().await, clients[2].report().await];
    let ids = ids.map(|report| report.unwrap().id);

    // A frozen follower.
    cluster.members[first].freeze();
    fails_as(clients[first].report().await, Class::RetryAfter(SECONDS(1)), seen);
    let mut kv = raw(&cluster.members[at]).await;
    let (moved, dropped, alarms) = tokio::join!(
        clients[at].move_leader(ids[first]),
        async {
            sleep(MILLIS(300)).await;
            kv.put("key", "value", None).await
        },
        async {
            sleep(MILLIS(300)).await;
            clients[at].alarms().await
        },
    );
    fails_as(moved, Class::Ambiguous, seen);
    assert_eq!(seen.record_raw(Call::Remove, &dropped.unwrap_err()), Class::Ambiguous);
    if let Err(failure) = alarms {
        seen.record(&failure);
    }
    cluster.members[first].thaw();
    recovers(&clients[first], "thawed").await;

    // A frozen leader, with reads in flight while the other members elect a new leader.
    let old = leader(&clients).await;
    let other = (old + 1) % 3;
    cluster.members[old].freeze();
    let mut reads = Vec::new();
    for _ in 0..10 {
        let mut kv = raw(&cluster.members[other]).await;
        reads.push(tokio::spawn(async move { tokio::time::timeout(SECONDS(8), kv.get("key", None)).await }));
        sleep(MILLIS(150)).await;
    }
    for read in reads {
        if let Ok(Ok(Err(error))) = read.await {
            seen.record_raw(Call::Members, &error);
        }
    }
    cluster.members[old].thaw();
    recovers(&clients[old], "thawed").await;

    // A member that is killed during a call and then restarted.
    let at = leader(&clients).await;
    let (first, second) = ((at + 1) % 3, (at + 2) % 3);
    cluster.members[first].freeze();
    let (failure, ()) = tokio::join!(clients[first].report(), async {
        sleep(MILLIS(300)).await;
        cluster.members[first].kill();
    });
    fails_as(failure, Class::RetryAfter(MILLIS(500)), seen);
    let down = clients[first].report().await;
    let down = fails_as(down, Class::RetryAfter(MILLIS(500)), seen);
    assert!(down.message.contains("refused"), "{down}");
    // The leader notices the broken connection only when it next uses it.
    sleep(MILLIS(500)).await;
    fails_as(clients[at].add_learner("http://127.0.0.1:1").await, Class::RetryAfter(SECONDS(1)), seen);
    cluster.members[first].restart();
    while http_status(&format!("{}/readyz", cluster.members[first].metrics_url)) != Some(200) {
        let _ = clients[first].report().await;
        sleep(MILLIS(20)).await;
    }
    recovers(&clients[first], "restarted").await;

    // No quorum.
    cluster.members[first].kill();
    cluster.members[second].kill();
    let alone = &clients[at];
    let alarms_early = tokio::spawn(slow_alarms(cluster.members[at].client_url.clone()));
    let early = tokio::spawn(slow_put(cluster.members[at].client_url.clone()));
    fails_as(alone.members().await, Class::RetryAfter(SECONDS(1)), seen);
    let report = loop {
        let report = alone.report().await.unwrap();
        if report.leader.is_none() {
            break report;
        }
        sleep(MILLIS(50)).await;
    };
    assert!(!report.ready && report.id == ids[at]);
    assert_eq!(alone.unconfirmed_members().await.unwrap().len(), 3);
    let refused =
        fails_as(alone.add_learner("http://127.0.0.1:1").await, Class::RetryAfter(SECONDS(1)), seen);
    assert_eq!(refused.message, "unhealthy cluster");
    let url = cluster.members[at].client_url.clone();
    let (removed, put, promoted, alarms, early, alarms_early) = tokio::join!(
        alone.remove(ids[first]),
        slow_put(url.clone()),
        async {
            let mut client = Client::connect([&url], None).await.unwrap();
            tokio::time::timeout(SECONDS(12), client.member_promote(7)).await
        },
        slow_alarms(url.clone()),
        early,
        alarms_early,
    );
    assert_eq!(fails_as(removed, Class::Ambiguous, seen).code, None);
    assert_eq!(seen.record_raw(Call::Remove, &put.unwrap_err()), Class::Ambiguous);
    assert_eq!(seen.record_raw(Call::Remove, &early.unwrap().unwrap_err()), Class::Ambiguous);
    if let Ok(Err(error)) = promoted {
        assert_eq!(seen.record_raw(Call::Promote, &error), Class::Ambiguous);
    }
    for alarms in [alarms, alarms_early.unwrap()] {
        assert_eq!(seen.record_raw(Call::Alarms, &alarms.unwrap_err()), Class::RetryAfter(SECONDS(1)));
    }

    // A member that is killed during a membership change, and then restarted without quorum.
    let (broken, ()) = tokio::join!(alone.remove(ids[first]), async {
        sleep(MILLIS(300)).await;
        cluster.members[at].kill();
    });
    assert_eq!(fails_as(broken, Class::Ambiguous, seen).code, None);
    cluster.members[at].restart();
    let url = format!("{}/livez", cluster.members[at].metrics_url);
    while http_status(&url) != Some(200) {
        sleep(MILLIS(20)).await;
    }
    let silent = alone.report().await.unwrap_err();
    println!("etcd {}: started without a quorum: {silent}", seen.minor);
    assert_eq!(alone.unconfirmed_members().await.unwrap().len(), 3);
    cluster.members[first].restart();
    cluster.members[first].wait_ready();
    recovers(alone, "quorum restored").await;
}

/// Waits until the member responds again, and prints how long that took.
async fn recovers(client: &MemberClient, description: &str) {
    let start = Instant::now();
    let mut tries = 0;
    while let Err(failure) = client.report().await {
        tries += 1;
        assert!(
            start.elapsed() < HANG_TIMEOUT,
            "{description}: still failing after {tries} attempts: {failure}"
        );
        sleep(MILLIS(50)).await;
    }
    println!("{description}: responded after {:?} and {tries} failed attempts", start.elapsed());
}

/// Puts a key, with a longer timeout than `MemberClient` uses.
async fn slow_put(url: String) -> Result<(), etcd_client::Error> {
    let mut client = Client::connect([url], None).await.unwrap();
    tokio::time::timeout(HANG_TIMEOUT, client.put("key", "value", None))
        .await
        .unwrap()
        .map(drop)
}

/// Lists the alarms, which also goes through raft, with a longer timeout than `MemberClient` uses.
async fn slow_alarms(url: String) -> Result<(), etcd_client::Error> {
    let mut client = Client::connect([url], None).await.unwrap();
    let call = client.alarm(AlarmAction::Get, AlarmType::None, None);
    tokio::time::timeout(HANG_TIMEOUT, call).await.unwrap().map(drop)
}

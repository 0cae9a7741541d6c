//! Fragmented and full databases, and hibernation (`spec.asleep`).

use std::{collections::BTreeSet, fs, path::PathBuf, time::Duration};

use etcd_client::{Client, CompactionOptions, DeleteOptions};
use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_pki::{Ca, Certificate, Request, SecretKey};
use quorate_plan::{Step, World, status::MemberStatus, version::Minor};
use quorate_reconciler::StepError;
use quorate_test::{
    etcd::binary,
    in_process::{AfterStep, drive, fast_policy, runtime, settled},
    load::{Load, connect_with, endpoints},
    old::{Etcdctl, Watcher},
    tag,
    up::Up,
    users::user,
};

pub const LIMIT: Duration = Duration::from_secs(150);
const SMALL: &str = "quotaBackendBytes: 16777216";

pub fn start(minor: Minor, fields: &str) -> Up {
    let mut up = Up::prepare(&binary(minor), 3);
    up.apply(fields, "");
    up.run();
    up.wait_ready(3);
    up
}

pub fn with_client<T>(up: &Up, work: impl AsyncFnOnce(Client) -> T) -> T {
    runtime().block_on(async {
        work(connect_with(&endpoints(&up.dir())[0], &up.dir().join("tls")).await.unwrap()).await
    })
}

/// Writes until the quota is exceeded, and returns the last revision. Larger values would leave a tenth of
/// the file free.
fn fill(up: &Up, key: impl Fn(usize) -> String) -> i64 {
    let revision = with_client(up, async |mut client| {
        for n in 0..1000 {
            let response = client.put(key(n), vec![7; 40_000], None).await;
            if response.is_err_and(|error| error.to_string().contains("space exceeded")) {
                break;
            }
        }
        client.get("none", None).await.unwrap().header().unwrap().revision()
    });

    up.wait("the alarm", LIMIT, |status| {
        status
            .condition("Degraded")
            .is_some_and(|condition| condition.reason == "AlarmActive")
    });
    revision
}

fn wait_for_writes(up: &Up) {
    up.wait("the alarm to be disarmed", LIMIT, |status| status.is("Ready") && !status.is("Degraded"));
    with_client(up, async |mut client| client.put("again", "yes", None).await.unwrap());
}

quorate_test::test_versions!(
    a_database_full_of_history_recovers_automatically:
    #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7
);

fn a_database_full_of_history_recovers_automatically(minor: Minor) {
    let fields = format!(
        "auth: {{mode: Enabled}}, etcd: {{{SMALL}, autoCompactionMode: revision, autoCompactionRetention: '10'}}"
    );
    let mut up = start(minor, &fields);
    let revision = fill(&up, |_| "same".into());

    up.wait("one member to be defragmented", LIMIT, |status| {
        status
            .members
            .iter()
            .filter_map(|member| member.db_size)
            .any(|size| size < 8 << 20)
    });

    up.kill();
    up.run();
    wait_for_writes(&up);
    let oldest = etcd_client::GetOptions::new().with_revision(revision - 10);
    assert_eq!(
        with_client(&up, async |mut client| client.get("same", Some(oldest)).await.unwrap().count()),
        1
    );
}

#[tag(gate)]
#[test]
fn a_routine_defragmentation_waits_for_its_schedule() {
    let schedule = |schedule: &str| format!("maintenance: {{defragmentSchedule: '{schedule}'}}");
    let tonight = (jiff::Timestamp::now() + Duration::from_hours(12))
        .strftime("%Y-%m-%dT%H:00:00Z")
        .to_string();
    let up = start(Minor::V3_6, &schedule(&format!("0 {} * * *", tonight[11..13].parse::<u8>().unwrap())));
    let is_large = |member: &MemberStatus| member.db_size > Some(100_000_000);

    with_client(&up, async |mut client| {
        for _ in 0..110 {
            client.put("same", vec![7; 1_000_000], None).await.unwrap();
        }
        let revision = client.put("same", "small", None).await.unwrap().header().unwrap().revision();
        client
            .compact(revision, Some(CompactionOptions::new().with_physical()))
            .await
            .unwrap();
    });
    up.wait("a postponed defragmentation", LIMIT, |status| {
        // etcd counts pages as free only after a later write.
        with_client(&up, async |mut client| client.put("same", "small", None).await.unwrap());
        status.next_defragmentation.as_ref() == Some(&tonight) && status.members.iter().all(is_large)
    });
    assert!(up.succeed(&["status"]).contains(&format!("postponed until {tonight}")));

    up.apply(&schedule("0 25 * * *"), "");
    up.wait("the mistake", LIMIT, |status| status.is("Stalled") && status.members.iter().all(is_large));

    up.apply(&schedule("@hourly"), "");
    up.wait("small files", LIMIT, |status| {
        status.is("Ready") && status.next_defragmentation.is_none() && !status.members.iter().any(is_large)
    });
}

quorate_test::test_versions!(
    a_cluster_wakes_with_the_same_members_and_data:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

fn a_cluster_wakes_with_the_same_members_and_data(minor: Minor) {
    let mut up = start(minor, "");
    let names = up.names();
    with_client(&up, async |mut client| client.put("kept", "yes", None).await.unwrap());

    up.apply("asleep: true", "");
    up.wait("hibernation", LIMIT, |status| status.is("Asleep") && !status.is("Degraded"));
    up.kill();
    assert_eq!(up.processes(), [0; 0]);

    up.apply("tls: {client: {extraNames: [etcd.example.org, 'fd00:0::1']}}", "");
    up.run();
    up.wait_ready(3);
    assert_eq!(up.names(), names);
    assert_eq!(with_client(&up, async |mut client| client.get("kept", None).await.unwrap().count()), 1);

    let presented = fs::read_to_string(up.member_dir(&names[0]).join("tls/client/tls.crt")).unwrap();
    let presented = Certificate::read(&presented).unwrap().names;
    assert!(
        ["etcd.example.org", "fd00::1"]
            .iter()
            .all(|name| presented.iter().any(|san| san == name)),
        "{presented:?}"
    );
}

/// The operator crashes after every step. The leader must never be defragmented, because that would expire
/// the watcher's lease.
#[tag(soak)]
#[test]
fn space_is_reclaimed_by_an_operator_that_crashes_after_each_step() {
    let retention = "autoCompactionMode: revision, autoCompactionRetention: '10'";
    let fields = format!("tls: {{client: {{mode: Disabled}}}}, etcd: {{{SMALL}, {retention}}}");
    let mut up = start(Minor::V3_6, &format!("maintenance: {{makeSpace: Never}}, {fields}"));
    let watcher = Watcher::start(Etcdctl::new(&up.binary, &endpoints(&up.dir()), ""));
    fill(&up, |_| "same".into());
    up.kill();
    up.apply(&fields, "");
    let mut steps = BTreeSet::new();
    let crash = |_: &World, step: &Step, _: &Result<(), StepError>| {
        steps.insert(step.kind());
        AfterStep::Crash
    };
    runtime().block_on(drive(&up, fast_policy(), LIMIT, crash, settled(3)));
    assert!(steps.is_superset(&["Compact", "Defragment", "MoveLeader", "DisarmNospace"].into()), "{steps:?}");
    up.run();
    wait_for_writes(&up);
    watcher.finish();
}

#[tag(soak)]
#[test]
fn a_database_full_of_live_keys_reports_its_largest_prefixes() {
    let up = start(Minor::V3_6, &format!("etcd: {{{SMALL}}}"));
    let message = || up.status().condition("Degraded").unwrap().message.clone();
    let has_prefixes = || message().contains("largest prefixes: \"/most/\" 1");
    // Slow writes leave enough free pages for a defragmentation to end the first alarm.
    let stays_full = (0..2).any(|round| {
        fill(&up, |n| format!("/{}/secret{round}-{n}", if n % 4 == 0 { "some" } else { "most" }));
        up.wait("the largest prefixes, or free space", LIMIT, |status| has_prefixes() || status.is("Ready"));
        has_prefixes()
    });
    assert!(stays_full, "{}", message());
    assert!(!message().contains("secret"), "{}", message());
    let ready = up.status().condition("Ready").unwrap().clone();
    assert_eq!((&*ready.status, &*ready.reason), ("False", "AlarmActive"));
    with_client(&up, async |mut client| {
        let deleted = client.delete("/most/", Some(DeleteOptions::new().with_prefix())).await.unwrap();
        assert!(deleted.deleted() > 50);
        client.compact(deleted.header().unwrap().revision(), None).await.unwrap();
    });
    wait_for_writes(&up);
}

#[tag(soak)]
#[test]
fn a_larger_quota_clears_the_alarm() {
    let up = start(Minor::V3_6, &format!("maintenance: {{makeSpace: Never}}, etcd: {{{SMALL}}}"));
    fill(&up, |n| n.to_string());
    up.apply("etcd: {quotaBackendBytes: 67108864}", "");
    wait_for_writes(&up);
}

quorate_test::test_versions!(
    a_stalled_snapshot_does_not_keep_the_database_full:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

fn a_stalled_snapshot_does_not_keep_the_database_full(minor: Minor) {
    let retention = "autoCompactionMode: revision, autoCompactionRetention: '10'";
    let fields = format!("tls: {{client: {{mode: Disabled}}}}, etcd: {{{SMALL}, {retention}}}");
    let up = start(minor, &format!("maintenance: {{makeSpace: Never}}, {fields}"));
    fill(&up, |_| "same".into());
    let sender = up.status().members.remove(0);
    let endpoint = Endpoint { client_url: sender.client_url, peer_url: String::new(), metrics_url: None };
    // The runtime runs only within `block_on`, so nothing reads the stream afterwards.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _stalled = runtime.block_on(async {
        let member = MemberClient::new(endpoint, Http::new(), None);
        assert_eq!(member.sends_snapshot().await, Ok(false));
        let snapshot = member.snapshot().await.unwrap();
        assert_eq!(member.sends_snapshot().await, Ok(true));
        snapshot
    });
    up.apply(&fields, "");
    let waiting = format!("waiting for {} to finish sending a snapshot", sender.name);
    // On a busy machine, the other members take so long that the wait is over when they are done.
    let restarting = format!("restarting {} to end a snapshot", sender.name);
    up.wait("the other members to be defragmented", LIMIT, |status| {
        let waits = status
            .operation
            .as_ref()
            .is_some_and(|condition| condition.reason.contains(&waiting));
        status.ready_members == 3 && (waits || up.log().contains(&restarting))
    });
    wait_for_writes(&up);
}

#[tag(soak)]
#[test]
fn a_fragmented_database_shrinks_under_load() {
    let up = start(Minor::V3_7, "tls: {client: {mode: Disabled}}");
    let pids = || up.names().iter().map(|name| up.member_pid(name)).collect::<Vec<_>>();
    let before = pids();
    with_client(&up, async |mut client| {
        let mut revision = 0;
        while revision < 110 {
            let put = client.put("same", vec![7; 1_000_000], None).await;
            revision = put.map_or(revision, |put| put.header().unwrap().revision());
        }
        up.wait("the databases to grow", LIMIT, |status| {
            status.members.iter().all(|member| member.db_size > Some(100_000_000))
        });
        client
            .compact(revision, Some(CompactionOptions::new().with_physical()))
            .await
            .unwrap();
        let endpoint = Endpoint {
            client_url: endpoints(&up.dir()).remove(0),
            peer_url: String::new(),
            metrics_url: None,
        };
        let member = MemberClient::new(endpoint, Http::new(), None);
        let syncs = member.syncs().await.unwrap();
        assert_eq!(member.defragments().await, Ok(false));
        assert!(syncs.slow < syncs.all, "{syncs:?}");
    });
    let load = Load::start(&up.dir(), 50);
    up.wait("the databases to shrink", LIMIT, |status| {
        status.is("Ready") && status.members.iter().all(|member| member.db_size < Some(20_000_000))
    });
    let outcome = load.finish();
    outcome.assert_uninterrupted("defragmenting");
    assert_eq!((outcome.lost, pids()), (0, before));
}

#[tag(soak)]
#[test]
fn a_cluster_wakes_when_all_its_certificates_have_expired() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let billing = user("billing", "{prefix: '', may: Read}");
    up.apply("auth: {mode: Enabled}", &billing);
    up.run();
    up.wait_ready(3);
    up.apply("asleep: true", &billing);
    up.wait("hibernation", LIMIT, |status| status.is("Asleep"));
    up.kill();
    let mut files = vec![up.dir().join("tls/client.crt"), up.dir().join("users/billing/tls.crt")];
    files.extend(up.names().iter().flat_map(|name| {
        ["client", "peer"].map(|side| up.member_dir(name).join(format!("tls/{side}/tls.crt")))
    }));
    let read = |path: &PathBuf| fs::read_to_string(path).unwrap();
    let (now, year) = (jiff::Timestamp::now(), Duration::from_secs(365 * 24 * 3600));
    for path in &files {
        let side = if path.ends_with("peer/tls.crt") {
            "peer"
        } else {
            "client"
        };
        let authority = |name: String| read(&up.dir().join("tls/authorities").join(side).join(name));
        let [certificate, key] =
            ["crt", "key"].map(|kind| authority(format!("{}.{kind}", authority("issuer".into()))));
        let Certificate { common_name, names, .. } = Certificate::read(&read(path)).unwrap();
        let old = Ca::load(&certificate, SecretKey::new(key))
            .unwrap()
            .issue(&Request { common_name, names }, now - 2 * year, year)
            .unwrap();
        quorate_util::files::write(path, &old.certificate).unwrap();
        quorate_util::files::write(&path.with_extension("key"), old.key.reveal()).unwrap();
    }
    up.apply("", &billing);
    up.run();
    up.wait("the cluster to wake up", LIMIT, |status| status.is("Ready") && status.is("AuthReady"));
    assert!(files.iter().all(|path| Certificate::read(&read(path)).unwrap().until > now));
}

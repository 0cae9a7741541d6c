//! The etcd writer on its own against a real etcd. Short lease renewal intervals speed up scenarios that
//! would otherwise take minutes.

use std::{sync::Arc, time::Duration};

use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_plan::version::Minor;
use quorate_registrator::{
    diff::{DesiredKey, Entries},
    etcd::writer::{Exit, Writer},
    metrics::Metrics,
};
use quorate_test::{
    HANG_TIMEOUT,
    etcd::{Cluster, binary},
    registrator::{eventually, registry::Registry},
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

use crate::cases::settings;

pub const QUICK: Duration = Duration::from_millis(20);
const KEY: &str = "/registrator/web/host1:web:80";

/// A running writer for `host1`.
pub struct Running {
    desired: watch::Sender<Option<Arc<Entries>>>,
    leave: oneshot::Sender<Exit>,
    pub task: JoinHandle<()>,
    metrics: Metrics,
}

impl Running {
    pub async fn start(etcd: &Cluster, arguments: &[&str], refresh: Duration) -> Self {
        let uri = etcd.members[0].client_url.replace("http://", "etcd://") + "/registrator";
        let mut settings = settings(&[&["-deregister-on-exit"], arguments, &[&*uri]].concat());
        settings.refresh = refresh;
        let metrics = Metrics::default();
        let mut writer = Writer::new(&settings, "host1", metrics.clone());
        writer.set_location("host1 10.9.17.201 Docker".into());
        writer.prepare().await.unwrap();
        let (desired, receiver) = watch::channel(None);
        let (leave, left) = oneshot::channel();
        let task = tokio::spawn(writer.run(receiver, left));
        Self { desired, leave, task, metrics }
    }

    /// Sets the desired keys and values.
    pub fn set_desired(&self, all: &[(&str, &str)]) {
        let expected = |value: &str| DesiredKey { value: value.into(), service: "web".into() };
        self.desired.send_replace(Some(Arc::new(
            all.iter().map(|&(key, value)| (key.into(), expected(value))).collect(),
        )));
    }

    pub async fn leave(self) {
        self.leave.send(Exit::Requested).unwrap();
        self.task.await.unwrap();
    }

    /// Returns the value of the metric with the given name and labels, or 0 if it is absent.
    fn metric(&self, name: &str) -> u64 {
        let text = self.metrics.render().unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        value.map_or(0, |value| value.parse().unwrap())
    }
}

pub async fn stage() -> (Cluster, Registry) {
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &[]);
    let registry = Registry::connect(&etcd.members[0].client_url).await;
    (etcd, registry)
}

async fn wait_for_value(registry: &Registry, key: &str, value: Option<&str>) {
    let description = format!("{key} = {value:?}");
    eventually(&description, async || registry.value(key).await.as_deref() == value).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writer_is_out_of_sync_while_lease_renewal_fails() {
    let (mut etcd, registry) = stage().await;
    let host = Running::start(&etcd, &[], Duration::from_millis(500)).await;
    host.set_desired(&[(KEY, "a:1")]);
    wait_for_value(&registry, KEY, Some("a:1")).await;
    let in_sync = || host.metric("registrator_in_step") == 1;
    eventually("the writer is in sync", async || in_sync()).await;
    etcd.members[0].kill();
    eventually("a lease renewal fails", async || !in_sync()).await;
    eventually("lease renewal fails repeatedly", async || {
        assert!(!in_sync(), "the writer reports being in sync while etcd is down");
        host.metric("registrator_etcd_errors_total{kind=\"away\"}") >= 4
    })
    .await;
    etcd.members[0].restart();
    etcd.members[0].wait_ready();
    eventually("the writer is in sync again", async || in_sync()).await;
    host.leave().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_the_writer_tracks_its_own_keys() {
    let (etcd, registry) = stage().await;
    let host = Running::start(&etcd, &["-ttl=0"], QUICK).await;
    // Neither ID contains the host name.
    let (own, other) = ("/registrator/web/web-1", "/registrator/web/web-2");
    host.set_desired(&[(own, "a:1"), (other, "a:2")]);
    wait_for_value(&registry, own, Some("a:1")).await;
    // The next full check of the keys restores a deleted key.
    registry.delete(other).await;
    wait_for_value(&registry, other, Some("a:2")).await;
    host.set_desired(&[(own, "a:3"), (other, "a:2")]);
    wait_for_value(&registry, own, Some("a:3")).await;
    // One transaction writes and deletes keys, and fails because of another writer's key.
    registry.put("/registrator/web/taken", "b:1", 0).await;
    host.set_desired(&[("/registrator/web/taken", "a:1"), (other, "a:4")]);
    wait_for_value(&registry, own, None).await;
    wait_for_value(&registry, other, Some("a:4")).await;
    assert_eq!(registry.value("/registrator/web/taken").await.as_deref(), Some("b:1"));
    host.leave().await;
    assert_eq!(registry.keys("").await, ["/registrator/web/taken"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_hosts_with_the_same_name_leave_each_others_keys_alone() {
    let theirs = "/registrator/web/host1:theirs:80";
    for arguments in [["-ttl=0", "-ip=10.9.17.202"], ["-lease-ttl=30", "-ip=10.9.17.202"]] {
        let (etcd, registry) = stage().await;
        registry.put(theirs, "10.9.17.201:80", 0).await;
        // The marker of a release that kept no ledger.
        registry.put("quorate/registrator/0bfeb7b396acb18f", "host1 5e1f", 0).await;
        registry.put("/registrator/web/host1:gone:80", "10.9.17.202:80", 0).await;
        let host = Running::start(&etcd, &arguments, QUICK).await;
        host.set_desired(&[(KEY, "10.9.17.202:81")]);
        wait_for_value(&registry, KEY, Some("10.9.17.202:81")).await;
        wait_for_value(&registry, "/registrator/web/host1:gone:80", None).await;
        host.leave().await;
        assert_eq!(registry.keys("").await, [theirs]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_keys_are_removed_on_exit_after_a_host_name_conflict() {
    let (etcd, registry) = stage().await;
    let host = Running::start(&etcd, &["-ttl=0"], QUICK).await;
    host.set_desired(&[(KEY, "10.9.17.201:80")]);
    wait_for_value(&registry, KEY, Some("10.9.17.201:80")).await;
    // Simulate a registrator that writes its marker at startup, then exits because its address differs.
    let (key, own) = registry.all("quorate/registrator/").await.pop_first().unwrap();
    registry.put(&key, "host1 10.9.17.202 Docker 1", 0).await;
    wait_for_value(&registry, &key, Some(&own)).await;
    host.leave().await;
    assert_eq!(registry.keys("").await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn two_registrators_with_the_same_service_id_do_not_keep_overwriting_each_other() {
    let (etcd, registry) = stage().await;
    let id = "/registrator/web/own-id";
    let host = Running::start(&etcd, &[], QUICK).await;
    host.set_desired(&[(id, "a:1")]);
    wait_for_value(&registry, id, Some("a:1")).await;
    let lease = registry.client.lease_client().grant(60, None).await.unwrap().id();
    registry.put(id, "a:2", lease).await;
    eventually("a conflict is reported", async || {
        host.metric("registrator_services{state=\"conflict\"}") == 1
    })
    .await;
    tokio::time::sleep(4 * QUICK).await;
    assert_eq!(registry.value(id).await.as_deref(), Some("a:2"));
    host.leave().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_conflict_take_takes_a_key_back_from_a_client_that_is_no_registrator() {
    let (etcd, registry) = stage().await;
    let other_lease = registry.client.lease_client().grant(3600, None).await.unwrap().id();
    registry
        .put("quorate/registrator/0000000000000007", "host2 10.9.17.202 Docker 1", 0)
        .await;

    for ttl in ["-lease-ttl=600", "-lease-ttl=0"] {
        let host = Running::start(&etcd, &["-on-conflict=take", ttl], QUICK).await;
        host.set_desired(&[(KEY, "a:1")]);
        wait_for_value(&registry, KEY, Some("a:1")).await;

        for lease in [0, other_lease, 0] {
            registry.put(KEY, "wrong:1", lease).await;
            wait_for_value(&registry, KEY, Some("a:1")).await;
        }
        host.leave().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_value_on_the_same_lease_is_corrected() {
    let (etcd, registry) = stage().await;
    let host = Running::start(&etcd, &[], QUICK).await;
    host.set_desired(&[(KEY, "a:2")]);
    wait_for_value(&registry, KEY, Some("a:2")).await;
    // Simulate a snapshot restore, which brings back an older value on the same lease.
    registry.put(KEY, "a:1", registry.lease_of(KEY).await).await;
    wait_for_value(&registry, KEY, Some("a:2")).await;
    host.leave().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_registrator_leaves_the_keys_even_if_it_wrote_the_marker_last() {
    for arguments in [[].as_slice(), &["-ttl=0"]] {
        let (etcd, registry) = stage().await;
        let marker = async || registry.all("quorate/registrator/").await;
        let old = Running::start(&etcd, arguments, QUICK).await;
        old.set_desired(&[(KEY, "a:1")]);
        wait_for_value(&registry, KEY, Some("a:1")).await;
        let by_old = marker().await;
        let new = Running::start(&etcd, arguments, Duration::from_secs(10)).await;
        new.set_desired(&[(KEY, "a:1")]);
        eventually("the old writer rewrites its marker", async || marker().await == by_old).await;
        old.leave().await;
        assert_eq!(registry.value(KEY).await.as_deref(), Some("a:1"));
        // The new writer must not conclude that the old writer has replaced it.
        new.leave().await;
        assert_eq!(registry.keys("").await, Vec::<String>::new());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_predecessor_is_not_a_duplicate_even_if_etcd_is_full() {
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &["--quota-backend-bytes=200000"]);
    let registry = Registry::connect(&etcd.members[0].client_url).await;
    let old = Running::start(&etcd, &[], QUICK).await;
    old.set_desired(&[(KEY, "a:1")]);
    wait_for_value(&registry, KEY, Some("a:1")).await;
    old.task.abort();
    let filler = "x".repeat(20_000);
    let full = async || registry.client.kv_client().put("filler", filler.as_str(), None).await.is_err();
    eventually("etcd is full", full).await;
    let new = Running::start(&etcd, &[], QUICK).await;
    new.set_desired(&[(KEY, "a:1")]);
    eventually("writing the marker fails repeatedly", async || {
        new.metric("registrator_etcd_errors_total{kind=\"no_space\"}") >= 4
    })
    .await;
    assert_eq!(new.metric("registrator_twins"), 0);
    new.leave().await;
    assert_eq!(registry.value(KEY).await, None);
}

#[tokio::test]
async fn etcd_does_not_count_lease_renewals_as_failures() {
    let (etcd, _) = stage().await;
    let url = format!("{}/metrics", etcd.members[0].metrics_url);
    let renewals = async |code: &str| -> u64 {
        let reply = Http::new().get(&url, HANG_TIMEOUT).await.unwrap();
        let series = format!("{code}\",grpc_method=\"LeaseKeepAlive\"");
        let text = String::from_utf8_lossy(&reply.body);
        let lines = text
            .lines()
            .filter(|line| line.starts_with("grpc_server_handled") && line.contains(&series));
        lines.map(|line| line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap()).sum()
    };
    let agent = MemberClient::new(Endpoint::at(&etcd.members[0].client_url), Http::new(), None);
    let lease = agent.new_lease(600).await.unwrap();
    for _ in 0..20 {
        agent.keep_alive(lease).await.unwrap();
    }
    assert_eq!(renewals("OK").await, 20);

    let running = Running::start(&etcd, &[], QUICK).await;
    running.set_desired(&[(KEY, "a")]);
    eventually("the lease is renewed", || async { renewals("").await >= 40 }).await;
    assert!(renewals("Unavailable").await <= 1, "only the first renewal finds no lease");
    running.leave().await;
}

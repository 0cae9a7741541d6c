//! The writer alone beside a real etcd, with signs of life in quick succession: what takes minutes otherwise.

use std::{sync::Arc, time::Duration};

use quorate::{
    plan::version::Minor,
    registrator::{
        diff::{Entries, Wanted},
        etcd::writer::Writer,
        metrics::Metrics,
    },
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

use crate::{
    common::etcd::{Cluster, binary},
    registrator::{
        cases::settings,
        stage::{eventually, registry::Registry},
    },
};

const QUICK: Duration = Duration::from_millis(20);
const KEY: &str = "/registrator/web/host1:web:80";

/// A writer for `host1` that runs.
struct Running {
    wishes: watch::Sender<Option<Arc<Entries>>>,
    leave: oneshot::Sender<()>,
    task: JoinHandle<()>,
    metrics: Metrics,
}

impl Running {
    async fn start(etcd: &Cluster, arguments: &[&str], refresh: Duration) -> Self {
        let uri = etcd.members[0].client_url.replace("http://", "etcd://") + "/registrator";
        let mut settings = settings(&[arguments, &[&*uri]].concat());
        settings.refresh = refresh;
        let metrics = Metrics::default();
        let mut writer = Writer::new(&settings, "host1", metrics.clone());
        writer.begin("host1 10.9.17.201 Docker".into()).await.unwrap();
        let (wishes, wish) = watch::channel(None);
        let (leave, left) = oneshot::channel();
        let task = tokio::spawn(writer.run(wish, left));
        Self { wishes, leave, task, metrics }
    }

    /// Says which keys should be there.
    fn wish(&self, all: &[(&str, &str)]) {
        let wanted = |value: &str| Wanted { value: value.into(), service: "web".into() };
        self.wishes.send_replace(Some(Arc::new(
            all.iter().map(|&(key, value)| (key.into(), wanted(value))).collect(),
        )));
    }

    async fn leave(self) {
        self.leave.send(()).unwrap();
        self.task.await.unwrap();
    }

    /// A metric by its name and labels.
    fn metric(&self, name: &str) -> u64 {
        let text = self.metrics.render().unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        value.map_or(0, |value| value.parse().unwrap())
    }
}

async fn stage() -> (Cluster, Registry) {
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &[]);
    let registry = Registry::connect(&etcd.members[0].client_url).await;
    (etcd, registry)
}

async fn becomes(registry: &Registry, key: &str, value: Option<&str>) {
    let what = format!("{key} = {value:?}");
    eventually(&what, async || registry.value(key).await.as_deref() == value).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_well_while_the_lease_is_not_kept_alive() {
    let (mut etcd, registry) = stage().await;
    let host = Running::start(&etcd, &[], Duration::from_millis(500)).await;
    host.wish(&[(KEY, "a:1")]);
    becomes(&registry, KEY, Some("a:1")).await;
    let in_step = || host.metric("registrator_in_step") == 1;
    eventually("it is in step", async || in_step()).await;
    etcd.members[0].kill();
    eventually("a sign of life fails", async || !in_step()).await;
    eventually("it fails again and again", async || {
        assert!(!in_step(), "all is said to be well, and etcd is away");
        host.metric("registrator_etcd_errors_total{kind=\"away\"}") >= 4
    })
    .await;
    etcd.members[0].restart();
    etcd.members[0].wait_ready();
    eventually("it is in step again", async || in_step()).await;
    host.leave().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_its_own_keys_stay_its_own() {
    let (etcd, registry) = stage().await;
    let host = Running::start(&etcd, &["-ttl=0"], QUICK).await;
    // Neither says by its ID whose it is.
    let (own, other) = ("/registrator/web/web-1", "/registrator/web/web-2");
    host.wish(&[(own, "a:1"), (other, "a:2")]);
    becomes(&registry, own, Some("a:1")).await;
    // It comes back when all keys were looked at.
    registry.delete(other).await;
    becomes(&registry, other, Some("a:2")).await;
    host.wish(&[(own, "a:3"), (other, "a:2")]);
    becomes(&registry, own, Some("a:3")).await;
    // Written and deleted in one transaction, which somebody else's key stops.
    registry.put("/registrator/web/taken", "b:1", 0).await;
    host.wish(&[("/registrator/web/taken", "a:1"), (other, "a:4")]);
    becomes(&registry, own, None).await;
    becomes(&registry, other, Some("a:4")).await;
    assert_eq!(registry.value("/registrator/web/taken").await.as_deref(), Some("b:1"));
    host.leave().await;
    assert_eq!(registry.keys("").await, ["/registrator/web/taken"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_machines_of_one_name_leave_each_others_keys_alone() {
    let theirs = "/registrator/web/host1:theirs:80";
    for arguments in [["-ttl=0", "-ip=10.9.17.202"], ["-lease-ttl=30", "-ip=10.9.17.202"]] {
        let (etcd, registry) = stage().await;
        registry.put(theirs, "10.9.17.201:80", 0).await;
        registry.put("/registrator/web/host1:gone:80", "10.9.17.202:80", 0).await;
        let host = Running::start(&etcd, &arguments, QUICK).await;
        host.wish(&[(KEY, "10.9.17.202:81")]);
        becomes(&registry, KEY, Some("10.9.17.202:81")).await;
        becomes(&registry, "/registrator/web/host1:gone:80", None).await;
        host.leave().await;
        assert_eq!(registry.keys("").await, [theirs]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_keys_go_though_another_machine_of_the_name_was_seen() {
    let (etcd, registry) = stage().await;
    let host = Running::start(&etcd, &["-ttl=0"], QUICK).await;
    host.wish(&[(KEY, "10.9.17.201:80")]);
    becomes(&registry, KEY, Some("10.9.17.201:80")).await;
    // One that tries to start, and ends for having another address.
    let (key, own) = registry.all("quorate/registrator/").await.pop_first().unwrap();
    registry.put(&key, "host1 10.9.17.202 Docker 1", 0).await;
    becomes(&registry, &key, Some(&own)).await;
    host.leave().await;
    assert_eq!(registry.keys("").await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn two_registrators_with_one_id_do_not_take_it_from_each_other_again_and_again() {
    let (etcd, registry) = stage().await;
    let id = "/registrator/web/own-id";
    let host = Running::start(&etcd, &[], QUICK).await;
    host.wish(&[(id, "a:1")]);
    becomes(&registry, id, Some("a:1")).await;
    let lease = registry.client.lease_client().grant(60, None).await.unwrap().id();
    registry.put(id, "a:2", lease).await;
    eventually("it is left alone", async || host.metric("registrator_services{state=\"conflict\"}") == 1)
        .await;
    tokio::time::sleep(4 * QUICK).await;
    assert_eq!(registry.value(id).await.as_deref(), Some("a:2"));
    host.leave().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_is_another_one_on_the_same_lease_is_put_right() {
    let (etcd, registry) = stage().await;
    let host = Running::start(&etcd, &[], QUICK).await;
    host.wish(&[(KEY, "a:2")]);
    becomes(&registry, KEY, Some("a:2")).await;
    // As after a snapshot was restored: an older value, on the lease that it had.
    registry.put(KEY, "a:1", registry.lease_of(KEY).await).await;
    becomes(&registry, KEY, Some("a:2")).await;
    host.leave().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_was_replaced_leaves_the_keys_even_if_it_signed_last() {
    for arguments in [[].as_slice(), &["-ttl=0"]] {
        let (etcd, registry) = stage().await;
        let signed = async || registry.all("quorate/registrator/").await;
        let old = Running::start(&etcd, arguments, QUICK).await;
        old.wish(&[(KEY, "a:1")]);
        becomes(&registry, KEY, Some("a:1")).await;
        let by_old = signed().await;
        let new = Running::start(&etcd, arguments, Duration::from_secs(10)).await;
        new.wish(&[(KEY, "a:1")]);
        eventually("the old one signs again", async || signed().await == by_old).await;
        old.leave().await;
        assert_eq!(registry.value(KEY).await.as_deref(), Some("a:1"));
        // The last one is not taken for replaced by the one that it replaced.
        new.leave().await;
        assert_eq!(registry.keys("").await, Vec::<String>::new());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_predecessor_that_was_killed_is_no_twin_even_if_etcd_is_full() {
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &["--quota-backend-bytes=200000"]);
    let registry = Registry::connect(&etcd.members[0].client_url).await;
    let old = Running::start(&etcd, &[], QUICK).await;
    old.wish(&[(KEY, "a:1")]);
    becomes(&registry, KEY, Some("a:1")).await;
    old.task.abort();
    let filler = "x".repeat(20_000);
    let full = async || registry.client.kv_client().put("filler", filler.as_str(), None).await.is_err();
    eventually("etcd is full", full).await;
    let new = Running::start(&etcd, &[], QUICK).await;
    new.wish(&[(KEY, "a:1")]);
    eventually("it can't sign, again and again", async || {
        new.metric("registrator_etcd_errors_total{kind=\"no_space\"}") >= 4
    })
    .await;
    assert_eq!(new.metric("registrator_twins"), 0);
    new.leave().await;
    assert_eq!(registry.value(KEY).await, None);
}

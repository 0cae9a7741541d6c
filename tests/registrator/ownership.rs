//! Which keys the registrator may change, and in which order.

use std::collections::BTreeMap;

use proptest::{collection::btree_map, prelude::*, sample::select, test_runner::TestRunner};
use quorate_registrator::diff::{DesiredKey, ObservedKey, OnConflict, Owner, difference};
use quorate_test::{
    registrator::{
        engine::{Run, id_of},
        eventually,
        registry::Registry,
    },
    tag,
};

use crate::{
    lifecycle::{Fixture, PREFIX, key},
    writer::{QUICK, Running, stage},
};

const DESIRED: [(&str, &str); 3] = [
    ("/registrator/web/host1:web:80", "10.9.17.201:8080"),
    ("/registrator/web/web-1", "10.9.17.201:8081"),
    ("/skydns/web/host1-web-80", r#"{"host":"10.9.17.201","port":8080,"ttl":30}"#),
];

/// A key that no other writer uses, and that shows the progress of the writer.
const LAST: &str = "/skydns/~";

/// Other writers' keys, each with its value and whether it has a lease.
type Foreign = BTreeMap<String, (String, bool)>;

/// Generates keys that resemble the registrator's, except those that it adopts.
fn foreign() -> impl Strategy<Value = Foreign> {
    let key = prop_oneof![
        select(DESIRED.to_vec()).prop_map(|(key, _)| key.to_owned()),
        "/registrator/(web|db)/host1:(web|db):(80|3306)(:udp)?",
        "/(registrator|skydns|other)/(web/|a/b/)?(host1|host2|4f66ad9a0b2e)([:-](web|80|\\PC{0,3})){0,3}",
    ];
    let value = prop_oneof![
        "(10\\.9\\.17\\.20[12]|127\\.0\\.0\\.1|host1):(8080|8081|1)",
        r#"\{"host":"10\.9\.17\.20[12]","port":(808|8081|8080,"ttl":3|8080,"weight":1)\}"#,
        "\\PC{0,8}",
    ];
    btree_map(key, (value, any::<bool>()), 0..10).prop_map(|mut all| {
        all.retain(|key, (value, _)| !DESIRED.contains(&(key, value)));
        all
    })
}

/// Sets the desired keys, and waits until the writer has made a pass over them.
async fn sync(host: &Running, registry: &Registry, desired: &[(&str, &str)]) {
    let value = registry.revision().await.to_string();
    host.set_desired(&[desired, &[(LAST, &*value)]].concat());
    eventually("the pass", async || registry.value(LAST).await.as_ref() == Some(&value)).await;
}

#[tag(seeded)]
#[test]
fn whatever_other_writers_store_survives() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (etcd, registry) = runtime.block_on(stage());
    let lease = runtime.block_on(registry.client.lease_client().grant(3600, None)).unwrap().id();
    let life = || (select(vec!["-lease-ttl=0", "-lease-ttl=600"]), foreign(), foreign());
    let config = ProptestConfig {
        cases: 16,
        max_shrink_time: 20_000,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let check = async |lives: [(&str, Foreign, Foreign); 2]| {
        let everything = etcd_client::DeleteOptions::new().with_all_keys();
        registry.client.kv_client().delete("", Some(everything)).await.unwrap();
        let mut stored = BTreeMap::new();
        let mut store = async |all: Foreign| {
            for (key, (value, is_leased)) in all {
                registry.put(&key, &value, if is_leased { lease } else { 0 }).await;
                stored.insert(key, value);
            }
        };
        for (is_last, (ttl, before, during)) in [false, true].into_iter().zip(lives) {
            store(before).await;
            let host =
                Running::start(&etcd, &[ttl, "-ip=10.9.17.201", "-output=skydns=/skydns"], QUICK).await;
            sync(&host, &registry, &DESIRED).await;
            store(during).await;
            sync(&host, &registry, &DESIRED[1..]).await;
            if is_last {
                host.set_desired(&[]);
                eventually("the removal", async || registry.value(LAST).await.is_none()).await;
                host.leave().await;
            } else {
                host.task.abort();
            }
        }
        prop_assert_eq!(registry.all("/").await, stored);
        Ok(())
    };
    TestRunner::new(config)
        .run(&[life(), life()], |lives| runtime.block_on(check(lives)))
        .unwrap();
}

#[test]
fn removals_precede_additions_unless_a_key_is_only_renamed() {
    let desired = [("web/added", "a:4"), ("web/moved", "a:5"), ("web/new-name", "a:3")]
        .map(|(key, value)| (key.into(), DesiredKey { value: value.into(), service: "".into() }));
    let seen = [("db/same-port", "a:4"), ("web/dead", "a:1"), ("web/moved", "a:2"), ("web/old-name", "a:3")]
        .map(|(key, value)| {
            (key.into(), ObservedKey { value: value.into(), revision: 1, owner: Owner::Mine })
        });
    let operations = difference(&desired.into(), &seen.into(), OnConflict::Keep).batches.concat();
    let order = Vec::from_iter(operations.iter().map(|operation| &*operation.key));
    assert_eq!(order, ["db/same-port", "web/dead", "web/moved", "web/added", "web/new-name", "web/old-name"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sidecar_never_cleans_up_the_keys_of_another() {
    let stage = Fixture::new().await;
    let watcher = stage.registry.watch(PREFIX).await;
    let start = |name: &str| {
        stage
            .engine
            .run(&Run::new(name, 8080).label("com.docker.compose.project", name));
        stage.spawn(&["-compose-project", name, "-lease-ttl=0", "-cleanup"], &[])
    };
    let _blog = start("blog");
    stage.expect(&["blog"]).await;
    let _shop = start("shop");
    stage.expect(&["blog", "shop"]).await;
    stage.engine.die(&id_of("shop"), 0);
    eventually("only the stopped container's key is deleted", async || watcher.deleted() == [key("shop")])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sidecars_of_one_host_can_share_a_prefix() {
    let stage = Fixture::new().await;
    assert_eq!(stage.spawn(&["-compose-project="], &[]).wait().code(), Some(1));
    let watcher = stage.registry.watch(PREFIX).await;
    let [mut shop, _blog] = ["shop", "blog"].map(|name| {
        stage
            .engine
            .run(&Run::new(name, 8080).label("com.docker.compose.project", name));
        stage.spawn(&["-compose-project", name, "-deregister-on-exit"], &[])
    });
    stage.expect(&["blog", "shop"]).await;
    assert!(shop.terminate().success());
    stage.expect(&["blog"]).await;
    stage.engine.die(&id_of("blog"), 0);
    eventually("each key is deleted once", async || watcher.deleted() == ["shop", "blog"].map(key)).await;
}

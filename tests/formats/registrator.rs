//! The keys that the registrator writes to etcd for containers.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::PathBuf,
};

use etcd_client::{LeaseGrantOptions, PutOptions};
use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::{Cluster, binary},
    registrator::{
        engine::{Engine, Run, id_of},
        eventually,
        process::RegistratorProcess,
        registry::Registry,
    },
    tag,
    up::last_release,
};

use crate::LAST;

/// The prefix of the key by which registrators on the same host detect each other. The key's value has a
/// random suffix.
const SIGNATURES: &str = "quorate/registrator/";
const TTL: i64 = 5;

/// A fake Docker host with containers, and an etcd cluster.
struct Host {
    engine: Engine,
    etcd: Cluster,
    registry: Registry,
}

impl Host {
    async fn new() -> Self {
        let etcd = Cluster::start(&binary(Minor::V3_6), 1, &[]);
        let registry = Registry::connect(&etcd.members[0].client_url).await;
        let engine = Engine::start(etcd.temp_dir.path());
        engine.put(&Run::new("plain", 8080));
        let named = Run::new("named", 8081).env("SERVICE_NAME=shop").env("SERVICE_TAGS=blue,fast");
        engine.put(&named.label("SERVICE_REGION", "north"));
        let mut ports = Run::new("ports", 8082);
        ports.ports.push(("53/udp".into(), 8053));
        engine.put(&ports);
        Self { engine, etcd, registry }
    }

    /// Starts a registrator that writes keys of every format.
    fn run(&self, binary: &str) -> RegistratorProcess {
        let uri = self.etcd.members[0].client_url.replace("http://", "etcd://") + "/registrator";
        let ttl = format!("-ttl={TTL}");
        let outputs =
            ["-output=json=all", "-output=skydns=skydns", "-output=grpc=grpc", "-output=traefik=traefik"];
        let arguments = [&[&*ttl, "-ttl-refresh=1"], &outputs[..], &[&*uri]].concat();
        RegistratorProcess::start(binary, self.etcd.temp_dir.path(), &self.engine.host(), &arguments, &[])
    }

    /// Returns all keys and values, without the random suffix of the signature.
    async fn keys(&self) -> BTreeMap<String, String> {
        let mut all = self.registry.all("").await;
        for (_, value) in all
            .range_mut(SIGNATURES.to_owned()..)
            .take_while(|(key, _)| key.starts_with(SIGNATURES))
        {
            value.truncate(value.find(' ').unwrap_or(value.len()));
        }
        all
    }
}

/// Reads the fixture: the lease ID on the first line, then one key and its value on each line.
fn fixture(commit: &str) -> (i64, BTreeMap<String, String>) {
    let text = fs::read_to_string(path(commit)).unwrap();
    let (lease, keys) = text.split_once('\n').unwrap();
    let pair = |line: &str| {
        line.split_once(" = ")
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .unwrap()
    };
    (lease.strip_prefix("lease ").unwrap().parse().unwrap(), keys.lines().map(pair).collect())
}

fn path(commit: &str) -> PathBuf {
    crate::fixture(commit).join("registrator.txt")
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_earlier_builds_stay_untouched_and_are_removed_with_their_containers() {
    // Most builds wrote the same keys.
    let commits = ["38b947e", "08effe3", "7304d5e", "2b27563", "a7114d8", "dc998d0", "e2e7a12", LAST];
    let distinct = BTreeSet::from(commits.map(fixture));

    let mut checks = Vec::new();
    for (lease, written) in distinct {
        checks.push(assert_keys_are_taken_over(Host::new().await, lease, written));
    }
    futures::future::join_all(checks).await;
}

async fn assert_keys_are_taken_over(host: Host, lease: i64, written: BTreeMap<String, String>) {
    let granted = LeaseGrantOptions::new().with_id(lease);
    host.registry.client.lease_client().grant(TTL, Some(granted)).await.unwrap();
    for (key, value) in &written {
        let options = PutOptions::new().with_lease(lease);
        host.registry
            .client
            .kv_client()
            .put(key.as_str(), value.as_str(), Some(options))
            .await
            .unwrap();
    }
    let watcher = host.registry.watch("").await;

    let mut binary = host.run(env!("CARGO_BIN_EXE_quorate-registrator"));
    // Wait long enough for the keys to expire unless the lease is renewed.
    tokio::time::sleep(SECONDS(TTL as u64 * 2)).await;
    assert_eq!(host.keys().await, written);
    let touched: Vec<_> = watcher
        .changes()
        .into_iter()
        .filter(|change| !change.key.starts_with(SIGNATURES))
        .collect();
    assert!(touched.is_empty(), "watchers must see no changes: {touched:?}");

    host.engine.stop_container(&id_of("plain"));
    let of_plain = |key: &String| key.contains("plain");
    eventually("the container's keys are deleted", async || !host.keys().await.keys().any(of_plain)).await;
    assert!(host.keys().await.keys().any(|key| key.contains("shop")));
    assert!(binary.terminate().success());
    eventually("the keys expire with their lease", async || host.keys().await.is_empty()).await;
}

#[tag(soak, last_release)]
#[tokio::test(flavor = "multi_thread")]
async fn the_fixture_is_what_the_last_release_writes() {
    let host = Host::new().await;
    let _binary = host.run(last_release().with_file_name("quorate-registrator").to_str().unwrap());
    eventually("all keys are written", async || {
        let keys = host.keys().await;
        ["/registrator/", "traefik/", SIGNATURES]
            .iter()
            .all(|item| keys.keys().any(|key| key.starts_with(item)))
    })
    .await;
    let found = host.keys().await;
    let lease = host.registry.lease_of(found.keys().next().unwrap()).await;
    // The script `write` names the build whose fixture it creates.
    let writing = env::var("QUORATE_WRITE_FORMATS");
    if let Ok(commit) = &writing {
        let lines = found.iter().map(|(key, value)| format!("{key} = {value}\n"));
        fs::write(path(commit), format!("lease {lease}\n{}", lines.collect::<String>())).unwrap();
    }
    assert_eq!((lease, found), fixture(writing.as_deref().unwrap_or(LAST)));
}

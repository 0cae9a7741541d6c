//! The connection to etcd: members that are down or removed, lost data, and changes of authentication.

use quorate_test::{
    etcd::Etcd,
    registrator::{engine::Run, eventually, registry::Registry},
};

use crate::lifecycle::{Fixture, key};

/// Restarts a member without its data, as a new cluster.
pub fn wipe(member: &mut Etcd) {
    member.kill();
    std::fs::remove_dir_all(&member.dir).unwrap();
    std::fs::create_dir(&member.dir).unwrap();
    member.start("new", &[member.peer()], &[]);
    member.wait_ready();
}

/// Waits for a container's key, also while etcd elects a leader.
pub async fn wait_for_key(registry: &Registry, name: &str) {
    let exists = async || {
        registry
            .client
            .kv_client()
            .get(key(name), None)
            .await
            .is_ok_and(|got| got.count() == 1)
    };
    eventually(&key(name), exists).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_attempt_tries_every_endpoint() {
    let stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080));
    let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints =
        format!("127.0.0.1:1,{},{}", hanging.local_addr().unwrap(), stage.etcd.members[0].client_url);
    let _registrator = stage.spawn(&[], &[("ETCD_ENDPOINTS", &endpoints)]);
    stage.expect(&["web"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_etcd_is_repaired_long_before_the_next_renewal() {
    let arguments = ["-ttl=6000", "-ttl-refresh=3000", "-resync=1"];
    let mut stage = Fixture::new().await.serving(&["web"], &arguments).await;
    wipe(&mut stage.etcd.members[0]);
    wait_for_key(&stage.registry, "web").await;
    stage
        .registry
        .put(&key("web"), "old:1", stage.registry.lease_of(&key("web")).await)
        .await;
    let is_right = async || stage.registry.value(&key("web")).await.unwrap() == "10.9.17.201:8080";
    eventually("the value is corrected", is_right).await;
}

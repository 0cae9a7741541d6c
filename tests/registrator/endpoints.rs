//! The connection to etcd: members that are down or removed, lost data, and changes of authentication.

use etcd_client::{Permission, PermissionType};
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Cluster, Etcd, binary},
    registrator::{
        engine::{Run, id_of},
        eventually,
        registry::Registry,
    },
    tag,
};

use crate::lifecycle::{Fixture, PREFIX, key};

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

#[tag(soak)]
#[tokio::test(flavor = "multi_thread")]
async fn other_members_of_the_same_cluster_stand_in_for_the_configured_endpoint() {
    let etcd = Cluster::start(&binary(Minor::V3_6), 3, &[]);
    let arguments = ["-resync=1", "-retry-attempts=-1", "-discover-endpoints=false", "-host-name=host2"];
    let mut stage = Fixture::with(etcd).await.serving(&["web"], &arguments[..2]).await;
    let limited = stage.spawn(&arguments, &[]);
    limited.wait_for_log("added: ", 1).await;

    stage.etcd.members[0].kill();
    stage.engine.run(&Run::new("late", 8081));
    wait_for_key(&Registry::connect(&stage.etcd.members[1].client_url).await, "late").await;
    limited.wait_for_log("Connection refused", 1).await;
    assert!(!limited.log().contains("host2:late"));

    let connections = stage.registrator().log().matches("connected to etcd").count();
    stage.etcd.members[0].restart();
    stage.registrator().wait_for_log("connected to etcd", connections + 1).await;

    // Other clusters take the addresses, unnoticed by the registrator that is connected to one of them.
    stage.etcd.members[0].kill();
    stage.engine.run(&Run::new("later", 8082));
    wait_for_key(&Registry::connect(&stage.etcd.members[1].client_url).await, "later").await;
    stage.registrator().signal(rustix::process::Signal::STOP);
    stage.etcd.members[1..].iter_mut().for_each(wipe);
    stage.registrator().signal(rustix::process::Signal::CONT);
    stage.engine.wait_for_lists(4).await;
    for member in &stage.etcd.members[1..] {
        assert_eq!(Registry::connect(&member.client_url).await.revision().await, 1);
    }
}

#[tag(soak)]
#[tokio::test(flavor = "multi_thread")]
async fn a_password_works_before_while_and_after_authentication_is_enabled() {
    // The last two users lose access to the marker that they wrote while authentication was disabled.
    for (prefixes, ttl) in [
        ([PREFIX, "quorate/registrator/"].as_slice(), "-lease-ttl=3600"),
        (&[PREFIX], "-lease-ttl=3600"),
        (&[PREFIX], "-lease-ttl=0"),
    ] {
        let mut stage = Fixture::new().await;
        let url = stage.etcd.members[0].client_url.clone();
        let account = [("ETCD_USERNAME", "me"), ("ETCD_PASSWORD", "secret")];
        stage.engine.put(&Run::new("before", 8080));
        let _registrator = stage.spawn(&[ttl, "-resync=1"], &account);
        stage.expect(&["before"]).await;

        let mut auth = stage.registry.client.auth_client();
        for name in ["root", "me"] {
            auth.role_add(name).await.unwrap();
            auth.user_add(name, "secret", None).await.unwrap();
            auth.user_grant_role(name, name).await.unwrap();
        }
        for prefix in prefixes {
            let permission = Permission::new(PermissionType::Readwrite, *prefix).with_prefix();
            auth.role_grant_permission("me", permission).await.unwrap();
        }
        auth.auth_enable().await.unwrap();
        stage.registry = Registry::login(&url, "root", "secret").await;
        stage.engine.wait_for_lists(2).await;
        stage.engine.run(&Run::new("while", 8081));
        stage.expect(&["before", "while"]).await;

        stage.registry.client.auth_client().auth_disable().await.unwrap();
        stage.etcd.members[0].kill();
        stage.engine.die(&id_of("while"), 0);
        stage.engine.run(&Run::new("after", 8082));
        stage.etcd.members[0].restart();
        stage.etcd.members[0].wait_ready();
        stage.registry = Registry::connect(&url).await;
        stage.expect(&["before", "after"]).await;
    }
}

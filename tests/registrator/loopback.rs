//! A port on a loopback address is registered only while etcd's members have no other address.

use etcd_client::MemberAddOptions;
use quorate_test::{ports::free_port, registrator::engine::Run};
use serde_json::json;

use crate::lifecycle::{Fixture, PREFIX, key};

/// With `-useIpFromLabel`, the registrator starts even if this machine has no address.
const WITHOUT_IP: [&str; 4] = ["-ip=", "-useIpFromLabel=ip", "-resync=1", "-retry-attempts=-1"];

/// Returns a host whose container `db` publishes its port on loopback, and whose container `web` does not.
async fn host() -> Fixture {
    let stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080).label("ip", "10.9.17.201"));

    let db = Run::new("db", 5432);
    stage.engine.put(&db);
    stage.engine.change(&db.id, |container| {
        container["NetworkSettings"]["Ports"]["80/tcp"][0]["HostIp"] = json!("127.0.0.1");
    });
    stage
}

/// Adds a learner that is open to other hosts, and returns its ID.
async fn add_open_member(stage: &Fixture) -> u64 {
    let url = format!("http://0.0.0.0:{}", free_port());
    let options = MemberAddOptions::new().with_is_learner();
    let added = stage.registry.client.cluster_client().member_add([url], Some(options)).await;
    added.unwrap().member().unwrap().id()
}

fn preview(stage: &Fixture, flags: &[&str]) -> String {
    let mut process = stage.spawn(&[&["-dry-run"], flags].concat(), &[]);
    assert!(process.wait().success(), "{}", process.log());
    process.log()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loopback_port_follows_the_members_and_not_the_uri() {
    let mut stage = host().await;
    let member = add_open_member(&stage).await;
    let first = stage.registry.revision().await;

    // The member list is not readable at first.
    stage.etcd.members[0].kill();
    let flags = [WITHOUT_IP.as_slice(), &["-discover-endpoints=false", "-retry-interval=50"]].concat();
    stage.registrator = Some(stage.spawn(&flags, &[]));
    stage.registrator().wait_for_log("cannot connect to etcd", 1).await;
    stage.etcd.members[0].restart();
    stage.etcd.members[0].wait_ready();
    stage.registrator().wait_for_log("added: ", 1).await;

    stage.expect(&["web"]).await;
    assert_eq!(stage.registry.counts_since(&key("db"), first).await, [0].into());
    let warning = "published only on 127.0.0.1, which other hosts cannot reach";
    assert!(stage.registrator().log().contains(warning));

    let log = preview(&stage, &WITHOUT_IP);
    assert!(log.contains(warning) && !log.contains(&key("db")), "{log}");
    let log = preview(&stage, &["-ip=127.0.0.1"]);
    assert!(log.contains(&format!("{} = 127.0.0.1:5432", key("db"))), "{log}");
    assert!(log.contains("-ip=127.0.0.1 is a loopback address"), "{log}");

    stage.registry.client.cluster_client().member_remove(member).await.unwrap();
    stage.expect(&["db", "web"]).await;
    assert_eq!(stage.registry.value(&key("db")).await.as_deref(), Some("127.0.0.1:5432"));

    add_open_member(&stage).await;
    stage.expect(&["web"]).await;
    stage.registrator().wait_for_log(warning, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loopback_port_of_a_local_etcd_survives_a_restart_and_an_outage() {
    let mut stage = host().await;
    stage.start(&WITHOUT_IP).await;
    stage.expect(&["db", "web"]).await;
    let first = stage.registry.revision().await;

    assert!(stage.registrator().terminate().success());
    stage.start(&WITHOUT_IP).await;
    stage.registrator().wait_for_log("found existing keys", 1).await;

    stage.etcd.members[0].kill();
    stage.registrator().wait_for_log("WARN cannot ", 1).await;
    stage.etcd.members[0].restart();
    stage.etcd.members[0].wait_ready();
    stage.registrator().wait_for_log("etcd calls succeed again", 1).await;

    assert_eq!(stage.registry.counts_since(PREFIX, first).await, [2].into());
    assert!(!stage.registrator().log().contains("cannot reach"));
}

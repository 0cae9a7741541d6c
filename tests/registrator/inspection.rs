//! Containers that cannot be inspected, temporarily or permanently, and containers that share their network.

use std::sync::atomic::Ordering;

use quorate_test::{
    etcd::http_status,
    ports::free_port,
    registrator::{
        engine::{InspectFailure, Run, id_of},
        eventually,
    },
};
use rustix::process::Signal;

use crate::lifecycle::{Fixture, PREFIX, key};

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_cannot_be_inspected_at_startup_keeps_its_key() {
    let mut stage = Fixture::new().await.serving(&["db", "web"], &[]).await;
    let watcher = stage.registry.watch(PREFIX).await;
    stage.registrator().kill();
    stage.engine.fail_inspect(&id_of("db"), Some(InspectFailure::Fails));
    stage.engine.put(&Run::new("new", 8082));
    stage.start(&[]).await;
    let logged = async || {
        stage
            .registrator
            .as_ref()
            .unwrap()
            .log()
            .contains("cannot inspect the container")
    };
    eventually("the inspection error is logged", logged).await;
    stage.engine.fail_inspect(&id_of("db"), None);
    stage.expect(&["db", "new", "web"]).await;
    assert_eq!(watcher.deleted(), Vec::<String>::new());
    // A container that keeps failing delays the other containers for only a few retries.
    stage.registrator().kill();
    stage.engine.fail_inspect(&id_of("db"), Some(InspectFailure::Fails));
    stage.engine.put(&Run::new("newer", 8083));
    stage.start(&[]).await;
    stage.expect(&["new", "newer", "web"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_is_removed_if_all_inspections_fail_at_startup() {
    let mut stage = Fixture::new().await.serving(&["db", "web"], &[]).await;
    let watcher = stage.registry.watch(PREFIX).await;
    stage.registrator().kill();
    let inspected = stage.engine.requests()["inspect"];
    let fail_inspect = |broken| ["db", "web"].map(|name| stage.engine.fail_inspect(&id_of(name), broken));
    fail_inspect(Some(InspectFailure::Fails));
    stage.registrator = Some(stage.spawn(&[], &[]));
    let tried = async || stage.engine.requests()["inspect"] >= inspected + 2 * 3;
    eventually("both containers are inspected three times", tried).await;
    // One successful inspection must not complete the initial sync before the other containers are retried.
    fail_inspect(None);
    stage.engine.run(&Run::new("new", 8082));
    stage.expect(&["db", "new", "web"]).await;
    assert_eq!(watcher.deleted(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_inspection_error_is_logged_once() {
    let stage = Fixture::new().await.serving(&["web"], &["-resync=1"]).await;
    let inspected = stage.engine.requests()["inspect"];
    stage.engine.fail_inspect(&id_of("db"), Some(InspectFailure::Fails));
    stage.engine.run(&Run::new("db", 8081));
    let tried = async || stage.engine.requests()["inspect"] >= inspected + 4;
    eventually("the inspection is retried", tried).await;
    let log = stage.registrator.as_ref().unwrap().log();
    assert_eq!(log.matches("cannot inspect the container").count(), 1, "{log}");
    assert!(!log.contains("Docker is responding again"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn on_success_inspects_a_container_that_a_list_reports_gone_before_its_event() {
    let arguments = ["-deregister=on-success", "-lease-ttl=3600", "-resync=1"];
    let stage = Fixture::new().await.serving(&["bad", "good", "unknown"], &arguments).await;
    stage.engine.silent.store(true, Ordering::Relaxed);
    stage.engine.die(&id_of("bad"), 1);
    stage.engine.die(&id_of("good"), 0);
    stage.engine.fail_inspect(&id_of("unknown"), Some(InspectFailure::Fails));
    stage.engine.die(&id_of("unknown"), 1);
    stage.expect(&["bad"]).await;
}

/// Returns a container that shares the network of the container `owner`.
fn guest(name: &str, owner: &str) -> Run {
    let mut run = Run::new(name, 8090);
    run.network = (format!("container:{owner}"), String::new());
    run
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_network_is_resolved_through_its_owner_at_startup() {
    let mut stage = Fixture::new().await;
    // The owner is inspected last.
    let owner = Run { id: "f".repeat(64), ..Run::new("owner", 8080) };
    stage.engine.put(&owner);
    stage.engine.put(&Run { id: "0".repeat(64), ..guest("guest", &owner.id) });
    for number in 0..30 {
        stage.engine.put(&Run::new(&format!("c{number}"), 8000));
    }
    stage.start(&[]).await;
    eventually("all keys are registered", async || stage.keys().await.len() == 32).await;
    assert_eq!(stage.registry.value(&key("guest")).await.as_deref(), Some("10.9.17.201:8080"));
    let log = stage.registrator().log();
    assert!(!log.contains("whose network it shares") && !log.contains("cannot be inspected"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_has_no_key_after_the_owner_of_its_network_restarted() {
    let mut stage = Fixture::new().await.serving(&["vpn"], &[]).await;
    stage.engine.run(&guest("web", &id_of("vpn")));
    stage.expect(&["vpn", "web"]).await;

    stage.engine.run(&Run::new("vpn", 8080));
    stage.expect(&["vpn"]).await;
    stage
        .registrator()
        .wait_for_log("lost its network when vpn restarted; restart web too", 1)
        .await;

    stage.engine.run(&guest("web", &id_of("vpn")));
    stage.expect(&["vpn", "web"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_that_cannot_be_inspected_is_not_retried_on_every_event() {
    let stage = Fixture::new().await.serving(&["web"], &[]).await;
    stage.engine.put(&Run::new("owner", 8080));
    stage.engine.fail_inspect(&id_of("owner"), Some(InspectFailure::Fails));
    stage.engine.run(&guest("guest", &id_of("owner")));
    let error = format!("cannot inspect the container {} (Docker at", &id_of("owner")[..12]);
    let logged = async || stage.registrator.as_ref().unwrap().log().contains(&error);
    eventually("the inspection error is logged", logged).await;
    for number in 0..20 {
        let name = format!("c{number}");
        stage.engine.run(&Run::new(&name, 8000));
        eventually("the key is registered", async || stage.keys().await.contains(&key(&name))).await;
    }
    let attempts = stage.engine.requests()["failed inspect"];
    assert!(attempts < 20, "the owner was inspected {attempts} times during 20 events");
    stage.engine.fail_inspect(&id_of("owner"), None);
    eventually("the guest is registered", async || stage.keys().await.contains(&key("guest"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_inspection_delays_other_containers_only_until_it_times_out() {
    let stage = Fixture::new().await.serving(&["stuck"], &[]).await;
    stage.engine.fail_inspect(&id_of("stuck"), Some(InspectFailure::Hangs));
    let inspected = stage.engine.requests()["inspect"];
    stage.engine.emit("update", &id_of("stuck"), &[]);
    eventually("the inspection starts", async || stage.engine.requests()["inspect"] > inspected).await;
    stage.engine.run(&Run::new("web", 8081));
    stage.expect(&["stuck", "web"]).await;
    let timed_out = async || stage.registrator.as_ref().unwrap().log().contains("no response within 5 s");
    eventually("the inspection times out", timed_out).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_remove_the_keys_when_docker_no_longer_responds() {
    let listen = format!("127.0.0.1:{}", free_port());
    let stage = Fixture::new()
        .await
        .serving(&["dies", "reloads", "stops"], &["-listen", &listen, "-deregister-on-stop=false"])
        .await;
    let is_ready = async |status| http_status(&format!("http://{listen}/readyz")) == Some(status);
    eventually("the registrator is ready", || is_ready(200)).await;
    for name in ["dies", "reloads"] {
        stage.engine.fail_inspect(&id_of(name), Some(InspectFailure::Fails));
    }
    stage.engine.emit("update", &id_of("reloads"), &[]);
    eventually("the registrator is not ready", || is_ready(503)).await;
    stage.engine.emit("kill", &id_of("reloads"), &[("signal", "1")]);
    stage.engine.emit("kill", &id_of("stops"), &[("signal", "15")]);
    stage.engine.die(&id_of("dies"), 0);
    stage.expect(&["reloads", "stops"]).await;
    stage.engine.stop();
    stage.expect(&["reloads"]).await;
    // The container has survived its stop signal after all.
    stage.engine.fail_inspect(&id_of("reloads"), None);
    stage.engine.serve();
    stage.expect(&["reloads", "stops"]).await;
    eventually("the registrator is ready again", || is_ready(200)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_signal_removes_the_keys_while_a_sync_hangs() {
    let stage = Fixture::new().await.serving(&["web"], &["-lease-ttl=3600"]).await;
    let watcher = stage.registry.watch(PREFIX).await;
    let inspected = stage.engine.requests()["inspect"];
    // One sync finds all these containers, and their inspections take minutes to time out.
    let registrator = stage.registrator.as_ref().unwrap();
    registrator.signal(Signal::STOP);
    for number in 0..400 {
        let stuck = Run::new(&format!("stuck{number}"), 8000);
        stage.engine.fail_inspect(&stuck.id, Some(InspectFailure::Hangs));
        stage.engine.put(&stuck);
    }
    let streams = stage.engine.streams();
    stage.engine.close_streams();
    registrator.signal(Signal::CONT);
    eventually("the events are subscribed again", async || stage.engine.streams() > streams).await;
    eventually("the sync hangs", async || stage.engine.requests()["inspect"] >= inspected + 8).await;
    stage.engine.emit("kill", &id_of("web"), &[("signal", "15")]);
    eventually("the key is removed", async || watcher.deleted() == [key("web")]).await;
    assert!(stage.engine.requests()["inspect"] < inspected + 400, "the sync has ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_signal_does_not_overtake_the_start_of_a_replacement() {
    let stage = Fixture::new().await.serving(&["old"], &["-lease-ttl=3600"]).await;
    eventually("the events are subscribed", async || stage.engine.streams() > 0).await;
    let (first, registrator) = (stage.registry.revision().await, stage.registrator.as_ref().unwrap());
    // The first event starts a sync, so that the other two are handled together.
    registrator.signal(Signal::STOP);
    stage.engine.emit("update", &id_of("old"), &[]);
    stage.engine.run(&Run::new("new", 8081));
    stage.engine.emit("kill", &id_of("old"), &[("signal", "15")]);
    registrator.signal(Signal::CONT);
    stage.expect(&["new"]).await;
    assert!(!stage.registry.counts_since(PREFIX, first).await.contains(&0));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_longest_intervals_do_not_crash_the_registrator() {
    let arguments = [
        "-resync=9223372036854775807",
        "-ttl=9223372036854775807",
        "-ttl-refresh=9223372036854775806",
        "-lease-ttl=30",
    ];
    let stage = Fixture::new().await.serving(&["web"], &arguments).await;

    // The interval applies from the second list on.
    eventually("the containers are listed again", async || stage.engine.requests()["list"] >= 2).await;
    stage.expect(&["web"]).await;
}

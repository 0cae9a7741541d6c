//! The host's environment: the container engine and its socket, the host's addresses, registrators with the
//! same host name, and keys left by a different registrator.

use std::{net::UdpSocket, os::fd::AsRawFd};

use etcd_client::LeaseGrantOptions;
use quorate_registrator::{
    rules::Host,
    tracked_containers::{KeyMapping, TrackedContainers},
};
use quorate_test::registrator::{
    engine::{Engine, InspectFailure, Run, id_of},
    eventually,
    process::RegistratorProcess,
};
use rustix::fs::{Mode, OFlags};
use serde_json::json;

use quorate_test::tag;

use crate::{
    address::container,
    cases::settings,
    lifecycle::{Fixture, PREFIX, key},
};

const QUICK: [&str; 2] = ["-ttl=6", "-ttl-refresh=1"];

/// Starts a second engine, and a registrator for that engine with the first registrator's host name.
fn second(stage: &Fixture, kind: &str, address: &str) -> (Engine, RegistratorProcess) {
    let dir = tempfile::tempdir_in(stage.etcd.temp_dir.path()).unwrap().keep();
    let engine = Engine::start(&dir);
    engine.set_kind(kind);
    engine.put(&Run::new("db", 9090));
    let host = engine.host();
    let registrator = stage.spawn(&[QUICK[0], QUICK[1], address], &[("DOCKER_HOST", &host)]);
    (engine, registrator)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_name_is_exclusive_while_its_registrator_runs() {
    let mut stage = Fixture::new().await.serving(&["web"], &QUICK).await;
    let watcher = stage.registry.watch(PREFIX).await;
    for (kind, address) in [("", "-ip=10.9.17.202"), ("Podman Engine", "-ip=10.9.17.201")] {
        let (_engine, mut binary) = second(&stage, kind, address);
        assert_eq!(binary.wait().code(), Some(1), "{}", binary.log());
        let log = binary.log();
        assert!(log.contains("host1 10.9.17.201 Docker") && log.contains(&address[4..]), "{log}");
        assert!(log.contains("-host-name"), "{log}");
    }
    assert!(watcher.changes().is_empty(), "{:?}", watcher.changes());
    // After the first registrator is killed, another can take over the name and clean up the old keys.
    stage.registrator().kill();
    let (_engine, _binary) = second(&stage, "", "-ip=10.9.17.202");
    stage.expect(&["db"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_docker_socket_makes_the_registrator_exit() {
    let mut stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080));
    // Simulate a bind mount, which keeps referring to the old socket after the path is recreated.
    let path = stage.engine.host().replace("unix://", "");
    let mounted = rustix::fs::open(&*path, OFlags::PATH, Mode::empty()).unwrap();
    let host = format!("unix:///proc/{}/fd/{}", std::process::id(), mounted.as_raw_fd());
    stage.registrator = Some(stage.spawn(&[], &[("DOCKER_HOST", &host)]));
    stage.registrator().wait_for_log("added: ", 1).await;
    stage.engine.stop();
    stage.engine.serve();
    assert_eq!(stage.registrator().wait().code(), Some(1));
    let log = stage.registrator().log();
    assert!(log.contains("is stale because it was deleted or recreated"), "{log}");
    assert!(log.contains("leaving this host's keys in etcd"), "{log}");
    let mut again = stage.spawn(&["-retry-attempts=-1"], &[("DOCKER_HOST", &host)]);
    assert_eq!(again.wait().code(), Some(1), "a stale socket must not be retried");
    // The keys remain for a registrator that starts with the new socket.
    assert_eq!(stage.keys().await, [key("web")]);
}

#[tag(default_route)]
#[tokio::test(flavor = "multi_thread")]
async fn the_address_of_a_container_is_not_mistaken_for_the_host_address() {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    // Connecting a UDP socket selects a route and sends nothing.
    socket.connect("192.0.2.1:9").expect("this test needs a default route");
    let mut stage = Fixture::new().await;
    // The registrator's own container, without --net=host.
    let mut own = Run::new("registrator", 8080);
    own.network.1 = socket.local_addr().unwrap().ip().to_string();
    stage.engine.put(&own);
    // The host name resolves to a loopback address.
    let arguments = ["-ip=", "-host-name=localhost", "-internal"];
    let mut refused = stage.spawn(&arguments[..2], &[]);
    assert_eq!(refused.wait().code(), Some(1), "{}", refused.log());
    assert!(refused.log().contains("set the host's address with -ip"), "{}", refused.log());
    // With -internal, the host's address is not needed.
    stage.start(&arguments).await;
    let expected = ["/registrator/web/localhost:registrator:80"];
    eventually("the key is registered", async || stage.keys().await == expected).await;
    // With -useIpFromLabel, labels may provide every address. A port without an address is reported.
    let mut labelled = stage.spawn(&[arguments[0], arguments[1], "-useIpFromLabel=ip", "-dry-run"], &[]);
    assert!(labelled.wait().success(), "{}", labelled.log());
    assert!(labelled.log().contains("port 80: cannot determine the host's address"), "{}", labelled.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_another_registrator_are_taken_over_before_its_leases_expire() {
    let mut stage = Fixture::new().await;
    let leases = stage.registry.client.lease_client();
    let [own_id, old_port, theirs] =
        ["own-id", "old-port", "theirs"].map(|id| format!("/registrator/web/{id}"));
    let mut granted = Vec::new();
    // The etcd v3 fork of gliderlabs/registrator grants one lease per key. One value is outdated, and one
    // belongs to another host.
    for (key, value) in [
        (&*key("web"), "10.9.17.201:8080"),
        (&own_id, "10.9.17.201:8081"),
        (&old_port, "10.9.17.201:7778"),
        (&theirs, "10.9.17.202:8083"),
    ] {
        let lease = leases.clone().grant(60, None::<LeaseGrantOptions>).await.unwrap().id();
        stage.registry.put(key, value, lease).await;
        granted.push(lease);
    }
    let watcher = stage.registry.watch(PREFIX).await;
    for (port, id) in (8081..).zip(["own-id", "old-port", "theirs"]) {
        stage.engine.put(&Run::new(id, port).label("SERVICE_ID", id));
    }
    stage.engine.put(&Run::new("web", 8080));
    stage.start(&[]).await;
    for key in [&*key("web"), &own_id] {
        let taken = async || !granted.contains(&stage.registry.lease_of(key).await);
        eventually("the key is attached to this host's lease", taken).await;
    }
    assert_eq!(stage.registry.value(&theirs).await.as_deref(), Some("10.9.17.202:8083"));
    for lease in granted {
        leases.clone().revoke(lease).await.unwrap();
    }
    // The other host's key becomes available once its lease is revoked.
    let free = async || stage.registry.value(&theirs).await.as_deref() == Some("10.9.17.201:8083");
    eventually("the released key is registered", free).await;
    assert_eq!(watcher.deleted(), [&*old_port, &theirs]);
    for (key, value) in [(&*key("web"), "10.9.17.201:8080"), (&old_port, "10.9.17.201:8082")] {
        assert_eq!(stage.registry.value(key).await.as_deref(), Some(value));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn podman_states_and_lists_do_not_remove_keys() {
    let stage = Fixture::new().await.serving(&["odd", "paused"], &["-resync=1"]).await;
    stage.engine.change(&id_of("odd"), |member| {
        member["State"]["Status"] = json!("reset");
        member["HostConfig"]["RestartPolicy"] = json!({"Name": "sometimes", "MaximumRetryCount": "many"});
    });
    stage
        .engine
        .change(&id_of("paused"), |member| member["State"]["Paused"] = json!(true));
    let watcher = stage.registry.watch(PREFIX).await;
    let listed = stage.engine.requests()["list"];
    let again = async || stage.engine.requests()["list"] > listed + 2;
    eventually("three more full syncs", again).await;
    stage.engine.run(&Run::new("web", 8083));
    stage.expect(&["odd", "paused", "web"]).await;
    assert_eq!(watcher.deleted(), Vec::<String>::new());
    stage.engine.fail_inspect(&id_of("odd"), Some(InspectFailure::Removing));
    stage.engine.emit("remove", &id_of("odd"), &[]);
    stage.expect(&["paused", "web"]).await;
    let log = stage.registrator.as_ref().unwrap().log();
    assert!(!log.contains("cannot inspect"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_can_use_fields_that_only_older_engines_send() {
    let mut stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080));
    // Docker 29 removed this field, and so did bollard's model.
    stage
        .engine
        .change(&id_of("web"), |member| member["NetworkSettings"]["IPAddress"] = json!("172.17.0.2"));
    stage
        .start(&["-output", "json=/json", "-tags", "{{ .NetworkSettings.IPAddress }}"])
        .await;
    stage.expect(&["web"]).await;
    let value = stage.registry.value("/json/web/host1:web:80").await.unwrap();
    assert!(value.contains(r#""tags":["172.17.0.2"]"#), "{value}");
}

#[test]
fn keys_follow_the_address_of_the_host() {
    let at = |ip: &str| Host { name: "host1".into(), ip4: Some(ip.into()), ip6: None };
    let outputs = settings(&["etcd://h/registrator"]).outputs_of("host1");
    let mut known =
        TrackedContainers::new(KeyMapping { host: at("10.9.17.201"), outputs, ..KeyMapping::default() });
    known.put(container(&[("0.0.0.0", "8080")]), 0);
    let values = |known: &TrackedContainers| {
        known
            .desired_keys()
            .entries
            .values()
            .map(|entry| entry.value.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(values(&known), ["10.9.17.201:8080"]);
    known.move_to(at("10.9.17.77"));
    assert_eq!(values(&known), ["10.9.17.77:8080"]);
}

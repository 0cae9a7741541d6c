//! Which registrators take over each other's keys, and which leave them alone.

use quorate_test::{
    registrator::{
        engine::{Engine, Run, id_of},
        eventually,
    },
    tag,
};
use rustix::process::Signal;

use crate::lifecycle::{Fixture, PREFIX, key};

/// No lease expires during a test, and the marker is checked every second.
pub const LONG_LEASE: [&str; 2] = ["-lease-ttl=3600", "-resync=1"];
pub const WAITING: &str = "waiting to see whether this host name is still in use";

/// Starts the engine of a cloned machine: a container has the same ID there, but another start time.
pub fn cloned_engine(stage: &Fixture, container: &str) -> Engine {
    let engine = Engine::start(&tempfile::tempdir_in(stage.etcd.temp_dir.path()).unwrap().keep());
    engine.put(&Run::new(container, 8080));
    engine
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_name_is_refused_on_another_engine_and_taken_over_on_the_same_engine() {
    let arguments = [&LONG_LEASE[..], &["-internal"]].concat();
    let mut stage = Fixture::new().await.serving(&["web", "db"], &arguments).await;
    let watcher = stage.registry.watch(PREFIX).await;
    let clone = cloned_engine(&stage, "web").host();
    // A registrator that is killed while it waits does not pass the name on to its successor.
    stage.registrator().signal(Signal::STOP);
    let first = stage.spawn(&arguments, &[("DOCKER_HOST", &clone)]);
    let is_waiting = async || {
        stage
            .registry
            .all("quorate/")
            .await
            .values()
            .any(|text| text.contains(r#""is_waiting":true"#))
    };
    eventually("the marker is overwritten", is_waiting).await;
    drop(first);
    let mut second = stage.spawn(&arguments, &[("DOCKER_HOST", &clone)]);
    second.wait_for_log(WAITING, 1).await;
    stage.registrator().signal(Signal::CONT);
    assert_eq!(second.wait().code(), Some(1), "{}", second.log());

    stage.registrator().kill();
    stage.engine.put(&Run::new("new", 8082));
    stage.start(&["-internal", "-ip=10.9.17.202"]).await;
    stage.expect(&["web", "db", "new"]).await;
    assert!(!stage.registrator().log().contains(WAITING));
    assert_eq!(watcher.deleted(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_a_successor_removes_stale_keys_of_any_name() {
    let mut stage = Fixture::new().await;
    let run = |name: &str, ip: &str| Run {
        network: ("bridge".into(), ip.into()),
        ..Run::new(name, 8080).label("SERVICE_ID", name)
    };
    for (number, name) in (2..).zip(["gone", "moves", "stays", "taken"]) {
        stage.engine.put(&run(name, &format!("172.17.0.{number}")));
    }
    let arguments = ["-ttl=0", "-internal", "-cleanup", "-output=skydns=/skydns", "-deregister-on-exit"];
    stage.start(&arguments).await;
    eventually("all keys", async || stage.registry.keys("/").await.len() == 8).await;
    stage.registrator().kill();
    stage.engine.remove_silently(&id_of("gone"));
    stage.engine.remove_silently(&id_of("taken"));
    stage.engine.put(&run("moves", "172.17.0.2"));
    stage.registry.put("/registrator/web/taken", "elsewhere:80", 0).await;
    stage.start(&arguments).await;
    let expected = ["172.17.0.2:80", "172.17.0.4:80", "elsewhere:80"];
    eventually("the cleanup", async || stage.registry.all(PREFIX).await.values().eq(expected)).await;
    assert_eq!(stage.registry.keys("/skydns").await, ["/skydns/web/moves", "/skydns/web/stays"]);
    assert!(stage.registrator().terminate().success());
    assert_eq!(stage.registry.keys("").await, ["/registrator/web/taken"]);
}

#[tag(gate)]
#[tokio::test(flavor = "multi_thread")]
async fn a_new_name_replaces_only_the_exited_registrator_of_the_same_engine_and_prefix() {
    let stage = Fixture::new().await;
    let clone = cloned_engine(&stage, "web").host();
    let start = |more: &[&str], environment| stage.spawn(&[&LONG_LEASE, more].concat(), environment);
    let on_clone = [("DOCKER_HOST", &*clone)];
    stage.engine.put(&Run::new("web", 8080));
    let others = [
        start(&["-host-name=sibling"], &[]),
        start(&["-host-name=old"], &[]),
        start(&["-host-name=clone"], &on_clone),
        // The prefix of this format has no leading slash.
        start(&["-host-name=prefix", "-format=grpc"], &[]),
    ];
    for registrator in &others {
        registrator.wait_for_log("added: ", 1).await;
    }
    let [_sibling, exited @ ..] = others;
    drop(exited);
    let watcher = stage.registry.watch("").await;
    let new = start(&[], &[]);
    let of = |host| key("web").replace("host1", host);
    eventually("the takeover", async || stage.keys().await == ["clone", "host1", "sibling"].map(of)).await;
    new.wait_for_log("another registrator shares this container engine", 1).await;
    new.wait_for_log("leaving the keys of another registrator", 1).await;
    eventually("the old key and marker are deleted", async || watcher.deleted().len() >= 2).await;
    stage.engine.wait_for_lists(4).await;
    assert_eq!(watcher.deleted().len(), 2, "{:?}", watcher.deleted());
}

#[tag(gate)]
#[tokio::test(flavor = "multi_thread")]
async fn two_engines_that_both_hold_a_name_do_not_delete_each_others_keys() {
    let mut stage = Fixture::new().await.serving(&["web"], &LONG_LEASE).await;
    stage.registrator().signal(Signal::STOP);
    let _second = stage.spawn(&LONG_LEASE, &[("DOCKER_HOST", &cloned_engine(&stage, "db").host())]);
    stage.expect(&["db"]).await;
    let watcher = stage.registry.watch(PREFIX).await;
    stage.registrator().signal(Signal::CONT);
    stage.expect(&["db", "web"]).await;
    stage
        .registrator()
        .wait_for_log("another registrator is running for this host", 3)
        .await;
    assert_eq!(watcher.deleted(), [""; 0]);
}

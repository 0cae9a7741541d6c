//! Further cases of [`crate::succession`].

use quorate_test::{
    registrator::{engine::Run, eventually},
    tag,
};
use rustix::process::Signal;

use crate::{
    lifecycle::{Fixture, PREFIX, key},
    succession::{LONG_LEASE, cloned_engine},
};

#[tag(gate, container_engine)]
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

#[tag(gate, container_engine)]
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

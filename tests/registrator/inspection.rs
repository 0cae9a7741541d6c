//! Containers that can't be inspected, for a while or for good, and those that use their network.

use crate::registrator::{
    life::{PREFIX, Stage, key},
    stage::{
        engine::{Broken, Run, id_of},
        eventually,
    },
};

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_cannot_be_inspected_at_the_start_keeps_its_key() {
    let mut stage = Stage::set().await.serving(&["db", "web"], &[]).await;
    let watcher = stage.registry.watch(PREFIX).await;
    stage.program().kill();
    stage.engine.spoil(&id_of("db"), Some(Broken::Fails));
    stage.engine.put(&Run::new("new", 8082));
    stage.start(&[]).await;
    let complains = async || stage.program.as_ref().unwrap().log().contains("cannot inspect the container");
    eventually("it complains", complains).await;
    stage.engine.spoil(&id_of("db"), None);
    stage.expect(&["db", "new", "web"]).await;
    assert_eq!(watcher.deleted(), Vec::<String>::new());
    // One that stays as it is holds the others up for a few tries only.
    stage.program().kill();
    stage.engine.spoil(&id_of("db"), Some(Broken::Fails));
    stage.engine.put(&Run::new("newer", 8083));
    stage.start(&[]).await;
    stage.expect(&["new", "newer", "web"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_engine_that_inspects_nobody_at_the_start_costs_no_key() {
    let mut stage = Stage::set().await.serving(&["db", "web"], &[]).await;
    let watcher = stage.registry.watch(PREFIX).await;
    stage.program().kill();
    let inspected = stage.engine.asked()["inspect"];
    let spoil = |broken| ["db", "web"].map(|name| stage.engine.spoil(&id_of(name), broken));
    spoil(Some(Broken::Fails));
    stage.program = Some(stage.spawn(&[], &[]));
    let tried = async || stage.engine.asked()["inspect"] >= inspected + 2 * 3;
    eventually("both were asked for three times", tried).await;
    // One that is known is not enough either, before the others were asked for again.
    spoil(None);
    stage.engine.run(&Run::new("new", 8082));
    stage.expect(&["db", "new", "web"]).await;
    assert_eq!(watcher.deleted(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_cannot_be_inspected_is_told_once() {
    let stage = Stage::set().await.serving(&["web"], &["-resync=1"]).await;
    let inspected = stage.engine.asked()["inspect"];
    stage.engine.spoil(&id_of("db"), Some(Broken::Fails));
    stage.engine.run(&Run::new("db", 8081));
    let tried = async || stage.engine.asked()["inspect"] >= inspected + 4;
    eventually("it is asked for again and again", tried).await;
    let log = stage.program.as_ref().unwrap().log();
    assert_eq!(log.matches("cannot inspect the container").count(), 1, "{log}");
    assert!(!log.contains("the engine answers again"), "{log}");
}

/// A container that uses the network of another one.
fn guest(name: &str, owner: &str) -> Run {
    let mut run = Run::new(name, 8090);
    run.network = (format!("container:{owner}"), String::new());
    run
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_in_the_network_of_another_one_is_judged_by_it_at_the_start() {
    let mut stage = Stage::set().await;
    // The owner is inspected last.
    let owner = Run { id: "f".repeat(64), ..Run::new("owner", 8080) };
    stage.engine.put(&Run { id: "0".repeat(64), ..guest("guest", &owner.id) });
    stage.engine.put(&owner);
    for number in 0..30 {
        stage.engine.put(&Run::new(&format!("c{number}"), 8000));
    }
    stage.start(&[]).await;
    eventually("all are there", async || stage.keys().await.len() == 32).await;
    assert_eq!(stage.registry.value(&key("guest")).await.as_deref(), Some("10.9.17.201:8080"));
    let log = stage.program().log();
    assert!(!log.contains("can't be inspected"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_that_cannot_be_inspected_is_not_asked_for_with_every_event() {
    let stage = Stage::set().await.serving(&["web"], &[]).await;
    stage.engine.put(&Run::new("owner", 8080));
    stage.engine.spoil(&id_of("owner"), Some(Broken::Fails));
    stage.engine.run(&guest("guest", &id_of("owner")));
    let complains = async || stage.program.as_ref().unwrap().log().contains("cannot inspect the container");
    eventually("it complains", complains).await;
    let inspected = stage.engine.asked()["inspect"];
    for number in 0..20 {
        let name = format!("c{number}");
        stage.engine.run(&Run::new(&name, 8000));
        eventually("its key", async || stage.keys().await.contains(&key(&name))).await;
    }
    let inspected = stage.engine.asked()["inspect"] - inspected;
    // Each of the 20 is asked for once, and the owner only a few times.
    assert!(inspected < 40, "{inspected} questions for 20 events");
    stage.engine.spoil(&id_of("owner"), None);
    eventually("the guest's key", async || stage.keys().await.contains(&key("guest"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_whose_inspection_hangs_holds_the_others_up_for_seconds_only() {
    let stage = Stage::set().await.serving(&["stuck"], &[]).await;
    stage.engine.spoil(&id_of("stuck"), Some(Broken::Hangs));
    let inspected = stage.engine.asked()["inspect"];
    stage.engine.say("update", &id_of("stuck"), &[]);
    eventually("it is asked for", async || stage.engine.asked()["inspect"] > inspected).await;
    stage.engine.run(&Run::new("web", 8081));
    stage.expect(&["stuck", "web"]).await;
    let gave_up = async || stage.program.as_ref().unwrap().log().contains("no answer within 5 s");
    eventually("the inspection is given up", gave_up).await;
}

//! What the log, `-dry-run` and the metrics say about containers without keys, and about keys that stay.

use std::collections::BTreeMap;

use quorate_etcd::http::Http;
use quorate_test::{
    HANG_TIMEOUT,
    ports::free_port,
    registrator::{
        engine::{Run, id_of},
        eventually,
    },
};

use crate::lifecycle::{Fixture, PREFIX};

/// Returns the reason for each container in the metrics at `address`, or `None` if they are not served yet.
pub async fn unregistered(address: &str) -> Option<BTreeMap<String, String>> {
    let reply = Http::new().get(&format!("http://{address}/metrics"), HANG_TIMEOUT).await.ok()?;
    let text = String::from_utf8_lossy(&reply.body);

    let series = text.lines().filter_map(|line| {
        let labels = line.strip_prefix("registrator_unregistered_containers{name=\"")?;
        labels.strip_suffix("\"} 1")?.split_once("\",reason=\"")
    });
    Some(series.map(|(name, reason)| (name.to_owned(), reason.to_owned())).collect())
}

/// Waits until the metrics name exactly these containers.
async fn expect_unregistered(address: &str, expected: &[(&str, &str)]) {
    let expected = BTreeMap::from_iter(expected.iter().map(|&(name, reason)| (name.into(), reason.into())));
    let is_reported = async || unregistered(address).await.as_ref() == Some(&expected);
    eventually(&format!("the metrics report {expected:?}"), is_reported).await;
}

/// Returns the lines in which a log says that it ignores a container.
fn lines_about<'a>(log: &'a str, name: &str) -> Vec<&'a str> {
    let start = format!("ignored: {} ", &id_of(name)[..12]);
    log.lines().filter(|line| line.contains(&start)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_container_without_keys_is_reported_once_with_its_remedy() {
    let mut stage = Fixture::new().await;
    for run in [
        Run::new("slow", 8080).health("starting"),
        Run::new("wrong", 8081).health("unhealthy"),
        Run::new("exempt", 8082)
            .health("unhealthy")
            .label("registrator.health", "false"),
        Run::new("skipped", 8083).health("unhealthy").env("SERVICE_IGNORE=1"),
        Run::new("detached", 8084).label("registrator.network", "missing"),
        Run::new("frozen", 8085),
    ] {
        stage.engine.put(&run);
    }
    stage.engine.set_paused(&id_of("frozen"), true);

    let mut preview = stage.spawn(&["-dry-run", "-pause=remove"], &[]);
    assert!(preview.wait().success(), "{}", preview.log());

    let address = format!("127.0.0.1:{}", free_port());
    stage.start(&["-pause=remove", "-resync=1", "-listen", &address]).await;
    stage.expect(&["exempt"]).await;
    let reasons =
        [("slow", "starting"), ("wrong", "unhealthy"), ("detached", "misconfigured"), ("frozen", "paused")];
    expect_unregistered(&address, &reasons).await;
    stage.engine.wait_for_lists(1).await;

    for log in [preview.log(), stage.registrator().log()] {
        for (name, cause, remedy) in [
            ("slow", "has not passed its first health check yet", "registrator.health=false"),
            ("wrong", "is not healthy", "registrator.health=false"),
            ("detached", "names the network", "is attached to"),
            ("frozen", "is paused", "-pause=keep"),
        ] {
            let lines = lines_about(&log, name);
            assert!(lines.len() == 1 && lines[0].contains(cause) && lines[0].contains(remedy), "{log}");
        }
        assert!(lines_about(&log, "exempt").is_empty(), "{log}");
        assert!(!lines_about(&log, "skipped").concat().contains("health"), "{log}");
    }

    stage.engine.check_health(&id_of("slow"), true);
    stage.engine.set_paused(&id_of("frozen"), false);
    for name in ["wrong", "detached"] {
        stage.engine.die(&id_of(name), 0);
    }
    for name in ["exempt", "skipped"] {
        stage.engine.emit("kill", &id_of(name), &[("signal", "15")]);
    }
    stage.expect(&["frozen", "slow"]).await;
    expect_unregistered(&address, &[("exempt", "stopping")]).await;

    let log = stage.registrator().log();
    assert_eq!(log.matches("has received its stop signal").count(), 1, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_changes_no_health_result_and_hides_no_later_failure() {
    let mut stage = Fixture::new().await;
    let web = Run::new("web", 8080).health("starting");
    let slow = Run::new("slow", 8081).health("starting");
    stage.engine.put(&web);
    stage.engine.put(&slow);
    stage.engine.check_health(&web.id, true);
    stage.start(&[]).await;
    stage.expect(&["web"]).await;
    let watcher = stage.registry.watch(PREFIX).await;

    // Each new container's key proves that the events before it have been handled.
    for run in [&web, &slow] {
        stage.engine.set_paused(&run.id, true);
    }
    stage.engine.run(&Run::new("first", 8082));
    stage.expect(&["first", "web"]).await;

    // A new registrator finds the last result too, and one failed check is not yet a result.
    stage.registrator().kill();
    for run in [&web, &slow] {
        stage.engine.set_paused(&run.id, false);
    }
    stage.engine.check_health(&web.id, false);
    stage.engine.run(&Run::new("second", 8083));
    stage.start(&["-resync=3600"]).await;
    stage.expect(&["first", "second", "web"]).await;
    assert_eq!(watcher.deleted(), Vec::<String>::new());

    // The status is `unhealthy` already, so these checks cause no event.
    stage.engine.check_health(&web.id, false);
    stage.engine.check_health(&web.id, false);
    stage.expect(&["first", "second"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exit_names_the_keys_that_stay_and_its_remedy_removes_them() {
    let mut stage = Fixture::new().await.serving(&["db", "web"], &[]).await;
    stage.registrator().wait_for_log("added: ", 2).await;
    assert!(stage.registrator().terminate().success());
    let log = stage.registrator().log();
    assert!(log.contains("expire within 30 s") && log.contains("set -deregister-on-exit keys=2"), "{log}");

    stage.engine.put(&Run::new("new", 8082));
    stage.start(&["-ttl=0"]).await;
    stage.registrator().wait_for_log("added: ", 1).await;
    stage.registrator().wait_for_log("refreshed: ", 2).await;
    assert!(stage.registrator().terminate().success());
    let log = stage.registrator().log();
    assert!(log.contains("never expire") && log.contains("-on-exit and stop it again keys=3"), "{log}");

    // As with `docker compose down`, a container exits after the registrator.
    stage.engine.die(&id_of("db"), 0);
    stage.start(&["-ttl=0", "-deregister-on-exit"]).await;
    stage.expect(&["new", "web"]).await;
    assert!(stage.registrator().terminate().success());
    assert_eq!(stage.registry.keys("").await, Vec::<String>::new());
    assert!(!stage.registrator().log().contains("leaving"));
}

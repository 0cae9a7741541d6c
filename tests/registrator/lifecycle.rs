//! The 22 lifecycle scenarios of `cases.json`, run against the fake engine and a real etcd.

use std::{sync::atomic::Ordering, time::Duration};

use quorate_plan::version::Minor;
use quorate_registrator::container::Health;
use quorate_test::{
    etcd::{Cluster, binary},
    registrator::{
        engine::{Engine, Run, id_of},
        eventually,
        process::RegistratorProcess,
        registry::Registry,
    },
};
use serde_json::json;

use crate::{address::container, cases, serving::tracked};

/// A test host with a fake engine, a real etcd and a registrator.
pub struct Fixture {
    // Declared first, so that the process is dropped before the directory that holds its log.
    pub registrator: Option<RegistratorProcess>,
    pub engine: Engine,
    pub etcd: Cluster,
    pub registry: Registry,
    uri: String,
}

pub const PREFIX: &str = "/registrator/";

impl Fixture {
    /// Starts an engine and etcd, but no registrator.
    pub async fn new() -> Self {
        Self::with(Cluster::start(&binary(Minor::V3_6), 1, &[])).await
    }

    pub async fn with(etcd: Cluster) -> Self {
        let url = etcd.members[0].client_url.clone();
        let registry = Registry::connect(&url).await;
        let uri = format!("etcd://{}/registrator", url.trim_start_matches("http://"));
        let engine = Engine::start(etcd.temp_dir.path());
        Self { engine, etcd, registry, registrator: None, uri }
    }

    pub fn spawn(&self, arguments: &[&str], environment: &[(&str, &str)]) -> RegistratorProcess {
        let mut all = arguments.to_vec();
        all.push(&self.uri);
        let binary = env!("CARGO_BIN_EXE_quorate-registrator");
        RegistratorProcess::start(binary, self.etcd.temp_dir.path(), &self.engine.host(), &all, environment)
    }

    /// Starts a registrator and waits until it has listed the containers.
    pub async fn start(&mut self, arguments: &[&str]) {
        self.registrator = Some(self.spawn(arguments, &[]));
        let registrator = self.registrator.as_ref().unwrap();
        eventually("the initial sync starts", async || registrator.log().contains("Syncing services on"))
            .await;
    }

    /// Starts the named containers and a registrator, and waits for the containers' keys.
    pub async fn serving(mut self, names: &[&str], arguments: &[&str]) -> Self {
        for (port, name) in (8080..).zip(names) {
            self.engine.put(&Run::new(name, port));
        }
        self.start(arguments).await;
        self.expect(names).await;
        self
    }

    pub async fn keys(&self) -> Vec<String> {
        self.registry.keys(PREFIX).await
    }

    /// Waits until etcd holds the keys of exactly these containers.
    pub async fn expect(&self, names: &[&str]) -> Duration {
        let mut expected: Vec<String> = names.iter().map(|name| key(name)).collect();
        expected.sort();
        let description = format!("the keys of {names:?}");
        eventually(&description, async || self.keys().await == expected).await
    }

    pub fn registrator(&mut self) -> &mut RegistratorProcess {
        self.registrator.as_mut().unwrap()
    }
}

/// Returns the key of a container created by [`Run::new`].
pub fn key(name: &str) -> String {
    format!("/registrator/web/host1:{name}:80")
}

/// Starts and stops a marker container, to make sure that all earlier events have been processed.
async fn flush_events(stage: &Fixture, name: &str) {
    stage.engine.run(&Run::new(name, 9_999));
    eventually("the marker is registered", async || stage.keys().await.contains(&key(name))).await;
    stage.engine.die(&id_of(name), 0);
    eventually("the marker is removed", async || !stage.keys().await.contains(&key(name))).await;
}

#[test]
fn every_lifecycle_scenario_has_a_test() {
    let file = cases::file();
    let here = include_str!("lifecycle.rs");
    let elsewhere = include_str!("faults.rs");
    let all = file["lifecycle"].as_array().unwrap();
    assert_eq!(all.len(), 22);
    for item in all {
        let name = format!("// life cycle: {}\n", item["name"].as_str().unwrap());
        assert!(here.contains(&name) || elsewhere.contains(&name), "no test is marked with {name}");
    }
}

// life cycle: sync-at-start
// life cycle: etcd-3.4+-v2-disabled
// life cycle: etcd-version-x.0.4
#[tokio::test(flavor = "multi_thread")]
async fn running_containers_are_registered_at_startup_with_every_etcd_version() {
    for minor in [Minor::V3_5, Minor::V3_6, Minor::V3_7] {
        let etcd = Cluster::start(&binary(minor), 1, &[]);
        let mut stage = Fixture::with(etcd).await;
        stage.engine.put(&Run::new("a", 8081));
        stage.engine.put(&Run::new("b", 8082));
        stage.start(&[]).await;
        stage.expect(&["a", "b"]).await;
        assert_eq!(stage.registry.value(&key("a")).await.as_deref(), Some("10.9.17.201:8081"));
        let status = stage.registrator().terminate();
        assert!(status.success(), "{status}");
        assert_eq!(stage.engine.forbidden(), Vec::<String>::new());
        assert!(!stage.registrator().log().contains("hidden-word"));
    }
}

// life cycle: events-during-first-sync
#[tokio::test(flavor = "multi_thread")]
async fn events_during_the_initial_sync_are_not_lost() {
    let mut stage = Fixture::new().await;
    for number in 0..300 {
        stage.engine.put(&Run::new(&format!("c{number}"), 8000));
    }
    stage.registrator = Some(stage.spawn(&[], &[]));
    eventually("the first inspection", async || stage.engine.requests().contains_key("inspect")).await;
    for number in 0..20 {
        stage.engine.run(&Run::new(&format!("new{number}"), 9000));
        stage.engine.stop_container(&id_of(&format!("c{number}")));
    }
    let present = async || {
        let keys = stage.keys().await;
        keys.len() == 300 && (0..20).all(|number| keys.contains(&key(&format!("new{number}"))))
    };
    eventually("all keys are registered", present).await;
}

// life cycle: docker-restart
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_container_is_registered_again() {
    let mut stage = Fixture::new().await;
    let all: Vec<Run> = (0..40).map(|number| Run::new(&format!("c{number}"), 8000)).collect();
    all.iter().for_each(|run| stage.engine.put(run));
    stage.start(&[]).await;
    eventually("all keys are registered", async || stage.keys().await.len() == 40).await;
    for run in &all {
        stage.engine.stop_container(&run.id);
        let mut run = run.clone();
        // With `docker run -P`, every start assigns a new host port.
        run.ports[0].1 = 9000;
        stage.engine.run(&run);
        stage.engine.emit("restart", &run.id, &[]);
    }
    let again = async || {
        let all = stage.registry.all(PREFIX).await;
        all.len() == 40 && all.values().all(|value| value == "10.9.17.201:9000")
    };
    eventually("all keys have the new port", again).await;
}

// life cycle: on-success-exit-0
// life cycle: on-success-exit-1-ttl
// life cycle: failed-container-restarted-new-port
// life cycle: on-success-still-running
#[tokio::test(flavor = "multi_thread")]
async fn on_success_keeps_the_key_of_a_failed_container_for_the_ttl() {
    let mut stage = Fixture::new().await;
    for name in ["good", "bad", "killed", "moves", "gone", "stays"] {
        stage.engine.put(&Run::new(name, 8080));
    }
    stage.start(&["-deregister=on-success", "-ttl=3600", "-ttl-refresh=1"]).await;
    stage.expect(&["good", "bad", "killed", "moves", "gone", "stays"]).await;
    stage.engine.die(&id_of("good"), 0);
    stage.engine.die(&id_of("bad"), 1);
    stage.engine.die(&id_of("killed"), 137);
    stage.engine.die(&id_of("moves"), 1);
    stage.engine.remove_silently(&id_of("gone"));
    stage.engine.emit("die", &id_of("gone"), &[("exitCode", "1")]);
    stage.engine.emit("die", &id_of("stays"), &[]);
    stage.engine.emit("start", &id_of("stays"), &[]);
    stage.expect(&["bad", "moves", "stays"]).await;
    stage.engine.run(&Run::new("moves", 9090));
    let moved = async || stage.registry.value(&key("moves")).await.as_deref() == Some("10.9.17.201:9090");
    eventually("the key has the new port", moved).await;
    flush_events(&stage, "marker").await;
    stage.expect(&["bad", "moves", "stays"]).await;

    // With a short TTL, a failed container's key is removed, but a restarted container's key stays.
    stage.registrator().terminate();
    stage.start(&["-deregister=on-success", "-ttl=5", "-ttl-refresh=1"]).await;
    stage.expect(&["moves", "stays"]).await;
    stage.engine.die(&id_of("moves"), 1);
    flush_events(&stage, "marker").await;
    stage.engine.run(&Run::new("moves", 9091));
    flush_events(&stage, "marker").await;
    stage.engine.die(&id_of("stays"), 1);
    stage.expect(&["moves"]).await;
}

#[test]
fn the_key_of_a_failed_container_is_removed_at_its_deadline() {
    let mut known = tracked("-deregister=on-success -lease-ttl=5");
    let mut web = container(&[("0.0.0.0", "8080")]);
    known.put(web.clone(), 0);
    (web.state.running, web.state.exit_code) = (false, 1);
    known.put(web, 1_000);
    for (now, keys) in [(5_999, 1), (6_000, 0)] {
        known.expire(now);
        assert_eq!(known.desired_keys().entries.len(), keys, "at {now} ms");
    }
}

#[test]
fn a_health_result_counts_until_the_next_result_or_the_next_run() {
    let mut known = tracked("");

    let history = [
        ("first run", Health::Starting, 0),
        ("first run", Health::Healthy, 1),
        ("first run", Health::Starting, 1),
        ("first run", Health::Starting, 1),
        ("first run", Health::Unhealthy, 0),
        ("first run", Health::Starting, 0),
        ("first run", Health::Healthy, 1),
        ("second run", Health::Starting, 0),
    ];
    for (step, (started_at, health, keys)) in history.into_iter().enumerate() {
        let mut web = container(&[("0.0.0.0", "8080")]);
        web.state.started_at = started_at.into();
        web.state.health = Some(health);

        known.put(web, 0);
        assert_eq!(known.desired_keys().entries.len(), keys, "step {step}");
    }
}

// life cycle: pause-unpause
// life cycle: kill-hup
// life cycle: rename
// life cycle: network-connect
// life cycle: health-unhealthy
#[tokio::test(flavor = "multi_thread")]
async fn keys_follow_pause_health_name_and_network_changes() {
    let mut stage = Fixture::new().await;
    let mut checked = Run::new("checked", 8081);
    checked.health = Some("starting".into());
    let mut internal = Run::new("wired", 8082);
    internal.network = ("front".into(), "172.20.0.5".into());
    for run in [&Run::new("web", 8080), &checked, &internal] {
        stage.engine.put(run);
    }
    stage.start(&["-pause=remove", "-internal"]).await;
    stage.expect(&["wired", "web"]).await;
    stage
        .registrator()
        .wait_for_log("has not passed its first health check yet", 1)
        .await;
    stage.engine.set_paused(&id_of("web"), true);
    stage.expect(&["wired"]).await;
    stage.engine.set_paused(&id_of("web"), false);
    stage.expect(&["wired", "web"]).await;
    stage.engine.check_health(&id_of("checked"), true);
    stage.expect(&["checked", "wired", "web"]).await;
    stage.engine.change(&id_of("checked"), |container| {
        container["State"]["Health"] = json!({"Status": "unhealthy", "FailingStreak": 3});
    });
    // Podman's form of the event.
    stage
        .engine
        .emit("health_status", &id_of("checked"), &[("health_status", "unhealthy")]);
    stage.expect(&["wired", "web"]).await;
    stage.registrator().wait_for_log("container is not healthy", 1).await;
    stage.engine.emit("kill", &id_of("web"), &[("signal", "1")]);
    let watcher = stage.registry.watch(PREFIX).await;
    stage.engine.change(&id_of("web"), |member| member["Name"] = json!("/web2"));
    stage
        .engine
        .emit("rename", &id_of("web"), &[("oldName", "/web"), ("name", "web2")]);
    stage.expect(&["wired", "web2"]).await;
    eventually("the watch reports both changes", async || watcher.changes().len() == 2).await;
    // Both changes are in one transaction, so clients always see one of the two keys.
    assert_eq!(watcher.deleted(), [key("web")]);
    stage.engine.change(&id_of("wired"), |member| {
        member["NetworkSettings"]["Networks"]["front"]["IPAddress"] = json!("172.20.0.9");
    });
    stage
        .engine
        .event("network", "connect", "net", json!({"container": id_of("wired"), "name": "front"}));
    let moved = async || stage.registry.value(&key("wired")).await.as_deref() == Some("172.20.0.9:80");
    eventually("the key has the new address", moved).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pause_and_health_are_ignored_without_health() {
    let mut stage = Fixture::new().await;
    let mut checked = Run::new("checked", 8081);
    checked.health = Some("unhealthy".into());
    stage.engine.put(&checked);
    stage.engine.put(&Run::new("web", 8080));
    stage.start(&["-health=false"]).await;
    stage.expect(&["checked", "web"]).await;
    let watcher = stage.registry.watch(PREFIX).await;
    stage
        .engine
        .change(&id_of("web"), |member| member["State"]["Paused"] = json!(true));
    stage.engine.emit("pause", &id_of("web"), &[]);
    stage.engine.emit("kill", &id_of("web"), &[("signal", "1")]);
    flush_events(&stage, "marker").await;
    stage.expect(&["checked", "web"]).await;
    eventually("the watch catches up", async || watcher.deleted().contains(&key("marker"))).await;
    assert_eq!(watcher.changes().len(), 2, "only the marker may be written");
}

// life cycle: docker-stop-grace
#[tokio::test(flavor = "multi_thread")]
async fn the_stop_signal_removes_the_key() {
    let mut stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080));
    stage.engine.put(&Run::new("other", 8081));
    stage
        .engine
        .change(&id_of("other"), |member| member["Config"]["StopTimeout"] = json!(1));
    stage.start(&["-resync=1"]).await;
    stage.expect(&["other", "web"]).await;
    stage.engine.emit("kill", &id_of("web"), &[("signal", "1")]);
    stage.engine.emit("kill", &id_of("web"), &[("signal", "15")]);
    stage.expect(&["other"]).await;
    stage.engine.stop_container(&id_of("web"));
    stage.engine.run(&Run::new("web", 8080));
    stage.expect(&["other", "web"]).await;

    // `docker stop -t` may allow more time than the container's own stop timeout.
    stage.engine.emit("kill", &id_of("other"), &[("signal", "15")]);
    stage.expect(&["web"]).await;
    stage.engine.wait_for_lists(4).await;
    assert_eq!(stage.keys().await, [key("web")]);

    // An outage of Docker does not cancel the signal.
    stage.engine.stop();
    stage.registrator().wait_for_log("cannot list the containers", 1).await;
    stage.engine.serve();
    stage.engine.run(&Run::new("late", 8082));
    stage.engine.wait_for_lists(2).await;
    stage.expect(&["late", "web"]).await;

    // A restart does, even if its events are lost.
    stage.engine.put(&Run::new("other", 9091));
    stage.expect(&["late", "other", "web"]).await;
}

// life cycle: foreign-delete
// life cycle: cleanup-etcd
// life cycle: registrator-crash-container-gone
#[tokio::test(flavor = "multi_thread")]
async fn deleted_keys_are_restored_and_stale_keys_are_removed() {
    let mut stage = Fixture::new().await;
    // Keys without a lease: migrated from the original's v2 store.
    stage.registry.put("/registrator/old/host1:gone:80", "10.9.17.201:1", 0).await;
    stage.registry.put("/registrator/old/host2:there:80", "10.9.17.202:1", 0).await;
    stage.registry.put(&key("web"), "10.9.17.201:7777", 0).await;
    stage.engine.put(&Run::new("web", 8080));
    stage.start(&["-ttl=6", "-ttl-refresh=1", "-cleanup"]).await;
    let expected = vec!["/registrator/old/host2:there:80".to_owned(), key("web")];
    eventually("the stale key is removed", async || stage.keys().await == expected).await;
    assert_eq!(stage.registry.value(&key("web")).await.as_deref(), Some("10.9.17.201:8080"));
    stage.registry.delete(&key("web")).await;
    eventually("the deleted key is restored", async || stage.keys().await == expected).await;
    // The container of a key on this host's lease disappears while the registrator is down.
    stage.registrator().kill();
    stage.engine.remove_silently(&id_of("web"));
    stage.start(&["-ttl=6", "-ttl-refresh=1"]).await;
    let expected = vec!["/registrator/old/host2:there:80".to_owned()];
    eventually("the removed container's key is removed", async || stage.keys().await == expected).await;
}

// life cycle: dockerd-restart
#[tokio::test(flavor = "multi_thread")]
async fn the_registrator_reconnects_after_an_engine_restart() {
    let mut stage = Fixture::new().await.serving(&["web", "gone"], &[]).await;
    stage.engine.stop();
    stage.engine.remove_silently(&id_of("gone"));
    stage.engine.put(&Run::new("new", 8082));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(stage.keys().await, [key("gone"), key("web")], "keys changed while the engine was down");
    assert!(stage.registrator().is_running());
    stage.engine.serve();
    stage.expect(&["new", "web"]).await;
    stage.engine.run(&Run::new("later", 8083));
    stage.expect(&["later", "new", "web"]).await;
    assert!(stage.engine.streams() < 20, "{} streams", stage.engine.streams());
}

// life cycle: sigterm
#[tokio::test(flavor = "multi_thread")]
async fn sigterm_keeps_the_keys_unless_deregister_on_exit_is_set() {
    let mut stage = Fixture::new().await.serving(&["web"], &[]).await;
    let status = stage.registrator().terminate();
    assert!(status.success());
    stage.expect(&["web"]).await;
    stage.start(&["-deregister-on-exit"]).await;
    stage.registrator().wait_for_log("found existing keys", 1).await;
    let status = stage.registrator().terminate();
    assert!(status.success());
    assert_eq!(stage.keys().await, Vec::<String>::new());
    // Keys without a lease are removed too.
    stage.start(&["-ttl", "0", "-deregister-on-exit"]).await;
    stage.expect(&["web"]).await;
    assert_eq!(stage.registry.lease_of(&key("web")).await, 0);
    stage.registrator().terminate();
    assert_eq!(stage.keys().await, Vec::<String>::new());
    let log = stage.registrator().log();
    assert!(log.contains("removed this host's keys keys=1\n"), "{log}");
}

// life cycle: etcd-down-at-boot
#[tokio::test(flavor = "multi_thread")]
async fn startup_retries_etcd_as_configured() {
    let mut stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080));
    stage.etcd.members[0].kill();
    let mut impatient = stage.spawn(&["-retry-attempts=1", "-retry-interval=10"], &[]);
    let status = impatient.wait();
    assert_eq!(status.code(), Some(1), "{}", impatient.log());
    assert!(impatient.log().contains("Connecting to backend (1/1)"), "{}", impatient.log());
    assert!(impatient.log().trim_end().ends_with("set -retry-attempts=-1"), "{}", impatient.log());

    let debug = [("RUST_LOG", "quorate_registrator=debug")];
    let patient = stage.spawn(&["-retry-attempts=-1", "-retry-interval=50"], &debug);
    patient.wait_for_log("connection refused", 4).await;
    assert_eq!(patient.log().matches("WARN cannot connect to etcd").count(), 1, "{}", patient.log());

    stage.etcd.members[0].restart();
    stage.etcd.members[0].wait_ready();
    stage.expect(&["web"]).await;
}

// life cycle: same-id-two-hosts
#[tokio::test(flavor = "multi_thread")]
async fn two_hosts_never_touch_each_others_keys() {
    let mut stage = Fixture::new().await;
    let other = Engine::start(&{
        let dir = stage.etcd.temp_dir.path().join("other");
        std::fs::create_dir_all(&dir).unwrap();
        dir
    });
    let same = |port| Run::new("web", port).label("SERVICE_ID", "web-1");
    stage.engine.put(&same(8080));
    other.put(&same(9090));
    other.put(&Run::new("thief", 6666).label("SERVICE_ID", "host1:victim:80"));
    stage.engine.put(&Run::new("victim", 8081));
    stage.start(&["-ttl=6", "-ttl-refresh=1", "-deregister-on-exit"]).await;
    let shared = "/registrator/web/web-1";
    eventually("the first host has the key", async || stage.registry.value(shared).await.is_some()).await;
    let uri = stage.uri.clone();
    let second = RegistratorProcess::start(
        env!("CARGO_BIN_EXE_quorate-registrator"),
        stage.etcd.temp_dir.path(),
        &other.host(),
        &["-host-name=host2", "-ip=10.9.17.202", "-ttl=6", "-ttl-refresh=1", &uri],
        &[],
    );
    eventually("both conflicts are logged", async || second.log().matches("conflict: ").count() == 2).await;
    assert_eq!(stage.registry.value(shared).await.as_deref(), Some("10.9.17.201:8080"));
    assert_eq!(stage.registry.value(&key("victim")).await.as_deref(), Some("10.9.17.201:8081"));
    // A container's exit on the second host leaves the first host's key alone. An exit on the first host
    // releases the key.
    other.die(&id_of("thief"), 0);
    stage.engine.die(&id_of("web"), 0);
    let moved = async || stage.registry.value(shared).await.as_deref() == Some("10.9.17.202:9090");
    eventually("the second host has the key", moved).await;
    assert_eq!(stage.registry.value(&key("victim")).await.as_deref(), Some("10.9.17.201:8081"));
    stage.registrator().terminate();
    assert_eq!(stage.keys().await, [shared], "only the first host's keys may be removed");
    drop(second);
}

#[tokio::test(flavor = "multi_thread")]
async fn on_conflict_take_overwrites_a_foreign_key() {
    let mut stage = Fixture::new().await;
    let shared = "/registrator/web/web-1";
    stage.registry.put(shared, "somebody:1", 0).await;
    stage.engine.put(&Run::new("web", 8080).label("SERVICE_ID", "web-1"));
    stage.start(&["-on-conflict=take"]).await;
    let taken = async || stage.registry.value(shared).await.as_deref() == Some("10.9.17.201:8080");
    eventually("the key is overwritten", taken).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_labels_affect_only_their_own_service() {
    let mut stage = Fixture::new().await;
    let names =
        ["../x", "../../x", "..", "a//b", "a/../b", "a\u{0}b", "a\nb", "{{ . }}", &"n".repeat(10_000)];
    for (number, name) in names.iter().enumerate() {
        stage
            .engine
            .put(&Run::new(&format!("c{number}"), 8000).label("SERVICE_NAME", name));
    }
    stage.engine.put(
        &Run::new("web", 8080)
            .env("SERVICE_TAGS=a")
            .label("SERVICE_ATTR", &"x".repeat(100_000)),
    );
    stage
        .start(&["-output", "json=/json", "-tags", "{{ .Name }},{{ index .Config.Env 0 }}"])
        .await;
    eventually("the valid service is registered", async || stage.keys().await.contains(&key("web"))).await;
    let all = stage.registry.keys("").await;
    assert!(
        all.iter()
            .all(|key| key.starts_with(PREFIX) || key.starts_with("/json/") || key.starts_with("quorate/")),
        "{all:?}"
    );
    // Four of the nine names are refused in both outputs. The 100 KB attribute is too long for the JSON
    // output.
    assert_eq!(stage.keys().await.len(), 6);
    let log = stage.registrator().log();
    assert_eq!(log.matches("refused: ").count(), 2 * 4 + 1, "{log}");
    let json = stage.registry.value("/json/b/host1:c4:80").await.unwrap();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    // PATH and PASSWORD are filtered out before the template runs, so this container has no first variable.
    assert_eq!(json["tags"], json!([]));
    assert!(log.contains("out of range"), "{log}");
    stage.engine.silent.store(false, Ordering::Relaxed);
}

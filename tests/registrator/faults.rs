//! Failures: broken event streams, etcd outages, lost leases, and a killed registrator.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use etcd_client::PermissionType;
use jiff::Timestamp;
use quorate_pki::{Ca, Request};
use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT,
    etcd::{Cluster, Etcd, binary},
    ports::free_port,
    registrator::{
        engine::{InspectFailure, Run, id_of},
        eventually,
        registry::Registry,
    },
    tag,
};
use rustix::process::Signal;

use crate::{
    lifecycle::{Fixture, PREFIX, key},
    succession::cloned_engine,
};

#[tag(gate)]
#[tokio::test(flavor = "multi_thread")]
async fn broken_streams_recover_600_missed_events_without_a_reconnect_storm() {
    let mut stage = Fixture::new().await;
    for number in 0..300 {
        stage.engine.put(&Run::new(&format!("old{number}"), 8000));
    }
    stage.start(&[]).await;
    eventually("all keys are registered", async || stage.keys().await.len() == 300).await;
    for round in 0..2 {
        // 300 containers exit and 300 start without any event.
        stage.engine.silent.store(true, Ordering::Relaxed);
        for number in 0..300 {
            stage.engine.die(&id_of(&format!("{}{number}", ["old", "new"][round])), 0);
            stage
                .engine
                .run(&Run::new(&format!("{}{number}", ["new", "newer"][round]), 9000));
        }
        stage.engine.silent.store(false, Ordering::Relaxed);
        if round == 0 {
            stage.engine.close_streams()
        } else {
            stage.engine.abort_streams()
        }
        let suffix = format!(":{}0:80", ["new", "newer"][round]);
        let present = async || {
            let keys = stage.keys().await;
            keys.len() == 300 && keys.iter().any(|key| key.ends_with(&suffix))
        };
        let elapsed = eventually("the keys are in sync", present).await;
        println!("600 missed events, round {round}: in sync after {} ms", elapsed.as_millis());
    }
    let streams = stage.engine.streams();
    assert!(streams <= 4, "{streams} streams were opened");
    // The registrator backs off if the stream breaks repeatedly.
    let before = stage.engine.streams();
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(3) {
        stage.engine.abort_streams();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let opened = stage.engine.streams() - before;
    assert!(opened < 20, "{opened} streams in 3 s");
    assert!(stage.registrator().is_running());
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_synced_after_an_etcd_outage() {
    let mut stage = Fixture::new().await;
    for number in 0..10 {
        stage.engine.put(&Run::new(&format!("old{number}"), 8000));
    }
    stage.start(&["-ttl=6", "-ttl-refresh=1"]).await;
    eventually("all keys are registered", async || stage.keys().await.len() == 10).await;
    stage.etcd.members[0].kill();
    for number in 0..10 {
        stage.engine.die(&id_of(&format!("old{number}")), 0);
        stage.engine.run(&Run::new(&format!("new{number}"), 9000));
    }
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert!(stage.registrator().is_running());
    stage.etcd.members[0].restart();
    stage.etcd.members[0].wait_ready();
    let back = Instant::now();
    let in_sync = async || {
        let keys = stage.keys().await;
        keys.len() == 10 && keys.iter().all(|key| key.contains(":new"))
    };
    eventually("the keys are in sync", in_sync).await;
    println!("8 s etcd outage: in sync {} ms after etcd was ready", back.elapsed().as_millis());
}

#[tag(gate)]
#[tokio::test(flavor = "multi_thread")]
async fn registration_continues_after_an_etcd_member_is_killed() {
    let etcd = Cluster::start(&binary(Minor::V3_6), 3, &[]);
    let urls: Vec<String> = etcd.members.iter().map(|member| member.client_url.clone()).collect();
    let mut stage = Fixture::with(etcd).await;
    stage.engine.put(&Run::new("web", 8080));
    let endpoints = urls.join(",");
    let registrator = stage.spawn(&["-ttl=10", "-ttl-refresh=1"], &[("ETCD_ENDPOINTS", &endpoints)]);
    stage.registrator = Some(registrator);
    stage.expect(&["web"]).await;
    // The registrator uses the first endpoint whether or not it is the leader. The rounds cover the loss of
    // both a leader and a follower.
    for (round, (lost, survivor)) in [(0, 1), (1, 2), (2, 0)].into_iter().enumerate() {
        stage.etcd.members[lost].kill();
        stage.registry = Registry::connect(&urls[survivor]).await;
        let name = format!("after{round}");
        stage.engine.run(&Run::new(&name, 8080));
        let elapsed = eventually("the new key is registered", async || {
            let options = etcd_client::GetOptions::new().with_serializable();
            let found = stage.registry.client.kv_client().get(key(&name), Some(options)).await;
            found.is_ok_and(|found| !found.kvs().is_empty())
        })
        .await;
        println!("member {lost} killed: new key after {} ms", elapsed.as_millis());
        stage.etcd.members[lost].restart();
        stage.etcd.members[lost].wait_ready();
    }
    stage.expect(&["after0", "after1", "after2", "web"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_lease_is_recreated() {
    let mut stage = Fixture::new().await.serving(&["web"], &["-ttl=6", "-ttl-refresh=1"]).await;
    let lease = stage.registry.lease_of(&key("web")).await;
    stage.registry.client.lease_client().revoke(lease).await.unwrap();
    stage.expect(&["web"]).await;
    // A write also detects the lost lease, before the next renewal is due.
    let lease = stage.registry.lease_of(&key("web")).await;
    stage.registry.client.lease_client().revoke(lease).await.unwrap();
    stage.engine.run(&Run::new("new", 8081));
    stage.expect(&["new", "web"]).await;
    assert!(stage.registrator().log().contains("this host's lease expired or was revoked"));
}

#[tag(gate)]
#[tokio::test(flavor = "multi_thread")]
async fn no_key_disappears_when_the_registrator_is_killed_and_restarted() {
    let mut stage = Fixture::new().await;
    for number in 0..50 {
        stage.engine.put(&Run::new(&format!("c{number}"), 8000));
    }
    stage.engine.put(&Run::new("own", 8000).label("SERVICE_ID", "own-id"));
    stage.start(&["-ttl=8", "-ttl-refresh=1"]).await;
    eventually("all keys are registered", async || stage.keys().await.len() == 51).await;
    let watcher = stage.registry.watch(PREFIX).await;
    stage.registrator().kill();
    stage.engine.die(&id_of("c7"), 0);
    tokio::time::sleep(Duration::from_secs(2)).await;
    stage.start(&["-ttl=8", "-ttl-refresh=1"]).await;
    eventually("the stopped container's key is removed", async || stage.keys().await.len() == 50).await;
    // Wait longer than the TTL of the first process's lease, which is still in use.
    tokio::time::sleep(Duration::from_secs(9)).await;
    let changes = watcher.changes();
    assert_eq!(changes.len(), 1, "{changes:?}");
    assert_eq!(watcher.deleted(), [key("c7")]);
    let lease = stage.registry.lease_of(&key("c8")).await;
    let granted = stage
        .registry
        .client
        .lease_client()
        .time_to_live(lease, None)
        .await
        .unwrap()
        .granted_ttl();
    assert_eq!(granted, 8);
    // Without a restart, the keys expire with the lease.
    stage.registrator().kill();
    eventually("all keys expire", async || stage.keys().await.is_empty()).await;
}

#[tag(gate)]
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_registrator_writes_nothing() {
    let mut stage = Fixture::new().await;
    for number in 0..100 {
        stage.engine.put(&Run::new(&format!("c{number}"), 8000));
    }
    stage.start(&["-ttl=6", "-ttl-refresh=1", "-resync=1"]).await;
    eventually("all keys are registered", async || stage.keys().await.len() == 100).await;
    // Ten full syncs and ten lease renewals stand in for ten minutes at the default intervals.
    let (revision, inspected) = (stage.registry.revision().await, stage.engine.requests()["inspect"]);
    let listed = stage.engine.requests()["list"];
    eventually("ten more full syncs", async || stage.engine.requests()["list"] >= listed + 10).await;
    assert_eq!(stage.registry.revision().await, revision);
    let requests = stage.engine.requests();
    assert!(requests["inspect"] <= inspected + 100, "too many requests while idle: {requests:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_registrators_are_reported_and_the_first_to_exit_leaves_the_keys() {
    let stage = Fixture::new().await.serving(&["web"], &["-ttl=6", "-ttl-refresh=1"]).await;
    let duplicate = stage.spawn(&["-ttl=6", "-ttl-refresh=1"], &[]);
    let message = "another registrator is running for this host";
    let reported = async || stage.registrator.as_ref().unwrap().log().contains(message);
    eventually("the first registrator reports the duplicate", reported).await;
    eventually("the second registrator reports the duplicate", async || duplicate.log().contains(message))
        .await;
    let watcher = stage.registry.watch(PREFIX).await;
    // The registrator that wrote the marker last continues, and the other exits without removing the keys.
    let markers = "quorate/registrator/";
    let before = stage.registry.all(markers).await;
    eventually("the marker is overwritten", async || stage.registry.all(markers).await != before).await;
    drop(duplicate);
    stage.expect(&["web"]).await;
    assert!(watcher.changes().is_empty(), "{:?}", watcher.changes());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_etcd_delays_new_keys_but_not_removals() {
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &["--quota-backend-bytes=200000"]);
    let stage = Fixture::with(etcd).await.serving(&["web"], &[]).await;
    let filler = "x".repeat(20_000);
    let full = async || {
        stage
            .registry
            .client
            .kv_client()
            .put("filler", filler.as_str(), None)
            .await
            .is_err()
    };
    eventually("etcd is full", full).await;
    // A registrator of another engine cannot test whether the host name is free, so it does not start.
    let other = cloned_engine(&stage, "db").host();
    assert_eq!(stage.spawn(&[], &[("DOCKER_HOST", &other)]).wait().code(), Some(1));
    stage.engine.run(&Run::new("late", 8081));
    eventually("the error is logged", async || {
        stage.registrator.as_ref().unwrap().log().contains("database space exceeded")
    })
    .await;
    stage.engine.die(&id_of("web"), 0);
    stage.expect(&[]).await;
    let revision = stage.registry.revision().await;
    // A compaction that is not physical returns before there is anything to defragment.
    let options = etcd_client::CompactionOptions::new().with_physical();
    stage
        .registry
        .client
        .kv_client()
        .compact(revision, Some(options))
        .await
        .unwrap();
    stage.registry.client.maintenance_client().defragment().await.unwrap();
    let alarm = etcd_client::AlarmType::Nospace;
    let status = stage.registry.client.maintenance_client().status().await.unwrap();
    let mut options = etcd_client::AlarmOptions::new();
    options.with_member(status.header().unwrap().member_id());
    stage
        .registry
        .client
        .maintenance_client()
        .alarm(etcd_client::AlarmAction::Deactivate, alarm, Some(options))
        .await
        .unwrap();
    stage.expect(&["late"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_token_is_renewed_and_prefix_permissions_are_enough() {
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &["--auth-token-ttl=1"]);
    let url = etcd.members[0].client_url.clone();
    let mut stage = Fixture::with(etcd).await;
    let mut auth = stage.registry.client.auth_client();
    auth.role_add("root").await.unwrap();
    auth.role_add("registrator").await.unwrap();
    let below = etcd_client::Permission::new(PermissionType::Readwrite, PREFIX).with_prefix();
    auth.role_grant_permission("registrator", below).await.unwrap();
    for (user, role) in [("root", "root"), ("me", "registrator")] {
        auth.user_add(user, "se:cret", None).await.unwrap();
        auth.user_grant_role(user, role).await.unwrap();
    }
    auth.auth_enable().await.unwrap();
    stage.registry = Registry::login(&url, "root", "se:cret").await;
    stage.engine.put(&Run::new("web", 8080));
    let account = [("ETCD_USERNAME", "me"), ("ETCD_PASSWORD", "se:cret")];
    stage.registrator = Some(stage.spawn(&["-ttl=30", "-ttl-refresh=10"], &account));
    let there = async |stage: &Fixture, name: &str| {
        let registry = Registry::login(&url, "root", "se:cret").await;
        registry.value(&key(name)).await.is_some() && stage.registrator.is_some()
    };
    eventually("the first key is registered", async || there(&stage, "web").await).await;
    // Let the token expire. No request refreshes it during this time.
    tokio::time::sleep(Duration::from_secs(4)).await;
    stage.engine.run(&Run::new("late", 8081));
    eventually("the second key is registered", async || there(&stage, "late").await).await;
    let log = stage.registrator().log();
    assert!(!log.contains("se:cret"), "{log}");
    assert!(log.contains("cannot detect duplicate registrators"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_etcd_blocks_neither_later_syncs_nor_shutdown() {
    let mut stage = Fixture::new().await.serving(&["web"], &["-deregister-on-exit"]).await;
    stage.etcd.members[0].freeze();
    stage.engine.run(&Run::new("late", 8081));
    tokio::time::sleep(Duration::from_secs(3)).await;
    stage.etcd.members[0].thaw();
    stage.expect(&["late", "web"]).await;
    stage.etcd.members[0].freeze();
    let status = stage.registrator().terminate();
    assert!(status.success(), "{status}");
    stage.etcd.members[0].signal(Signal::CONT);
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_metrics_and_json_logs_report_the_state() {
    let address = format!("127.0.0.1:{}", free_port());
    let arguments = ["-listen", &address, "-log-format=json"];
    let mut stage = Fixture::new().await.serving(&["web"], &arguments).await;
    let status = async |path: &str| {
        let url = format!("http://{address}/{path}");
        tokio::task::spawn_blocking(move || quorate_test::etcd::http_status(&url))
            .await
            .unwrap()
    };
    eventually("the registrator is ready", async || status("readyz").await == Some(200)).await;
    assert_eq!(status("healthz").await, Some(200));
    let text = quorate_etcd::http::Http::new()
        .get(&format!("http://{address}/metrics"), HANG_TIMEOUT)
        .await
        .unwrap()
        .body;
    let text = String::from_utf8_lossy(&text);
    for line in
        ["registrator_services{state=\"registered\"} 1", "registrator_containers 1", "registrator_twins 0"]
    {
        assert!(text.contains(line), "{line} is not in\n{text}");
    }
    stage.engine.stop();
    eventually("the registrator is not ready", async || status("readyz").await == Some(503)).await;
    let log = stage.registrator().log();
    assert!(log.lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_prints_the_keys_and_writes_nothing() {
    let stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080));
    // As in a normal run, a container that cannot be inspected does not affect the other containers' keys.
    stage.engine.put(&Run::new("db", 8081));
    stage.engine.fail_inspect(&id_of("db"), Some(InspectFailure::Fails));
    let mut registrator = stage.spawn(&["-dry-run", "-output", "skydns=/skydns/local/cluster"], &[]);
    assert!(registrator.wait().success(), "{}", registrator.log());
    let log = registrator.log();
    assert!(log.contains("/registrator/web/host1:web:80 = 10.9.17.201:8080\n"), "{log}");
    assert!(
        log.contains(
            "/skydns/local/cluster/web/host1-web-80 = {\"host\":\"10.9.17.201\",\"port\":8080,\"ttl\":30}\n"
        ),
        "{log}"
    );
    assert_eq!(stage.registry.keys("").await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_to_etcd_requires_trusted_certificates() {
    let binary = binary(Minor::V3_6);
    let dir = tempfile::Builder::new().prefix("quorate-test-").tempdir().unwrap();
    let at = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (now, day) = (Timestamp::now(), Duration::from_secs(24 * 3600));
    let authority = Ca::generate("ca", now, day).unwrap();
    std::fs::write(at("ca.crt"), authority.certificate()).unwrap();
    for name in ["server", "client"] {
        let request = Request { common_name: name.into(), names: vec!["127.0.0.1".into()] };
        let issued = authority.issue(&request, now, day).unwrap();
        std::fs::write(at(&format!("{name}.crt")), issued.certificate).unwrap();
        std::fs::write(at(&format!("{name}.key")), issued.key.reveal()).unwrap();
    }
    let mut member = Etcd::prepare(&binary, "m0", dir.path());
    let secure = format!("https://127.0.0.1:{}", free_port());
    let flags = [
        format!("--listen-client-urls={},{secure}", member.client_url),
        format!("--cert-file={}", at("server.crt")),
        format!("--key-file={}", at("server.key")),
        format!("--trusted-ca-file={}", at("ca.crt")),
        "--client-cert-auth".to_owned(),
    ];
    let peers = [member.peer()];
    member.start("new", &peers, &flags.each_ref().map(String::as_str));
    member.wait_ready();
    let (ca, cert, key) = (at("ca.crt"), at("client.crt"), at("client.key"));
    let mut stage = Fixture::with(Cluster { members: vec![member], binary, temp_dir: dir }).await;
    stage.engine.put(&Run::new("web", 8080));
    let endpoints = ("ETCD_ENDPOINTS", secure.as_str());
    let known = [endpoints, ("ETCD_CA_CERT_FILE", &ca), ("ETCD_CERT_FILE", &cert), ("ETCD_KEY_FILE", &key)];
    stage.registrator = Some(stage.spawn(&[], &known));
    stage.expect(&["web"]).await;
    // Without the CA, the registrator rejects etcd. Without a client certificate, etcd rejects the
    // registrator.
    for known in [known[..1].to_vec(), known[..2].to_vec(), vec![endpoints, ("ETCD_CA_CERT_FILE", &key)]] {
        let mut stranger = stage.spawn(&[], &known);
        assert_eq!(stranger.wait().code(), Some(1), "{}", stranger.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_and_attributes_are_not_logged_at_any_level() {
    let mut stage = Fixture::new().await;
    let web = Run::new("web", 8080).env("SERVICE_TOKEN=hidden-word");
    stage.engine.put(&web.label("SERVICE_NOTE", "hidden-word"));
    let filter = ("RUST_LOG", "trace,bollard=trace");
    stage.registrator = Some(stage.spawn(&["-format=json"], &[filter]));
    stage.expect(&["web"]).await;
    // A response that cannot be parsed is not quoted either.
    stage.engine.put(&Run::new("odd", 8081));
    stage.engine.fail_inspect(&id_of("odd"), Some(InspectFailure::Truncated));
    stage.engine.emit("start", &id_of("odd"), &[]);
    let logged = async || stage.registrator.as_ref().unwrap().log().contains("cannot parse the response");
    eventually("the parse error is logged", logged).await;
    let log = stage.registrator().log();
    assert!(log.contains("DEBUG") && log.contains("TRACE"), "RUST_LOG has no effect");
    assert!(!log.contains("hidden-word"));
}

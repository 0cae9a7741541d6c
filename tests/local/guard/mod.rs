//! Tests the guard with real etcd. The guard starts etcd only on the member's own data, or once on an empty
//! volume. One test covers the equivalent behavior of `quorate up`.

mod restarts;
mod trial;

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use quorate_member::guard::protocol::{Phase, authorities_file, certificate_file, key_file};
use quorate_pki::{Ca, Request};
use quorate_plan::{
    Admission, ClusterState, Side, Sides,
    transport::{Channel, Listen},
    version::Minor,
};
use quorate_test::{
    HANG_TIMEOUT, MILLIS,
    corruption::{WRITTEN, corrupt},
    etcd::{binary, wait_until},
    guard::{Guard, admission, cluster},
    in_process::runtime,
    load::{Load, connect},
    tag,
};
use rustix::process::Signal;

/// A certificate lifetime that outlasts any test.
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

fn temp_dir() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("quorate-guard-").tempdir().unwrap()
}

quorate_test::test_versions!(
    forms_a_cluster_and_lets_a_member_join:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

/// Includes a founding member that starts after the cluster has formed: the member list already has its
/// name, although it has never started.
fn forms_a_cluster_and_lets_a_member_join(minor: Minor) {
    let (binary, dir) = (binary(minor), temp_dir());
    let mut guards: Vec<_> = ["a", "b", "c"].map(|name| Guard::prepare(&binary, name, dir.path())).into();
    let initial = admission(ClusterState::New, &guards);
    for guard in &mut guards {
        guard.start();
        let state = guard.wait_phase(Phase::Waiting);
        assert!(!state.started && !state.has_data() && state.since.is_none(), "{state:?}");
    }
    for guard in &guards[..2] {
        assert_eq!(guard.request_start(&initial).0, 200);
    }
    for guard in &guards[..2] {
        guard.wait_ready();
    }
    assert_eq!(guards[2].request_start(&initial).0, 200);
    guards[2].wait_ready();
    let state = guards[2].wait_phase(Phase::Running);
    assert!(
        state.started && state.has_data() && state.since.is_some() && state.reason.is_none(),
        "{state:?}"
    );

    // A joining member waits until it is in the member list and its initial cluster matches that list.
    let mut joiner = Guard::prepare(&binary, "d", dir.path());
    joiner.start();
    let peer_url = joiner.assignment.peer_url.clone();
    guards.push(joiner);
    let joining = admission(ClusterState::Existing, &guards);
    let wait_for_reason = |guard: &Guard, expected: &str| {
        let reason = || guard.state().and_then(|state| state.reason);
        wait_until(expected, || reason().is_some_and(|reason| reason == expected));
    };
    let wrongly = admission(ClusterState::Existing, &guards[1..]);
    assert_eq!(guards[3].request_start(&wrongly).0, 200);
    wait_for_reason(&guards[3], "the responding peers do not list this member");
    runtime().block_on(async {
        let start = Instant::now();
        // etcd rejects the request until its peer connections are five seconds old.
        while let Err(failure) = guards[0].client().add_learner(&peer_url).await {
            assert!(start.elapsed() < HANG_TIMEOUT, "{failure}");
            tokio::time::sleep(MILLIS(200)).await;
        }
    });
    wait_for_reason(&guards[3], "the member list differs from the initial cluster configuration");
    assert_eq!(guards[3].request_start(&joining).0, 200);
    guards[3].wait_phase(Phase::Running);
    wait_until("the new member to have data", || guards[3].state().is_some_and(|state| state.has_data()));
}

/// A member that joins a busy cluster may receive a snapshot that already contains its client URL. etcd waits
/// for that entry in the raft log, and would not serve clients for seven seconds. The guard restarts etcd, which
/// must succeed although another member has different data.
#[tag(soak)]
#[test]
fn a_member_that_joins_a_busy_cluster_serves_clients_immediately() {
    let (binary, dir) = (binary(Minor::V3_6), temp_dir());
    let (mut guards, _) = cluster(&binary, dir.path());
    let urls: Vec<_> = guards.iter().map(|guard| guard.assignment.client_url.clone()).collect();
    runtime().block_on(async { connect(&urls[0]).await.unwrap().put("truth", WRITTEN, None).await.unwrap() });
    corrupt(&guards[0].data(), "wrong");
    let load = Load::at(Arc::new(move || urls.clone()), 200);
    let mut joiner = Guard::prepare(&binary, "d", dir.path());
    joiner.start();
    let peer_url = joiner.assignment.peer_url.clone();
    guards.push(joiner);
    // etcd rejects the request until its peer connections are five seconds old. The load writes about 1,000
    // keys in that time.
    wait_until("the learner to be added", || {
        runtime().block_on(guards[0].client().add_learner(&peer_url)).is_ok()
    });
    assert_eq!(guards[3].request_start(&admission(ClusterState::Existing, &guards)).0, 200);
    wait_until("the learner to serve clients", || runtime().block_on(guards[3].client().report()).is_ok());
    let outcome = load.finish();
    outcome.assert_most_acknowledged("adding a member");
    assert_eq!(outcome.lost, 0, "{outcome}");
    let log = guards[3].log();
    let notable: Vec<_> = log.lines().filter(|line| !line.starts_with(r#"{"level":"info""#)).collect();
    assert!(!log.contains("failed to publish local member"), "the new member stalled: {notable:#?}");
}

#[test]
fn guards_stop_restart_and_recover_their_members() {
    let dir = temp_dir();
    let (mut guards, initial) = cluster(&binary(Minor::V3_6), dir.path());

    a_leader_transfers_leadership_before_it_stops(&mut guards);
    etcd_restarts_only_with_its_own_data(&mut guards, &initial, dir.path());
    the_last_volume_becomes_a_single_member_cluster(&mut guards);
}

/// Leaves the second member without data.
fn etcd_restarts_only_with_its_own_data(guards: &mut [Guard], initial: &Admission, dir: &Path) {
    // The guard exits when etcd is killed, and the next guard needs no start request.
    guards[0].signal_etcd(Signal::KILL);
    assert_eq!(guards[0].wait_exit().code(), Some(137));
    guards[0].start();
    guards[0].wait_ready();

    // The data directory disappears while the member is stopped. The guard refuses until it is restored.
    let aside = dir.join("aside");
    guards[0].stop();
    fs::rename(guards[0].data(), &aside).unwrap();
    guards[0].start();
    let state = guards[0].wait_phase(Phase::Refused);
    let reason = state.reason.as_ref().unwrap();
    let lost = "the data directory is empty, but the member has started before";
    assert!(reason.starts_with(&format!("{lost}, according to the marker on its volume")), "{reason}");
    assert!(state.started && !state.has_data());
    let (code, body) = guards[0].request_start(initial);
    assert!(code == 409 && body.contains(lost), "{code} {body}");
    fs::rename(&aside, guards[0].data()).unwrap();
    guards[0].wait_ready();

    // A new Pod adopts the volume without its marker. Only the operator knows which member owns the data.
    guards[0].stop();
    fs::remove_file(guards[0].volume.join("quorate.json")).unwrap();
    guards[0].forget_pod();
    guards[0].start();
    let reason = guards[0].wait_phase(Phase::Refused).reason.unwrap();
    assert!(reason.contains("no record that this member ever started on it"), "{reason}");
    guards[0].stop();
    guards[0].assignment.started = true;
    guards[0].start();
    guards[0].wait_ready();
    assert!(guards[0].volume.join("quorate.json").is_file(), "the volume is marked again");

    // The data directory disappears while etcd is running.
    let present = || guards[1].state().is_some_and(|state| state.has_data());
    assert!(present());
    fs::rename(guards[1].data(), dir.join("gone")).unwrap();
    wait_until("the loss to be reported", || !present());
    wait_until("the loss to be logged", || guards[1].log().contains("emptied while etcd was running"));

    // All markers of this founding member are lost too. Only its peers know that it has started before.
    guards[1].signal_etcd(Signal::KILL);
    guards[1].wait_exit();
    fs::remove_file(guards[1].volume.join("quorate.json")).unwrap();
    guards[1].forget_pod();
    guards[1].start();
    assert_eq!(guards[1].request_start(initial).0, 200, "the guard has not queried its peers yet");
    let state = guards[1].wait_phase(Phase::Refused);
    assert!(state.reason.unwrap().contains("according to its peers"));
    assert!(state.started && guards[1].etcd().is_none());
    guards[1].stop();
}

/// The guard's log line for a successful leadership transfer.
const TRANSFERRED: &str = "transferred leadership leader_id=";

fn a_leader_transfers_leadership_before_it_stops(guards: &mut [Guard]) {
    let leader = runtime().block_on(async {
        let report = guards[0].client().report().await.unwrap();
        let mut leads = Vec::new();
        for guard in &*guards {
            leads.push(Some(guard.client().report().await.unwrap().id) == report.leader);
        }
        leads.iter().position(|leads| *leads).unwrap()
    });
    guards[leader].stop();
    assert!(guards[leader].log().contains(TRANSFERRED), "{}", guards[leader].log());
    // A follower has no leadership to transfer.
    guards[leader].start();
    guards[leader].wait_ready();
    guards[leader].stop();
    assert_eq!(guards[leader].log().matches(TRANSFERRED).count(), 1);

    guards[leader].start();
    guards.iter().for_each(Guard::wait_ready);
}

#[tag(soak)]
#[test]
fn a_leader_waits_for_slow_voters_to_transfer_leadership() {
    let dir = temp_dir();
    let mut guards = ["a", "b"].map(|name| Guard::prepare(&binary(Minor::V3_6), name, dir.path()));
    let initial = admission(ClusterState::New, &guards);
    for guard in &mut guards {
        // The leader must not step down while its follower is frozen.
        guard.assignment.options.election_timeout = Some(6000);
        guard.start();
        assert_eq!(guard.request_start(&initial).0, 200);
    }
    guards.iter().for_each(Guard::wait_ready);

    let report = runtime().block_on(async { guards[0].client().report().await.unwrap() });
    if report.leader != Some(report.id) {
        guards.reverse();
    }
    let [leader, follower] = &mut guards;

    follower.signal_etcd(Signal::STOP);
    leader.signal(Signal::TERM);
    std::thread::sleep(MILLIS(2200));
    follower.signal_etcd(Signal::CONT);

    leader.wait_exit();
    assert!(leader.log().contains(TRANSFERRED), "{}", leader.log());
}

#[test]
fn the_data_is_inspected_only_after_a_second_crash() {
    let dir = temp_dir();
    let mut guard = Guard::prepare(&binary(Minor::V3_6), "a", dir.path());
    let initial = admission(ClusterState::New, std::slice::from_ref(&guard));

    for is_second in [false, true] {
        guard.start();
        if !is_second {
            assert_eq!(guard.request_start(&initial).0, 200);
        }
        guard.wait_ready();

        // Go exits on this signal as it does on a panic.
        guard.signal_etcd(Signal::QUIT);
        assert_eq!(guard.wait_exit().code(), Some(2));
        assert_eq!(guard.log().contains(r#""integrity":"Intact""#), is_second);
    }
}

/// Enables peer and client TLS for a member, and writes its certificates.
fn enable_tls(guard: &mut Guard, authorities: &Sides<Ca>) {
    let assignment = &mut guard.assignment;
    for url in [&mut assignment.peer_url, &mut assignment.client_url] {
        *url = url.replace("http://", "https://");
    }
    for side in Side::ALL {
        let trust = [authorities.get(side).id().clone()].into();
        *assignment.transport.get_mut(side) = Channel { listen: Listen::Tls, trust };
    }
    fs::create_dir_all(&guard.certificates).unwrap();
    for side in Side::ALL {
        let authority = authorities.get(side);
        // The last address is the one that all members share (`Assignment::peers`).
        let names = ["localhost", "127.0.0.1", "127.0.0.77"].map(str::to_owned).to_vec();
        let request = Request { common_name: guard.assignment.name.0.clone(), names };
        let issued = authority.issue(&request, Timestamp::now(), YEAR).unwrap();
        let write = |name: &str, text: &str| fs::write(guard.certificates.join(name), text).unwrap();
        write(authorities_file(side), authority.certificate());
        write(certificate_file(side), &issued.certificate);
        write(key_file(side), issued.key.reveal());
    }
}

#[tag(soak)]
#[test]
fn with_tls_the_guard_waits_for_certificates_and_transfers_leadership() {
    let (binary, dir) = (binary(Minor::V3_6), temp_dir());
    let mut guards: Vec<_> = ["a", "b", "c"].map(|name| Guard::prepare(&binary, name, dir.path())).into();
    let generate = |name| Ca::generate(name, Timestamp::now(), YEAR).unwrap();
    let authorities = Sides { peer: generate("peers"), client: generate("clients") };
    guards.iter_mut().for_each(|guard| enable_tls(guard, &authorities));
    let (path, away) = (guards[2].certificates.join("peer.crt"), dir.path().join("away"));
    fs::rename(&path, &away).unwrap();
    let initial = admission(ClusterState::New, &guards);
    for guard in &mut guards {
        guard.start();
        assert_eq!(guard.request_start(&initial).0, 200);
    }
    for guard in &guards[..2] {
        guard.wait_ready();
    }
    wait_until("member c to report the missing certificate", || {
        let state = guards[2].state().unwrap();
        state.phase == Phase::Waiting && state.reason.is_some_and(|reason| reason.contains("peer.crt"))
    });
    fs::rename(&away, &path).unwrap();
    for guard in &guards {
        guard.wait_ready();
    }
    // Restart the members one at a time, so that at least one is the leader when it stops.
    for guard in &mut guards {
        guard.stop();
        guard.start();
        guard.wait_ready();
        for failure in ["failed to transfer leadership", "leadership transfer timed out"] {
            assert!(!guard.log().contains(failure), "{}", guard.log());
        }
        assert!(!guard.log().contains("PRIVATE KEY"), "a key is in the log");
    }
    assert!(guards.iter().any(|guard| guard.log().contains(TRANSFERRED)));
}

#[test]
fn invalid_and_late_requests_are_rejected() {
    let dir = temp_dir();
    let binary = binary(Minor::V3_6);
    let mut guards = vec![Guard::prepare(&binary, "a", dir.path())];
    guards[0].start();
    let guard = &guards[0];
    let alone = admission(ClusterState::New, &guards);
    let start_request = serde_json::json!({ "admission": alone }).to_string();
    let other = start_request.replace("localhost", "127.0.0.1");
    let (own, wrong) = (guard.bearer(), "Authorization: Bearer another".to_owned());
    for (description, header, body, expected) in [
        ("POST /start", None, start_request.as_str(), 401),
        ("POST /start", Some(&wrong), &start_request, 401),
        ("POST /start", Some(&own), "", 400),
        ("POST /start", Some(&own), "{\"admission\":{}}", 400),
        ("POST /start", Some(&own), &other, 400),
        ("POST /start", Some(&own), &" ".repeat(70_000), 413),
        ("GET /start", None, "", 405),
        ("POST /state", None, "", 405),
        ("GET /", None, "", 404),
        // The member must not receive client traffic yet.
        ("GET /ready", None, "", 503),
    ] {
        let headers: Vec<_> = header.iter().map(|header| header.as_str()).collect();
        let (code, response) = guard.request(description, &headers, body).unwrap();
        assert_eq!(code, expected, "{description} {header:?} {}: {response}", &body[..body.len().min(80)]);
    }
    assert_eq!(
        guard.wait_phase(Phase::Waiting).reason.unwrap(),
        "waiting for the operator to send the initial cluster configuration"
    );

    // The guard waits for names that do not resolve yet, and a new start request replaces the first.
    let mut early = alone.clone();
    early
        .initial_cluster
        .push(quorate_plan::Peer { name: "b".into(), url: "http://b.invalid:2380".into() });
    assert_eq!(guard.request_start(&early).0, 200);
    guard.wait_phase(Phase::Resolving);
    assert_eq!(guard.request_start(&alone).0, 200);
    wait_until("the guard to be ready", || {
        let (code, _) = guard.request("GET /ready", &[], "").unwrap();
        assert!(code != 200 || guard.is_ready(), "the guard reported ready before etcd did");
        code == 200
    });
    assert_eq!(guard.request_start(&alone), (200, String::new()), "a repeated start request is accepted");
    let (code, response) = guard.request_start(&early);
    assert!(code == 409 && response.starts_with("member a is already running"), "{code} {response}");
    // A frozen etcd counts as not ready.
    let ready = || guard.request("GET /ready", &[], "").unwrap().0;
    quorate_test::etcd::freeze(guard.etcd().unwrap());
    assert_eq!(ready(), 503);
    guard.signal_etcd(Signal::CONT);
    wait_until("the guard to be ready again", || ready() == 200);
}

#[test]
fn the_volume_of_another_member_is_refused() {
    let dir = temp_dir();
    let mut guard = Guard::prepare(&binary(Minor::V3_6), "a", dir.path());
    let member = guard.data().join("member");
    fs::create_dir_all(member.join("wal")).unwrap();
    fs::create_dir_all(member.join("snap")).unwrap();
    fs::write(member.join("wal/0-0.wal"), "x").unwrap();
    fs::write(member.join("snap/db"), "x").unwrap();
    let mark = r#"{"name":"z","uid":"uid-of-z","started":true}"#;
    fs::write(guard.volume.join("quorate.json"), mark).unwrap();
    guard.assignment.started = true;
    guard.start();
    let reason = guard.wait_phase(Phase::Refused).reason.unwrap();
    assert!(
        reason.starts_with("the volume belongs to member z (UID uid-of-z); empty the volume"),
        "{reason}"
    );
    let logged = "refusing to start etcd member=a reason=\"the volume belongs to member z";
    assert!(guard.log().contains(logged), "{}", guard.log());
    assert_eq!(fs::read_to_string(guard.volume.join("quorate.json")).unwrap(), mark);
    guard.stop();
}

/// If etcd exits before it creates any data, the member has not started, and may retry with corrected flags.
#[test]
fn a_failed_first_start_can_be_retried() {
    let dir = temp_dir();
    let mut guards = vec![Guard::prepare(&binary(Minor::V3_6), "a", dir.path())];
    guards[0]
        .assignment
        .options
        .extra_args
        .insert("no-such-flag".into(), "1".into());
    guards[0].start();
    assert_eq!(guards[0].request_start(&admission(ClusterState::New, &guards)).0, 200);
    assert_eq!(guards[0].wait_exit().code(), Some(2), "{}", guards[0].log());
    assert!(!guards[0].volume.join("quorate.json").exists() && !guards[0].pod.join("started").exists());
    guards[0].assignment.options.extra_args.clear();
    // The start request that this Pod received is still valid.
    guards[0].start();
    guards[0].wait_ready();
    assert!(guards[0].log().contains("\"initial-cluster-state\":\"new\""));
}

/// When only one volume of a cluster is left, the guard forces a single-member cluster. It retries after a
/// failure, and never repeats that after a success.
fn the_last_volume_becomes_a_single_member_cluster(guards: &mut [Guard]) {
    for guard in guards.iter_mut().filter(|guard| guard.etcd().is_some()) {
        guard.signal_etcd(Signal::KILL);
        guard.wait_exit();
    }
    let guard = &mut guards[0];
    guard.forget_pod();
    (guard.assignment.started, guard.assignment.is_sole_volume) = (true, true);
    guard.assignment.uid = "uid-of-its-next-life".into();
    guard.assignment.options.extra_args.insert("no-such-flag".into(), "1".into());
    guard.start();
    assert_eq!(guard.wait_exit().code(), Some(2), "{}", guard.log());
    guard.assignment.options.extra_args.clear();
    for _ in 0..2 {
        guard.start();
        let mark = || fs::read_to_string(guard.volume.join("quorate.json")).unwrap();
        wait_until("the marker to have the new UID", || mark().contains("next-life"));
        guard.wait_ready();
        let members = runtime().block_on(guard.client().unconfirmed_members()).unwrap();
        assert_eq!(members.len(), 1, "{members:?}");
        guard.stop();
    }
    assert_eq!(guard.log().matches("forcing a single-member cluster, because").count(), 2, "{}", guard.log());
}

#[test]
fn install_copies_the_binary() {
    let (dir, binary) = (temp_dir(), env!("CARGO_BIN_EXE_quorate"));
    let install = |to: &Path| {
        Command::new(binary)
            .args(["member", "install", "--to"])
            .arg(to)
            .output()
            .unwrap()
    };
    let copy = dir.path().join("quorate");
    for _ in 0..2 {
        let output = install(dir.path());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o755);
        assert_eq!(fs::metadata(&copy).unwrap().len(), fs::metadata(binary).unwrap().len());
    }
    let mut names: Vec<_> = fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    names.sort();
    assert_eq!(names, ["etcdctl", "quorate"], "no temporary file is left");
    assert!(Command::new(&copy).arg("--version").output().unwrap().status.success());
    let output = install(&dir.path().join("missing"));
    assert_eq!(output.status.code(), Some(1));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        stderr.contains("missing/quorate: No such file")
            && stderr.contains("check that the directory exists")
    );
}

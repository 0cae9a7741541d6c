//! The guard of a member in a Pod, with real etcd: that it starts it on the member's own data or, once, on nothing. Beside it
//! stands what `quorate up` does as well.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use quorate::{
    member::guard::protocol::{Phase, authorities_file, certificate_file, key_file},
    pki::{Authority, Request},
    plan::{
        ClusterState, Side, Sides,
        transport::{Channel, Listen},
        version::Minor,
    },
};
use rustix::process::Signal;

use crate::common::{
    HANG_TIMEOUT, MILLIS,
    etcd::{binary, wait_until},
    guard::{Guard, admission, cluster},
    in_process::runtime,
    load::Load,
    up::Up,
};

/// A life that no test outlives.
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

fn folder() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("quorate-guard-").tempdir().unwrap()
}

/// A founder that starts after its cluster is there already, is in its list with its name and yet has never started.
fn forms_a_cluster_and_lets_a_member_join(minor: Minor) {
    let (binary, folder) = (binary(minor), folder());
    let mut guards: Vec<_> = ["a", "b", "c"].map(|name| Guard::prepare(&binary, name, folder.path())).into();
    let founding = admission(ClusterState::New, &guards);
    for guard in &mut guards {
        guard.start();
        let state = guard.wait_phase(Phase::Waiting);
        assert!(!state.started && !state.present && state.since.is_none(), "{state:?}");
    }
    for guard in &guards[..2] {
        assert_eq!(guard.tell(&founding).0, 200);
    }
    for guard in &guards[..2] {
        guard.wait_ready();
    }
    assert_eq!(guards[2].tell(&founding).0, 200);
    guards[2].wait_ready();
    let state = guards[2].wait_phase(Phase::Running);
    assert!(state.started && state.present && state.since.is_some() && state.why.is_none(), "{state:?}");

    // A joiner that is told too early waits until the list has it, and one that is told wrongly until it is told anew.
    let mut joiner = Guard::prepare(&binary, "d", folder.path());
    joiner.start();
    let peer_url = joiner.assignment.peer_url.clone();
    guards.push(joiner);
    let joining = admission(ClusterState::Existing, &guards);
    let says = |guard: &Guard, expected: &str| {
        let why = || guard.state().and_then(|state| state.why);
        wait_until(expected, || why().is_some_and(|why| why == expected));
    };
    let wrongly = admission(ClusterState::Existing, &guards[1..]);
    assert_eq!(guards[3].tell(&wrongly).0, 200);
    says(&guards[3], "the members that answer do not list it");
    runtime().block_on(async {
        let began = Instant::now();
        // etcd refuses until its links are five seconds old.
        while let Err(failure) = guards[0].client().add_learner(&peer_url).await {
            assert!(began.elapsed() < HANG_TIMEOUT, "{failure}");
            tokio::time::sleep(MILLIS(200)).await;
        }
    });
    says(&guards[3], "the cluster has other members than it was told of");
    assert_eq!(guards[3].tell(&joining).0, 200);
    guards[3].wait_phase(Phase::Running);
    wait_until("the joiner has data", || guards[3].state().is_some_and(|state| state.present));
}

/// The snapshot that a joiner of a busy cluster is sent may have its own address already. etcd, which waits to see that in the
/// log, would keep its clients out for seven seconds.
#[test]
fn a_joiner_of_a_busy_cluster_lets_clients_in_at_once() {
    let (binary, folder) = (binary(Minor::V3_6), folder());
    let (mut guards, _) = cluster(&binary, folder.path());
    let urls: Vec<_> = guards.iter().map(|guard| guard.assignment.client_url.clone()).collect();
    let load = Load::at(Arc::new(move || urls.clone()), 200);
    let mut joiner = Guard::prepare(&binary, "d", folder.path());
    joiner.start();
    let peer_url = joiner.assignment.peer_url.clone();
    guards.push(joiner);
    // etcd refuses until its links are five seconds old, in which a thousand keys are put.
    wait_until("it is added", || runtime().block_on(guards[0].client().add_learner(&peer_url)).is_ok());
    assert_eq!(guards[3].tell(&admission(ClusterState::Existing, &guards)).0, 200);
    wait_until("it lets clients in", || runtime().block_on(guards[3].client().report()).is_ok());
    let outcome = load.finish();
    outcome.assert_most_acknowledged("a joiner");
    assert_eq!(outcome.lost, 0, "{outcome}");
    let log = guards[3].log();
    assert!(!log.contains("failed to publish local member"), "it waited: {log}");
}

/// The same on one machine, where no guard stands before etcd. Members that keep few entries send a joiner a snapshot.
#[test]
fn a_joiner_on_one_machine_lets_clients_in_at_once() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let few = "snapshotCount: 100, extraArgs: {snapshot-catchup-entries: '10'}";
    up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{{few}}}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    let load = Load::start(&up.dir(), 200);
    for size in [5, 3, 5] {
        up.succeed(&["scale", &size.to_string()]);
        up.wait_ready(size);
        for name in up.names() {
            let log = fs::read_to_string(up.member_dir(&name).join("etcd.log")).unwrap();
            assert!(!log.contains("failed to publish local member"), "{name} waited: {log}");
        }
    }
    let outcome = load.finish();
    outcome.assert_most_acknowledged("joiners");
    assert_eq!(outcome.lost, 0, "{outcome}");
}

#[test]
fn v3_5_forms_a_cluster_and_lets_a_member_join() {
    forms_a_cluster_and_lets_a_member_join(Minor::V3_5);
}

#[test]
fn v3_7_forms_a_cluster_and_lets_a_member_join() {
    forms_a_cluster_and_lets_a_member_join(Minor::V3_7);
}

#[test]
fn what_is_lost_is_not_started_on_and_what_is_there_is() {
    let folder = folder();
    let (mut guards, founding) = cluster(&binary(Minor::V3_6), folder.path());

    // etcd that is killed takes its guard along, and the next needs no word.
    guards[0].signal_etcd(Signal::KILL);
    assert_eq!(guards[0].wait_exit().code(), Some(137));
    guards[0].start();
    guards[0].wait_ready();

    // Emptied while it was stopped: refused for as long as that is so, and started when the data are back.
    let aside = folder.path().join("aside");
    guards[0].stop();
    fs::rename(guards[0].data(), &aside).unwrap();
    guards[0].start();
    let state = guards[0].wait_phase(Phase::Refused);
    let why = state.why.unwrap();
    assert!(
        why.starts_with("its data folder is empty although it was started before, as the mark on its volume")
    );
    assert!(state.started && !state.present);
    let (code, body) = guards[0].tell(&founding);
    assert!(code == 409 && body.contains("its data folder is empty although"), "{code} {body}");
    fs::rename(&aside, guards[0].data()).unwrap();
    guards[0].wait_ready();

    // The volume is taken up without its mark by a Pod that knows nothing: only the operator knows whose data it is.
    guards[0].stop();
    fs::remove_file(guards[0].volume.join("quorate.json")).unwrap();
    guards[0].forget_pod();
    guards[0].start();
    let why = guards[0].wait_phase(Phase::Refused).why.unwrap();
    assert!(why.contains("nothing says that this member was ever started on it"), "{why}");
    guards[0].stop();
    guards[0].assignment.started = true;
    guards[0].start();
    guards[0].wait_ready();
    assert!(guards[0].volume.join("quorate.json").is_file(), "the volume is marked again");

    // Emptied while it runs.
    let present = || guards[1].state().is_some_and(|state| state.present);
    assert!(present());
    fs::rename(guards[1].data(), folder.path().join("gone")).unwrap();
    wait_until("the lost folder is shown", || !present());
    wait_until("the loss is logged", || guards[1].log().contains("emptied while etcd runs"));

    // Every mark of this founder is gone too: what is left are its peers' words.
    guards[1].signal_etcd(Signal::KILL);
    guards[1].wait_exit();
    fs::remove_file(guards[1].volume.join("quorate.json")).unwrap();
    guards[1].forget_pod();
    guards[1].start();
    assert_eq!(guards[1].tell(&founding).0, 200, "it knows nothing yet");
    let state = guards[1].wait_phase(Phase::Refused);
    assert!(state.why.unwrap().contains("as its peers say"));
    assert!(state.started && guards[1].etcd().is_none());
}

#[test]
fn a_leader_hands_over_before_it_ends() {
    let folder = folder();
    let (mut guards, _) = cluster(&binary(Minor::V3_6), folder.path());
    let leader = runtime().block_on(async {
        let report = guards[0].client().report().await.unwrap();
        let mut leads = Vec::new();
        for guard in &guards {
            leads.push(Some(guard.client().report().await.unwrap().id) == report.leader);
        }
        leads.iter().position(|leads| *leads).unwrap()
    });
    guards[leader].stop();
    assert!(guards[leader].log().contains("leads now"), "{}", guards[leader].log());
    // One that does not lead has nothing to hand over.
    guards[leader].start();
    guards[leader].wait_ready();
    guards[leader].stop();
    assert_eq!(guards[leader].log().matches("leads now").count(), 1);
}

/// Puts a member under TLS on both sides, and writes its certificates.
fn under_tls(guard: &mut Guard, authorities: &Sides<Authority>) {
    let told = &mut guard.assignment;
    for url in [&mut told.peer_url, &mut told.client_url] {
        *url = url.replace("http://", "https://");
    }
    for side in Side::ALL {
        let trust = [authorities.get(side).id().clone()].into();
        *told.transport.get_mut(side) = Channel { listen: Listen::Tls, trust };
    }
    fs::create_dir_all(&guard.certificates).unwrap();
    for side in Side::ALL {
        let authority = authorities.get(side);
        // The last one stands for all members.
        let names = ["localhost", "127.0.0.1", "127.0.0.77"].map(str::to_owned).to_vec();
        let request = Request { common_name: guard.assignment.name.0.clone(), names };
        let own = authority.issue(&request, Timestamp::now(), YEAR).unwrap();
        let write = |name: &str, text: &str| fs::write(guard.certificates.join(name), text).unwrap();
        write(authorities_file(side), authority.certificate());
        write(certificate_file(side), &own.certificate);
        write(key_file(side), own.key.reveal());
    }
}

#[test]
fn under_tls_it_waits_for_its_certificates_and_hands_leadership_over() {
    let (binary, folder) = (binary(Minor::V3_6), folder());
    let mut guards: Vec<_> = ["a", "b", "c"].map(|name| Guard::prepare(&binary, name, folder.path())).into();
    let made = |name| Authority::generate(name, Timestamp::now(), YEAR).unwrap();
    let authorities = Sides { peer: made("peers"), client: made("clients") };
    guards.iter_mut().for_each(|guard| under_tls(guard, &authorities));
    let (there, away) = (guards[2].certificates.join("peer.crt"), folder.path().join("away"));
    fs::rename(&there, &away).unwrap();
    let founding = admission(ClusterState::New, &guards);
    for guard in &mut guards {
        guard.start();
        assert_eq!(guard.tell(&founding).0, 200);
    }
    for guard in &guards[..2] {
        guard.wait_ready();
    }
    wait_until("c names what it lacks", || {
        let state = guards[2].state().unwrap();
        state.phase == Phase::Waiting && state.why.is_some_and(|why| why.contains("peer.crt"))
    });
    fs::rename(&away, &there).unwrap();
    for guard in &guards {
        guard.wait_ready();
    }
    // One after the other, so that one of them leads.
    for guard in &mut guards {
        guard.stop();
        guard.start();
        guard.wait_ready();
        assert!(!guard.log().contains("could not be handed over"), "{}", guard.log());
        assert!(!guard.log().contains("PRIVATE KEY"), "a key is in the log");
    }
    assert!(guards.iter().any(|guard| guard.log().contains("leads now")));
}

#[test]
fn nonsense_and_what_comes_at_the_wrong_time() {
    let folder = folder();
    let binary = binary(Minor::V3_6);
    let mut guards = vec![Guard::prepare(&binary, "a", folder.path())];
    guards[0].start();
    let guard = &guards[0];
    let alone = admission(ClusterState::New, &guards);
    let word = serde_json::json!({ "admission": alone }).to_string();
    let other = word.replace("localhost", "127.0.0.1");
    let (own, wrong) = (guard.bearer(), "Authorization: Bearer another".to_owned());
    for (what, header, body, expected) in [
        ("POST /start", None, word.as_str(), 401),
        ("POST /start", Some(&wrong), &word, 401),
        ("POST /start", Some(&own), "", 400),
        ("POST /start", Some(&own), "{\"admission\":{}}", 400),
        ("POST /start", Some(&own), &other, 400),
        ("POST /start", Some(&own), &" ".repeat(70_000), 413),
        ("GET /start", None, "", 405),
        ("POST /state", None, "", 405),
        ("GET /", None, "", 404),
        // Clients are not sent to it.
        ("GET /ready", None, "", 503),
    ] {
        let headers: Vec<_> = header.iter().map(|one| one.as_str()).collect();
        let (code, answer) = guard.request(what, &headers, body).unwrap();
        assert_eq!(code, expected, "{what} {header:?} {}: {answer}", &body[..body.len().min(80)]);
    }
    assert_eq!(
        guard.wait_phase(Phase::Waiting).why.unwrap(),
        "it was not told yet how it enters the cluster"
    );

    // Names that are not there yet are waited for, and another word takes the place of the first.
    let mut early = alone.clone();
    early.initial_cluster.push(quorate::plan::Peer { name: "b".into(), url: "http://b.invalid:2380".into() });
    assert_eq!(guard.tell(&early).0, 200);
    guard.wait_phase(Phase::Resolving);
    assert_eq!(guard.tell(&alone).0, 200);
    wait_until("to be ready", || {
        let (code, _) = guard.request("GET /ready", &[], "").unwrap();
        assert!(code != 200 || guard.ready(), "it answered before etcd served");
        code == 200
    });
    assert_eq!(guard.tell(&alone), (200, String::new()), "the same word again");
    let (code, answer) = guard.tell(&early);
    assert!(code == 409 && answer.starts_with("member a runs already"), "{code} {answer}");
    // One that hangs is as unready as one that says so.
    let ready = || guard.request("GET /ready", &[], "").unwrap().0;
    crate::common::etcd::freeze(guard.etcd().unwrap());
    assert_eq!(ready(), 503);
    guard.signal_etcd(Signal::CONT);
    wait_until("to be ready again", || ready() == 200);
}

#[test]
fn the_volume_of_another_is_left_alone() {
    let folder = folder();
    let mut guard = Guard::prepare(&binary(Minor::V3_6), "a", folder.path());
    let member = guard.data().join("member");
    fs::create_dir_all(member.join("wal")).unwrap();
    fs::create_dir_all(member.join("snap")).unwrap();
    fs::write(member.join("wal/0-0.wal"), "x").unwrap();
    fs::write(member.join("snap/db"), "x").unwrap();
    let mark = r#"{"name":"z","uid":"uid-of-z","started":true}"#;
    fs::write(guard.volume.join("quorate.json"), mark).unwrap();
    guard.assignment.started = true;
    guard.start();
    let why = guard.wait_phase(Phase::Refused).why.unwrap();
    assert!(why.starts_with("its volume belongs to member z (UID uid-of-z); empty the volume"), "{why}");
    assert!(guard.log().contains("etcd is not started: its volume belongs to member z"));
    assert_eq!(fs::read_to_string(guard.volume.join("quorate.json")).unwrap(), mark);
    guard.stop();
}

/// An etcd that ends before it made any data has promised nothing: with better flags it may start for the first time.
#[test]
fn a_first_start_that_fails_is_no_start() {
    let folder = folder();
    let mut guards = vec![Guard::prepare(&binary(Minor::V3_6), "a", folder.path())];
    guards[0].assignment.options.extra_args.insert("no-such-flag".into(), "1".into());
    guards[0].start();
    assert_eq!(guards[0].tell(&admission(ClusterState::New, &guards)).0, 200);
    assert_eq!(guards[0].wait_exit().code(), Some(2), "{}", guards[0].log());
    assert!(!guards[0].volume.join("quorate.json").exists() && !guards[0].pod.join("started").exists());
    guards[0].assignment.options.extra_args.clear();
    // The word that was given in this Pod still stands.
    guards[0].start();
    guards[0].wait_ready();
    assert!(guards[0].log().contains("\"initial-cluster-state\":\"new\""));
}

/// What a former cluster left is one volume: its member forgets the others however often that fails, and then never again.
#[test]
fn a_volume_that_is_left_goes_on_alone() {
    let folder = folder();
    let (mut guards, _) = cluster(&binary(Minor::V3_6), folder.path());
    for guard in &mut guards {
        guard.signal_etcd(Signal::KILL);
        guard.wait_exit();
    }
    let guard = &mut guards[0];
    guard.forget_pod();
    (guard.assignment.started, guard.assignment.alone) = (true, true);
    guard.assignment.uid = "uid-of-its-next-life".into();
    guard.assignment.options.extra_args.insert("no-such-flag".into(), "1".into());
    guard.start();
    assert_eq!(guard.wait_exit().code(), Some(2), "{}", guard.log());
    guard.assignment.options.extra_args.clear();
    for _ in 0..2 {
        guard.start();
        let mark = || fs::read_to_string(guard.volume.join("quorate.json")).unwrap();
        wait_until("it is marked for its new life", || mark().contains("next-life"));
        guard.wait_ready();
        let members = runtime().block_on(guard.client().hearsay()).unwrap();
        assert_eq!(members.len(), 1, "{members:?}");
        guard.stop();
    }
    assert_eq!(guard.log().matches("etcd forgets the other members").count(), 2, "{}", guard.log());
}

#[test]
fn the_program_is_brought_into_a_pod() {
    let (folder, program) = (folder(), env!("CARGO_BIN_EXE_quorate"));
    let install = |to: &std::path::Path| {
        Command::new(program).args(["member", "install", "--to"]).arg(to).output().unwrap()
    };
    let copy = folder.path().join("quorate");
    for _ in 0..2 {
        let output = install(folder.path());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o755);
        assert_eq!(fs::metadata(&copy).unwrap().len(), fs::metadata(program).unwrap().len());
    }
    let mut names: Vec<_> =
        fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["etcdctl", "quorate"], "nothing else is left");
    assert!(Command::new(&copy).arg("--version").output().unwrap().status.success());
    let output = install(&folder.path().join("missing"));
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("missing/quorate: No such file") && said.contains("give a folder that exists"));
}

//! Migration of a manually started etcd cluster to `quorate up`, and its export back out.

mod crashes;

use std::{fs, process::Command, sync::Arc};

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::{Cluster, Etcd, binary, wait_until},
    hosts::{assert_refused, succeeded},
    in_process::runtime,
    load::{Load, connect, endpoints},
    old::{Etcdctl, Watcher, at, certificates, tls_flags},
    ports::free_port,
    tag,
    up::{Up, command},
};

const RATE: u32 = 20;

pub fn urls(old: &Cluster) -> Vec<String> {
    old.members.iter().map(|member| member.client_url.clone()).collect()
}

fn joiner(old: &Cluster, endpoints: &[String], more: &str) -> Up {
    let up = Up::prepare(&old.binary, 3);
    up.write_spec(&format!("{{size: 3, bootstrap: {{join: {{endpoints: {endpoints:?}, {more}}}}}}}"));
    up
}

fn join(old: &Cluster, more: &str) -> Up {
    let mut up = joiner(old, &urls(old)[..1], more);
    up.run();
    up.wait("source members and new members are serving", SECONDS(90), at("BothServe"));
    up
}

fn finish_migration(up: &Up, how: &str) {
    up.succeed(&["join", how, "--wait", "--timeout=90"]);
}

#[track_caller]
pub fn refused(up: &Up, expected: &str) {
    assert_refused(&up.command(&["up", "--etcd", up.binary.path.to_str().unwrap()]), 3, expected);
    assert_eq!(up.processes(), [0; 0]);
}

#[track_caller]
fn assert_undisturbed(load: Load) {
    let outcome = load.finish();
    println!("{outcome}");
    outcome.assert_uninterrupted("migration");
    assert_eq!(outcome.rejected, 0, "{outcome}");
}

quorate_test::test_versions!(
    clients_write_watch_and_hold_leases_all_the_time:
    #[tag(soak)] V3_5, #[tag(gate)] V3_6, #[tag(soak)] V3_7
);

fn clients_write_watch_and_hold_leases_all_the_time(minor: Minor) {
    let mut old = Cluster::start(&binary(minor), 3, &[]);
    let (watcher, only_old) = (Watcher::start(Etcdctl::new(&old.binary, &urls(&old), "")), urls(&old));
    let load = Load::at(Arc::new(move || only_old.clone()), RATE);
    let up = join(&old, "");
    let status = up.status();
    assert!(status.is("Ready") && !status.is("Degraded") && status.ready == "5/5", "{status:#?}");
    let reported = String::from_utf8(command(&["inspect", &urls(&old)[0]], None).stdout).unwrap();
    let sum = |column| {
        let rows = reported.lines().filter(|line| line.starts_with('m'));
        rows.map(|row| row.split_whitespace().nth(column).unwrap().parse::<u32>().unwrap())
            .sum::<u32>()
    };
    let facts =
        ["alarms      none", "compacted   never", "peers       plain text", "leases      1", "\"load/\""];
    assert!(facts.iter().all(|fact| reported.contains(fact)), "{reported}");
    assert!(sum(6) > 0 && sum(7) == 1, "calls and a watch show that clients have not moved: {reported}");
    assert_undisturbed(load);
    watcher.finish();

    // The status lists the source members too, which clients must have left by now.
    let only_new = Vec::from_iter(endpoints(&up.dir()).into_iter().filter(|url| !urls(&old).contains(url)));
    let (load, watcher) =
        (Load::start(&up.dir(), RATE), Watcher::start(Etcdctl::new(&old.binary, &only_new, "")));
    finish_migration(&up, "finish");
    up.wait_ready(3);
    assert_undisturbed(load);
    watcher.finish();
    old.members.iter_mut().for_each(|one| _ = one.wait_exit());
    assert_eq!(up.status().cluster_id, status.cluster_id);
    assert_refused(&up.command(&["join", "abandon"]), 3, "too late");
    assert!(!up.succeed(&["explain"]).contains("auto-compaction"), "auto-compaction stays disabled");
}

#[tag(soak)]
#[test]
fn an_unsuitable_source_cluster_is_rejected_and_unchanged() {
    let keys = certificates("IP:127.0.0.1");
    let signed =
        format!("--auth-token=jwt,sign-method=RS256,priv-key={}", keys.path().join("ca.key").display());
    let (mut old, other) =
        (Cluster::start(&binary(Minor::V3_6), 3, &[]), Cluster::start(&binary(Minor::V3_6), 1, &[&signed]));
    let all = urls(&old);
    refused(&joiner(&old, &[format!("http://127.0.0.1:{}", free_port())], ""), "cannot reach etcd at");
    refused(&joiner(&old, &[old.members[0].metrics_url.clone()], ""), "cannot reach etcd at");
    refused(&joiner(&old, &[all[0].clone(), urls(&other).remove(0)], ""), "belong to different clusters");
    refused(&joiner(&old, &all, "tls: {secretName: a}"), "only supported on Kubernetes; set folder");
    let newer = joiner(&old, &all, "");
    newer.write_spec(&format!("{{size: 3, version: 3.7.5, bootstrap: {{join: {{endpoints: {all:?}}}}}}}"));
    refused(&newer, "cannot join source members");

    fs::write(keys.path().join("password"), "sesame").unwrap();
    for expected in ["user add root:sesame", "auth enable"] {
        Etcdctl::new(&old.binary, &urls(&other), "").run(expected);
    }
    refused(
        &joiner(&other, &urls(&other), &format!("login: {{folder: {}}}", keys.path().display())),
        "JSON Web Tokens",
    );

    let etcdctl = Etcdctl::new(&old.binary, &all, "");
    let mut added = String::new();
    wait_until("etcd accepts a learner", || {
        let words = format!("member add late --learner --peer-urls=http://127.0.0.1:{}", free_port());
        added = String::from_utf8(etcdctl.command(&words).output().unwrap().stdout).unwrap();
        !added.is_empty()
    });
    let id = added.split_whitespace().nth(1).unwrap();
    refused(&joiner(&old, &all, ""), &format!("etcdctl member remove {id}"));
    etcdctl.run(&format!("member remove {id}"));
    runtime().block_on(async {
        let mut client = connect(&all[0]).await.unwrap();
        let mut options = AlarmOptions::new();
        options.with_member(client.status().await.unwrap().header().unwrap().member_id());
        client
            .alarm(AlarmAction::Activate, AlarmType::Nospace, Some(options))
            .await
            .unwrap();
    });
    refused(&joiner(&old, &all, ""), "has an active NOSPACE alarm");
    etcdctl.run("alarm disarm");

    old.members[2].kill();
    old.members[0].wait_ready();
    refused(&joiner(&old, &all[..1], ""), "member \"m2\" is unreachable");
    assert!(
        Etcdctl::new(&old.binary, &all[..1], "")
            .run("get none -w json")
            .contains("\"revision\":1,")
    );
    old.members[1].kill();
    refused(&joiner(&old, &all[..1], ""), "the source cluster has no quorum");
}

#[tag(soak)]
#[test]
fn the_source_ca_signs_until_it_is_rotated_and_the_cluster_is_exported() {
    let (mut old, keys) = (Cluster::start(&binary(Minor::V3_6), 0, &[]), certificates("IP:127.0.0.1"));
    old.members = ["a", "b", "c"].map(|name| old.prepare(name)).into();
    old.members
        .iter_mut()
        .flat_map(|member| [&mut member.client_url, &mut member.peer_url])
        .for_each(|url| *url = url.replace("http", "https"));
    let of_peers = certificates("IP:127.0.0.1");
    let (peers, flags) =
        (Vec::from_iter(old.members.iter().map(Etcd::peer)), tls_flags(keys.path(), of_peers.path()));
    old.members
        .iter_mut()
        .for_each(|member| member.start("new", &peers, &Vec::from_iter(flags.iter().map(String::as_str))));
    old.members.iter_mut().for_each(|one| _ = one.wait_ready());
    let files = format!("--cacert={0}/ca.crt --cert={0}/tls.crt --key={0}/tls.key", keys.path().display());
    for expected in ["user add root --no-password", "auth enable"] {
        Etcdctl::new(&old.binary, &urls(&old), &files).run(expected);
    }
    let inspect = format!("inspect {} {files}", urls(&old)[0]);
    assert_refused(
        &command(&Vec::from_iter(inspect.split(' ')), None),
        3,
        "the peer CA is needed to issue certificates",
    );

    for name in ["ca.crt", "ca.key"] {
        fs::copy(of_peers.path().join(name), keys.path().join(format!("peer-{name}"))).unwrap();
    }
    let mut up = join(&old, &format!("tls: {{folder: {}}}", keys.path().display()));
    let authorities = |up: &Up| {
        up.status()
            .certificates
            .map(|all| [all.peer, all.client].map(|side| side.unwrap().authority))
            .unwrap()
    };
    let (before, dir) = (authorities(&up), up.dir());
    let load = Load::secured(Arc::new(move || endpoints(&dir)), keys.path().into(), RATE);
    finish_migration(&up, "finish");
    up.wait_ready(3);
    assert_undisturbed(load);
    assert!(authorities(&up)[0] != before[0] && authorities(&up)[1] == before[1]);
    up.succeed(&["rotate-certificates"]);
    up.wait("a new client CA", SECONDS(90), |_| authorities(&up)[1] != before[1]);
    up.wait_ready(3);

    let (out, pids) = (keys.path().join("it's out"), up.processes());
    up.succeed(&["export", "--to", out.to_str().unwrap()]);
    succeeded(
        Command::new("timeout")
            .current_dir(&out)
            .args(["90", "sh", "-e", "steps.sh"])
            .output()
            .unwrap(),
    );
    assert_eq!(up.join(), None);
    assert_eq!(up.processes().iter().filter(|pid| !pids.contains(pid)).count(), 3);
    let read = |name| fs::read_to_string(out.join(name)).unwrap();
    let flags = format!(
        "--cacert=ca.crt --cert=tls.crt --key=tls.key --user={}:{}",
        read("username"),
        read("password")
    );
    let found = Etcdctl::new(&old.binary, &[read("endpoints")], &flags)
        .command("get --prefix load/")
        .current_dir(&out)
        .output();
    assert!(succeeded(found.unwrap()).contains("load/"));
}

#[tag(soak)]
#[test]
fn a_single_member_with_a_password_is_left_as_it_was() {
    let old = Cluster::start(&binary(Minor::V3_5), 1, &[]);
    let root = Etcdctl::new(&old.binary, &urls(&old), "--user=root:sesame");
    for expected in ["user add root:sesame", "auth enable", "put /registry/a 1"] {
        root.run(expected);
    }
    let state = || ["member list", "user list", "role list", "get --prefix /"].map(|words| root.run(words));
    let before = state();
    let inspect = |user| command(&["inspect", &urls(&old)[0], "--user", user], None);
    assert_refused(&inspect("root:wrong"), 3, "the source cluster has authentication enabled");
    let json = succeeded(command(&["inspect", &urls(&old)[0], "--user", "root:sesame", "-o", "json"], None));
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert!(json["authEnabled"] == true && json["members"][0]["role"] == "leader", "{json}");
    assert_eq!(json["obstacles"], serde_json::json!([]));
    let reported = succeeded(inspect("root:sesame"));
    assert!(
        ["leader  3.5", "auth        enabled", "probably Kubernetes", "Nothing blocks"]
            .iter()
            .all(|words| reported.contains(words)),
        "{reported}"
    );

    fs::write(old.temp_dir.path().join("password"), "sesame\n").unwrap();
    let login = format!("login: {{folder: {}}}", old.temp_dir.path().display());
    let signing = joiner(&old, &urls(&old), &login);
    let token = format!("jwt,sign-method=HS256,priv-key={}", old.temp_dir.path().join("password").display());
    signing.write_spec(&format!(
        "{{size: 3, etcd: {{extraArgs: {{auth-token: '{token}'}}}}, bootstrap: {{join: {{endpoints: {:?}, {login}}}}}}}",
        urls(&old)
    ));
    refused(&signing, "only the new members issue JSON Web Tokens");
    assert_eq!(state(), before);

    let up = join(&old, &login);
    refused(&joiner(&old, &urls(&old), &login), "another Quorate cluster is migrating the source cluster");
    assert_refused(&up.command(&["down", "--wipe"]), 3, "run `quorate join abandon` first to remove them");
    root.run(&format!("move-leader {}", up.member(&up.follower()).unwrap().id.unwrap()));
    finish_migration(&up, "abandon");
    assert_eq!((state(), up.processes()), (before, Vec::new()));
    assert!(!up.log().contains("sesame"));
}

#[tag(soak)]
#[test]
fn a_manually_replaced_source_member_is_found_and_users_are_kept() {
    let mut old = Cluster::start(&binary(Minor::V3_6), 3, &["--strict-reconfig-check=false"]);
    let root = Etcdctl::new(&old.binary, &urls(&old)[..2], "");
    let grant = [
        "role add app",
        "role grant-permission app read /app/ --prefix",
        "user add app:word",
        "user grant-role app app",
    ];
    grant.iter().for_each(|words| _ = root.run(words));
    let up = join(&old, "");
    root.run(&format!("member remove {}", up.member("m2").unwrap().id.unwrap()));
    // The removed member may have been the leader.
    wait_until("there is a leader", || root.command("get none").output().unwrap().status.success());
    let mut next = old.prepare("m3");
    let added = root.run(&format!("member add m3 --peer-urls={}", next.peer_url));
    let list = added
        .lines()
        .find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="))
        .unwrap()
        .trim_matches('"');
    let peers = list
        .split(',')
        .filter_map(|peer| peer.split_once('='))
        .map(|(name, url)| (name.into(), url.into()));
    next.start("existing", &Vec::from_iter(peers), &[]);
    up.wait("the member is serving", SECONDS(60), |status| {
        status.members.iter().any(|member| member.name == "m3" && member.ready)
    });
    finish_migration(&up, "finish");
    up.wait_ready(3);
    old.members.iter_mut().chain([&mut next]).for_each(|one| _ = one.wait_exit());
    let new = Etcdctl::new(&old.binary, &endpoints(&up.dir()), "");
    assert!(new.run("user get app").ends_with("Roles: app") && new.run("role get app").contains("/app/"));
}

//! Further cases of [`crate::join`].

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::{Cluster, binary, wait_until},
    hosts::{assert_refused, succeeded},
    load::endpoints,
    old::Etcdctl,
    tag,
    up::command,
};

use crate::join::{finish_migration, join, joiner, refused, urls};

#[tag(gate)]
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

#[tag(gate)]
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

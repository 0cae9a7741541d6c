//! etcd's advisories, with a release that has all of them.

use etcd_client::{Client, ConnectOptions, Permission, PutOptions, Txn, TxnOp, TxnOpResponse, WatchOptions};
use quorate_plan::{advisories::ADVISORIES, status::ClusterStatus, version::Minor};
use quorate_standalone::supervisor::state::MemberFile;
use quorate_test::{
    clients::SERVER_ONLY,
    etcd::{Binary, Cluster, binary},
    gateway::{Gateway, user_files},
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code},
    tag, tree,
    up::{Up, command},
    users::app,
};
use quorate_util::files;
use serde_json::json;

use super::passwords::{LIMIT, addresses};
use crate::bad_input::{member_processes, message};

fn vulnerable() -> Binary {
    Binary { path: tree::tool("vulnerable-etcd"), version: "3.5.16".parse().unwrap() }
}

/// Enables authentication, and returns for each of the first three advisories whether a client gets more than it was granted.
async fn bypasses(url: &str) -> [bool; 3] {
    let connect = async |user: Option<&str>| {
        let options = user.map(|user| ConnectOptions::new().with_user(user, "password"));
        Client::connect([url], options).await.unwrap()
    };
    let mut anonymous = connect(None).await;
    anonymous.put("secret", "value", None).await.unwrap();
    for user in ["root", "app"] {
        anonymous.user_add(user, "password", None).await.unwrap();
        anonymous.role_add(user).await.unwrap();
        anonymous.user_grant_role(user, user).await.unwrap();
    }
    for permission in [Permission::read("a"), Permission::write("secret")] {
        anonymous.role_grant_permission("app", permission).await.unwrap();
    }
    anonymous.auth_enable().await.unwrap();
    let mut app = connect(Some("app")).await;
    assert!(anonymous.get("secret", None).await.is_err() && app.get("secret", None).await.is_err());

    let nested = Txn::new().and_then([TxnOp::txn(Txn::new().and_then([TxnOp::get("secret", None)]))]);
    let put = TxnOp::put("secret", "new", Some(PutOptions::new().with_prev_key()));
    let previous = app.txn(Txn::new().and_then([put])).await.is_ok_and(
        |response| matches!(&response.op_responses()[..], [TxnOpResponse::Put(put)] if put.prev_key().is_some()),
    );
    let mut watched = false;
    if let Ok(mut watch) = app
        .watch("a", Some(WatchOptions::new().with_from_key().with_start_revision(1)))
        .await
    {
        while !watched
            && let Some(response) = watch.message().await.ok().flatten().filter(|item| !item.canceled())
        {
            watched = !response.events().is_empty();
        }
    }
    [anonymous.txn(nested).await.is_ok(), previous, watched]
}

#[tag(soak, vulnerable_etcd)]
#[test]
fn each_release_behaves_as_the_table_and_inspect_say() {
    for etcd in [vulnerable(), binary(Minor::V3_5), binary(Minor::V3_6), binary(Minor::V3_7)] {
        let cluster = Cluster::start(&etcd, 1, &[]);
        let url = &cluster.members[0].client_url;
        let inspected = String::from_utf8(command(&["inspect", url], None).stdout).unwrap();
        let listed = Vec::from_iter(ADVISORIES.iter().map(|item| item.fix_for(etcd.version).is_some()));
        assert_eq!(runtime().block_on(bypasses(url))[..], listed[..3], "{}", etcd.version);
        assert_eq!(
            Vec::from_iter(ADVISORIES.iter().map(|item| inspected.contains(item.ids))),
            listed,
            "{inspected}"
        );
    }
}

/// Starts a cluster whose manifest asks for `serverOnly` on the vulnerable etcd, and waits for the refusal.
fn refused() -> Up {
    let mut up = Up::prepare(&vulnerable(), 3);
    up.others.push(binary(Minor::V3_5));
    up.apply(SERVER_ONLY, &app("app", "secret: {}"));
    up.run();
    wait(&up, "the refusal", |status| {
        status.is("AuthReady")
            && status.ready_members == 3
            && message(status, "SpecApplied").contains("3.5.28 or later")
    });
    up
}

fn wait(up: &Up, description: &str, done: impl Fn(&ClusterStatus) -> bool) {
    up.wait(description, LIMIT, done);
}

/// Returns for each member whether a client without a certificate can log in, and whether it can read without a login.
fn access(up: &Up) -> Vec<(bool, bool)> {
    let files = user_files(&up.dir().join("users/app"));
    let gateway = Gateway::new(&files, &["ca.crt"], None);
    let nested = json!({"success": [{"requestTxn": {"success": [{"requestRange": {"key": "AA=="}}]}}]});
    let of_member = |at: &String| {
        (
            gateway.can_put(at, ("app", &files["password"]), "/app/a"),
            gateway.post(at, "kv/txn", &nested, None).0 == 200,
        )
    };
    addresses(up.dir())().iter().map(of_member).collect()
}

/// Changes `spec.version`, and waits until the reconciler has done all that it will do.
fn change_version(up: &mut Up, to: Binary) {
    let generation = up.status().observed_generation;
    up.binary = to;
    up.apply(SERVER_ONLY, &app("app", "secret: {}"));
    wait(up, "the new version", |status| {
        status.observed_generation > generation
            && status.condition("Progressing").unwrap().reason == "Settled"
    });
}

#[tag(soak, vulnerable_etcd)]
#[test]
fn v3_5_16_is_not_exposed_by_a_new_cluster_or_a_downgrade() {
    let mut up = refused();
    assert_eq!(access(&up), [(false, false); 3]);
    assert_contains_all(
        &message(&up.status(), "AtRisk"),
        &["CVE-2026-33413", "fixed in 3.5.28", "upgrade to 3.5.37"],
    );
    let manifest = up.dir().join("cluster.yaml").display().to_string();
    assert_contains_all(
        &assert_exit_code(&up.command(&["validate", "-f", &manifest]), 0),
        &["serverOnly requires etcd 3.5.28", "CVE-2026-44283"],
    );

    change_version(&mut up, binary(Minor::V3_5));
    assert_eq!(access(&up), [(true, false); 3]);
    assert!(up.status().is("Ready") && !message(&up.status(), "AtRisk").contains("CVE"));

    let before = member_processes(&up);
    change_version(&mut up, vulnerable());
    assert_contains_all(
        &message(&up.status(), "SpecApplied"),
        &["spec.version is not applied", "CVE-2026-33413"],
    );
    assert_eq!((member_processes(&up), access(&up)), (before, vec![(true, false); 3]));
}

#[tag(soak, vulnerable_etcd)]
#[test]
fn v3_5_16_that_is_already_exposed_keeps_its_clients_through_a_restore_and_an_upgrade() {
    let mut up = refused();
    up.interrupt();
    // These are the members that an earlier release left.
    for name in up.names() {
        let path = up.member_dir(&name).join("member.yaml");
        let mut file: MemberFile = files::read_yaml(&path).unwrap().unwrap();
        file.options.set_server_only(true);
        files::write_yaml(&path, &file).unwrap();
    }
    up.run();
    up.wait_ready(3);
    assert!(!up.log().contains("serverOnly: true → false"), "{}", up.log());
    assert_eq!(access(&up), [(true, true); 3]);
    assert_contains_all(&message(&up.status(), "AtRisk"), &["CVE-2026-33413", "even without a login"]);

    let store = up.dir().join("store").display().to_string();
    up.succeed(&["backup", "--to", &store]);
    let before = up.status().cluster_id;
    up.interrupt();
    up.succeed(&["restore", "--from", &store, "--yes", "--etcd", &up.binary.path.display().to_string()]);
    up.run();
    wait(&up, "the restore", |status| status.cluster_id != before && status.is("Ready"));
    assert_eq!(access(&up), [(true, true); 3]);

    change_version(&mut up, binary(Minor::V3_5));
    assert_eq!(access(&up), [(true, false); 3]);
}

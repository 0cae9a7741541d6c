//! Password clients work after a restore and after a recovery in local mode.

use std::fs;

use quorate_backup::{ClientAccess, EtcdBinaries, Seed, TemporaryEtcd, restore};
use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_pki::Password;
use quorate_plan::{
    MemberName,
    auth::{ADMIN, AuthChange, CLIENT, ROOT, role_of},
    version::Minor,
};
use quorate_test::{
    clients::SERVER_ONLY,
    etcd::{Cluster, binaries, binary, wait_until},
    gateway::{Gateway, user_files},
    in_process::runtime,
    tag,
    up::Up,
    users::app,
};
use serde_json::json;

use crate::users::passwords::{AUTH, LIMIT, TLS_FILES, addresses, wait};

fn password(up: &Up, dir: &str) -> String {
    fs::read_to_string(up.dir().join(dir).join("password")).unwrap_or_default()
}

fn leader(up: &Up) -> String {
    up.member(&up.leader()).unwrap().client_url.replace("https://", "")
}

#[tag(soak)]
#[test]
fn clients_work_after_a_password_change_a_restore_and_a_recovery() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.apply(SERVER_ONLY, &app("app", "secret: {}"));
    up.run();
    wait(&up, 1, "Enabled");
    let gateway = Gateway::new(&user_files(&up.dir().join("tls")), &["ca.crt"], None);
    let (store, former) = (up.dir().join("store").display().to_string(), password(&up, "users/app"));
    up.succeed(&["backup", "--to", &store]);
    let change = json!({"name": ADMIN, "password": "changed"});
    gateway.as_admin(&leader(&up), &password(&up, "login"), "auth/user/changepw", &change);
    fs::write(up.dir().join("new"), "changed").unwrap();
    fs::rename(up.dir().join("new"), up.dir().join("login/password")).unwrap();
    wait_until("the user has a new password", || !["", &former].contains(&&*password(&up, "users/app")));
    wait(&up, 1, "Enabled");
    let current = password(&up, "users/app");
    let login = ("app", current.as_str());
    let assert_clients_work = |up: &Up, token: &str| {
        assert_eq!(gateway.put(&leader(up), token, "/app/a"), 401, "the old token is rejected");
        assert!(gateway.can_put(&leader(up), login, "/app/a"));
        assert!(!gateway.can_put(&leader(up), ("app", &former), "/app/a"));
    };

    let token = gateway.late_token(&leader(&up), "changed", login);
    let anonymous = gateway.keep_trying(addresses(up.dir()));
    // The command needs no `--etcd`, and returns only when clients work.
    let output = up.succeed(&["restore", "--from", &store, "--yes"]);
    assert_clients_work(&up, &token);
    assert!(output.contains("another admin password") && output.contains("must log in again"), "{output}");
    anonymous.assert_refused();
    up.wait_ready(3);

    let (token, lost) = (gateway.log_in(&leader(&up), login).unwrap(), up.followers());
    assert_eq!(up.interrupt(), Some(0));
    lost.iter().for_each(|name| up.delete_data(name));
    up.succeed(&["recover", "--yes"]);
    up.run();
    up.wait("the first member serves", LIMIT, |status| status.is("AuthReady") && status.is("Available"));
    assert_clients_work(&up, &token);
    up.wait_ready(3);

    // Only a login shows that a password was changed in etcd.
    gateway.as_admin(
        &leader(&up),
        "changed",
        "auth/user/changepw",
        &json!({"name": "app", "password": "other"}),
    );
    let generation = up.status().observed_generation.unwrap();
    wait(&up, generation, "LoginFailed");
    gateway.as_admin(&leader(&up), "changed", "auth/user/delete", &json!({"name": "app"}));
    wait(&up, generation, "Enabled");
    assert!(gateway.can_put(&leader(&up), login, "/app/a"));
}

#[tag(soak)]
#[test]
fn a_new_cluster_without_tls_gets_its_own_admin_password() {
    let mut lost = Up::prepare(&binary(Minor::V3_6), 3);
    let spec = "auth: {mode: Enabled}, tls: {client: {mode: Disabled}}";
    lost.apply(spec, &app("app", "secret: {}"));
    lost.run();
    wait(&lost, 1, "Enabled");
    let store = lost.dir().join("store").display().to_string();
    lost.succeed(&["backup", "--to", &store]);
    assert_eq!(lost.interrupt(), Some(0));

    let mut new = Up::prepare(&lost.binary, 3);
    new.apply(
        &format!("{spec}, bootstrap: {{from: {{store: {{url: {store}}}}}}}"),
        &app("app", "secret: {}"),
    );
    new.run();
    wait(&new, 1, "Enabled");
    let message = new.status().condition("Restored").unwrap().message.clone();
    assert!(message.contains("another admin password") && message.contains("restart any"), "{message}");
    let client = MemberClient::new(Endpoint::at(&leader(&new)), Http::new(), None);
    let published = Password::new(&password(&new, "users/app"));
    assert_eq!(runtime().block_on(client.accepts_password("app", &published)), Ok(true));
}

#[tag(gate, slow)]
#[test]
fn a_new_cluster_that_starts_to_use_passwords_replaces_the_admin_from_the_backup() {
    let without_tls = format!("{AUTH}, tls: {{client: {{mode: Disabled}}}}");
    let user = app("app", "secret: {}");
    let mut lost = Up::prepare(&binary(Minor::V3_6), 3);
    lost.apply(&without_tls, &user);
    lost.run();
    wait(&lost, 1, "Enabled");
    let store = lost.dir().join("store").display().to_string();
    lost.succeed(&["backup", "--to", &store]);
    assert_eq!(lost.interrupt(), Some(0));

    let bootstrap = format!("bootstrap: {{from: {{store: {{url: {store}}}}}}}");
    for spec in [SERVER_ONLY, &without_tls] {
        let mut new = Up::prepare(&lost.binary, 3);
        new.apply(&format!("{AUTH}, {bootstrap}"), &user);
        new.run();
        wait(&new, 1, "Enabled");
        assert_eq!(password(&new, "login"), "", "certificates identify all clients");

        new.apply(&format!("{spec}, {bootstrap}"), &user);
        wait(&new, 2, "Enabled");
        // The backup must log in as the admin user.
        new.succeed(&["backup", "--to", &new.dir().join("store").display().to_string()]);
    }

    an_empty_cluster_accepts_no_former_password(&mut lost);
}

/// Expects a stopped cluster without client TLS, and with the user `app`.
fn an_empty_cluster_accepts_no_former_password(up: &mut Up) {
    let former = [(ADMIN, password(up, "login")), ("app", password(up, "users/app"))];
    up.succeed(&["down", "--wipe", "--yes"]);
    up.run();
    wait(up, 1, "Enabled");

    let client = MemberClient::new(Endpoint::at(&leader(up)), Http::new(), None);
    let runtime = runtime();
    let accepts =
        |user: &str, text: &str| runtime.block_on(client.accepts_password(user, &Password::new(text)));
    for (user, text) in &former {
        assert_eq!(accepts(user, text), Ok(false), "{user}");
    }
    assert_eq!(accepts("app", &password(up, "users/app")), Ok(true));

    let copy = format!("replaced-password-{}", Password::new(&former[0].1).fingerprint());
    assert_eq!(fs::read_to_string(up.dir().join(&copy)).unwrap(), former[0].1);
    assert!(up.log().contains(&copy), "{}", up.log());
}

#[tag(soak)]
#[test]
fn saved_credentials_keep_the_clients_of_a_lost_cluster_working() {
    let mut lost = Up::prepare(&binary(Minor::V3_6), 3);
    let user = app("app", "password: {}");
    lost.apply(AUTH, &user);
    lost.run();
    wait(&lost, 1, "Enabled");
    let files = user_files(&lost.dir().join("users/app"));
    let (gateway, login) = (Gateway::new(&files, &TLS_FILES, None), ("app", files["password"].as_str()));
    let store = lost.dir().join("store").display().to_string();
    lost.succeed(&["backup", "--to", &store]);
    let token = gateway.log_in(&leader(&lost), login).unwrap();
    assert_eq!(lost.interrupt(), Some(0));

    let mut new = Up::prepare(&lost.binary, 3);
    let mut copy = std::process::Command::new("cp");
    copy.args(["-a", "--parents", "tls/authorities", "login"])
        .arg(new.dir())
        .current_dir(lost.dir());
    assert!(copy.status().unwrap().success());
    new.apply(&format!("{AUTH}, bootstrap: {{from: {{store: {{url: {store}}}}}}}"), &user);
    new.run();
    new.wait_ready(3);
    assert_eq!(gateway.put(&leader(&new), &token, "/app/a"), 401);
    assert!(gateway.can_put(&leader(&new), login, "/app/a"));
}

#[tag(soak)]
#[test]
fn a_restore_passes_the_former_raft_index_or_says_that_clients_must_restart() {
    for binary in binaries() {
        let (cluster, dir) = (Cluster::start(binary, 1, &[]), tempfile::tempdir().unwrap());
        let (file, programs) = (dir.path().join("snapshot.db"), EtcdBinaries::locate(&binary.path).unwrap());
        let (old, new) = (Password::new("old"), Password::new("new"));
        runtime().block_on(async {
            let http = Http::with(quorate_etcd::Credentials::default().with_password(Some(old.clone())));
            let client = MemberClient::new(Endpoint::at(&cluster.members[0].client_url), http, None);
            client.recreate_admin(&old).await.unwrap();
            for change in [
                AuthChange::UserAdd(ROOT.into()),
                AuthChange::UserGrant(ROOT.into(), ROOT.into()),
                AuthChange::UserAdd(CLIENT.into()),
                AuthChange::RoleAdd(role_of(CLIENT)),
                AuthChange::Switch(true),
            ] {
                client.change_auth(change, None).await.unwrap();
            }
            client.save_snapshot(&file).await.unwrap();
            // The first index makes etcd 3.6 and later take a raft snapshot.
            for (raft_index, signs_tokens, note, passes) in [
                (7000, false, Some("restart any"), true),
                (1_000_001, false, Some("RESTART ALL"), false),
                (7000, true, None, false),
            ] {
                let (name, dir) = (MemberName("seed".into()), tempfile::tempdir().unwrap());
                let seed =
                    Seed { name: &name, peer_url: "http://127.0.0.1:2380", token: "new", dir: dir.path() };
                let clients = ClientAccess {
                    admin: Some(new.clone()),
                    administrators: vec!["renamed".into()],
                    raft_index,
                    signs_tokens,
                    ..ClientAccess::default()
                };
                let restored = restore(clients, &programs, &file, &seed, None).await.unwrap();
                let said = restored.notes.iter().find(|(label, _)| label == "tokens");
                assert_eq!(said.map(|(_, text)| &text[..11]), note, "{}", binary.version);
                let etcd = TemporaryEtcd::start(&programs, &name, dir.path(), &[]).await.unwrap();
                let report = etcd.report().await.unwrap();
                assert_eq!((report.applied_index > raft_index, report.revision), (passes, restored.revision));
                assert_eq!(etcd.client().accepts_password(ADMIN, &new).await, Ok(true));
                assert_eq!(etcd.client().accepts_password(ADMIN, &old).await, Ok(false));
                assert_eq!(etcd.client().user_and_role_names().await.unwrap().0, [ADMIN, "renamed", ROOT]);
            }
        });
    }
}

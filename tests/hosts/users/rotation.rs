//! `quorate host rotate-password`, in a cluster where the agents have nothing but the password to log in with.

use std::{fs, process::Command};

use quorate_test::{
    age::Key,
    etcd::wait_until,
    hosts::{Hosts, assert_refused, succeeded},
    in_process::runtime,
    tag,
    users::app,
};

const ADMIN: &str = "quorate-admin";

fn read(hosts: &Hosts, file: &str) -> String {
    fs::read_to_string(hosts.dir().join(file)).unwrap()
}

fn can_write(hosts: &Hosts, user: &str, password: &str) -> bool {
    let status = hosts.wait("a quorum serves", |status| status.is("Available"));
    let member = status.members.iter().find(|member| member.ready).unwrap();
    let mut command = Command::new(hosts.binary.path.with_file_name("etcdctl"));
    command.args(["--endpoints", &member.client_url, "--user", user, "--password", password]);
    // On a busy machine, checking a password can outlast the default timeouts.
    command.args(["--dial-timeout=30s", "--command-timeout=30s", "put", "/app/a", "1"]);
    command.output().unwrap().status.success()
}

#[tag(soak)]
#[test]
fn a_password_rotation_locks_out_only_a_removed_host() {
    let hosts = Hosts::prepare(4);
    let dir = hosts.temp_dir.path();
    let (key, secret) = (Key::generate(&dir.join("key.txt"), &[]), dir.join("secret.txt"));
    fs::write(&secret, "my-own").unwrap();
    let users = app("app", "secret: {}") + &app("own", &format!("password: {{file: {}}}", secret.display()));
    let spec = format!(
        "size: 3, auth: {{mode: Enabled}}, tls: {{client: {{mode: Disabled}}}}, backup: {{store: {{url: /var/share/store}}, \
         schedule: 0 0 29 2 *, continuous: true, encryption: {{recipients: [{}]}}}}",
        key.recipient
    );
    succeeded(hosts.apply(&hosts.edited_manifest(&spec, 4, |text| text + &users), &[]));
    hosts.wait("changes are recorded", |status| status.is("Ready") && status.is("Recording"));
    let passwords = || [read(&hosts, "login/password"), read(&hosts, "users/app/password")];
    let (old, store) = (passwords(), dir.join("store").display().to_string());
    hosts.succeed(&["backup", "--to", &store, "--skip-verification"]);

    // A spare that is forgotten while it is off keeps all its keys.
    hosts.switch("off", &[4]);
    hosts.succeed(&["host", "forget", "host4"]);
    assert_refused(&hosts.command(&["host", "rotate-password"]), 3, "run `quorate host rekey` first");
    hosts.succeed(&["host", "rekey"]);
    hosts.switch("on", &[4]);
    hosts.wait("the agents have the new CA", |status| status.is("Ready") && status.is("Recording"));

    let leading = hosts.leading_agent();
    let down = (1..=3).find(|host| *host != leading && *host != hosts.leader()).unwrap();
    hosts.switch("off", &[down]);
    hosts.succeed(&["host", "rotate-password", "--timeout=120"]);
    let new = passwords();
    let works = |[admin, app]: &[String; 2]| [can_write(&hosts, ADMIN, admin), can_write(&hosts, "app", app)];
    assert_eq!([works(&old), works(&new)], [[false; 2], [true; 2]]);
    assert!(can_write(&hosts, "own", "my-own"));
    hosts.switch("on", &[down]);
    for host in 1..=3 {
        hosts.wait_on(host, &format!("grep -qx {} /var/lib/quorate/users/app/password", new[1]));
    }
    hosts.sh(4, &format!("quorate status | grep BadSignature && ! grep -rl {} /var/lib/quorate", new[0]));
    // The old password is put back into etcd below, which would let this host's agent take the leader key.
    hosts.switch("off", &[4]);
    hosts.sh(leading, &format!("! grep -e {} -e {} /var/log/quorate.log", old[0], new[0]));

    // The recorder continues, and a backup still recognizes its timeline.
    hosts.wait("changes are recorded", |status| status.is("Ready") && status.is("Recording"));
    hosts.succeed(&["backup", "--to", &store, "--skip-verification"]);
    assert_eq!(fs::read_dir(format!("{store}/_/demo")).unwrap().count(), 1);

    // This is the state that a leading agent leaves if it fails before it has set the password in etcd.
    let leading = hosts.leading_agent();
    set_in_etcd(&hosts, &new[0], &old[0]);
    hosts.switch("off", &[leading]);
    wait_until("another agent leads", || hosts.leader_status().is_some_and(|(host, _)| host != leading));
    assert_eq!([can_write(&hosts, ADMIN, &old[0]), can_write(&hosts, ADMIN, &new[0])], [false, true]);
    hosts.switch("on", &[leading]);

    let before = hosts.wait("the host is back", |status| status.is("Ready")).cluster_id;
    let timeline = fs::read_dir(format!("{store}/_/demo")).unwrap().next().unwrap().unwrap().path();
    let backups = fs::read_dir(timeline).unwrap().map(|entry| entry.unwrap().path());
    let oldest = backups.filter(|dir| dir.join("snapshot.db.age").exists()).min().unwrap();
    hosts.succeed(&["restore", "--from", &oldest.display().to_string(), "--identity", &key.file, "--yes"]);
    hosts.wait("the restore", |status| {
        status.cluster_id != before && status.is("Ready") && status.is("AuthReady")
    });
    assert_eq!([works(&old), works(&new)], [[false; 2], [true; 2]]);
}

/// Changes the admin password in etcd only.
fn set_in_etcd(hosts: &Hosts, current: &str, password: &str) {
    let url = &hosts.member_on(hosts.leader()).client_url;
    runtime().block_on(async {
        let options = etcd_client::ConnectOptions::new().with_user(ADMIN, current);
        let mut client = etcd_client::Client::connect([url], Some(options)).await.unwrap();
        client.user_change_password(ADMIN, password).await.unwrap();
    });
}

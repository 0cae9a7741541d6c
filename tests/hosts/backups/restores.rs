//! Backup, restore and recovery from quorum loss on hosts.

use quorate_test::{
    age::{Key, SECRET},
    etcd::save_snapshot_with_authentication,
    hosts::{Hosts, MEMBERS, assert_refused, etcds, succeeded},
    tag,
    users::app,
};

use crate::RATE;

#[tag(gate, slow)]
#[test]
fn a_backup_is_restored_on_empty_disks_and_into_a_new_cluster_that_hibernates() {
    let hosts = Hosts::prepare(3);
    let spec =
        "size: 3, backup: {store: {url: 'file:///var/share/store'}, schedule: 0 0 29 2 *, continuous: true}";
    hosts.up(spec, 3);
    hosts.wait("the leading agent records changes", |status| status.is("Recording") && status.is("BackedUp"));
    let store = hosts.temp_dir.path().join("store").display().to_string();
    let value = || hosts.etcdctl(&["get", "key", "--print-value-only"]);
    hosts.etcdctl(&["put", "key", "kept"]);
    assert!(hosts.succeed(&["backup", "--to", &store]).contains("verified  yes"));
    hosts.etcdctl(&["put", "key", "spoilt"]);

    // Authentication is newer than the backup, and no longer in the spec.
    hosts.up(&format!("{spec}, auth: {{mode: Enabled}}"), 3);
    hosts.wait("authentication is enabled", |status| status.is("AuthReady"));
    hosts.up(spec, 3);

    assert_refused(&hosts.command(&["restore", "--from", &store]), 3, "again with --yes");
    (1..=3).for_each(|host| {
        _ = hosts.sh(host, &format!("rm -r {MEMBERS}/.disk {MEMBERS}/*; pkill -KILL -x etcd || true"))
    });
    hosts.succeed(&["restore", "--from", &store, "--yes"]);
    hosts.wait_healthy();
    assert_eq!(value(), "kept\n", "the restore works on empty disks");
    assert!(hosts.etcdctl(&["auth", "status"]).contains("Authentication Status: true"));

    hosts.succeed(&["down", "--wipe", "--yes"]);
    assert_eq!(hosts.sh(2, &format!("find {MEMBERS} -name db")), "");
    hosts.succeed(&["restore", "-f", &hosts.manifest("size: 3", 3), "--from", &store, "--etcd", &etcds()]);
    hosts.wait_healthy();
    assert_eq!(value(), "kept\n");

    assert!(
        succeeded(hosts.try_up("size: 3, asleep: true", 3, 120)).contains("the cluster is asleep; to wake")
    );
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[2]));
    (1..=3).for_each(|host| hosts.wait_on(host, "pgrep -x quorate && sleep 1 && ! pgrep -x etcd"));
    hosts.up("size: 3", 3);
    assert_eq!(value(), "kept\n");
}

#[tag(soak)]
#[test]
fn an_encrypted_backup_restores_the_cas_and_the_login() {
    let hosts = Hosts::prepare(3);
    let (dir, own) = (hosts.temp_dir.path(), "/var/share/store");
    let (key, store) = (Key::generate(&dir.join("key.txt"), &[]), dir.join("store").display().to_string());
    let encryption = format!("encryption: {{recipients: [{}], includeCredentials: true}}", key.recipient);
    let backup =
        format!("backup: {{store: {{url: {own}}}, schedule: 0 0 29 2 *, continuous: true, {encryption}}}");
    hosts.up(&format!("size: 3, auth: {{mode: Enabled}}, {backup}"), 3);
    hosts.wait("the leading agent records changes", |status| status.is("Recording") && status.is("BackedUp"));
    let leading = hosts.leading_agent();
    hosts.etcdctl(&["put", "key", SECRET]);
    assert!(hosts.succeed(&["backup", "--to", &store]).contains("verified  yes"));
    hosts.wait_on(leading, &format!("grep -r age-encryption.org {own}/_/demo/*/log"));
    hosts.sh(leading, &format!("ls {own}/_/demo/*/*/snapshot.db.age && ! grep -r {SECRET} {own}"));
    let verify = ["backup", "verify", "--from", &store, "--etcd", &etcds()];
    assert_refused(&hosts.command(&verify), 3, "a private key is missing or wrong");
    hosts.succeed(&[&verify[..], &["--identity", &key.file]].concat());
    assert_refused(&hosts.command(&["restore", "--from", &store, "--yes"]), 3, "no private key was given");

    let read = |file: &str| std::fs::read_to_string(hosts.dir().join(file)).unwrap();
    let files = ["tls/ca.crt", "tls/client.crt", "tls/client.key", "login/password"];
    let before = files.map(read);
    hosts.succeed(&["down", "--wipe", "--yes"]);
    std::fs::remove_dir_all(hosts.dir()).unwrap();
    std::fs::write(dir.join("password"), "my own").unwrap();
    let user = app("app", &format!("password: {{file: {}}}", dir.join("password").display()));
    let manifest = hosts.edited_manifest("size: 3, auth: {mode: Enabled}", 3, |text| text + &user);
    let output = hosts.succeed(&[
        "restore",
        "-f",
        &manifest,
        "--from",
        &store,
        "--etcd",
        &etcds(),
        "--identity",
        &key.file,
    ]);
    assert!(output.contains("taken from the backup: peer CA, client CA, admin password"), "{output}");
    hosts.wait_healthy();
    assert_eq!((read(files[0]), read(files[3])), (before[0].clone(), before[3].clone()));
    hosts.wait_on(1, "grep -qx 'my own' /var/lib/quorate/users/app/password");
    // Connect with the certificate of the lost cluster.
    files
        .iter()
        .zip(&before)
        .for_each(|(file, text)| std::fs::write(hosts.dir().join(file), text).unwrap());
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]).trim(), SECRET);

    // A drill gets neither the credentials in the backup, nor the same password from the directory.
    let restore = |flags: &[&str]| {
        hosts.succeed(&["down", "--wipe", "--yes"]);
        hosts.succeed(
            &[&["restore", "-f", &hosts.manifest("size: 3", 3), "--etcd", &etcds()], flags].concat(),
        );
        hosts.wait_healthy();
    };
    restore(&["--from", &store, "--identity", &key.file, "--drill"]);
    assert!(read("tls/ca.crt") != before[0] && read("login/password") != before[3]);

    let password = read("login/password");
    let snapshot = dir.join("snap.db");
    save_snapshot_with_authentication(&hosts.binary, &snapshot);
    restore(&["--from", snapshot.to_str().unwrap()]);
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]).trim(), "migrated");
    assert!(read("login/password") == password, "a snapshot keeps the password");

    hosts.succeed(&["down", "--wipe", "--yes"]);
    let output = hosts.up("size: 3", 3);
    assert!(read("login/password") != password && output.contains("replaced-password-"), "{output}");
}

#[tag(soak)]
#[test]
fn the_writes_just_before_a_shutdown_are_restored() {
    let hosts = Hosts::prepare(3);
    let spec = |keep: &str| {
        let store = "store: {url: 'file:///var/share/store'}";
        format!(
            "size: 3, backup: {{{store}, schedule: 0 0 29 2 *, continuous: true, extraBackups: {{keep: {keep}}}}}"
        )
    };
    hosts.up(&spec("1h"), 3);
    hosts.wait("the store has been checked", |status| {
        status.is("Recording") && status.backup.as_ref().is_some_and(|backup| backup.restorable.is_some())
    });
    let (leading, former) = (hosts.leading_agent(), hosts.leader_status().unwrap().1.cluster_id.unwrap());
    let written = hosts.etcdctl(&["put", "key", "last", "--write-out=json"]);
    let revision = &serde_json::from_str::<serde_json::Value>(&written).unwrap()["header"]["revision"];
    hosts.succeed(&["down", "--yes"]);
    hosts.wait_on(
        leading,
        &format!("quorate restore --at {revision} 2>&1 </dev/null | grep 'will be REPLACED'"),
    );
    assert!(hosts.sh(leading, "quorate backup list").contains("restorable"));
    assert!(
        hosts
            .sh(leading, "quorate restore --yes")
            .contains(&format!("replaces  timeline {former}"))
    );
    hosts.wait_healthy();
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]), "last\n");

    let listed = hosts.sh(leading, &format!("quorate backup list | grep 'earlier timeline' | grep {former}"));
    let location = listed.split_whitespace().last().unwrap();
    assert!(
        hosts
            .sh(leading, &format!("quorate backup keep --backup {location}"))
            .contains("is kept")
    );

    // The cluster state keeps the lineage and a field under `added`, which `up` can change.
    let output = hosts.up(&spec("2h"), 3);
    assert!(output.contains("spec.backup.extraBackups.keep: 1h → 2h"), "{output}");
    let state = hosts.sh(hosts.leading_agent(), "cat /var/lib/quorate/register.json");
    let extras = &serde_json::from_str::<serde_json::Value>(&state).unwrap()["register"]["extras"];
    assert_eq!(extras["added"]["spec"]["backup"]["extraBackups"]["keep"], "2h");
    assert_eq!([&extras["lineage"]["parent"]["timeline"], &extras["lineage"]["replaces"]], [&former; 2]);
}

#[tag(gate, slow)]
#[test]
fn a_recovery_keeps_the_acknowledged_writes() {
    let hosts = Hosts::start(3);

    a_database_is_recovered_if_every_wal_is_damaged(&hosts);
    the_last_host_recovers_and_the_others_rejoin_as_new_members(&hosts);
}

/// Needs members that have a single WAL file, and ends with three healthy members.
fn a_database_is_recovered_if_every_wal_is_damaged(hosts: &Hosts) {
    hosts.wait_healthy();
    hosts.etcdctl(&["put", "key", "in-a-damaged-record"]);
    for host in 1..=3 {
        hosts.wait_on(host, &format!("grep -q in-a-damaged-record {MEMBERS}/*/data/member/snap/db"));
        hosts.sh(host, &format!(
            "wal=$(echo {MEMBERS}/*/data/member/wal/*.wal); at=$(grep -abom1 in-a-damaged-record $wal | cut -d: -f1); \
             printf X | dd of=$wal bs=1 seek=$at conv=notrunc,fsync"
        ));
    }
    hosts.switch("off", &[1, 2, 3]);
    hosts.switch("on", &[1, 2, 3]);

    quorate_test::etcd::wait_until("every database is offered", || {
        let prompt = hosts.command(&["recover"]).stderr;
        String::from_utf8_lossy(&prompt).matches("its database is left").count() == 3
    });
    hosts.succeed(&["recover", "--yes"]);

    hosts.wait_healthy();
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]).trim(), "in-a-damaged-record");
}

/// The recovery is refused while there is a quorum, and asks whether the other hosts are off.
fn the_last_host_recovers_and_the_others_rejoin_as_new_members(hosts: &Hosts) {
    let members = hosts.wait_healthy();
    hosts.begin_load(RATE);
    assert_refused(&hosts.command(&["recover", "--yes"]), 3, "it still has a quorum");
    // The leader has every acknowledged write.
    let leader = hosts.leader();
    let others: Vec<_> = (1..=3).filter(|host| *host != leader).collect();
    hosts.switch("off", &others);
    assert_refused(&hosts.command(&["recover"]), 3, "are powered OFF, not just disconnected");
    hosts.sh(leader, "quorate recover --yes");
    hosts.wait_for_message("no spare host is available");
    hosts.switch("on", &others);
    assert!(hosts.wait_healthy().iter().all(|name| !members.contains(name)));
    hosts.finish_load("recovered");
}

//! Members that `quorate up` of an earlier build left running.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    SECONDS, contents,
    etcd::{binary, wait_until},
    in_process::runtime,
    load::Load,
    up::Up,
};

use crate::{
    added_fields::has_extra_backup,
    backups::{all_keys, manifests, restored},
};

const EXTRA_BACKUP_BYTES: usize = 1_000_000;

/// `quorate up` of an earlier build. It is killed on drop, and its members keep running.
struct EarlierBuild(Child);

impl EarlierBuild {
    fn start(old: &Path, up: &Up) -> Self {
        let child = Command::new(old)
            .args(["up", "--dir"])
            .arg(up.dir())
            .arg("--etcd")
            .arg(&up.binary.path)
            .args(["--port", &up.port().to_string()])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self(child)
    }
}

impl Drop for EarlierBuild {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a cluster with an earlier `quorate` binary, and continues it with the current one.
pub fn assert_members_keep_running(old: &Path) {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.write_spec(&format!(
        "{{size: 3, version: {}, etcd: {{snapshotCount: 5000, extraArgs: {{max-txn-ops: \"256\"}}}}}}",
        up.binary.version
    ));
    let earlier = EarlierBuild::start(old, &up);
    up.wait_ready(3);
    let (before, stored) = (processes(&up), stored(&up));
    let load = Load::start(&up.dir(), 50);
    drop(earlier);

    up.run();
    up.wait("the cluster is ready", SECONDS(60), |status| {
        up.log().contains("the cluster is ready") && status.is("Ready")
    });
    std::thread::sleep(SECONDS(10));
    assert!(up.status().is("Ready"));
    assert_eq!(processes(&up), before, "no member was restarted or replaced");

    let records = self::stored(&up);
    assert!(records[0].starts_with(&stored[0]), "the cluster record only grows: {}", records[0]);
    let (_, known_good) = records[0].split_once("configurations:\n  knownGood:").unwrap();
    assert!(known_good.contains("max-txn-ops"), "{known_good}");
    assert_eq!(records[1..], stored[1..], "the members' records are unchanged");

    let outcome = load.finish();
    assert_eq!((outcome.lost, outcome.rejected), (0, 0));
}

/// Returns `spec.backup` with a change log. No backup is scheduled, and a load stays below the limit for an extra backup.
pub fn backup_policy(store: &str) -> String {
    let extra = format!("{{afterBytes: {EXTRA_BACKUP_BYTES}, minInterval: 1s}}");
    format!(
        "backup: {{store: {{url: 'file://{store}'}}, schedule: 0 0 29 2 *, continuous: true, extraBackups: {extra}}}"
    )
}

/// Returns values that together make an extra backup due. Each fits into an argument of etcdctl.
pub fn large_values() -> Vec<String> {
    vec!["x".repeat(EXTRA_BACKUP_BYTES / 10); 11]
}

/// Like [`assert_members_keep_running`], for a cluster that records its changes.
pub fn assert_members_and_backups_are_kept(old: &Path) {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let store = tempfile::tempdir().unwrap();
    up.apply(&backup_policy(store.path().to_str().unwrap()), "");
    let earlier = EarlierBuild::start(old, &up);
    let is_backed_up =
        |status: &ClusterStatus| ["Ready", "BackedUp", "Recording"].iter().all(|name| status.is(name));
    up.wait("the cluster is backed up", SECONDS(180), is_backed_up);
    assert!(up.status().members.iter().all(|member| member.client_url.starts_with("https")));

    let before = processes(&up);
    let generation = up.status().observed_generation;
    let backups = manifests(store.path());
    let load = Load::start(&up.dir(), 20);
    drop(earlier);

    up.run();
    up.wait("the change log is continued", SECONDS(180), |status| {
        up.log().contains("the change log is up to date") && is_backed_up(status)
    });
    std::thread::sleep(SECONDS(10));
    let outcome = load.finish();
    assert_eq!((outcome.lost, outcome.rejected), (0, 0));
    assert_eq!(up.status().observed_generation, generation, "the spec is unchanged");
    assert_eq!(manifests(store.path()), backups, "no backup was repeated or deleted");

    runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        for value in large_values() {
            client.put("large", value, None).await.unwrap();
        }
    });
    wait_until("an extra backup is taken", || has_extra_backup(store.path()));
    up.wait("the cluster is backed up", SECONDS(180), is_backed_up);
    assert_eq!(processes(&up), before, "no member was restarted or replaced");

    // Without the extra backup, the restore needs the earlier build's backup and the whole change log.
    let expected = all_keys(&up);
    up.succeed(&["down"]);
    for new in manifests(store.path()).difference(&backups) {
        fs::remove_file(new).unwrap();
    }
    assert!(restored(store.path(), &[]) == expected, "the restored keys differ");
}

/// Returns the ID and PID of each member by name.
fn processes(up: &Up) -> BTreeMap<String, (Option<String>, Option<i32>)> {
    let members = up.status().members.into_iter();
    members
        .map(|member| (member.name.clone(), (member.id, up.member_pid(&member.name))))
        .collect()
}

/// Returns the contents of the cluster record and of each member's file.
fn stored(up: &Up) -> Vec<String> {
    let members = up.names().into_iter().map(|name| up.member_dir(&name).join("member.yaml"));
    [up.dir().join("record.yaml")]
        .into_iter()
        .chain(members)
        .map(|path| fs::read_to_string(path).unwrap())
        .collect()
}

//! The rows for local mode.

use std::{fs, net::TcpListener, path::Path};

use quorate_plan::{status::MemberStatus, version::Minor};
use rustix::process::{Pid, Signal, kill_process};

use super::{STORE_DOWN, scrape};
use crate::{
    bad_input::{assert_contains_all, assert_exit_code},
    common::{
        etcd::{binary, wait_until},
        scenario::isolation::{Cluster, Isolated, MISTYPED_KEY, PASSWORD},
        up::Up,
    },
};

/// The private key in age's own test vectors.
const UNUSED_KEY: &str = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";

use crate::common::scenario::isolation::enables_authentication_despite_a_long_password;

crate::test_isolation!(local());

#[test]
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(local());
}

fn local() -> Up {
    Up::prepare(&binary(Minor::V3_6), 3)
}

fn metrics_address(up: &Up) -> String {
    format!("127.0.0.1:{}", up.port + 290)
}

fn start(up: &mut Up) {
    up.kill();
    // The status of the previous process would pass for a current one.
    let _ = fs::remove_file(up.dir().join("status.yaml"));
    up.run_with(&["--http", &metrics_address(up)]);
}

/// Returns the size of all files below a directory.
fn bytes_in(dir: &Path) -> u64 {
    let size = |path: &Path| {
        if path.is_dir() { bytes_in(path) } else { path.metadata().map_or(0, |file| file.len()) }
    };
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| size(&entry.path())).sum()
}

impl Isolated for Up {
    fn prepare(&mut self) -> String {
        self.environment.extend(STORE_DOWN.map(|(name, value)| (name.into(), value.into())));
        format!("{{url: '{}'}}", self.dir().with_file_name("store").display())
    }

    fn store_password(&mut self, password: &str) -> String {
        let file = self.dir().with_file_name("password");
        quorate_util::files::write(&file, password).unwrap();
        format!("{{file: '{}'}}", file.display())
    }

    fn edit(&mut self, fields: &[&str], users: &str) {
        self.apply(&fields.join(", "), users);
        if !self.dir().join("record.yaml").exists() {
            start(self);
        }
    }

    fn reboot(&mut self, members: &[&MemberStatus]) {
        let pids: Vec<_> = members.iter().map(|member| self.member_pid(&member.name).unwrap()).collect();
        if members.len() > 1 {
            self.kill();
        }
        members.iter().for_each(|member| self.signal_member(&member.name, Signal::KILL));
        wait_until("the members have exited", || self.processes().iter().all(|pid| !pids.contains(pid)));
        if members.len() > 1 {
            start(self);
        }
    }

    fn wipe(&mut self, member: &MemberStatus) {
        let pid = Pid::from_raw(self.member_pid(&member.name).unwrap()).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        self.delete_data(&member.name);
        // `up` may be quicker to kill a member that has no data.
        let _ = kill_process(pid, Signal::KILL);
    }

    fn metrics(&self) -> Option<String> {
        scrape(&metrics_address(self))
    }
}

#[test]
fn a_mistyped_recipient_stops_backups_instead_of_writing_plain_text() {
    let mut cluster = Cluster::healthy(local());
    cluster.edit_backup(&format!("schedule: '* * * * *', encryption: {{recipients: [{MISTYPED_KEY}]}}"));
    for condition in ["SpecApplied", "BackedUp", "Recording"] {
        cluster.reports(condition, "recipient 1");
    }
    let store = cluster.platform.dir().with_file_name("store");
    let before = bytes_in(&store);
    assert_contains_all(
        &assert_exit_code(&cluster.platform.command(&["backup"]), 3),
        &["backups are stopped", "recipient 1"],
    );
    cluster.survives().writes();
    assert_eq!(cluster.platform.interrupt(), Some(0));
    assert_eq!(bytes_in(&store), before, "something was written to the store");
    let key = store.with_file_name("key.txt");
    fs::write(&key, UNUSED_KEY).unwrap();
    let (key, etcd) = (key.to_str().unwrap(), cluster.platform.binary.path.to_str().unwrap());
    let verified = cluster.platform.command(&["backup", "verify", "--identity", key, "--etcd", etcd]);
    assert_contains_all(&assert_exit_code(&verified, 3), &["no checked backup is encrypted"]);
    assert_contains_all(&cluster.platform.succeed(&["backup", "list"]), &["ENCODING", "plain"]);
}

#[test]
fn a_manifest_that_cannot_be_parsed() {
    let mut cluster = Cluster::healthy(local());
    cluster.edit(&["etcd: {"], "").reports("SpecApplied", "cluster.yaml").survives();
    cluster.wait("the change log continues", |status| status.is("Recording"));
    cluster.recovers();
}

#[test]
fn an_object_store_that_is_down() {
    let mut cluster = Cluster::healthy(local());
    cluster.edit_backup("schedule: '@daily', store: {url: 's3://backups/etcd'}");
    cluster.reports("Recording", "").survives().reports("BackedUp", "").recovers();
}

#[test]
fn a_password_file_that_is_missing() {
    let mut cluster = Cluster::healthy(local());
    fs::remove_file(cluster.platform.dir().with_file_name("password")).unwrap();
    cluster.reports("AuthReady", "cannot read the passwords").survives();
    cluster.platform.store_password(PASSWORD);
    cluster.recovers();
}

#[test]
fn a_metrics_port_that_is_taken() {
    let mut cluster = Cluster::healthy(local());
    cluster.platform.kill();
    let other = TcpListener::bind(metrics_address(&cluster.platform)).unwrap();
    start(&mut cluster.platform);
    cluster.reports("MetricsReady", "in use").survives();
    drop(other);
    cluster.recovers();
    assert!(cluster.platform.metrics().is_some());
}

#[test]
fn a_proxy_that_is_down() {
    let mut up = local();
    up.environment
        .extend(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name.into(), "http://127.0.0.1:1".into())));
    Cluster::healthy(up).survives();
}

#[test]
fn backups_that_keep_crashing_are_suspended() {
    let mut cluster = Cluster::healthy(local());
    // The first process may have run long enough for its crash not to count.
    while !cluster.platform.log().contains("backups are suspended") {
        start(&mut cluster.platform);
        cluster.wait("the backups have started or are suspended", |status| {
            status.condition("Recording").is_some_and(|item| item.status().is_some())
        });
    }
    cluster.reports("BackedUp", "crashed 3 times").reports("Recording", "crashed 3 times").recovers();
}

#[test]
fn a_bootstrap_source_that_is_down_starts_no_empty_cluster() {
    let mut up = local();
    Isolated::prepare(&mut up);
    up.apply("bootstrap: {from: {store: {url: 's3://backups/etcd'}, optional: true}}", "");
    up.run();
    assert_eq!(up.join(), Some(1));
    assert_contains_all(&up.log(), &["127.0.0.1:1"]);
    assert_eq!(up.processes(), [0; 0]);
}

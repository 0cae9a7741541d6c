//! An edit is judged by what was observed, and a correct spec ends an outage whatever was rejected before.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::symlink,
    path::PathBuf,
};

use quorate_plan::{
    status::{ClusterStatus, ConditionType, Reason},
    version::Minor,
};
use quorate_test::{
    SECONDS,
    cgroup::MemoryLimit,
    contents,
    etcd::{Binary, binary, wait_until},
    output::succeeds,
    ports::free_port,
    tag,
    up::Up,
};
use quorate_util::{cgroup::Cgroup, files, yaml};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::rolling::{CHANGE_TIMEOUT, applied, fake_etcd, generation, spec, start};
use crate::{
    backups::{put, restores::recover::recover, with_client},
    bad_input::{member_processes, message},
};

const CRASH: &str = "echo injected fault >&2; exit 1";

/// A real etcd behind a script that logs each start, and runs the current fault before a member starts.
struct FaultyEtcd {
    dir: TempDir,
    binary: Binary,
}

impl FaultyEtcd {
    fn new(minor: Minor) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let real = binary(minor);
        let script = format!(
            r#"for flag; do case $flag in --name=*) name=${{flag#*=}} ;; esac; done
echo "$name" >>{dir}/starts
third=$(awk '/^demo-/ && !seen[$0]++' {dir}/starts | sed -n 3p)
case $name in demo-*) . {dir}/fault ;; esac
exec {} "$@""#,
            real.path.display(),
            dir = dir.path().display()
        );
        symlink(real.path.with_file_name("etcdutl"), dir.path().join("etcdutl")).unwrap();

        let binary = fake_etcd(&dir, &real.version.to_string(), &script);
        let etcd = Self { dir, binary };
        etcd.set_fault("");
        etcd
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    fn set_fault(&self, script: &str) {
        files::write(&self.path("fault"), script).unwrap();
    }

    /// Sets a fault for the last member that a rolling update brings to this etcd.
    fn set_fault_of_last_member(&self, script: &str) {
        self.set_fault(&format!(r#"if [ "$name" = "$third" ]; then {script}; fi"#));
    }

    /// Returns the name of the member, or `trial`, for each start.
    fn starts(&self) -> Vec<String> {
        let log = fs::read_to_string(self.path("starts")).unwrap_or_default();
        log.lines().map(str::to_owned).collect()
    }
}

fn is_rejected(status: &ClusterStatus, error: &str) -> bool {
    status.reason(ConditionType::SpecApplied) == Some(Reason::RolloutStopped)
        && message(status, "SpecApplied").contains(error)
}

/// Returns whether a member reports this cluster version.
fn has_cluster_version(up: &Up, member: &str, minor: Minor) -> bool {
    let url = up.member(member).unwrap().client_url;
    let mut stream = TcpStream::connect(&url["http://".len()..]).unwrap();
    stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.contains(&format!(r#""etcdcluster":"{minor}."#))
}

/// Stores the backoff that hours of failed retries leave.
fn postpone_retry(up: &mut Up) {
    let path = up.dir().join("record.yaml");
    let read = || yaml::from_str::<Value>(&fs::read_to_string(&path).unwrap()).unwrap();
    wait_until("the edit is rejected", || read()["configurations"]["candidate"]["hasPassedTrial"] == false);
    up.kill();

    let mut record = read();
    record["configurations"]["candidate"]["failure"]["backoff"]["secs"] = json!(6 * 3600);
    fs::write(&path, record.to_string()).unwrap();
    up.run();
}

#[tag(gate)]
#[test]
fn a_rejected_edit_is_applied_when_the_known_good_configuration_can_no_longer_run() {
    let etcd = FaultyEtcd::new(Minor::V3_6);
    etcd.set_fault(&format!(r#"if [ ! -e "$NEEDS" ]; then {CRASH}; fi"#));
    let needing = |file: &str| {
        let options = format!("extraEnv: {{NEEDS: {}}}", etcd.path(file).display());
        spec(3, &etcd.binary.version.to_string(), &options)
    };
    fs::write(etcd.path("old"), "").unwrap();
    let mut up = Up::prepare(&etcd.binary, 3);
    up.write_manifest(&needing("old"));
    up.run();
    up.wait_ready(3);
    put(&up, "kept");
    let keys = with_client(&up, contents::all);
    let members = up.names();

    up.write_manifest(&needing("new"));
    up.wait("the edit to fail", CHANGE_TIMEOUT, |status| is_rejected(status, "injected fault"));
    postpone_retry(&mut up);
    up.wait("the member to return", CHANGE_TIMEOUT, |status| {
        is_rejected(status, "injected fault") && status.ready_members == 3
    });

    fs::rename(etcd.path("old"), etcd.path("new")).unwrap();
    for member in &members {
        up.signal_member(member, Signal::KILL);
    }

    up.wait("the edit to end the outage", CHANGE_TIMEOUT, applied(generation(&up), 3));
    assert_eq!(up.names(), members);
    assert_eq!(with_client(&up, contents::all), keys);
}

#[tag(gate)]
#[test]
fn the_last_member_of_an_upgrade_returns_while_the_cluster_version_is_the_old_one() {
    let old = binary(Minor::V3_6);
    let new = FaultyEtcd::new(Minor::V3_7);
    new.set_fault_of_last_member(CRASH);
    let up = start(&[old.clone(), new.binary.clone()], 3);
    let members = up.names();

    up.write_manifest(&spec(3, &new.binary.version.to_string(), ""));
    up.wait("the upgrade to stop", CHANGE_TIMEOUT, |status| is_rejected(status, "injected fault"));
    assert!(has_cluster_version(&up, &up.leader(), Minor::V3_6));
    up.wait("the last member to return", CHANGE_TIMEOUT, |status| status.ready_members == 3);

    let reverted = generation(&up) + 1;
    up.write_manifest(&spec(3, &old.version.to_string(), ""));
    up.wait("the revert", CHANGE_TIMEOUT, applied(reverted, 3));
    assert_eq!(up.status().version, Some(old.version.to_string()));
    assert_eq!(up.names(), members);
}

#[tag(soak)]
#[test]
fn a_recovery_uses_the_new_version_once_the_cluster_version_has_moved() {
    let new = FaultyEtcd::new(Minor::V3_7);
    // The peers see the new release, but Quorate never sees the member ready.
    new.set_fault_of_last_member(&format!(
        r#"set -- "$@" --listen-client-urls=http://127.0.0.1:{} --listen-metrics-urls=http://127.0.0.1:{}"#,
        free_port(),
        free_port()
    ));
    let mut up = start(&[binary(Minor::V3_6), new.binary.clone()], 3);
    put(&up, "kept");
    let keys = with_client(&up, contents::all);

    up.write_manifest(&spec(3, &new.binary.version.to_string(), ""));
    let upgraded = || Vec::from_iter(new.starts().into_iter().filter(|name| name.starts_with("demo-")));
    up.wait("the last member to start", CHANGE_TIMEOUT, |_| upgraded().len() >= 3);
    let [survivor, second, last] = &upgraded()[..] else {
        panic!("each member starts once: {:?}", upgraded());
    };
    wait_until("the cluster version moves", || has_cluster_version(&up, survivor, Minor::V3_7));

    new.set_fault_of_last_member(CRASH);
    up.signal_member(last, Signal::KILL);
    up.wait("the upgrade to stop", CHANGE_TIMEOUT, |status| is_rejected(status, "injected fault"));
    assert_eq!(up.interrupt(), Some(0));
    up.delete_data(second);
    up.delete_data(last);

    succeeds(&recover(&up, &["--yes", "--etcd", new.binary.path.to_str().unwrap()]));

    up.run();
    up.wait("the recovered cluster", CHANGE_TIMEOUT, |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().all(|member| member.name != *last)
    });
    assert_eq!(up.status().version, Some(new.binary.version.to_string()));
    assert_eq!(with_client(&up, contents::all), keys);
}

#[tag(soak, root)]
#[test]
fn a_trial_that_is_skipped_for_lack_of_memory_lifts_no_rejection() {
    const ERROR: &str = "flag provided but not defined";
    /// Less than a trial needs.
    const MEMORY: u64 = 60 << 20;

    let etcd = FaultyEtcd::new(Minor::V3_6);
    let up = start(std::slice::from_ref(&etcd.binary), 3);
    let processes = member_processes(&up);
    up.write_manifest(&spec(3, &etcd.binary.version.to_string(), "extraArgs: {no-such-flag: x}"));
    up.wait("the edit to be rejected", CHANGE_TIMEOUT, |status| is_rejected(status, ERROR));

    let limit = MemoryLimit::new(up.pid(), MEMORY);
    assert_eq!(Cgroup::for_process(up.pid()).unwrap().memory_limit(), Some(MEMORY));
    // The first retries are due after 5 s and after 10 s more.
    std::thread::sleep(SECONDS(45));
    assert_eq!(member_processes(&up), processes, "a member was restarted");
    assert!(is_rejected(&up.status(), ERROR), "{:#?}", up.status().conditions);

    let starts = etcd.starts().len();
    drop(limit);
    wait_until("the retries continue", || etcd.starts().len() > starts);
    assert_eq!(member_processes(&up), processes);
}

//! The environment that etcd and its tools get in local mode, and what a crash of etcd leaves behind.

use std::{fs, os::unix::fs::PermissionsExt};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, wait_until},
    tag,
    up::Up,
};
use rustix::process::Signal;

#[tag(soak)]
#[test]
fn etcd_gets_a_clean_environment_and_its_crash_is_logged() {
    let (dir, mut etcd) = (tempfile::tempdir().unwrap(), binary(Minor::V3_6));
    let calls = dir.path().join("calls");
    for name in ["etcd", "etcdutl"] {
        let (wrapper, real) = (dir.path().join(name), etcd.path.with_file_name(name));
        let script = format!(
            "#!/bin/sh\necho {name} $(env | grep -E '^(GOGC|AWS_|[A-Z]+_PROXY)') >>'{}'\nexec '{}' \"$@\"\n",
            calls.display(),
            real.display()
        );
        fs::write(&wrapper, script).unwrap();
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).unwrap();
    }
    etcd.path = dir.path().join("etcd");
    let mut up = Up::prepare(&etcd, 3);
    up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{extraEnv: {{GOGC: '80'}}}}}}", etcd.version));
    let variables =
        [("HTTP_PROXY", "http://127.0.0.1:1"), ("AWS_SECRET_ACCESS_KEY", "secret"), ("GOGC", "1")];
    up.environment = variables.map(|(name, value)| (name.into(), value.into())).into();
    up.run();
    up.wait_ready(3);
    let store = dir.path().join("store").display().to_string();
    up.succeed(&["backup", "--to", &store]);
    up.succeed(&["backup", "verify", "--from", &store, "--etcd", etcd.path.to_str().unwrap()]);
    let calls = fs::read_to_string(calls).unwrap();
    let mut calls: Vec<_> = calls.lines().collect();
    calls.sort_unstable();
    calls.dedup();
    assert_eq!(calls, ["etcd", "etcd GOGC=80", "etcdutl"]);

    let name = up.leader();
    let crashed = up.member_pid(&name);
    up.signal_member(&name, Signal::ABORT);
    wait_until("etcd is restarted", || up.member_pid(&name) != crashed);
    assert!(
        fs::read_to_string(up.member_dir(&name).join("crash.log"))
            .unwrap()
            .contains("SIGABRT")
    );
    assert_eq!(up.interrupt(), Some(0));
    let log = up.log();
    let exits: Vec<_> = log.lines().filter(|line| line.contains("etcd exited unexpectedly")).collect();
    assert!(matches!(exits[..], [line] if line.contains("exit status: 2")), "{log}");
}

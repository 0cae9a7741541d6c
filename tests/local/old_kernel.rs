//! Runs Quorate without the system calls that Linux 4.18 lacks or that systemd 239 filters, as on RHEL 8.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, hosts::succeeded, tag, tree, up::Up};

const MISSING: &str =
    "/^(rseq|clone3|pidfd_.*|close_range|openat2|faccessat2|fchmodat2|epoll_pwait2|io_uring_.*|futex_.*)$";

#[tag(soak, programs)]
#[test]
fn members_are_restarted_backed_up_and_stopped_without_newer_system_calls() {
    let unit = fs::read_to_string(tree::path("packaging/hosts/quorate.service")).unwrap();
    assert!(
        unit.contains("\nSystemCallErrorNumber=ENOSYS\n"),
        "systemd must fail these calls in the same way"
    );

    let (dir, mut up) = (tempfile::tempdir().unwrap(), Up::prepare(&binary(Minor::V3_6), 3));
    let (wrapper, trace) = (dir.path().join("quorate"), dir.path().join("trace"));
    let script = format!(
        "#!/bin/sh\nexec strace -D -f --seccomp-bpf -A -o '{}' '--trace={MISSING}' '--inject={MISSING}:error=ENOSYS' '{}' \"$@\"\n",
        trace.display(),
        up.quorate.display()
    );
    fs::write(&wrapper, script).unwrap();
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).unwrap();
    up.quorate.clone_from(&wrapper);
    up.run();
    up.wait_ready(3);
    let run = |arguments: &[&str]| {
        succeeded(
            Command::new(&wrapper)
                .args(arguments)
                .arg("--dir")
                .arg(up.dir())
                .output()
                .unwrap(),
        )
    };

    let name = up.leader();
    let before = up.member_pid(&name);
    run(&["restart", &name, "--wait", "--timeout", "60"]);
    assert_ne!(up.member_pid(&name), before);
    run(&["backup", "--to", dir.path().join("store").to_str().unwrap()]);
    run(&["down"]);
    assert_eq!(up.join(), Some(0), "{}", up.log());
    assert!(up.processes().is_empty());
    let trace = fs::read_to_string(trace).unwrap();
    assert!(
        trace
            .lines()
            .any(|line| line.contains("pidfd_open") && line.contains("INJECTED")),
        "{trace}"
    );
}

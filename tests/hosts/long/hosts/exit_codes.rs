//! The rule for exit codes in `docs/reference/scripting.md`, for the commands that change a cluster.

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, hosts::Hosts};

#[test]
fn an_exit_code_tells_whether_the_change_is_in_effect() {
    let hosts = Hosts::start(3);
    let mut failures = Vec::new();
    // A row with a colon is a spec for `up -f`.
    let mut check = |rows: &[(&str, i32, &str)]| {
        for &(row, code, expected) in rows {
            let output = match row.contains(':') {
                true => hosts.try_up(row, 3, 120),
                false => {
                    hosts.command(&Vec::from_iter(row.replace("--wait", "--wait --timeout=120").split(' ')))
                }
            };
            let stderr = String::from_utf8_lossy(&output.stderr);
            if output.status.code() != Some(code) || !stderr.contains(expected) {
                failures.push(format!("{row}: expected {code} and {expected:?}, but got {output:?}"));
            }
        }
    };
    check(&[
        ("size: 3, etcd: {extraArgs: {no-such-flag: x}}", 1, "no-such-flag"),
        ("scale 3 --wait", 0, "warning: "),
        ("restart host2 --wait", 1, "no-such-flag"),
        ("size: 3, image: etcd", 0, "spec.image is not applied"),
        ("replace host2 --wait", 0, "spec.image is not applied"),
        (
            "size: 3, backup: {schedule: '0 25 * * *', store: {url: /var/lib/quorate/store}}",
            1,
            "spec.backup.schedule",
        ),
        ("size: 3", 0, ""),
        ("host drain host3 --wait", 0, ""),
        ("size: 3, etcd: {snapshotCount: 4321}", 1, "quorate host undrain host3"),
        ("host undrain host3 --wait", 0, ""),
        ("size: 3", 0, ""),
        ("join finish --wait", 3, "no migration"),
        ("join abandon --wait", 3, "no migration"),
        ("host forget host3 --wait", 3, "still reachable"),
    ]);

    hosts.switch("off", &[3]);
    hosts.wait_for_message("quorate host add host3=ADDRESS");
    check(&[
        ("size: 3", 0, "is switched on and still has this address"),
        ("host remove host3 --wait", 3, "if its address has changed"),
        ("host rekey", 1, "is switched on"),
    ]);

    // Host 3 lacks the new version, and does not accept the administrator's SSH key.
    let version = binary(Minor::V3_7).version;
    hosts.switch("on", &[3]);
    hosts.sh(3, &format!("rm -r /usr/local/lib/quorate/etcd/{version}"));
    hosts.sh(3, "sed -i '1i AuthorizedKeysFile /none' /etc/ssh/sshd_config");
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[3]));
    hosts.wait_healthy();
    check(&[
        (format!("size: 3, version: {version}").as_str(), 1, "is not installed on host3"),
        ("size: 3", 0, "ssh-copy-id"),
    ]);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

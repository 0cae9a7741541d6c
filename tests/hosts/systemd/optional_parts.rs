//! Nothing that only backups or metrics need keeps etcd from running, and a crash of etcd is in the journal.

use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused},
    tag,
};

use super::{ALL, etcd_pids, on_all};

const UNIT: &str = "/etc/systemd/system/quorate.service";
const WITH_SHARE: &str =
    "size: 3, backup: {store: {url: 'file:///mnt/share/etcd'}, schedule: 0 0 29 2 *, continuous: true}";

/// Adds a network share whose server behaves as the file `/etc/share` says. A FUSE mount that nothing serves is hung.
const SHARE: &str = r#"mkdir /srv/server /mnt/share
echo up >/etc/share
echo 'server:/ /mnt/share share _netdev,nofail,x-systemd.before=quorate.service' >>/etc/fstab
cat >/sbin/mount.share <<'END'
#!/bin/sh -e
case $(cat /etc/share) in
  up) mount --bind /srv/server "$2" ;;
  down) exit 32 ;;
  hung)
    exec 3<>/dev/fuse
    mount -ic -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0,allow_other server "$2"
    setsid -f sleep infinity >/dev/null 2>&1
    ;;
esac
END
chmod +x /sbin/mount.share
systemctl daemon-reload
systemctl start /mnt/share"#;

#[tag(soak, systemd_hosts, heavy)]
#[test]
fn a_backup_share_that_is_down_or_hung_stops_only_the_backups() {
    let hosts = Hosts::with_systemd(3);
    on_all(&hosts, SHARE);
    hosts.up("size: 3", 3);
    let (members, pids) = (hosts.wait_healthy(), etcd_pids(&hosts));
    // Each host has its own server, so `BackedUp` is False.
    let recording =
        || hosts.wait("changes are recorded", |status| status.is("Recording") && status.backup.is_some());
    let failing = |reason: &str| {
        let status = hosts.wait_for_message(reason);
        assert!(!status.is("Recording"), "{:#?}", status.conditions);
    };

    // The earlier manual asked for this edit.
    hosts.sh(1, &format!("sed -i 's|^ReadWritePaths=.*|& /mnt/share/etcd|' {UNIT}"));
    assert_refused(&hosts.try_up(WITH_SHARE, 3, 180), 0, &format!("{UNIT} on host1 was edited"));
    hosts.sh(1, &format!("grep /mnt/share/etcd {UNIT}"));
    recording();
    hosts.sh(hosts.leading_agent(), "ls /srv/server/etcd/_/demo");
    assert_eq!(etcd_pids(&hosts), pids);

    // Even a writable mount point gets no backups.
    on_all(&hosts, "echo down >/etc/share; umount --lazy /mnt/share; chown quorate /mnt/share");
    hosts.reboot(&ALL);
    assert_eq!(hosts.wait_healthy(), members);
    failing("/mnt/share is not mounted");
    hosts.sh(2, "quorate backup 2>&1 | grep '/mnt/share is not mounted'");
    assert_refused(&hosts.try_up(WITH_SHARE, 3, 180), 1, "will fail on host3: /mnt/share is not mounted");
    assert_eq!(on_all(&hosts, "ls -A /mnt/share"), ["", "", ""]);

    let agents = || on_all(&hosts, "systemctl show --property MainPID quorate");
    let before = agents();
    on_all(&hosts, "echo up >/etc/share; systemctl start /mnt/share");
    hosts.wait("changes are recorded again", |status| status.is("Recording"));
    assert_eq!(agents(), before);

    on_all(&hosts, "echo hung >/etc/share");
    hosts.reboot(&ALL);
    assert_eq!(hosts.wait_healthy(), members);
    failing("did not respond");
    assert_refused(
        &hosts.try_up(WITH_SHARE, 3, 180),
        1,
        "will fail on host3: its file system does not respond",
    );
    let leading = hosts.leading_agent();
    hosts.sh(leading, &format!("kill -KILL {}", etcd_pids(&hosts)[leading - 1]));
    hosts.wait_on(leading, "pgrep -x etcd");
    assert_eq!(hosts.wait_healthy(), members);

    hosts.succeed(&["host", "uninstall", "-f", &hosts.manifest(WITH_SHARE, 3), "--wipe", "--yes"]);
    assert_eq!(on_all(&hosts, "find /etc/systemd -name '*quorate*'"), ["", "", ""]);
}

#[tag(soak, systemd_hosts, heavy)]
#[test]
fn etcd_ignores_the_settings_of_the_agent_and_its_crashes_are_in_the_journal() {
    let hosts = Hosts::with_systemd(3);
    // Nothing listens at the proxy's address. The last two metrics addresses are those of sshd and of etcd.
    for (host, metrics) in ALL.into_iter().zip(["9180", "0.0.0.0:22", "0.0.0.0:2379"]) {
        let settings = format!(
            "HTTPS_PROXY=http://127.0.0.1:1 http_proxy=http://127.0.0.1:1 ALL_PROXY=http://127.0.0.1:1 GOMEMLIMIT=much \
             AWS_ENDPOINT=http://127.0.0.1:1 AWS_SECRET_ACCESS_KEY=hunter2 QUORATE_HTTP={metrics} nonsense"
        );
        hosts.sh(host, &format!("printf '%s\\n' {settings} >/etc/default/quorate"));
    }
    let backup = "backup: {store: {url: 's3://bucket/etcd'}, schedule: 0 0 29 2 *}";
    let spec = format!("size: 3, etcd: {{extraEnv: {{GOGC: '80'}}}}, {backup}");
    assert_refused(&hosts.try_up(&spec, 3, 180), 1, "spec.backup.store is unusable");
    let members = hosts.wait_healthy();
    hosts.reboot(&ALL);
    assert_eq!(hosts.wait_healthy(), members);
    let variables = r"tr '\0' '\n' </proc/$(pgrep -x etcd)/environ | cut -d= -f1 | sort | xargs";
    assert_eq!(on_all(&hosts, variables), ["GOGC HOME PATH"; 3]);
    on_all(&hosts, "journalctl -b -u quorate -p warning..warning | grep 'cannot serve metrics'");
    on_all(&hosts, "journalctl -b -u quorate -p info..info | grep 'started etcd'");

    let errors = "journalctl -b -u quorate -p err";
    let crash = |signal: &str, logged: &str| {
        hosts.sh(1, &format!("kill -{signal} {}", etcd_pids(&hosts)[0]));
        hosts.wait_on(1, &format!("{errors} | grep 'etcd exited unexpectedly.*{logged}' && pgrep -x etcd"));
        hosts.wait_on(1, "curl -fs 127.0.0.1:2381/readyz");
    };
    crash("ABRT", "exit status: 2.*SIGABRT.*crash.log");
    crash("KILL", "signal: 9");
    hosts.sh(
        1,
        &format!("grep SIGABRT {MEMBERS}/demo-*/crash.log; grep '^goroutine ' {MEMBERS}/demo-*/crash.log"),
    );
    // The next agent is not the parent of etcd.
    hosts.sh(1, "systemctl restart quorate");
    hosts.wait_healthy();
    hosts.wait_on(1, "curl -fs 127.0.0.1:2381/readyz && [ $(ps -o etimes= -C quorate) -gt 2 ]");
    crash("QUIT", "SIGQUIT.*crash.log");

    let logged = hosts.sh(1, errors);
    hosts.run_and_wait(&["restart", &hosts.member_on(1).name]);
    assert_eq!(hosts.sh(1, errors).matches("etcd exited").count(), logged.matches("etcd exited").count());
}

//! Reboots and power losses, with the data on the root disk, on a mounted disk and behind a symlink.

use quorate_test::{
    hosts::{Hosts, MEMBERS, succeeded},
    tag,
};

use super::{ALL, RATE, assert_stays_stopped, etcd_pids, on_all, reboot_cleanly, reboot_leader};

#[tag(soak, systemd_hosts, heavy)]
#[test]
fn members_stop_cleanly_and_start_only_when_they_should() {
    let hosts = Hosts::with_systemd(4);
    // Without a dependency, nothing orders a mount with `nofail` before the agent.
    let disk = |at: &str| {
        format!(
            "mkdir -p /srv/disk {at}; echo '/srv/disk {at} none bind,nofail' >>/etc/fstab; systemctl daemon-reload; mount {at}"
        )
    };
    hosts.sh(1, &disk(MEMBERS));
    hosts.sh(2, &format!("{}; mkdir /data/etcd /var/lib/quorate; ln -s /data/etcd {MEMBERS}", disk("/data")));
    hosts.up("size: 3", 3);
    let members = hosts.wait_healthy();
    hosts.sh(2, "ls /data/etcd/demo-*/data/member");
    hosts.begin_load(RATE);

    let pids = etcd_pids(&hosts);
    on_all(&hosts, "systemctl restart quorate");
    assert_eq!((hosts.wait_healthy(), etcd_pids(&hosts)), (members.clone(), pids));

    reboot_leader(&hosts);
    for host in ALL {
        reboot_cleanly(&hosts, &[host]);
        assert_eq!(hosts.wait_healthy(), members);
    }

    hosts.succeed(&["host", "drain", "host1"]);
    reboot_cleanly(&hosts, &[1]);
    assert_stays_stopped(&hosts, 1);
    hosts.run_and_wait(&["host", "undrain", "host1"]);
    hosts.finish_load("one host at a time");

    hosts.begin_load(RATE);
    reboot_cleanly(&hosts, &ALL);
    assert_eq!(hosts.wait_healthy(), members);
    for off in [&[hosts.leader()][..], &ALL] {
        hosts.switch("off", off);
        hosts.switch("on", off);
        assert_eq!(hosts.wait_healthy(), members);
    }
    hosts.finish_load("all hosts at once, and power losses");

    succeeded(hosts.try_up("size: 3, asleep: true", 3, 120));
    hosts.reboot(&[2]);
    assert_stays_stopped(&hosts, 2);

    hosts.up("size: 3", 4);
    hosts.run_and_wait(&["host", "remove", "host3"]);
    hosts.wait_on(3, "! pgrep -x etcd");
    hosts.reboot(&[3]);
    assert_stays_stopped(&hosts, 3);
}

//! The upgrade from the last release.

use std::mem::replace;

use quorate_test::{
    etcd::wait_until,
    hosts::{Hosts, assert_refused, succeeded},
    tag,
    up::last_release,
    users::user,
};

use super::{ALL, RATE, etcd_pids, on_all, reboot_leader};

#[tag(soak, systemd_hosts, last_release, heavy)]
#[test]
fn an_upgrade_from_the_last_release_restarts_no_member() {
    let mut hosts = Hosts::with_systemd(3);
    let new = replace(&mut hosts.quorate, last_release());
    hosts.up("size: 3", 3);
    hosts.quorate = new;
    let (members, pids) = (hosts.wait_healthy(), etcd_pids(&hosts));
    let running = || on_all(&hosts, "cksum </proc/$(systemctl show --property MainPID --value quorate)/exe");
    let [old, ..] = running();
    hosts.begin_load(RATE);

    hosts.sh(3, "systemctl stop ssh");
    assert_refused(&hosts.try_up("size: 3", 3, 180), 0, "skipping installation on host3");
    assert_eq!(running().map(|sum| sum == old), [false, false, true]);

    // Each release leads once, and changes what the agents of the other release do.
    // Users are only added, because revoking read access restarts the members.
    let mut users = String::new();
    for (leading, name) in [(3, "first"), (1, "second")] {
        let others = || ALL.into_iter().filter(|host| *host != leading);
        others().for_each(|host| _ = hosts.sh(host, "systemctl stop quorate"));
        wait_until("the remaining agent leads", || hosts.leading_agent() == leading);
        others().for_each(|host| _ = hosts.sh(host, "systemctl start quorate"));
        users += &user(name, "{prefix: /app/, may: Read}");
        let manifest = hosts.edited_manifest("size: 3, auth: {mode: Enabled}", 3, |text| text + &users);
        succeeded(hosts.apply(&manifest, &[]));
        ALL.iter()
            .for_each(|host| hosts.wait_on(*host, &format!("ls /var/lib/quorate/users/{name}/tls.key")));
    }

    hosts.sh(3, "systemctl start ssh");
    let output = hosts.command(&["up", "--timeout", "180"]);
    assert!(!String::from_utf8_lossy(&output.stderr).contains("edited"), "{output:?}");
    succeeded(output);
    assert!(!running().contains(&old));
    assert_eq!((hosts.wait_healthy(), etcd_pids(&hosts)), (members, pids));

    reboot_leader(&hosts);
    hosts.finish_load("upgrade");
}

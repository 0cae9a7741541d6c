//! Disks that are emptied, full or not mounted.

use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused},
    tag,
};

use crate::RATE;

const KILL: &str = "pkill -KILL -x etcd";

#[tag(gate, slow)]
#[test]
fn a_member_whose_data_is_gone_is_replaced() {
    let hosts = Hosts::start(3);
    hosts.begin_load(RATE);
    let replaced = |old: &str| {
        hosts.wait("the member is replaced", |status| {
            status.is("Ready") && status.members.iter().all(|member| member.name != old)
        })
    };
    for (host, script) in [(1, format!("rm -r {MEMBERS}/*/data; {KILL}")), (2, format!("rm -r {MEMBERS}/*"))]
    {
        let old = hosts.member_on(host).name;
        hosts.sh(host, &script);
        replaced(&old);
    }
    let old = hosts.member_on(3).name;
    hosts.sh(3, "mv /var/lib/quorate /var/lib/wiped");
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[3]));
    hosts.wait_for_message("cannot reach the agent on host3");
    assert_refused(&hosts.try_up("size: 3", 3, 60), 1, "mount its disk, or discard");
    hosts.add(3);
    replaced(&old);
    hosts.finish_load("emptied").assert_most_acknowledged("emptied");
}

#[tag(soak)]
#[test]
fn the_advice_for_a_new_machine_with_the_name_of_a_dead_host_works() {
    let hosts = Hosts::prepare(4);
    hosts.up("size: 3", 3);
    let lost = hosts.member_on(3).name;
    hosts.switch("off", &[3]);

    let replace_host3 = |name: &str| {
        let old = format!("name: host3, address: {}", hosts.address(3));
        let new = format!("name: {name}, address: {}", hosts.address(4));
        hosts.apply(&hosts.edited_manifest("size: 3", 3, |text| text.replace(&old, &new)), &[])
    };
    hosts.wait_for_message("host host3 is unreachable");
    assert_refused(&replace_host3("host3"), 1, "`quorate host forget host3`, and list the host at");

    hosts.succeed(&["host", "forget", "host3"]);
    quorate_test::hosts::succeeded(replace_host3("host4"));
    hosts.wait("the member is replaced", |status| {
        status.is("Ready") && status.members.iter().all(|member| member.name != lost)
    });
}

#[tag(gate, slow)]
#[test]
fn a_member_whose_disk_is_full_or_not_mounted_is_waited_for() {
    let hosts = Hosts::prepare(3);
    let mount = format!("mount --bind /srv/disk {MEMBERS}");
    hosts.sh(1, &format!("mkdir -p /srv/disk {MEMBERS}; {mount}"));
    hosts.sh(2, "mkdir /var/lib/quorate; mount -t tmpfs -o size=300m disk /var/lib/quorate");
    hosts.up("size: 3", 3);
    let members = hosts.wait_healthy();
    hosts.begin_load(RATE);

    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[1]));
    hosts.wait_for_message("is not on the disk that the member was created on");
    assert_eq!(hosts.sh(1, &format!("ls -A {MEMBERS}")), "", "nothing is written to the mount point");
    assert_eq!(hosts.succeed(&["host", "list"]).matches(" healthy").count(), 2);
    hosts.sh(1, &mount);
    assert_eq!(hosts.wait_healthy(), members);

    hosts.sh(2, &format!("cat /dev/zero >/var/lib/quorate/filling || {KILL} || true"));
    hosts.wait_for_message("free some space");
    hosts.succeed(&["scale", "3"]);
    hosts.sh(2, "rm /var/lib/quorate/filling");
    assert_eq!(hosts.wait_healthy(), members);

    let old = hosts.member_on(1).name;
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[1]));
    hosts.sh(1, &format!("mkdir /srv/new; mount --bind /srv/new {MEMBERS}"));
    hosts.succeed(&["replace", &old]);
    hosts.wait_for_message("the agent cannot write to");
    hosts.sh(1, &format!("chown quorate: {MEMBERS}"));
    assert!(!hosts.wait_healthy().contains(&old));
    hosts.finish_load("disks").assert_most_acknowledged("disks");
}

//! Files that are unreadable, missing or damaged, and installations that get in each other's way.

use base64::{Engine, prelude::BASE64_STANDARD};
use quorate_test::{
    corruption::branch_children,
    hosts::{Hosts, MEMBERS, assert_refused, succeeded},
    tag,
};

use crate::{RATE, helpers::processes};

#[tag(gate, slow)]
#[test]
fn only_data_that_is_proven_damaged_is_given_up() {
    let hosts = Hosts::start(3);
    let (members, before) = (hosts.wait_healthy(), processes(&hosts));
    let database = format!("{MEMBERS}/*/data/member/snap/db");
    let reboot = |host| ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[host]));
    hosts.begin_load(RATE);

    let invalid = "size: 3, etcd: {extraArgs: {no-such-flag: x}}";
    assert_refused(&hosts.try_up(invalid, 3, 1), 5, "");
    hosts.wait_for_message("etcd exits in a trial");
    hosts.up("size: 3", 3);
    hosts.sh(2, &format!("chown root {database}"));
    hosts.succeed(&["restart", "host2"]);
    hosts.wait_for_message("snap/db failed: Permission denied");
    assert_eq!(processes(&hosts), before);

    // The member is down for longer than it takes to replace a member without data.
    hosts.sh(2, &format!("chown root {MEMBERS}/*/data"));
    reboot(2);
    hosts.wait("the stopped member names the cause", |status| {
        let mut stopped = status.members.iter().filter(|member| !member.ready);
        stopped.any(|member| member.message.as_ref().is_some_and(|text| text.contains("Permission denied")))
    });
    std::thread::sleep(quorate_test::SECONDS(10));
    hosts.sh(2, &format!("chown -R quorate {MEMBERS}"));
    assert_eq!(hosts.wait_healthy(), members);

    hosts.sh(1, "rm /var/lib/quorate/agent.yaml");
    reboot(1);
    hosts.wait_on(1, "pgrep -x etcd");
    assert_eq!(hosts.wait_healthy(), members);

    let damaged = hosts.member_on(3).name;
    hosts.sh(3, &format!("kill -STOP {}; truncate -s 16384 {database}", before[2]));
    reboot(3);
    hosts.wait("the damaged member is replaced", |status| {
        status.is("Ready") && status.members.iter().all(|member| member.name != damaged)
    });

    let damaged = hosts.member_on(2).name;
    hosts.sh(2, &format!("kill -STOP {}", processes(&hosts)[1]));
    let bytes = BASE64_STANDARD.decode(hosts.sh(2, &format!("base64 -w0 {database}"))).unwrap();
    for (first, second) in branch_children(&bytes) {
        hosts.sh(
            2,
            &format!("set {database}; dd if=$1 of=$1 bs=1 count=8 skip={first} seek={second} conv=notrunc"),
        );
    }
    reboot(2);
    hosts.wait("the member with a damaged branch page is replaced", |status| {
        status.is("Ready") && status.members.iter().all(|member| member.name != damaged)
    });
    hosts.finish_load("unreadable and damaged data");
}

#[tag(soak)]
#[test]
fn uploads_do_not_disturb_each_other() {
    let hosts = Hosts::start(3);
    // A dropped upload keeps its file open.
    hosts.sh(1, "cd /usr/local/bin; rm quorate; setsid -f sleep 600 >quorate.new 2>&1");
    std::thread::scope(|scope| {
        for name in ["first", "second"] {
            let mut up = std::process::Command::new(&hosts.quorate);
            up.args(["up", "--timeout", "180", "-f"])
                .arg(hosts.temp_dir.path().join("cluster.yaml"));
            up.arg("--dir").arg(hosts.temp_dir.path().join(name)).env_remove("QUORATE_ETCD");
            scope.spawn(move || succeeded(up.output().unwrap()));
        }
    });
    hosts.sh(1, "quorate status && ! ls /usr/local/bin/quorate.*.new");
}

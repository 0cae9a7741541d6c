//! The table of exit codes on hosts.

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, hosts::Hosts, scenario::exit_codes, tag};

#[tag(soak)]
#[test]
fn an_exit_code_tells_whether_the_change_is_in_effect() {
    let (hosts, new) = (Hosts::prepare(4), binary(Minor::V3_7).version.to_string());
    hosts.up("size: 3", 3);
    exit_codes::run(&hosts, 'H', |line| {
        if line == "@host3-off" {
            hosts.switch("off", &[3]);
            hosts.wait_for_message("quorate host add host3=ADDRESS");
        } else if line == "@host3-without-ssh-and-new-etcd" {
            hosts.switch("on", &[3]);
            hosts.sh(3, &format!("rm -r /usr/local/lib/quorate/etcd/{new}"));
            hosts.sh(3, "sed -i '1i AuthorizedKeysFile /none' /etc/ssh/sshd_config");
            ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[3]));
            hosts.wait_healthy();
        } else if let Some(number) = line.strip_prefix("host add host") {
            let host = format!("host{number}={}", hosts.address(number.parse().unwrap()));
            return Some(hosts.command(&["host", "add", &host]));
        }
        line.strip_prefix("up ")
            .map(|spec| hosts.try_up(&spec.replace("NEW", &new), 3, 120))
    });
}

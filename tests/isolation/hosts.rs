//! The rows for hosts. `tests/systemd` has those that depend on systemd, such as a share that is down at boot.

use std::fs;

use quorate_plan::status::MemberStatus;

use super::{STORE_DOWN, scrape};
use crate::common::{
    hosts::{Hosts, MEMBERS, assert_refused, number, succeeded},
    scenario::{
        Platform, USER,
        isolation::{Cluster, Isolated, MISTYPED_KEY},
    },
};

const HOSTS: [usize; 3] = [1, 2, 3];

use crate::common::scenario::isolation::enables_authentication_despite_a_long_password;

crate::test_isolation!(hosts());

#[test]
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(hosts());
}

fn hosts() -> Hosts {
    Hosts::prepare(HOSTS.len())
}

/// Adds a variable to the agents' environment.
fn set(hosts: &Hosts, (name, value): (&str, &str)) {
    HOSTS.iter().for_each(|host| _ = hosts.sh(*host, &format!("echo {name}={value} >>/etc/default/quorate")));
}

fn restart_agents(hosts: &Hosts) {
    HOSTS.iter().for_each(|host| _ = hosts.sh(*host, "kill $(cat /run/quorate-agent.pid)"));
}

fn manifest(hosts: &Hosts, fields: &[&str], users: &str) -> String {
    hosts.edited_manifest(&format!("size: 3, {}", fields.join(", ")), HOSTS.len(), |text| text + users)
}

impl Isolated for Hosts {
    fn prepare(&mut self) -> String {
        STORE_DOWN
            .into_iter()
            .chain([("QUORATE_HTTP", "0.0.0.0:9180")])
            .for_each(|variable| set(self, variable));
        "{url: /var/lib/quorate/store}".into()
    }

    fn store_password(&mut self, password: &str) -> String {
        let file = self.temp_dir.path().join("password");
        fs::write(&file, password).unwrap();
        format!("{{file: '{}'}}", file.display())
    }

    fn edit(&mut self, fields: &[&str], users: &str) {
        succeeded(self.apply(&manifest(self, fields, users), &[]));
    }

    fn reboot(&mut self, members: &[&MemberStatus]) {
        let hosts: Vec<_> = members.iter().map(|member| number(&member.node)).collect();
        self.switch("off", &hosts);
        self.switch("on", &hosts);
    }

    /// Includes the start time, because etcd often has the same PID after a reboot.
    fn run_id(&self, member: &MemberStatus) -> String {
        self.sh(number(&member.node), &format!("cut -d' ' -f1,22 /proc/{}/stat", self.process(member)))
    }

    fn wipe(&mut self, member: &MemberStatus) {
        let (pid, name) = (self.process(member), &member.name);
        // The agent may be quicker to kill a member that has no data.
        let script = format!("kill -STOP {pid}; rm -r {MEMBERS}/{name}/data; kill -KILL {pid} || true");
        self.sh(number(&member.node), &script);
    }

    fn metrics(&self) -> Option<String> {
        scrape(&format!("{}:9180", self.address(self.engine())))
    }
}

#[test]
fn a_mistyped_recipient_is_refused() {
    let mut cluster = Cluster::healthy(hosts());
    let backup = format!(
        "backup: {{schedule: '@daily', store: {{url: /a}}, encryption: {{recipients: [{MISTYPED_KEY}]}}}}"
    );
    let output = cluster.platform.apply(&manifest(&cluster.platform, &[&backup], ""), &[]);
    assert_refused(&output, 3, "recipient 1");
    cluster.survives();
}

#[test]
fn an_object_store_behind_a_proxy_that_is_down() {
    let mut cluster = Cluster::healthy(hosts());
    ["HTTP_PROXY", "HTTPS_PROXY"]
        .iter()
        .for_each(|name| set(&cluster.platform, (name, "http://127.0.0.1:1")));
    cluster.edit_backup("schedule: '@daily', store: {url: 's3://backups/etcd'}");
    cluster.reports("Recording", "").survives();
}

#[test]
fn a_metrics_address_that_is_invalid() {
    let mut cluster = Cluster::healthy(hosts());
    set(&cluster.platform, ("QUORATE_HTTP", "9180"));
    restart_agents(&cluster.platform);
    cluster.reports("MetricsReady", "9180").survives();
    set(&cluster.platform, ("QUORATE_HTTP", "0.0.0.0:9180"));
    restart_agents(&cluster.platform);
    cluster.recovers();
}

#[test]
fn a_hook_that_fails() {
    let mut cluster = Cluster::healthy(hosts());
    let hook = format!("/etc/quorate/hooks/{USER}");
    let install = format!(
        "umask 022; mkdir -p /etc/quorate/hooks; printf '#!/bin/sh\\nexit 7' >{hook}; chmod 755 {hook}"
    );
    cluster.platform.sh(2, &install);
    cluster.reports("HooksReady", "host2: ").survives();
    cluster.platform.sh(2, &format!("sed -i s/7/0/ {hook}"));
    cluster.recovers();
}

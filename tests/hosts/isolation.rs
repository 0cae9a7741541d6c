//! The isolation table on hosts. [`super::systemd`] has the rows that depend on systemd, such as a share that is
//! down at boot.

use quorate_test::{
    hosts::{Hosts, assert_refused},
    scenario::{
        USER,
        isolation::{
            Cluster, Isolated, MISTYPED_KEY, enables_authentication_despite_a_long_password,
            hosts::{HOSTS, manifest, set},
        },
    },
    tag,
};

quorate_test::test_isolation!(hosts());
quorate_test::test_stores!(hosts());

#[tag(gate)]
#[test]
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(hosts());
}

fn hosts() -> Hosts {
    Hosts::prepare(HOSTS.len())
}

fn restart_agents(hosts: &Hosts) {
    HOSTS
        .iter()
        .for_each(|host| _ = hosts.sh(*host, "kill $(cat /run/quorate-agent.pid)"));
}

#[tag(gate)]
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

#[tag(gate)]
#[test]
fn up_fails_for_a_new_store_that_an_agent_cannot_use() {
    let mut hosts = hosts();
    Isolated::prepare(&mut hosts);
    let up = |url: &str| {
        hosts.try_up(&format!("size: 3, backup: {{schedule: 0 0 29 2 *, store: {{url: '{url}'}}}}"), 3, 180)
    };

    hosts.sh(3, "mkdir /srv/store; touch /srv/store/of-root");
    for _ in ["creation", "repetition"] {
        assert_refused(&up("/srv/store"), 1, "spec.backup.store is unusable on host3");
    }

    hosts.sh(3, "chown quorate /srv/store");
    assert_refused(&up("/srv/store"), 0, "the hosts do not share the backup store");

    assert_refused(&up("s3://backups/etcd"), 1, "spec.backup.store is unusable on host1");
    assert_refused(&up("/var/share/store"), 0, "");
    assert_eq!(hosts.sh(1, "ls -A /var/share/store"), ".quorate-store");
}

#[tag(gate)]
#[test]
fn an_object_store_behind_a_proxy_that_is_down() {
    let mut cluster = Cluster::healthy(hosts());
    ["HTTP_PROXY", "HTTPS_PROXY"]
        .iter()
        .for_each(|name| set(&cluster.platform, (name, "http://127.0.0.1:1")));
    cluster.edit_backup("schedule: '@daily', store: {url: 's3://backups/etcd'}");
    cluster.reports("Recording", "").survives();
}

#[tag(gate)]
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

#[tag(gate)]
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

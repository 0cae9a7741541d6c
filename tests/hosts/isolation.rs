//! [Isolation](quorate_test::scenario::isolation) on hosts. [`super::systemd`] has the faults that depend on systemd, such as
//! a share that is down at boot.

use quorate_test::{
    hosts::{Hosts, assert_refused},
    scenario::{
        USER,
        isolation::{
            Cluster, Isolated, MISTYPED_KEY, PASSWORD, enables_authentication_despite_a_long_password,
            hosts::{HOSTS, manifest, set},
            stores,
        },
    },
    tag,
};

fn hosts() -> Hosts {
    Hosts::prepare(HOSTS.len())
}

#[tag(gate, slow)]
#[test]
fn faults_of_a_hook_a_password_the_backups_and_the_metrics() {
    let mut cluster = Cluster::healthy(hosts());
    refuses_mistyped_recipient(&cluster.platform);

    install_hook(&cluster.platform, 7);
    cluster.reports("HooksReady", "host2: ");
    cluster.reports_long_password();

    for name in ["HTTP_PROXY", "HTTPS_PROXY"] {
        set(&cluster.platform, (name, "http://127.0.0.1:1"));
    }
    cluster.reports_broken_backups("{url: 's3://backups/etcd'}");

    // This fault comes last, because the others need their metrics.
    restart_agents_with_metrics_at(&cluster.platform, "9180");
    cluster.reports("MetricsReady", "9180");

    cluster.survives();

    install_hook(&cluster.platform, 0);
    restart_agents_with_metrics_at(&cluster.platform, "0.0.0.0:9180");
    cluster.platform.store_password(PASSWORD);
    cluster.recovers();
}

fn refuses_mistyped_recipient(hosts: &Hosts) {
    let backup = format!(
        "backup: {{schedule: '@daily', store: {{url: /a}}, encryption: {{recipients: [{MISTYPED_KEY}]}}}}"
    );
    let output = hosts.apply(&manifest(hosts, &[&backup], ""), &[]);
    assert_refused(&output, 3, "recipient 1");
}

/// Installs a hook for the user on host 2.
fn install_hook(hosts: &Hosts, exit_code: u8) {
    let hook = format!("/etc/quorate/hooks/{USER}");
    let script = format!(
        "umask 022; mkdir -p /etc/quorate/hooks; printf '#!/bin/sh\\nexit {exit_code}' >{hook}; chmod 755 {hook}"
    );
    hosts.sh(2, &script);
}

fn restart_agents_with_metrics_at(hosts: &Hosts, address: &str) {
    set(hosts, ("QUORATE_HTTP", address));
    for host in HOSTS {
        hosts.sh(host, "kill $(cat /run/quorate-agent.pid)");
    }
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
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(hosts());
}

#[tag(soak)]
#[test]
fn a_read_only_store() {
    stores::a_read_only_store(hosts());
}

#[tag(soak)]
#[test]
fn an_unreadable_and_then_slow_store() {
    stores::an_unreadable_and_then_slow_store(hosts());
}

#[tag(soak)]
#[test]
fn a_store_with_a_copy_of_itself() {
    stores::a_store_with_a_copy_of_itself(hosts());
}

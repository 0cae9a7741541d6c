//! The change log recorder and the extra backups follow the leading agent.

use quorate_test::{hosts::Hosts, tag};

#[tag(soak)]
#[test]
fn another_host_records_and_takes_extra_backups_when_the_leading_host_dies() {
    let (hosts, store) = (Hosts::prepare(3), "/var/lib/quorate/store");
    (1..=3).for_each(|host| _ = hosts.sh(host, "echo QUORATE_HTTP=127.0.0.1:9180 >/etc/default/quorate"));
    let extra = "extraBackups: {afterRevisions: 10, minInterval: 1s}";
    hosts.up(
        &format!(
            "size: 3, backup: {{store: {{url: {store}}}, schedule: 0 0 29 2 *, continuous: true, {extra}}}"
        ),
        3,
    );
    hosts.wait("changes are recorded", |status| status.is("Recording"));
    let lost = hosts.leading_agent();
    hosts.switch("off", &[lost]);
    hosts.wait("another agent records", |status| status.ready_members == 2 && status.is("Recording"));
    (0..10).for_each(|number| _ = hosts.etcdctl(&["put", "key", &format!("after-{number}")]));
    let next = hosts.leading_agent();
    hosts.wait_on(next, &format!("grep -r after-9 {store}/_/demo/*/log"));
    hosts.wait_on(next, &format!("grep -l expires {store}/_/demo/*/*/manifest.json | xargs grep verified"));
    hosts.wait_on(
        next,
        "curl -s --noproxy '*' 127.0.0.1:9180/metrics | grep '^quorate_backup_backlog_revisions.* [0-9]$'",
    );

    // Without a quorum, no agent leads.
    hosts.switch("off", &[next]);
    let shown = hosts.command(&["status", "-o", "json"]).stdout;
    assert!(
        !serde_json::from_slice::<quorate_plan::status::ClusterStatus>(&shown)
            .unwrap()
            .is("Recording")
    );
}

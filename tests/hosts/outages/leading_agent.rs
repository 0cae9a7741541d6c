//! Another agent takes over when the leading agent's host fails, or its keys in etcd are deleted or changed.

use std::{collections::BTreeSet, thread::sleep, time::Instant};

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    MILLIS, SECONDS,
    etcd::{binary, wait_until},
    hosts::Hosts,
    tag,
};

use crate::RATE;

/// Suspends the agent as soon as it logs the success of a step that has a file in `/srv`. The poll interval
/// is short because `tail` must poll on the hosts' file system, and steps are about 20 ms apart.
const HALT: &str = r#"setsid -f nice -n -20 sh -c 'tail -n 0 -s 0.005 -f /var/log/quorate.log | while read -r line; do
  step=${line#*INFO* step=\"} && step=${step%%\"*}
  [ -e "/srv/$step" ] && read -r pid </run/quorate-agent.pid && kill -STOP $pid && echo $step >/run/halted && break
done' >/dev/null 2>&1"#;

/// Power-cycles the leading agent's host after each of the given kinds of step.
fn power_cycle_after(
    hosts: &Hosts,
    count: usize,
    steps: &[&str],
    begin: impl FnOnce(),
    done: impl Fn(&ClusterStatus) -> bool,
) {
    let on_all = |script: &str| (1..=count).for_each(|host| _ = hosts.sh(host, script));
    on_all(&format!("cd /srv; touch {}; pkill -x tail || true; {HALT}", steps.join(" ")));
    let mut left: BTreeSet<_> = steps.iter().copied().collect();
    begin();
    let start = Instant::now();
    while !left.is_empty()
        || !hosts
            .leader_status()
            .is_some_and(|(_, status)| status.is("Ready") && done(&status))
    {
        assert!(start.elapsed() < SECONDS(400), "steps {left:?} remain: {:#?}", hosts.leader_status());
        sleep(MILLIS(500));
        for host in 1..=count {
            let step = hosts.sh(host, "cat /run/halted || true");
            // The next leading agent may be suspended at the same step before the step's file is removed.
            if !step.is_empty() {
                left.remove(&*step);
                ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[host]));
                on_all(&format!("rm -f /srv/{step}"));
                hosts.sh(host, HALT);
            }
        }
    }
}

#[tag(gate, slow)]
#[test]
fn the_leading_agent_fails_at_each_step_of_scaling() {
    let hosts = Hosts::start(5);
    hosts.begin_load(RATE);
    for (size, steps) in [
        (5, &["Reserve", "AddLearner", "Admit", "Start", "Promote"][..]),
        (3, &["Drain", "Remove", "Discard"]),
    ] {
        power_cycle_after(
            &hosts,
            5,
            steps,
            || _ = hosts.succeed(&["scale", &size.to_string()]),
            |status| status.size == size,
        );
    }
    assert_eq!(hosts.etcdctl(&["member", "list"]).lines().count(), 3);
    hosts.finish_load("scale").assert_most_acknowledged("scale");
}

#[tag(soak)]
#[test]
fn the_leading_agent_fails_at_each_step_of_an_upgrade() {
    let hosts = Hosts::prepare(3);
    hosts.up(&format!("size: 3, version: {}", binary(Minor::V3_5).version), 3);
    let members = hosts.wait_healthy();
    hosts.begin_load(RATE);
    let upgraded = |status: &ClusterStatus| status.version == Some(hosts.binary.version.to_string());
    power_cycle_after(
        &hosts,
        3,
        &["Snapshot", "Drain", "Renew", "Undrain"],
        || _ = hosts.try_up("size: 3", 3, 0),
        upgraded,
    );
    // Test MoveLeader separately, because the failures above may move leadership and make the step
    // unnecessary.
    let leader = hosts.member_on(hosts.leader()).name;
    let restart = || {
        hosts.succeed(&["restart", &leader]);
        hosts.wait("the restart has started", |status| !status.is("Ready"));
    };
    power_cycle_after(&hosts, 3, &["MoveLeader"], restart, upgraded);
    assert_eq!(hosts.wait_healthy(), members);
    hosts.finish_load("upgrade").assert_most_acknowledged("upgrade");
}

#[tag(gate, slow)]
#[test]
fn an_agent_leads_whatever_clients_write() {
    let hosts = Hosts::prepare(3);
    hosts.up("size: 3, etcd: {quotaBackendBytes: 16777216}", 3);

    a_leader_key_with_the_lease_of_a_client_is_deleted(&hosts);
    clients_delete_all_keys_change_them_and_fill_the_database(&hosts);
}

/// The client's other keys on that lease are kept.
fn a_leader_key_with_the_lease_of_a_client_is_deleted(hosts: &Hosts) {
    let granted = hosts.etcdctl(&["lease", "grant", "3600"]);
    let lease = format!("--lease={}", granted.split(' ').nth(1).unwrap());
    hosts.etcdctl(&["put", "/other", "kept", &lease]);
    hosts.etcdctl(&["put", "/quorate/leader", "host1", &lease]);
    wait_until("the status names the key", || {
        let output = hosts.command(&["status"]);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).contains("/quorate/leader")
    });
    hosts.wait_healthy();
    assert_eq!(hosts.etcdctl(&["get", "/other", "--print-value-only"]), "kept\n");
}

/// Needs a small quota, and ends with a larger one and with authentication.
fn clients_delete_all_keys_change_them_and_fill_the_database(hosts: &Hosts) {
    let members = hosts.wait_healthy();
    let get = |key| hosts.etcdctl(&["get", key, "--print-value-only"]);
    let back = || {
        wait_until("the keys are restored", || {
            get("/quorate/register").contains("\"size\":3") && get("/quorate/leader").starts_with("host")
        })
    };
    hosts.etcdctl(&["del", "", "--prefix"]);
    hosts.begin_load(RATE);
    back();
    let edited = get("/quorate/register")
        .replace("\"size\":3", "\"size\":7")
        .replace("\"number\":", "\"number\":9");
    hosts.etcdctl(&["put", "/quorate/leader", "nobody"]);
    hosts.etcdctl(&["put", "/quorate/register", edited.trim()]);
    back();
    assert_eq!(hosts.wait_healthy(), members);
    hosts.finish_load("keys");

    let etcdctl = hosts.binary.path.with_file_name("etcdctl");
    hosts.sh(1, &format!(
        "cd /var/lib/quorate/tls; while yes | head -c 1000000 | {} --endpoints https://127.0.0.1:2379 --cacert ca.crt --cert client.crt \
         --key client.key put large; do :; done",
        etcdctl.display()
    ));
    hosts.wait_for_message("NOSPACE");
    // With the alarm raised, etcd grants no lease to the next leading agent.
    let leading = hosts.leading_agent();
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[leading]));
    hosts.wait_for_message("NOSPACE");
    let manifest = hosts.manifest("size: 3, auth: {mode: Enabled}, etcd: {quotaBackendBytes: 167772160}", 3);
    let text = std::fs::read_to_string(&manifest).unwrap() + &quorate_test::users::many(1);
    std::fs::write(&manifest, text).unwrap();
    hosts.succeed(&["up", "-f", &manifest, "--etcd", &quorate_test::hosts::etcds()]);
    hosts.etcdctl(&["put", "room", "again"]);
    back();
    assert!(
        hosts.etcdctl(&["auth", "status"]).contains("true")
            && hosts.dir().join("users/user0/tls.key").exists()
    );
    (1..=3).for_each(|host| hosts.wait_on(host, "[ -s /var/lib/quorate/users/user0/tls.key ]"));
}

//! A spec that does not work takes no cluster down, and can be corrected in every state.

use std::{
    fs,
    io::{BufRead, BufReader},
    ops::RangeInclusive,
    os::unix::fs::{PermissionsExt, symlink},
    process::{Command, Output, Stdio},
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{EXTREME_OPTIONS, binary},
    hosts::{Hosts, MEMBERS, assert_refused, succeeded},
    output::assert_contains_all,
    tag,
};

use crate::helpers::processes;

const UNKNOWN_FLAG: &str = "etcd: {extraArgs: {no-such-flag: x}}";
const ETCD_ERROR: &str = "flag provided but not defined: -no-such-flag";
const NO_LEADER: &str = "quorate status 2>&1 | grep -q 'there is no leading agent'";

/// Creates hosts whose etcd misbehaves as its variable `FAULT` says.
fn with_faulty_etcd() -> Hosts {
    with_faulty_etcd_on(3)
}

fn with_faulty_etcd_on(count: usize) -> Hosts {
    let hosts = Hosts::prepare(count);
    let real = &hosts.binary.path;
    let script = format!(
        r#"#!/bin/sh
case "$FAULT $*" in
slow*--name=trial*) touch /srv/faults/delayed; sleep 12 ;;
member*--name=trial*) ;;
lenient*--name=trial*) set -- "$@" --max-txn-ops=128 ;;
member* | first*--advertise-client-urls=https://10.9.???.201:*) touch /srv/faults/failed; echo injected fault >&2; exit 1 ;;
later*) if [ -e /srv/broken ]; then echo injected fault >&2; exit 1; fi ;;
deaf*--name=trial*) ;;
deaf*--listen-peer-urls*) if [ -e /srv/broken ]; then set -- "$@" --listen-peer-urls=https://127.0.0.1:2399; fi ;;
esac
exec {} "$@"
"#,
        real.display()
    );
    fs::write(faulty_etcd(&hosts), script).unwrap();
    fs::set_permissions(faulty_etcd(&hosts), fs::Permissions::from_mode(0o755)).unwrap();
    for tool in ["etcdutl", "etcdctl"] {
        symlink(real.with_file_name(tool), hosts.temp_dir.path().join(tool)).unwrap();
    }

    let script =
        format!("mkdir -m 777 /srv/faults; rm /usr/local/lib/quorate/etcd/{}/etcd", hosts.binary.version);
    (1..=count).for_each(|host| _ = hosts.sh(host, &script));
    hosts
}

fn faulty_etcd(hosts: &Hosts) -> String {
    hosts.temp_dir.path().join("etcd").display().to_string()
}

/// Like [`Hosts::try_up`], but installs the faulty etcd.
fn up(hosts: &Hosts, spec: &str, seconds: u32) -> Output {
    up_on(hosts, spec, 1..=3, seconds)
}

fn up_on(hosts: &Hosts, spec: &str, listed: RangeInclusive<usize>, seconds: u32) -> Output {
    let is_listed = |line: &&str| (1..*listed.start()).all(|host| !line.contains(&format!("host{host},")));
    let manifest = hosts
        .edited_manifest(spec, *listed.end(), |text| text.split_inclusive('\n').filter(is_listed).collect());
    hosts.command(&["up", "-f", &manifest, "--etcd", &faulty_etcd(hosts), "--timeout", &seconds.to_string()])
}

fn restore(hosts: &Hosts, store: &str, spec: &str, flag: &str) -> Output {
    hosts.command(&[
        "restore",
        "-f",
        &hosts.manifest(spec, 3),
        "--from",
        store,
        "--etcd",
        &faulty_etcd(hosts),
        flag,
    ])
}

fn spec(fault: &str) -> String {
    format!("size: 3, etcd: {{extraEnv: {{FAULT: {fault}}}}}")
}

/// Makes the members with the fault `later` crash loop, and restarts those with the fault `deaf`.
fn break_members(hosts: &Hosts) {
    (1..=3).for_each(|host| _ = hosts.sh(host, "touch /srv/broken; kill -KILL $(pgrep -ox etcd)"));
    hosts.wait_on(1, NO_LEADER);
}

/// Writes a key, and returns the store of a backup that has it.
fn back_up(hosts: &Hosts) -> String {
    let store = hosts.temp_dir.path().join("store").display().to_string();
    hosts.etcdctl(&["put", "key", "kept"]);
    hosts.succeed(&["backup", "--to", &store]);
    store
}

fn assert_has_key(hosts: &Hosts) {
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]), "kept\n");
}

#[tag(gate, slow)]
#[test]
fn a_running_cluster_applies_only_the_edits_that_can_work() {
    let hosts = Hosts::start(3);

    a_leader_commits_an_edit_that_was_stored_behind_a_partition(&hosts);
    hosts.up("size: 3", 3);
    removing_the_version_withdraws_an_upgrade_that_was_rejected(&hosts);
    edits_that_cannot_work_fail_a_dry_run_and_restart_no_member(&hosts);
}

/// Leaves the variable `FAULT` in the spec.
fn a_leader_commits_an_edit_that_was_stored_behind_a_partition(hosts: &Hosts) {
    let isolated = hosts.leading_agent() % 3 + 1;
    let manifest = fs::read_to_string(hosts.manifest(&spec("none"), 3)).unwrap();
    hosts.switch("cut", &[isolated]);

    let script = format!(
        "cat >/srv/edit.yaml <<END\n{manifest}END\nquorate up -f /srv/edit.yaml --timeout 1 2>&1 || true"
    );
    assert_contains_all(&hosts.sh(isolated, &script), &["the agents have stored the spec"]);
    let generation = hosts.wait("an agent leads", |_| true).observed_generation;

    hosts.switch("reconnect", &[isolated]);
    hosts.wait("the edit is applied", |status| status.observed_generation > generation && status.is("Ready"));
    (1..=3).for_each(|host| _ = hosts.sh(host, &format!("grep FAULT {MEMBERS}/*/member.yaml")));
}

/// The cluster keeps its version, and is ready afterwards.
fn removing_the_version_withdraws_an_upgrade_that_was_rejected(hosts: &Hosts) {
    let old = hosts.binary.version.to_string();
    let new = binary(Minor::V3_7).version;

    let edit = format!("size: 3, version: {new}, etcd: {{extraArgs: {{enable-v2: 'true'}}}}");
    assert_refused(&hosts.try_up(&edit, 3, 300), 1, "does not support --enable-v2");

    let reverted = hosts.edited_manifest("size: 3", 3, |text| text.replace(&format!(", version: {old}"), ""));
    succeeded(hosts.apply(&reverted, &[]));
    assert_eq!(hosts.wait("the spec", |status| status.is("Ready")).version, Some(old));
}

/// Leaves a rejected edit in the spec.
fn edits_that_cannot_work_fail_a_dry_run_and_restart_no_member(hosts: &Hosts) {
    let etcdctl = hosts.binary.path.with_file_name("etcdctl");
    hosts.sh(1, &format!(
        "cd /var/lib/quorate/tls; for n in $(seq 30); do yes | head -c 1000000 | {} --endpoints https://127.0.0.1:2379 \
         --cacert ca.crt --cert client.crt --key client.key --command-timeout 60s put key$n; done",
        etcdctl.display()
    ));
    let before = processes(hosts);

    for (options, cause) in [
        ("quotaBackendBytes: 20000000", "the lower quota is rejected"),
        ("extraArgs: {enable-v2: 'true'}", "does not support --enable-v2"),
    ] {
        let manifest = hosts.manifest(&format!("size: 3, etcd: {{{options}}}"), 3);
        assert_refused(&hosts.apply(&manifest, &["--dry-run"]), 1, cause);
        assert_refused(&hosts.apply(&manifest, &[]), 1, cause);
    }

    hosts.etcdctl(&["put", "still", "writable"]);
    assert_eq!(processes(hosts), before);
}

#[tag(soak)]
#[test]
fn a_creation_an_adoption_and_a_migration_fail_before_they_change_anything() {
    let hosts = Hosts::prepare(4);
    assert_refused(&hosts.try_up(&format!("size: 3, {UNKNOWN_FLAG}"), 3, 60), 3, ETCD_ERROR);

    hosts.start_unmanaged(&[4]);
    let join = format!("size: 3, bootstrap: {{join: {{endpoints: ['http://{}:2379']}}}}", hosts.address(4));
    assert_refused(&hosts.try_up(&format!("{join}, {UNKNOWN_FLAG}"), 3, 60), 3, ETCD_ERROR);

    hosts.start_unmanaged(&[1, 2, 3]);
    let before = processes(&hosts);
    let adopt = "size: 3, bootstrap: {adopt: true}";
    assert_refused(&hosts.try_up(&format!("{adopt}, {UNKNOWN_FLAG}"), 3, 60), 3, ETCD_ERROR);
    hosts.sh(1, "[ ! -e /var/lib/quorate/register.json ]");

    // An edit during the adoption meets the trial of the first successor.
    hosts.try_up(&format!("{adopt}, paused: true"), 3, 1);
    hosts.wait("the adoption is paused", |status| status.is("Paused"));
    hosts.try_up(&format!("{adopt}, paused: true, {UNKNOWN_FLAG}"), 3, 1);
    hosts.try_up(&format!("{adopt}, {UNKNOWN_FLAG}"), 3, 1);
    hosts.wait_for_message(ETCD_ERROR);
    assert_eq!(processes(&hosts), before);

    hosts.up(adopt, 3);
}

#[tag(soak)]
#[test]
fn an_unformed_cluster_gives_up_a_host_and_takes_a_corrected_spec() {
    let hosts = with_faulty_etcd_on(4);
    assert_refused(&up_on(&hosts, &spec("member"), 1..=4, 1), 5, "timed out");
    assert_eq!(hosts.wait_for_message("injected fault").cluster_id, None);

    hosts.succeed(&["host", "remove", "host1"]);
    hosts.wait_on(1, "[ ! -e /var/lib/quorate/register.json ]");
    hosts.wait_on(4, "[ -e /srv/faults/failed ]");
    assert_refused(&hosts.command(&["host", "remove", "host2"]), 3, "add a host first");

    assert_refused(&up_on(&hosts, &format!("size: 3, {UNKNOWN_FLAG}"), 2..=4, 180), 1, ETCD_ERROR);
    succeeded(up_on(&hosts, "size: 3", 2..=4, 180));
    hosts.wait_healthy();
}

#[tag(soak)]
#[test]
fn an_unformed_cluster_forgets_the_only_host_that_may_lead() {
    let hosts = with_faulty_etcd_on(4);
    assert_refused(&up_on(&hosts, &spec("first"), 1..=4, 1), 5, "timed out");
    hosts.wait_on(1, "[ -e /srv/faults/failed ]");
    assert_eq!(hosts.wait_for_message("forming: 2 of 3 members are ready").cluster_id, None);

    hosts.switch("off", &[1]);
    hosts.run_and_wait(&["host", "forget", "host1"]);
    let members = hosts.wait_healthy();

    hosts.switch("on", &[1]);
    hosts.wait_on(1, "[ ! -e /var/lib/quorate/register.json ]");
    assert_eq!(hosts.wait_healthy(), members);
}

#[tag(gate, slow)]
#[test]
fn an_edit_repairs_failing_members_without_a_leading_agent() {
    let hosts = with_faulty_etcd();
    succeeded(up(&hosts, &spec("later"), 180));
    let members = hosts.wait_healthy();
    hosts.etcdctl(&["put", "key", "kept"]);
    break_members(&hosts);

    // An edit that fails too reaches every failing member, and each of them returns.
    assert_refused(&up(&hosts, &spec("member"), 1), 5, "the agents have stored the spec");
    let returned = "grep -o 'returning [^ ]* to the known-good' /var/log/quorate.log | sort -u | wc -l";
    hosts.wait_on(1, &format!("[ $({returned}) = 3 ]"));
    (2..=3).for_each(|host| _ = hosts.sh(host, "! grep 'recreated member' /var/log/quorate.log"));

    assert_refused(&up(&hosts, &format!("size: 3, {UNKNOWN_FLAG}"), 180), 1, ETCD_ERROR);

    // The command ends before the election, and the first host misses the edit.
    hosts.succeed(&["down", "--yes"]);
    hosts.switch("off", &[1]);
    assert_refused(&up(&hosts, "size: 3", 1), 5, "the agents have stored the spec");
    hosts.wait("two members serve", |status| status.ready_members == 2);
    hosts.switch("on", &[1]);
    hosts.succeed(&["up"]);
    assert_eq!(hosts.wait_healthy(), members);
    assert_has_key(&hosts);
}

#[tag(gate, slow)]
#[test]
fn an_edit_reaches_running_members_that_elect_no_leader() {
    let hosts = with_faulty_etcd();
    succeeded(up(&hosts, &spec("deaf"), 180));
    let members = hosts.wait_healthy();
    hosts.etcdctl(&["put", "key", "kept"]);

    // The members run, but do not listen for their peers.
    break_members(&hosts);
    (1..=3).for_each(|host| hosts.wait_on(host, "pgrep -f '127.0.0.[1]:2399'"));

    succeeded(up(&hosts, "size: 3", 400));
    assert_eq!(hosts.wait_healthy(), members);
    assert_has_key(&hosts);
}

#[tag(soak)]
#[test]
fn a_restored_member_returns_from_an_edit_that_passed_its_trial() {
    let hosts = with_faulty_etcd();
    succeeded(up(&hosts, "size: 3", 180));
    let store = back_up(&hosts);

    hosts.succeed(&["down", "--yes"]);
    succeeded(restore(&hosts, &store, &spec("member"), "--yes"));
    hosts.sh(1, "[ -e /srv/faults/failed ]");
    hosts.wait_for_message("injected fault");
    assert_has_key(&hosts);
}

#[tag(soak)]
#[test]
fn a_restore_uses_only_a_configuration_that_passes_its_trial() {
    let hosts = with_faulty_etcd();
    succeeded(up(&hosts, &spec("later"), 180));
    let store = back_up(&hosts);

    let wrong = format!("size: 3, {UNKNOWN_FLAG}");
    assert_refused(&restore(&hosts, &store, &wrong, "--yes"), 3, "these hosts already have one");
    for spec in [&wrong, "size: 3, version: 3.6.99"] {
        hosts.succeed(&["down", "--yes"]);
        assert_contains_all(
            &succeeded(restore(&hosts, &store, spec, "--yes")),
            &["known-good configuration"],
        );
        hosts.wait("all members serve", |status| status.ready_members == 3);
        assert_has_key(&hosts);
    }

    break_members(&hosts);
    let member = hosts.sh(1, &format!("ls {MEMBERS}"));
    assert_refused(&restore(&hosts, &store, &wrong, "--wait"), 3, "again with --yes");
    for flag in ["--dry-run", "--yes"] {
        assert_refused(&restore(&hosts, &store, &wrong, flag), 3, ETCD_ERROR);
    }
    assert_eq!(hosts.sh(1, &format!("ls {MEMBERS}")), member);

    succeeded(restore(&hosts, &store, &spec("slow"), "--yes"));
    hosts.sh(1, "[ -e /srv/faults/delayed ]");
    hosts.wait("the cluster is ready", |status| status.is("Ready"));
    assert_has_key(&hosts);
}

/// Earlier releases recorded no configuration, and restored with the spec's even if it was rejected.
#[tag(soak)]
#[test]
fn an_edit_repairs_a_restored_member_that_has_never_served() {
    let hosts = with_faulty_etcd();
    succeeded(up(&hosts, "size: 3", 180));
    let store = back_up(&hosts);
    hosts.succeed(&["down", "--wipe", "--yes"]);

    // After its summary, the command would wait for the member.
    let mut command = Command::new(&hosts.quorate)
        .args([
            "restore",
            "-f",
            &hosts.manifest(&spec("member"), 3),
            "--from",
            &store,
            "--etcd",
            &faulty_etcd(&hosts),
        ])
        .env("QUORATE_DIR", hosts.dir())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(command.stdout.take().unwrap()).lines();
    let has_switched = lines.any(|line| line.unwrap().starts_with("old data"));
    command.kill().unwrap();
    command.wait().unwrap();
    assert!(has_switched);
    hosts.wait_on(1, &format!("[ -e /srv/faults/failed ] && {NO_LEADER}"));

    succeeded(up(&hosts, "size: 3", 180));
    assert_has_key(&hosts);
}

#[tag(soak)]
#[test]
fn options_with_which_no_agent_can_be_elected_can_be_reverted() {
    let hosts = with_faulty_etcd();
    succeeded(up(&hosts, "size: 3", 180));
    hosts.etcdctl(&["put", "key", "kept"]);

    succeeded(up(&hosts, "size: 3, etcd: {extraEnv: {FAULT: lenient}, extraArgs: {max-txn-ops: '0'}}", 180));
    hosts.switch("off", &[1, 2, 3]);
    hosts.switch("on", &[1, 2, 3]);
    hosts.wait_healthy();

    succeeded(up(&hosts, "size: 3", 180));
    hosts.wait_healthy();
    assert!(!hosts.etcdctl(&["get", "/quorate/leader", "--print-value-only"]).is_empty());
    assert_has_key(&hosts);
}

#[tag(soak, alone)]
#[test]
fn extreme_options_can_be_reverted() {
    let hosts = Hosts::start(3);
    hosts.etcdctl(&["put", "key", "kept"]);

    for options in EXTREME_OPTIONS {
        hosts.up(&format!("size: 3, etcd: {{{options}}}"), 3);
    }

    hosts.up("size: 3", 3);
    assert_has_key(&hosts);
}

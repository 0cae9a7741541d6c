//! `quorate up -f` with an outdated manifest or the manifest of another cluster, and uninstalling.

use std::{
    io::Write,
    process::{Command, Output, Stdio},
};

use quorate_test::{
    hosts::{Hosts, assert_refused, etcds, succeeded},
    tag,
    up::quorate_path,
    users,
};

/// Runs `quorate up` on a terminal, and types `response`.
fn up_on_terminal(hosts: &Hosts, manifest: &str, response: &str) -> Output {
    let (binary, dir) = (quorate_path(), hosts.dir());
    let line = format!(
        "stty cols 999; {} up -f {manifest} --dir {} --etcd {}",
        binary.display(),
        dir.display(),
        etcds()
    );
    let mut script = Command::new("script");
    script
        .args(["-qec", &line, "/dev/null"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = script.spawn().unwrap();
    let mut keyboard = child.stdin.take().unwrap();
    writeln!(keyboard, "{response}").unwrap();
    child.wait_with_output().unwrap()
}

#[tag(soak)]
#[test]
fn a_wrong_manifest_changes_nothing_without_notice() {
    let hosts = Hosts::prepare(4);
    let (spec, user) = ("size: 3, auth: {mode: Enabled}", users::many(1));
    let specified = hosts.manifest("size: 3, tls: {peer: {mode: Secret, secretName: ca}}", 3);
    assert_refused(&hosts.apply(&specified, &[]), 3, "set tls.folder");
    let production = hosts.edited_manifest(spec, 3, |text| text + &user);
    assert!(succeeded(hosts.apply(&production, &["--dry-run"])).contains("creating cluster demo"));
    assert!(!hosts.dir().exists());
    hosts.sh(1, "[ ! -e /var/lib/quorate ]");
    assert!(!succeeded(hosts.apply(&production, &[])).contains("no leading agent"));

    let staging = hosts.edited_manifest("size: 3", 4, |text| {
        let is_production = |line: &&str| (1..=3).any(|n| line.contains(&format!("host{n}")));
        text.lines()
            .filter(|line| !is_production(line))
            .flat_map(|line| [line, "\n"])
            .collect()
    });
    assert_refused(&hosts.apply(&staging, &[]), 3, "its own directory with --dir");
    hosts.sh(4, "[ ! -e /var/lib/quorate ]");

    let risky = hosts.manifest("size: 3, auth: {mode: Disabled}", 3);
    let output = succeeded(hosts.apply(&risky, &["--dry-run"]));
    assert!(output.contains("spec.auth.mode: Enabled → Disabled") && output.contains("user user0: removed"));
    let declined = up_on_terminal(&hosts, &risky, "n");
    let screen = String::from_utf8_lossy(&declined.stdout);
    assert_eq!(declined.status.code(), Some(3), "{screen}");
    assert!(screen.contains("turns off authentication and deletes a user"), "{screen}");
    assert!(hosts.etcdctl(&["user", "list"]).contains("user0"));
    succeeded(up_on_terminal(&hosts, &risky, "y"));
    assert!(!hosts.etcdctl(&["user", "list"]).contains("user0"));

    hosts.add(4);
    let listing_all = hosts.manifest("size: 3, auth: {mode: Disabled}", 4);
    assert!(
        hosts
            .succeed(&["host", "remove", "host4"])
            .contains("delete it from your manifest")
    );
    assert!(succeeded(hosts.apply(&listing_all, &["--dry-run"])).contains("brings back a removed host"));
    hosts.switch("off", &[4]);
    assert_refused(&hosts.apply(&listing_all, &[]), 3, "host host4 was removed from the cluster");

    hosts.switch("off", &[3]);
    assert!(
        hosts
            .succeed(&["host", "forget", "host3"])
            .contains("cannot be replaced yet: no spare host")
    );
    let rotation = hosts.succeed(&["rotate-certificates"]);
    assert!(
        rotation.contains("clients have 120 s") && rotation.contains("does not start until"),
        "{rotation}"
    );
}

#[tag(soak)]
#[test]
fn uninstalling_deletes_a_member_only_on_request() {
    let hosts = Hosts::prepare(4);
    let manifest = hosts.edited_manifest("size: 3, auth: {mode: Enabled}", 4, |text| {
        format!("{text}port: 4379\ncredentialGroups: {{user0: root}}\n{}", users::many(1))
    });
    succeeded(hosts.apply(&manifest, &[]));
    let uninstall = |flags: &[&str]| hosts.command(&[&["host", "uninstall"], flags].concat());
    let is_clean = "! pgrep -x 'quorate|etcd' && ! id quorate && ! ls -d /var/lib/quorate*";
    assert_refused(&uninstall(&["host1", "--yes"]), 3, "pass --wipe");
    assert_refused(&uninstall(&["host4"]), 3, "again with --yes");
    succeeded(uninstall(&["host4", "--yes"]));
    hosts.sh(4, is_clean);
    assert!(!hosts.succeed(&["host", "list"]).contains("host4"));

    let two = hosts.edited_manifest("size: 3", 2, |text| text + "port: 4379\n");
    assert_refused(&uninstall(&["-f", &two, "--wipe", "--yes"]), 3, "would lose quorum");
    hosts.wait_healthy();
    let all = hosts.edited_manifest("size: 3", 4, |text| text + "port: 4379\n");
    succeeded(uninstall(&["-f", &all, "--wipe", "--yes"]));
    (1..=3).for_each(|host| _ = hosts.sh(host, is_clean));
    assert!(!hosts.dir().join("agents.pem").exists());
}

//! Reports in local mode.

use std::fs;

use quorate_plan::version::Minor;
use quorate_standalone::supervisor::state::MemberFile;
use quorate_test::{
    HANG_TIMEOUT,
    etcd::{binary, wait_until},
    hosts::assert_refused,
    in_process::runtime,
    load::connect_with,
    report::{ALWAYS_SLOW, INVALID, MARK, Report, Secrets, USER, add_files, spec},
    up::{Up, command},
};
use quorate_util::files;
use rustix::process::Signal;

use super::{END_OF_LONG_LOG, long_log};

quorate_test::test_versions!(
    a_report_has_no_secrets_and_survives_failures:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

fn a_report_has_no_secrets_and_survives_failures(minor: Minor) {
    let slow = if minor == Minor::V3_5 {
        format!("experimental-{ALWAYS_SLOW}")
    } else {
        ALWAYS_SLOW.into()
    };
    let mut up = Up::prepare(&binary(minor), 3);
    up.apply(&spec(&slow).join(", "), USER);
    up.run();
    up.wait("authentication", HANG_TIMEOUT, |status| status.is("Ready") && status.is("AuthReady"));
    wait_until("the user has its files", || up.dir().join("users/billing/endpoints").exists());
    let mut secrets = Secrets::new();
    assert!(add_files(&mut secrets, &up.dir()) >= 9, "two CAs, two keys of each member, and clients");
    let member = up.member(&up.leader()).unwrap();
    runtime().block_on(async {
        secrets
            .plant(connect_with(&member.client_url, &up.dir().join("tls")).await.unwrap())
            .await;
    });
    let take = |up: &Up| Report::take(&secrets, |arguments| up.command(arguments));
    let report = take(&up);
    let raw_log = fs::read_to_string(up.member_dir(&member.name).join("etcd.log")).unwrap();
    report.assert_complete(&format!("members/{}", member.name), &raw_log);
    report.assert_has("reconciler.log", r#"enabled etcd authentication step="AuthEnable""#);

    // The trial of a flag fails, and the status quotes its value.
    up.apply(&spec(&format!("{slow}, {INVALID}")).join(", "), USER);
    up.wait("the failed trial", HANG_TIMEOUT, |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.message.contains("etcd exits in a trial"))
    });
    take(&up);

    // A member crashes with that flag, and the status and the reconciler's log quote its last line.
    let follower = up.follower();
    let (path, (flag, value)) =
        (up.member_dir(&follower).join("member.yaml"), INVALID.split_once(": ").unwrap());
    let mut file: MemberFile = files::read_yaml(&path).unwrap().unwrap();
    file.options.extra_args.insert(flag.into(), value.into());
    files::write_yaml(&path, &file).unwrap();
    up.signal_member(&follower, Signal::KILL);
    let crashed = || {
        let mut members = up.status().members.into_iter();
        members.find(|member| {
            member.name == follower && member.message.as_ref().is_some_and(|message| message.contains(MARK))
        })
    };
    let mut found = None;
    wait_until("a member crashes", || {
        found = crashed();
        found.is_some() && up.log().contains("last log line: invalid value")
    });
    let crashed = found.unwrap().name;
    let report = take(&up);
    report.assert_has("spec.yaml", "max-txn-ops");
    report.assert_has("reconciler.log", "last log line: [redacted]");
    wait_until("the reconciler has repaired the member", || {
        up.member(&crashed).is_some_and(|member| member.ready)
    });

    // No quorum, no reconciler, and a member that accepts connections but never responds.
    up.kill();
    up.signal_member(&crashed, Signal::KILL);
    let hung = up.names().into_iter().find(|name| *name != crashed).unwrap();
    up.signal_member(&hung, Signal::STOP);
    fs::write(up.member_dir(&crashed).join("stderr.log"), long_log()).unwrap();
    let report = take(&up);
    report.assert_has("status.yaml", "`quorate up` is not running");
    report.assert_has("explain.txt", &crashed);
    report.assert_has(&format!("members/{hung}/etcd.log"), r#""level":"debug""#);
    report.assert_lacks(&format!("members/{crashed}/metrics.txt"), "cannot read http://");
    report.assert_lacks(&format!("members/{hung}/metrics.txt"), "no response within");
    report.assert_lacks("reconciler.log", "`quorate up` is not running");
    assert_eq!(report.files[&format!("members/{crashed}/stderr.log")], END_OF_LONG_LOG);

    // The cluster record is damaged.
    up.signal_member(&hung, Signal::KILL);
    fs::write(up.dir().join("record.yaml"), format!("generation: {MARK}")).unwrap();
    let report = take(&up);
    report.assert_lacks("spec.yaml", "is damaged");
    report.assert_has(&format!("members/{hung}/etcd.log"), r#""level":"debug""#);
}

#[test]
fn a_report_overwrites_nothing_and_needs_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let [cluster, taken, link, absent] =
        ["cluster", "taken", "link", "absent"].map(|name| dir.path().join(name));
    let report = |to: &std::path::Path| command(&["report", "--to", to.to_str().unwrap()], Some(&cluster));
    assert_refused(&report(&absent), 4, "no cluster found");

    fs::create_dir_all(cluster.join("members")).unwrap();
    fs::write(&taken, "mine").unwrap();
    std::os::unix::fs::symlink(&absent, &link).unwrap();
    assert_refused(&report(&taken), 3, "already exists");
    assert_refused(&report(&link), 3, "already exists");
    assert_refused(&report(&absent.join("report.tar.gz")), 1, "No such file or directory");
    assert_eq!((&*fs::read_to_string(&taken).unwrap(), absent.exists()), ("mine", false));

    let mut unnamed = std::process::Command::new(quorate_test::up::quorate_path());
    let output = unnamed
        .args(["report", "--dir", "cluster"])
        .current_dir(dir.path())
        .output()
        .unwrap();
    let message = quorate_test::hosts::succeeded(output);
    let name = message.split(' ').nth(1).unwrap();
    assert!(name.starts_with("quorate-report-2") && dir.path().join(name).is_file(), "{message}");
}

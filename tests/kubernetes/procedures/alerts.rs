//! Members that are down, changes that are stuck, and backups that fail.

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use quorate_test::{kubernetes::pressure::leader_client, tag};

use super::site::Site;

#[tag(soak, object_store)]
#[test]
fn members_changes_and_backups_are_diagnosed_and_repaired() {
    let site = Site::start("quorate-runbooks", "tls: {}");
    site.put("kept");
    diagnose_a_healthy_cluster(&site);
    repair_a_member(&site);
    clear_a_corrupt_alarm(&site);
    resume(&site);
    repair_the_store(&site);
    delete_the_snapshot_of_an_upgrade(&site);
    assert_eq!(site.get(), "kept");
}

/// The causes of these alerts would disturb other tests, so only their commands are checked.
fn diagnose_a_healthy_cluster(site: &Site) {
    let leader = site.home.leader();
    for (alert, expected) in [
        ("EtcdAtRisk", leader.as_str()),
        ("EtcdCPUPressure", &leader),
        ("EtcdMemoryPressure", &leader),
        ("EtcdMemberEvicted", &leader),
        ("EtcdManyLeaderChanges", &leader),
        ("EtcdCertificateNearExpiry", "CertificatesReady"),
        ("EtcdSlowDisk", ""),
        ("EtcdBackupTooOld", "s3://backups/etcd"),
        ("QuorateNotReconciling", "[pod/quorate-"),
        ("QuoratePassesFail", "[pod/quorate-"),
        ("QuorateOperatorDown", "holderIdentity"),
        ("QuorateOperatorTwoLeaders", "quorate-system"),
    ] {
        site.terminal.set("MEMBER", &leader).diagnose(alert, expected);
    }
}

fn repair_a_member(site: &Site) {
    const DOWN: &str = "troubleshooting/README#find-out-why-a-member-is-down";
    const REPORT: &str = "troubleshooting/README#report-a-bug";
    // A flag gets past the trial only together with another change of the Pod.
    site.patch("etcd: {extraArgs: {max-txn-opps: '512'}}\nimagePullPolicy: Never");
    site.wait_for_reason("SpecApplied", "RolloutStopped");
    // Otherwise, the member returns to the known-good configuration after the kubelet's first backoff.
    site.patch("paused: true");
    site.wait("the crash loop is reported", |status| {
        status
            .condition("Degraded")
            .is_some_and(|found| found.message.contains("times in a row"))
    });
    let member = site
        .home
        .status("demo")
        .members
        .into_iter()
        .find(|member| !member.ready)
        .unwrap()
        .name;
    let terminal = site.terminal.set("MEMBER", &member);
    assert!(terminal.run("troubleshooting/README#read-the-status").contains("Degraded"));
    let cause = terminal.run(DOWN);
    assert!(cause.contains("last log line: flag provided but not defined: -max-txn-opps"), "{cause}");
    // This diagnosis also prints the spec, so the flag's name alone would prove nothing.
    terminal.diagnose("EtcdMemberDown", "not defined: -max-txn-opps");
    for alert in ["EtcdMembersMissing", "EtcdDegraded", "EtcdSpecNotApplied"] {
        terminal.diagnose(alert, "max-txn-opps");
    }
    terminal.run(REPORT);
    terminal.step(REPORT, "tar -x");

    site.patch("paused: null");
    site.wait("the member has returned", |status| status.members_are_ready());
    assert!(
        terminal
            .step("troubleshooting/README#a-change-is-stuck", "explain")
            .contains(&member)
    );
    site.patch("etcd: {extraArgs: null}\nimagePullPolicy: null");
    site.wait_healthy();
    terminal.step(DOWN, "kubectl annotate");
    site.wait("the member is replaced", |status| status.members.iter().all(|other| other.name != member));
}

fn clear_a_corrupt_alarm(site: &Site) {
    const CORRUPT: &str = "troubleshooting/data-inconsistency#clear-a-corrupt-alarm";
    site.wait_healthy();
    let (member, mut options) = (site.home.follower(), AlarmOptions::new());
    options.with_member(u64::from_str_radix(&site.member_id(&member), 16).unwrap());
    let mut client = leader_client(&site.home).unwrap();
    site.home
        .wait_for(client.alarm(AlarmAction::Activate, AlarmType::Corrupt, Some(options)))
        .unwrap();
    drop(client);
    site.wait_for_reason("Available", "AlarmActive");
    site.terminal.diagnose("EtcdUnavailable", "CORRUPT");
    let status = site.terminal.set("MEMBER", &member).step(CORRUPT, "quorate status");
    assert!(status.lines().any(|line| line.contains("CORRUPT") && line.contains(&member)));
    site.terminal.step(CORRUPT, "quorate replace");
    site.wait_healthy();
    site.put("kept");
}

fn resume(site: &Site) {
    site.patch("paused: true");
    site.wait_for_reason("Paused", "SpecPaused");
    site.terminal.diagnose("EtcdPausedLong", "true");
    site.terminal.run("runbooks/EtcdPausedLong#mitigation");
    site.wait_for_reason("Paused", "NotPaused");
}

fn repair_the_store(site: &Site) {
    const FAILED: &str = "runbooks/EtcdBackupFailed#mitigation";
    let terminal = &site.terminal;
    terminal.sh(
        r#"kubectl patch -n etcd-demo secret backup-keys -p '{"stringData": {"AWS_SECRET_ACCESS_KEY": "wrong"}}'"#,
    );
    // A new recorder does not have to wait until the kubelet updates the Secret's volume.
    terminal.sh(
        "kubectl delete pod -n etcd-demo -l quorate.dev/records=demo; ! quorate backup demo -n etcd-demo",
    );
    site.wait_for_reason("BackedUp", "BackupFailed");
    site.wait_for_reason("Recording", "NotRecorded");
    terminal.diagnose("EtcdBackupFailed", "SignatureDoesNotMatch");
    terminal.diagnose("EtcdChangesNotRecorded", "SignatureDoesNotMatch");
    site.create_store_secret();
    for command in ["backup list", "backup choose", "backup CLUSTER"] {
        terminal.step(FAILED, command);
    }
    terminal.run(FAILED);
    site.wait_healthy();
}

fn delete_the_snapshot_of_an_upgrade(site: &Site) {
    site.patch("version: 3.7.5");
    site.wait_healthy();
    let path = |member: &String| site.data_dir(member).with_file_name("snapshots/before-3.7.db");
    let snapshot = site
        .home
        .names()
        .iter()
        .map(path)
        .find(|path| path.exists())
        .expect("a new snapshot is kept");
    site.terminal.sh(&format!("touch -d '8 days ago' {}", snapshot.display()));
    crate::migration::adoption::until("the old snapshot is deleted", || snapshot.exists(), |exists| !*exists);
}

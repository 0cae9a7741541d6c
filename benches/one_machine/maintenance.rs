//! Measures the effect of defragmentation on clients, and the cost of 1,000 users to `quorate up`.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use etcd_client::{Client, CompactionOptions};
use quorate_test::{
    bench::report::{
        Report,
        process::{mib, peak_kib},
        s,
    },
    etcd::Binary,
    in_process::runtime,
    load::endpoints,
    up::Up,
    users::many,
};

use crate::{
    backups::{fill, settle},
    budget::Budget,
    measurements::{Rows, under_load},
};

const LIMIT: Duration = Duration::from_secs(600);
const USERS: usize = 1000;

/// Measures defragmentation of a 1 GiB database that is half in use.
pub fn defragment(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else {
        return;
    };
    let mut up = Up::prepare(binary, 3);
    let apply = |up: &Up, mode| {
        up.apply(&format!("tls: {{client: {{mode: Disabled}}}}, maintenance: {{defragment: {mode}}}"), "")
    };
    apply(&up, "Never");
    up.run();
    up.wait_ready(3);
    let url = endpoints(&up.dir()).remove(0);
    runtime().block_on(async {
        fill(&url, 0..512).await;
        fill(&url, 0..512).await;
        Client::connect([&url], None)
            .await
            .unwrap()
            .compact(1025, Some(CompactionOptions::new().with_physical()))
            .await
            .unwrap();
    });
    settle(&url);
    let mut rows = Rows::default();
    rows.without_change(&up);
    let outcome = under_load(&up, |up| {
        apply(up, "Automatic");
        up.wait("the databases shrink", LIMIT, |status| {
            status.is("Ready") && status.members.iter().all(|member| member.db_size < Some(700 << 20))
        });
    });
    rows.add("defragment three members", outcome);
    report.paragraph("### Defragmentation");
    rows.write(report, &format!("etcd {}", binary.version));
}

/// Measures the creation of users, compared with four etcdctl calls per user, which issue no certificate.
pub fn users(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else {
        return;
    };
    let start = || {
        let mut up = Up::prepare(binary, 3);
        up.apply("auth: {mode: Enabled}", "");
        up.run();
        up.wait_ready(3);
        up
    };
    let up = start();
    let before = peak_kib(up.pid());
    up.apply("auth: {mode: Enabled}", &many(USERS));
    let elapsed =
        up.wait("all users", LIMIT, |status| status.observed_generation == Some(2) && status.is("Ready"));
    assert_eq!(fs::read_dir(up.dir().join("users")).unwrap().count(), USERS);
    let after = peak_kib(up.pid());
    drop(up);

    let up = start();
    let (url, started) = (endpoints(&up.dir()).remove(0), Instant::now());
    for call in [
        "role add uN",
        "role grant-permission uN readwrite /N/ --prefix",
        "user add uN --no-password",
        "user grant-role uN uN",
    ] {
        for n in 0..USERS {
            let mut etcdctl = Command::new(binary.path.with_file_name("etcdctl"));
            etcdctl.current_dir(up.dir().join("tls")).args([
                "--cacert=ca.crt",
                "--cert=client.crt",
                "--key=client.key",
                "--endpoints",
                &url,
            ]);
            assert!(
                etcdctl
                    .args(call.replace('N', &n.to_string()).split(' '))
                    .output()
                    .unwrap()
                    .status
                    .success()
            );
        }
    }
    report.paragraph("### 1,000 users");
    report.table(
        &["`quorate up`", "etcdctl", "VmHWM before", "VmHWM after"],
        &[vec![s(elapsed), s(started.elapsed()), mib(before), mib(after)]],
    );
}

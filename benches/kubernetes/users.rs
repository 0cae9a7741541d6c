//! Measures how long the operator takes to create 1,000 etcd users and their Secrets.

use std::time::{Duration, Instant};

use quorate_test::{
    bench::report::{Report, process::mib, s},
    kubernetes::namespace::TestNamespace,
    users::many,
};

use crate::process;

const USERS: usize = 1000;
const LIMIT: Duration = Duration::from_secs(300);

pub fn measure(report: &mut Report) {
    let home = TestNamespace::new("quorate-thousand");
    let spec = "size: 3\ntls: {}\nauth: {mode: Enabled}";
    home.apply("demo", spec);
    home.wait_ready("demo", 3);
    let before = process::used();
    home.apply("demo", &format!("{spec}\npaused: true"));
    home.kubectl.must(&["create", "--filename", "-"], &many(USERS));
    let start = Instant::now();
    home.apply("demo", spec);
    let in_etcd = home.wait_up_to("demo", "all users exist in etcd", LIMIT, |status| {
        status.is("AuthReady") && status.observed_generation == Some(3)
    });
    let reasons = ["get", "etcdusers", "--output", "jsonpath={.items[*].status.conditions[*].reason}"];
    while home.kubectl.must(&reasons, "").matches("Granted").count() < USERS {
        assert!(start.elapsed() < LIMIT, "some users have no Secret");
        std::thread::sleep(Duration::from_secs(3));
    }
    report.paragraph(&format!(
        "{USERS} users are in etcd after {} and have their Secrets after {}. Peak memory grew from {} to {}.",
        s(in_etcd),
        s(start.elapsed()),
        mib(before.peak),
        mib(process::used().peak)
    ));
}

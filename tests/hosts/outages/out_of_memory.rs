//! The status names a kill for lack of memory in local mode and on hosts, and does not mistake another kill for one.

use std::{fs, path::Path};

use quorate_plan::{
    status::{ClusterStatus, ConditionType::MemoryPressure, Reason},
    version::Minor,
};
use quorate_test::{
    HANG_TIMEOUT,
    cgroup::MemoryLimit,
    etcd::{binary, wait_until},
    hosts::Hosts,
    load::connect_with,
    tag,
    up::Up,
};
use rustix::process::Signal;

/// Lets the etcd process of a member allocate little more memory.
fn limit_memory(member: &str) -> MemoryLimit {
    let flag = format!("\0--name={member}\0");
    let is_member = |process: &fs::DirEntry| {
        fs::read_to_string(process.path().join("cmdline")).is_ok_and(|line| line.contains(&flag))
    };
    let process = fs::read_dir("/proc").unwrap().flatten().find(is_member).unwrap();

    MemoryLimit::new(process.file_name().to_str().unwrap().parse().unwrap(), 32 << 20)
}

/// Writes large values to the cluster in `dir` until the kernel has killed the process.
fn exhaust(limit: &MemoryLimit, dir: &Path, url: &str) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    wait_until("the member is killed", || {
        runtime.block_on(async {
            connect_with(url, &dir.join("tls"))
                .await?
                .put("key", vec![b'x'; 500_000], None)
                .await
                .ok()
        });
        limit.processes().is_empty()
    });
}

fn reports(status: &ClusterStatus, member: &str) -> bool {
    let names = |message: &str| message.starts_with(&format!("{member} ran out of memory"));
    status.is("Ready")
        && status
            .get(MemoryPressure)
            .is_some_and(|found| found.reason() == Some(Reason::OutOfMemory) && names(&found.message))
}

#[tag(soak)]
#[test]
fn in_local_mode() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let [victim, other] = &up.followers()[..] else {
        panic!("two followers")
    };
    let cgroup = limit_memory(victim);
    let pid = up.member_pid(other);
    // The restart also shows that Quorate has observed the victim in its new cgroup.
    up.signal_member(other, Signal::KILL);
    up.wait("the restart", HANG_TIMEOUT, |status| status.is("Ready") && up.member_pid(other) != pid);
    exhaust(&cgroup, &up.dir(), &up.member(other).unwrap().client_url);
    up.wait("the kill to be reported", HANG_TIMEOUT, |status| reports(status, victim));
}

#[tag(soak)]
#[test]
fn on_hosts() {
    let hosts = Hosts::start(3);
    let victim = hosts.member_on(hosts.leader() % 3 + 1).name;
    let cgroup = limit_memory(&victim);
    // This command asks every agent, which then observes the victim in its new cgroup.
    hosts.succeed(&["host", "list"]);
    exhaust(&cgroup, &hosts.dir(), &hosts.member_on(hosts.leader()).client_url);
    hosts.wait("the kill to be reported", |status| reports(status, &victim));
}

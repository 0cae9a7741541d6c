//! The status names a kill for lack of memory in local mode and on hosts, and does not mistake another kill for one.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_plan::{
    status::{ClusterStatus, ConditionType::MemoryPressure, Reason},
    version::Minor,
};
use quorate_test::{
    HANG_TIMEOUT,
    etcd::{binary, wait_until},
    hosts::Hosts,
    load::connect_with,
    up::Up,
};
use rustix::process::Signal;

/// A memory cgroup that is deleted when this value is dropped.
struct Cgroup {
    dir: PathBuf,
}

impl Cgroup {
    /// Moves the etcd process of a member into a new cgroup, in which it can allocate little more memory.
    fn around(member: &str) -> Self {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap();
        let (parent, limits) = match membership.lines().find_map(|line| line.split_once(":memory:")) {
            Some((_, own)) => {
                (format!("/sys/fs/cgroup/memory{own}"), ["memory.swappiness", "memory.limit_in_bytes"])
            }
            None => ("/sys/fs/cgroup".into(), ["memory.swap.max", "memory.max"]),
        };
        let dir = Path::new(&parent).join(format!("quorate-test-{member}"));
        fs::create_dir(&dir).unwrap();
        let flag = format!("\0--name={member}\0");
        let is_member = |process: &fs::DirEntry| {
            fs::read_to_string(process.path().join("cmdline")).is_ok_and(|line| line.contains(&flag))
        };
        let process = fs::read_dir("/proc").unwrap().flatten().find(is_member).unwrap();
        let cgroup = Self { dir };
        let [swap, memory] = limits.map(|file| cgroup.dir.join(file));
        // The file is absent on a kernel without swap.
        let _ = fs::write(swap, "0");
        fs::write(memory, "32M").unwrap();
        fs::write(cgroup.dir.join("cgroup.procs"), process.file_name().as_encoded_bytes()).unwrap();
        cgroup
    }

    /// Writes large values to the cluster in `dir` until the kernel has killed the process.
    fn exhaust(&self, dir: &Path, url: &str) {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        wait_until("the member is killed", || {
            runtime.block_on(async {
                connect_with(url, &dir.join("tls"))
                    .await?
                    .put("key", vec![b'x'; 500_000], None)
                    .await
                    .ok()
            });
            fs::read_to_string(self.dir.join("cgroup.procs")).unwrap().is_empty()
        });
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.dir);
    }
}

fn reports(status: &ClusterStatus, member: &str) -> bool {
    let names = |message: &str| message.starts_with(&format!("{member} ran out of memory"));
    status.is("Ready")
        && status
            .get(MemoryPressure)
            .is_some_and(|found| found.reason() == Some(Reason::OutOfMemory) && names(&found.message))
}

#[test]
fn in_local_mode() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let [victim, other] = &up.followers()[..] else {
        panic!("two followers")
    };
    let (cgroup, pid) = (Cgroup::around(victim), up.member_pid(other));
    // The restart also shows that Quorate has observed the victim in its new cgroup.
    up.signal_member(other, Signal::KILL);
    up.wait("the restart", HANG_TIMEOUT, |status| status.is("Ready") && up.member_pid(other) != pid);
    cgroup.exhaust(&up.dir(), &up.member(other).unwrap().client_url);
    up.wait("the kill to be reported", HANG_TIMEOUT, |status| reports(status, victim));
}

#[test]
fn on_hosts() {
    let hosts = Hosts::start(3);
    let victim = hosts.member_on(hosts.leader() % 3 + 1).name;
    let cgroup = Cgroup::around(&victim);
    // This command asks every agent, which then observes the victim in its new cgroup.
    hosts.succeed(&["host", "list"]);
    cgroup.exhaust(&hosts.dir(), &hosts.member_on(hosts.leader()).client_url);
    hosts.wait("the kill to be reported", |status| reports(status, &victim));
}

//! Reads the memory and CPU accounting of a process's cgroup, in version 1 or 2. A value is `None` if the kernel does
//! not provide it.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The percentage of a memory limit that etcd gets as `GOMEMLIMIT`. The rest is for Quorate's own process, the kernel
/// and the pages of the binary and the database.
pub const GO_MEMORY_PERCENT: u64 = 75;

/// Version 1 reports the absence of a memory limit as a number close to 2⁶³.
const UNLIMITED: u64 = 1 << 62;

/// The cgroup of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cgroup {
    memory: PathBuf,
    cpu: PathBuf,
}

/// How often a CPU limit was reached, since the cgroup was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Throttling {
    /// The scheduler periods in which the cgroup was active.
    pub periods: u64,
    /// The periods in which it used up its quota.
    pub throttled: u64,
}

impl Cgroup {
    /// Finds the cgroup of a running process.
    pub fn for_process(pid: u32) -> Option<Self> {
        let membership = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
        Self::locate(&membership, Path::new("/sys/fs/cgroup"))
    }

    /// `membership` has one line `ID:CONTROLLERS:PATH` for each hierarchy. The line of version 2 names no controller.
    fn locate(membership: &str, root: &Path) -> Option<Self> {
        let dir = |controller| {
            controller_dir(membership, root, controller).or_else(|| controller_dir(membership, root, ""))
        };
        Some(Self { memory: dir("memory")?, cpu: dir("cpu")? })
    }

    /// Returns the memory limit in bytes, or `None` if there is no limit.
    pub fn memory_limit(&self) -> Option<u64> {
        let text = self
            .read_memory("memory.max")
            .or_else(|| self.read_memory("memory.limit_in_bytes"))?;
        text.trim().parse().ok().filter(|limit| *limit < UNLIMITED)
    }

    /// Returns the bytes that the kernel cannot reclaim: anonymous memory and tmpfs. The page cache does not count,
    /// because it grows to any limit without harm.
    pub fn unreclaimable_memory(&self) -> Option<u64> {
        let stat = self.read_memory("memory.stat")?;
        let anonymous = field(&stat, "anon").or_else(|| field(&stat, "rss"))?;
        let tmpfs = field(&stat, "shmem").unwrap_or_default();
        Some(anonymous + tmpfs)
    }

    /// Returns how many of the cgroup's processes were killed because the cgroup or the machine ran out of memory.
    pub fn oom_kills(&self) -> Option<u64> {
        let events = self
            .read_memory("memory.events")
            .or_else(|| self.read_memory("memory.oom_control"))?;
        field(&events, "oom_kill")
    }

    /// Returns how often the CPU limit was reached.
    pub fn throttling(&self) -> Option<Throttling> {
        let stat = fs::read_to_string(self.cpu.join("cpu.stat")).ok()?;
        Some(Throttling { periods: field(&stat, "nr_periods")?, throttled: field(&stat, "nr_throttled")? })
    }

    fn read_memory(&self, file: &str) -> Option<String> {
        fs::read_to_string(self.memory.join(file)).ok()
    }
}

fn controller_dir(membership: &str, root: &Path, controller: &str) -> Option<PathBuf> {
    let mut hierarchies = membership.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, path) = hierarchies.find(|(names, _)| names.split(',').any(|name| name == controller))?;

    let mount = root.join(controller);
    let nested = mount.join(path.trim_start_matches('/'));
    // A container without a cgroup namespace sees the host's path, but has its own cgroup at the mount point.
    Some(if nested.is_dir() { nested } else { mount })
}

/// Returns the number in the line `NAME NUMBER`.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CPU: &str = "nr_periods 9\nnr_throttled 4\n";

    #[test]
    fn both_versions_are_read_on_a_host_and_in_a_container() {
        let v1 = [
            ("memory", "memory.limit_in_bytes", "1000\n"),
            ("memory", "memory.stat", "cache 700\nrss_huge 0\nrss 200\nshmem 30\n"),
            ("memory", "memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n"),
            ("cpu", "cpu.stat", CPU),
        ];
        let v2 = [
            ("", "memory.max", "1000\n"),
            ("", "memory.stat", "anon 200\nfile 700\nshmem 30\nanon_thp 0\n"),
            ("", "memory.events", "max 8\noom 3\noom_kill 2\n"),
            ("", "cpu.stat", CPU),
        ];
        let hybrid = "4:memory:/a:b\n3:cpuset:/\n2:cpu,cpuacct:/a:b\n0::/\n";
        for (membership, path, files, unlimited) in [
            (hybrid, "a:b", v1, "9223372036854771712\n"),
            (hybrid, "", v1, "9223372036854771712\n"),
            ("0::/system.slice/a\n", "system.slice/a", v2, "max\n"),
            ("0::/\n", "", v2, "max\n"),
        ] {
            let root = tempfile::tempdir().unwrap();
            for (mount, name, text) in files {
                let dir = root.path().join(mount).join(path);
                fs::create_dir_all(&dir).unwrap();
                fs::write(dir.join(name), text).unwrap();
            }
            let cgroup = Cgroup::locate(membership, root.path()).unwrap();
            let memory = [cgroup.memory_limit(), cgroup.unreclaimable_memory(), cgroup.oom_kills()];
            assert_eq!(memory, [1000, 230, 2].map(Some), "{membership}");
            assert_eq!(cgroup.throttling(), Some(Throttling { periods: 9, throttled: 4 }));
            fs::write(cgroup.memory.join(files[0].1), unlimited).unwrap();
            assert_eq!(cgroup.memory_limit(), None);
        }
    }
}

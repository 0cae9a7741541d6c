//! Memory limits for running processes.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// A memory cgroup. On drop, its processes leave it, and it is deleted.
pub struct MemoryLimit {
    dir: PathBuf,
}

impl MemoryLimit {
    /// Moves a process into a new cgroup, in which it can allocate only `bytes` more.
    pub fn new(pid: u32, bytes: u64) -> Self {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap();
        let (parent, files) = match membership.lines().find_map(|line| line.split_once(":memory:")) {
            Some((_, own)) => {
                (format!("/sys/fs/cgroup/memory{own}"), ["memory.swappiness", "memory.limit_in_bytes"])
            }
            None => ("/sys/fs/cgroup".into(), ["memory.swap.max", "memory.max"]),
        };
        let dir = Path::new(&parent).join(format!("quorate-test-{pid}"));
        fs::create_dir(&dir).unwrap();
        let limit = Self { dir };

        let [swap, memory] = files.map(|file| limit.dir.join(file));
        // The file is absent on a kernel without swap.
        let _ = fs::write(swap, "0");
        fs::write(memory, bytes.to_string()).unwrap();
        fs::write(limit.dir.join("cgroup.procs"), pid.to_string()).unwrap();
        limit
    }

    /// Returns the IDs of the processes in the cgroup.
    pub fn processes(&self) -> Vec<String> {
        let list = fs::read_to_string(self.dir.join("cgroup.procs")).unwrap();
        list.lines().map(str::to_owned).collect()
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        for pid in self.processes() {
            // The process may have exited.
            let _ = fs::write(self.dir.with_file_name("cgroup.procs"), pid);
        }
        let _ = fs::remove_dir(&self.dir);
    }
}

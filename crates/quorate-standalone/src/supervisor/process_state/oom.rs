//! Detects that the kernel killed a member's process for lack of memory.
//!
//! An exit status only shows SIGKILL, an adopted process has none, and the kernel's log needs privileges. The kernel also
//! counts these kills for each cgroup, so a kill is inferred if that count rose since the process was last seen alive.

use quorate_util::cgroup::Cgroup;

use crate::supervisor::child::ProcessId;

/// The number of kills in the cgroup of a process, at a time when that process was alive.
#[derive(Debug)]
pub(in crate::supervisor) struct OomCounter {
    cgroup: Cgroup,
    kills: u64,
}

impl OomCounter {
    /// Returns `None` if the process has exited, or if its cgroup has no memory accounting.
    pub(crate) fn for_process(process: &ProcessId) -> Option<Self> {
        let cgroup = Cgroup::for_process(process.pid.unsigned_abs())?;
        let kills = cgroup.oom_kills()?;

        // The kernel counts a kill at once, but a large process takes a while to exit.
        if process.is_killed() || !process.is_alive() {
            return None;
        }
        Some(Self { cgroup, kills })
    }

    pub(crate) fn has_risen(&self) -> bool {
        self.cgroup.oom_kills().is_some_and(|kills| kills > self.kills)
    }
}

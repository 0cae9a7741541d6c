//! Samples etcd's CPU and memory, and tells Go's garbage collector about the container's memory limit.

use std::{env, fs, process, time::Duration};

use quorate_util::cgroup::Cgroup;

use super::{
    pressure::{Pressure, Sample},
    protocol::{GO_MEMORY_PERCENT, ResourceReport},
};

/// Go's soft memory limit. Without it, the heap grows to twice the live data before it is collected.
pub(super) const GO_MEMORY_LIMIT: &str = "GOMEMLIMIT";

/// Monitors the container of the guard.
pub(super) struct Monitor {
    cgroup: Option<Cgroup>,
    /// The value of [`GO_MEMORY_LIMIT`] to start etcd with.
    pub go_memory_limit: Option<u64>,
    needs_restart: bool,
    pressure: Pressure,
}

impl Monitor {
    pub fn new() -> Self {
        let cgroup = Cgroup::of(process::id());
        let go_memory_limit = go_memory_limit(cgroup.as_ref().and_then(Cgroup::memory_limit));
        Self { cgroup, go_memory_limit, needs_restart: false, pressure: Pressure::default() }
    }

    /// Takes a sample of the container and of the etcd process `pid`.
    pub fn sample(&mut self, pid: u32) -> ResourceReport {
        let cgroup = self.cgroup.as_ref();
        let (cpu_wait, time_slices) = scheduler_statistics(pid);
        let sample = Sample {
            memory: cgroup.and_then(Cgroup::unreclaimable_memory).unwrap_or_default(),
            memory_limit: cgroup.and_then(Cgroup::memory_limit),
            throttling: cgroup.and_then(Cgroup::throttling).unwrap_or_default(),
            cpu_wait,
            time_slices,
        };
        // Go reads its limit only at startup. After a resize, that matters once etcd reaches the old or the new value.
        let limits = [self.go_memory_limit, go_memory_limit(sample.memory_limit)];
        let is_reached = limits.iter().flatten().any(|limit| sample.memory >= *limit);
        let [current, desired] = limits;
        self.needs_restart = current != desired && (self.needs_restart || is_reached);
        ResourceReport { shortages: self.pressure.update(sample), needs_restart: self.needs_restart }
    }
}

/// Returns Go's share of a container's memory limit, unless the user has set it or the operator asks for none.
fn go_memory_limit(container_limit: Option<u64>) -> Option<u64> {
    let percent: u64 = env::var(GO_MEMORY_PERCENT).ok()?.parse().ok()?;
    (container_limit? / 100).checked_mul(percent).filter(|_| env::var_os(GO_MEMORY_LIMIT).is_none())
}

/// Returns how long the threads of a process have waited for a CPU, and how often they got one. Unlike pressure stall
/// information, these counters also exist with cgroup v1.
fn scheduler_statistics(pid: u32) -> (Duration, u64) {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let counters = threads.filter_map(|thread| {
        let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let mut fields = text.split_whitespace().skip(1).map_while(|field| field.parse().ok());
        Some((Duration::from_nanos(fields.next()?), fields.next()?))
    });
    counters.fold((Duration::ZERO, 0), |sum, (wait, slices)| (sum.0 + wait, sum.1 + slices))
}

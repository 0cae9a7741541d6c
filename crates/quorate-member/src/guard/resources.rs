//! Samples etcd's CPU and memory, and tells Go's garbage collector about the container's memory limit.

use std::{env, fs, path::Path, process, time::Duration};

use quorate_etcd::http::Http;
use quorate_util::cgroup::Cgroup;

use super::{
    pressure::{Pressure, Sample},
    protocol::{GO_MEMORY_PERCENT, ResourceReport},
};
use crate::data::DATABASE;

/// Go's soft memory limit. Without it, the heap grows to twice the live data before it is collected.
pub(super) const GO_MEMORY_LIMIT: &str = "GOMEMLIMIT";
/// The timeout for etcd's metrics. The guard does not react to a stop signal meanwhile.
const METRICS_TIMEOUT: Duration = Duration::from_secs(1);
/// The `f_type` of a tmpfs. The width and the sign of that field depend on the target.
const TMPFS_MAGIC: i128 = 0x0102_1994;

/// Monitors the container of the guard.
pub(super) struct Monitor {
    cgroup: Option<Cgroup>,
    /// The value of [`GO_MEMORY_LIMIT`] to start etcd with.
    pub go_memory_limit: Option<u64>,
    needs_restart: bool,
    /// The last answer of etcd, which may be too busy to give another.
    heap_is_full: bool,
    pressure: Pressure,
}

impl Monitor {
    pub(crate) fn new() -> Self {
        let cgroup = Cgroup::for_process(process::id());
        let go_memory_limit = go_memory_limit(cgroup.as_ref().and_then(Cgroup::memory_limit));
        Self {
            cgroup,
            go_memory_limit,
            needs_restart: false,
            heap_is_full: false,
            pressure: Pressure::default(),
        }
    }

    /// Takes a sample of the container and of the etcd process `pid`, which runs on `data` and serves `metrics_url`.
    pub(crate) async fn sample(&mut self, pid: u32, data: &Path, metrics_url: &str) -> ResourceReport {
        let cgroup = self.cgroup.as_ref();
        let (cpu_wait, time_slices) = scheduler_statistics(pid);
        let mut sample = Sample {
            memory: cgroup.and_then(Cgroup::unreclaimable_memory).unwrap_or_default(),
            database: page_cache_demand(&data.join(DATABASE)).unwrap_or_default(),
            memory_limit: cgroup.and_then(Cgroup::memory_limit),
            heap_is_full: false,
            throttling: cgroup.and_then(Cgroup::throttling).unwrap_or_default(),
            cpu_wait,
            time_slices,
        };

        // Go reads its limit only at startup. After a resize, that matters once etcd reaches the old or the new value.
        let current = self.go_memory_limit;
        let desired = go_memory_limit(sample.memory_limit);
        let is_reached = current.into_iter().chain(desired).any(|limit| sample.memory >= limit);
        self.needs_restart = current != desired && (self.needs_restart || is_reached);

        // The cgroup cannot tell garbage from live data. Only a member that has reached its limit is asked.
        if is_reached
            && current == desired
            && let Some(limit) = current
        {
            let reply = Http::new().get(metrics_url, METRICS_TIMEOUT).await.ok();
            let is_full = reply.and_then(|reply| heap_exceeds(&String::from_utf8_lossy(&reply.body), limit));
            self.heap_is_full = is_full.unwrap_or(self.heap_is_full);
        } else {
            self.heap_is_full = false;
        }
        sample.heap_is_full = self.heap_is_full;

        ResourceReport {
            shortages: self.pressure.update(sample),
            needs_restart: self.needs_restart,
            stall: None,
            database_revision: None,
        }
    }
}

/// Returns how much page cache a file needs. A file on a tmpfs already counts as memory that cannot be reclaimed.
fn page_cache_demand(file: &Path) -> Option<u64> {
    let is_on_tmpfs = i128::from(rustix::fs::statfs(file).ok()?.f_type) == TMPFS_MAGIC;
    if is_on_tmpfs {
        return Some(0);
    }

    Some(fs::metadata(file).ok()?.len())
}

/// Returns Go's share of a container's memory limit, unless the user has set it or the operator asks for none.
fn go_memory_limit(container_limit: Option<u64>) -> Option<u64> {
    if env::var_os(GO_MEMORY_LIMIT).is_some() {
        return None;
    }

    let percent: u64 = env::var(GO_MEMORY_PERCENT).ok()?.parse().ok()?;
    (container_limit? / 100).checked_mul(percent)
}

/// Returns whether the live heap in etcd's `metrics` exceeds Go's memory limit. Go keeps the heap size for its next
/// collection below that limit, unless the previous collection left more.
fn heap_exceeds(metrics: &str, limit: u64) -> Option<bool> {
    let goal = metrics
        .lines()
        .find_map(|line| line.strip_prefix("go_memstats_next_gc_bytes "))?;
    Some(goal.parse::<f64>().ok()? >= limit as f64)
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

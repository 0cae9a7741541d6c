//! Tracks the number of ready members during an operation, according to the status and to `/readyz`.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fmt, fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use quorate_standalone::supervisor::state::MemberFile;
use quorate_util::yaml;

use crate::{
    etcd::http_status_within,
    up::{Up, read_status},
};

/// How often the status is read.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);
/// The pause between two rounds of `/readyz` probes.
const READY_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of one probe.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A member is not ready if this many consecutive probes fail.
const TRIES: u32 = 4;
/// The pause between two probes of the same member.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A round of probes is discarded if the machine stalled for this long.
const STALL_LIMIT: Duration = Duration::from_millis(300);

/// Samples readiness in the background.
pub struct Watch {
    stop: Arc<AtomicBool>,
    by_status: JoinHandle<i64>,
    by_readyz: JoinHandle<i64>,
}

/// The lowest number of ready members that was observed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lowest {
    /// According to the cluster status.
    pub by_status: i64,
    /// According to the members' `/readyz` endpoints.
    pub by_readyz: i64,
}

impl fmt::Display for Lowest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "at least {} ready according to the status and {} according to /readyz",
            self.by_status, self.by_readyz
        )
    }
}

impl Watch {
    /// Starts sampling.
    pub fn begin(up: &Up) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let by_status = {
            let dir = up.dir();
            lowest(&stop, STATUS_INTERVAL, move || Some(read_status(&dir).ready_members))
        };
        let by_readyz = {
            let dir = up.dir().join("members");
            let mut cache = BTreeMap::new();
            lowest(&stop, READY_INTERVAL, move || count_ready(&readyz_urls(&dir, &mut cache)))
        };

        Self { stop, by_status, by_readyz }
    }

    /// Stops sampling and returns the lowest counts.
    pub fn lowest(self) -> Lowest {
        self.stop.store(true, Ordering::Relaxed);
        Lowest { by_status: self.by_status.join().unwrap(), by_readyz: self.by_readyz.join().unwrap() }
    }
}

/// Spawns a thread that returns the lowest sample. Samples that are `None` are ignored.
fn lowest(
    stop: &Arc<AtomicBool>,
    interval: Duration,
    mut sample: impl FnMut() -> Option<i64> + Send + 'static,
) -> JoinHandle<i64> {
    let stop = Arc::clone(stop);
    std::thread::spawn(move || {
        let mut lowest = i64::MAX;
        while !stop.load(Ordering::Relaxed) {
            if let Some(count) = sample() {
                lowest = lowest.min(count);
            }
            std::thread::sleep(interval);
        }
        lowest
    })
}

/// Probes all members concurrently and counts the ready ones. Returns `None` if the machine stalled.
fn count_ready(urls: &[String]) -> Option<i64> {
    std::thread::scope(|scope| {
        let responses: Vec<_> = urls.iter().map(|url| scope.spawn(|| reports_ready(url))).collect();

        let mut longest_pause = Duration::ZERO;
        while !responses.iter().all(std::thread::ScopedJoinHandle::is_finished) {
            let start = Instant::now();
            std::thread::sleep(Duration::from_millis(5));
            longest_pause = longest_pause.max(start.elapsed());
        }

        let ready = responses.into_iter().map(|response| i64::from(response.join().unwrap())).sum();
        (longest_pause < STALL_LIMIT).then_some(ready)
    })
}

/// Returns whether a member reports ready within a few attempts. Reads fail on every member during a
/// leadership transfer, and on a busy machine until the next election.
fn reports_ready(url: &str) -> bool {
    for attempt in 0..TRIES {
        if attempt > 0 {
            std::thread::sleep(RETRY_INTERVAL);
        }
        if http_status_within(url, RESPONSE_TIMEOUT) == Some(200) {
            return true;
        }
    }

    false
}

/// Returns the `/readyz` URLs of the current members. The URLs are cached, because ports never change.
fn readyz_urls(dir: &Path, cache: &mut BTreeMap<OsString, String>) -> Vec<String> {
    let names = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names
        .filter(|name| !name.to_string_lossy().starts_with('.'))
        .filter_map(|name| readyz_url(dir, name, cache))
        .collect()
}

fn readyz_url(dir: &Path, name: OsString, cache: &mut BTreeMap<OsString, String>) -> Option<String> {
    if let Some(url) = cache.get(&name) {
        return Some(url.clone());
    }

    let text = fs::read_to_string(dir.join(&name).join("member.yaml")).ok()?;
    let file: MemberFile = yaml::from_str(&text).ok()?;
    let url = format!("{}/readyz", file.ports.metrics_url());
    cache.insert(name, url.clone());
    Some(url)
}

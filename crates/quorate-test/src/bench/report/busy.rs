//! Measures the machine's background load.

use std::{fs, time::Duration};

/// The duration of the measurement.
const SAMPLE_TIME: Duration = Duration::from_secs(5);

/// Describes the current background load. Call it only while the benchmark itself is running nothing.
pub fn busy() -> String {
    let before = ticks();
    std::thread::sleep(SAMPLE_TIME);
    let after = ticks();

    let percent = |ticks: u64| 100.0 * ticks as f64 / (after.all - before.all).max(1) as f64;
    let load: Vec<_> = read("/proc/loadavg").split(' ').take(3).map(str::to_owned).collect();
    format!(
        "other processes use {:.1} % of the CPU, steal time {:.1} %, load average {}",
        percent(after.busy - before.busy),
        percent(after.stolen - before.stolen),
        load.join(" ")
    )
}

struct Ticks {
    all: u64,
    busy: u64,
    stolen: u64,
}

/// Reads the first line of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq, steal.
fn ticks() -> Ticks {
    let text = read("/proc/stat");
    let line = text.lines().next().unwrap_or_default();
    let counts: Vec<u64> = line.split_whitespace().skip(1).take(8).flat_map(str::parse).collect();
    let all = counts.iter().sum();
    Ticks { all, busy: all - counts[3] - counts[4] - counts[7], stolen: counts[7] }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

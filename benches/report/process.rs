//! What a process takes, as `/proc` tells it.

use std::fs;

/// Ticks of a second in `/proc`: the same on every Linux, whatever the kernel counts in.
const TICKS: f64 = 100.0;

/// The most memory a process ever had resident.
pub fn peak_kib(pid: u32) -> u64 {
    living_peak_kib(pid).unwrap()
}

/// The same of a process that may have ended.
pub fn living_peak_kib(pid: u32) -> Option<u64> {
    status(pid, "VmHWM:")
}

/// The memory a process has resident now.
pub fn resident_kib(pid: u32) -> u64 {
    status(pid, "VmRSS:").unwrap()
}

fn status(pid: u32, field: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    line.trim().trim_end_matches(" kB").parse().ok()
}

/// The seconds of CPU a process took so far.
pub fn cpu(pid: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    // The program's name is in brackets and may hold anything; utime and stime are the 12th and 13th after it.
    let (_, rest) = stat.rsplit_once(')').unwrap();
    rest.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<f64>().unwrap()).sum::<f64>() / TICKS
}

/// How many files and connections a process has open.
pub fn open_files(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count()
}

/// Memory as people read it.
pub fn mib(kib: u64) -> String {
    format!("{:.1} MiB", kib as f64 / 1024.0)
}

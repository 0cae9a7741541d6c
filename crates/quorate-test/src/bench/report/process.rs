//! Reads a process's resource usage from `/proc`.

use std::fs;

/// Clock ticks per second in `/proc` (`USER_HZ`), which does not depend on the kernel's tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns a process's peak resident memory.
pub fn peak_kib(pid: u32) -> u64 {
    try_peak_kib(pid).unwrap()
}

/// Returns a process's peak resident memory, or `None` if the process has exited.
pub fn try_peak_kib(pid: u32) -> Option<u64> {
    status(pid, "VmHWM:")
}

/// Returns a process's current resident memory.
pub fn resident_kib(pid: u32) -> u64 {
    try_resident_kib(pid).unwrap()
}

/// Returns a process's current resident memory, or `None` if the process has exited.
pub fn try_resident_kib(pid: u32) -> Option<u64> {
    status(pid, "VmRSS:")
}

fn status(pid: u32, field: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    line.trim().trim_end_matches(" kB").parse().ok()
}

/// Returns a process's CPU time in seconds.
pub fn cpu(pid: u32) -> f64 {
    try_cpu(pid).unwrap()
}

/// Returns a process's CPU time in seconds, or `None` if the process has exited.
pub fn try_cpu(pid: u32) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;

    // The command name is in parentheses and may contain any character. utime and stime are the 12th and 13th
    // fields after it.
    let (_, rest) = stat.rsplit_once(')').unwrap();
    let fields = rest.split_whitespace().skip(11).take(2);
    let ticks: f64 = fields.map(|field| field.parse::<f64>().unwrap()).sum();
    Some(ticks / TICKS_PER_SECOND)
}

/// Returns the number of files and connections that a process has open.
pub fn open_files(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count()
}

/// Formats a size in KiB as MiB.
pub fn mib(kib: u64) -> String {
    format!("{:.1} MiB", kib as f64 / 1024.0)
}

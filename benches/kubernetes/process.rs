//! The memory and CPU time of the operator, whose Pods must run on this machine.

use std::{fs, path::Path, process::Command};

use quorate_test::kubectl::kubectl_path;

/// Restarts all replicas, which resets their peak memory.
pub fn restart() {
    let kubectl = |args: &[&str]| {
        let output = Command::new(kubectl_path())
            .args(["--namespace", "quorate-system"])
            .args(args)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    kubectl(&["rollout", "restart", "deployment/quorate"]);
    kubectl(&["rollout", "status", "deployment/quorate", "--timeout=120s"]);
    // Wait for the old Pods to terminate.
    kubectl(&["wait", "--for=jsonpath={.status.replicas}=2", "--timeout=60s", "deployment/quorate"]);
}

/// The resource usage of an operator process.
#[derive(Debug, Clone, Copy)]
pub struct ResourceUsage {
    /// The peak resident memory, in KiB.
    pub peak: u64,
    /// The CPU time since the process started, in hundredths of a second.
    pub ticks: u64,
}

/// Returns the usage of the operator process with the most CPU time, which is the leading replica.
pub fn used() -> ResourceUsage {
    let processes = fs::read_dir("/proc").unwrap().filter_map(|entry| Some(entry.ok()?.path()));
    let all = processes.filter_map(|process| usage(&process));
    all.max_by_key(|used| used.ticks)
        .expect("no operator process is running on this machine")
}

fn usage(process: &Path) -> Option<ResourceUsage> {
    let command = fs::read(process.join("cmdline")).ok()?;
    if !command.starts_with(b"/quorate\0operator") {
        return None;
    }
    let status = fs::read_to_string(process.join("status")).ok()?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    let stat = fs::read_to_string(process.join("stat")).ok()?;
    let fields: Vec<&str> = stat.rsplit(')').next()?.split_whitespace().collect();
    Some(ResourceUsage {
        peak: peak.trim().trim_end_matches(" kB").trim().parse().ok()?,
        ticks: fields[11].parse::<u64>().ok()? + fields[12].parse::<u64>().ok()?,
    })
}

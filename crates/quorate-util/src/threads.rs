//! Tells from `/proc` why a process makes no progress. The results only explain, so an error counts as no finding.

use std::fs;

/// Returns whether a thread of the process is in an uninterruptible wait, which is almost always for a disk.
pub fn waits_for_disk(pid: u32) -> bool {
    states(pid).any(|state| state == 'D')
}

/// Returns whether a signal has stopped the process, as Ctrl-Z does.
pub fn is_suspended(pid: u32) -> bool {
    states(pid).any(|state| state == 'T')
}

fn states(pid: u32) -> impl Iterator<Item = char> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        // The state follows the command name, which may contain anything.
        stat.rsplit_once(") ")?.1.chars().next()
    })
}

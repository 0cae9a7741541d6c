//! Finds, identifies and signals the processes of members.
//!
//! A process is identified by its PID, start time and boot ID, so a reused PID is never mistaken for a
//! member. Its working directory shows which cluster directory it belongs to, because a copy of a cluster
//! directory has the same member names and PIDs.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use quorate_plan::MemberName;
use quorate_util::files::{self, FileError, identity};
#[cfg(target_os = "linux")]
use rustix::process::{PidfdFlags, pidfd_open, pidfd_send_signal};
use rustix::{
    io::Errno,
    process::{Pid, Signal, kill_process},
};
use serde::{Deserialize, Serialize};

/// Clock ticks per second in `/proc`, on every architecture that Rust supports.
const TICKS_PER_SECOND: u64 = 100;

/// The largest difference between the recorded start time and the start time derived from ticks that does not
/// count as the clock having been set back. NTP corrections are smaller.
const MAX_CLOCK_DRIFT: SignedDuration = SignedDuration::from_mins(1);

/// Identifies a process uniquely, even across PID reuse and reboots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ProcessId {
    /// The process ID.
    pub pid: i32,
    /// The start time in clock ticks since boot: field 22 of `/proc/<pid>/stat`.
    pub start_ticks: u64,
    /// The kernel's boot ID when the process started.
    pub boot: String,
    /// The wall-clock start time, for display and for comparison with restart requests.
    pub since: Timestamp,
}

impl ProcessId {
    /// Identifies a process that was just started or found. Returns `None` if no running process has this PID.
    pub(crate) fn from_pid(pid: i32, since: Timestamp) -> Result<Option<Self>, FileError> {
        let Some(start_ticks) = start_ticks(pid)? else {
            return Ok(None);
        };
        Ok(Some(Self { pid, start_ticks, boot: boot_id()?, since }))
    }

    /// Returns a placeholder for a process that exited before it could be identified.
    pub(crate) fn exited(pid: i32, since: Timestamp) -> Self {
        Self { pid, start_ticks: 0, boot: String::new(), since }
    }

    /// Returns the start time according to the current clock. If the clock has been set back since the start,
    /// the recorded time is too late, and the time is derived from the monotonic ticks instead.
    pub(crate) fn started(&self, now: Timestamp) -> Timestamp {
        let start = Duration::from_millis(self.start_ticks.saturating_mul(1000 / TICKS_PER_SECOND));
        let age = uptime().unwrap_or_default().saturating_sub(start);
        let Ok(from_ticks) = now.checked_sub(age) else {
            return self.since.min(now);
        };

        let was_clock_set_back = self.since > now || self.since.duration_since(from_ticks) > MAX_CLOCK_DRIFT;
        if self.start_ticks > 0 && was_clock_set_back {
            from_ticks
        } else {
            self.since
        }
    }

    /// Returns `false` only if the process is proven to have exited. A zombie has exited.
    pub(crate) fn is_alive(&self) -> bool {
        !matches!(self.exists(), Ok(false))
    }

    fn exists(&self) -> Result<bool, FileError> {
        Ok(start_ticks(self.pid)? == Some(self.start_ticks) && self.boot == boot_id()?)
    }

    /// Returns whether the process has received SIGKILL and has not finished exiting.
    #[expect(clippy::disallowed_methods, reason = "this only explains an exit")]
    pub(super) fn is_killed(&self) -> bool {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap_or_default();
        let pending = status
            .lines()
            .find_map(|line| u128::from_str_radix(line.strip_prefix("ShdPnd:")?.trim(), 16).ok());
        pending.is_some_and(|mask| mask & (1 << (Signal::KILL.as_raw() - 1)) != 0)
    }

    /// Sends a signal to exactly this process. Succeeds if the process has already exited.
    ///
    /// # Errors
    /// Returns an error if the signal cannot be sent for any other reason.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(pid) = Pid::from_raw(self.pid) else {
            return Ok(());
        };

        // Open the pidfd first and check the identity afterwards, so that PID reuse cannot redirect the
        // signal.
        #[cfg(target_os = "linux")]
        let process = pidfd_open(pid, PidfdFlags::empty());
        if !self.exists().map_err(io::Error::other)? {
            return Ok(());
        }

        #[cfg(not(target_os = "linux"))]
        let sent = kill_process(pid, signal);
        #[cfg(target_os = "linux")]
        let sent = match process.and_then(|process| pidfd_send_signal(process, signal)) {
            // Linux has no pidfds before 5.3, and a seccomp filter may hide them behind any error. `kill` reaches
            // another process only if the PID is reused in the instant after the check.
            Err(error) if error != Errno::SRCH => kill_process(pid, signal),
            sent => sent,
        };

        match sent {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Finds a member's process by its name and working directory, regardless of who started it. This recovers a
/// process after a crash between starting it and recording its PID.
pub(crate) fn find(name: &MemberName, dir: &Path) -> Result<Option<ProcessId>, FileError> {
    Ok(with_name(name)?.into_iter().find(|process| has_working_dir(process.pid, dir)))
}

/// Finds a process for the same member in another directory, which means that one directory is a copy of the
/// other.
#[expect(clippy::disallowed_methods, reason = "the path is only displayed")]
pub(crate) fn find_elsewhere(name: &MemberName, dir: &Path) -> Result<Option<(i32, PathBuf)>, FileError> {
    for ProcessId { pid, .. } in with_name(name)? {
        if runs_outside(pid, dir)? {
            return Ok(Some((pid, fs::read_link(working_dir(pid)).unwrap_or(working_dir(pid)))));
        }
    }
    Ok(None)
}

/// Returns whether the process is still running, and is not known to have this working directory.
fn runs_outside(pid: i32, dir: &Path) -> Result<bool, FileError> {
    // The order matters: an exiting process loses its command line before its working directory.
    Ok(!has_working_dir(pid, dir) && !command_line(pid)?.is_empty())
}

/// Returns whether this directory is the working directory of the process, even under a different path.
pub(crate) fn has_working_dir(pid: i32, dir: &Path) -> bool {
    match (identity(fs::metadata(dir)), identity(fs::metadata(working_dir(pid)))) {
        (Some(expected), Some(found)) => expected == found,
        // The kernel knows the path even if the disk has failed.
        _ => matches!(fs::read_link(working_dir(pid)), Ok(path) if path == dir),
    }
}

/// Returns the running processes whose `--data-dir` is inside a directory.
pub(crate) fn on_data_below(dir: &Path) -> Result<Vec<ProcessId>, FileError> {
    let flag = format!("--data-dir={}/", dir.display());
    with_argument(move |argument| argument.starts_with(flag.as_bytes()))
}

fn working_dir(pid: i32) -> PathBuf {
    format!("/proc/{pid}/cwd").into()
}

/// Returns the running processes whose `--name` is this member's. Member names are never reused.
fn with_name(name: &MemberName) -> Result<Vec<ProcessId>, FileError> {
    let flag = format!("--name={name}");
    with_argument(move |argument| argument == flag.as_bytes())
}

fn with_argument(is_match: impl Fn(&[u8]) -> bool) -> Result<Vec<ProcessId>, FileError> {
    let mut processes = Vec::new();
    for pid in files::names(Path::new("/proc"))?.iter().flat_map(|name| name.parse::<i32>()) {
        if command_line(pid)?.split(|byte| *byte == 0).any(&is_match) {
            processes.extend(ProcessId::from_pid(pid, Timestamp::now())?);
        }
    }
    Ok(processes)
}

fn command_line(pid: i32) -> Result<Vec<u8>, FileError> {
    read_proc(&format!("{pid}/cmdline"))
}

/// Reads a file in `/proc`. The result is empty if the process has exited, or is hidden because it is another user's.
fn read_proc(name: &str) -> Result<Vec<u8>, FileError> {
    let path = Path::new("/proc").join(name);
    fs::read(&path).or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::NOENT | Errno::SRCH | Errno::ACCESS | Errno::PERM) => Ok(Vec::new()),
        _ => Err(FileError::io("reading", &path, error)),
    })
}

fn boot_id() -> Result<String, FileError> {
    let bytes = read_proc("sys/kernel/random/boot_id")?;
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}

#[expect(clippy::disallowed_methods, reason = "the recorded start time is used instead")]
fn uptime() -> Option<Duration> {
    let text = fs::read_to_string("/proc/uptime").ok()?;
    let seconds = text.split_whitespace().next()?.parse().ok()?;
    Duration::try_from_secs_f64(seconds).ok()
}

/// Returns the start time of a running process, or `None` if it does not exist or is a zombie.
fn start_ticks(pid: i32) -> Result<Option<u64>, FileError> {
    let stat = read_proc(&format!("{pid}/stat"))?;
    Ok(start_ticks_in(&String::from_utf8_lossy(&stat)))
}

#[expect(clippy::disallowed_methods, reason = "the kernel writes a number")]
fn start_ticks_in(stat: &str) -> Option<u64> {
    // The second field is the command name in parentheses and may contain anything, so count from the last
    // `)`.
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    let state = fields.next()?;
    let threads = fields.nth(16)?;

    // The state describes only the main thread. Files, locks and ports are held until the last thread exits.
    if matches!(state, "Z" | "X") && matches!(threads, "0" | "1") {
        return None;
    }

    fields.nth(1)?.parse().ok()
}

#[cfg(test)]
pub(super) mod tests {
    use std::process::{Child, Command, Stdio};

    use super::*;

    /// Starts a process that looks like a member's, and exits when its standard input is closed.
    pub(in crate::supervisor) fn spawn_fake_member(name: &MemberName, dir: &Path) -> Child {
        let child = Command::new("sh")
            .args(["-c", "read line", &format!("--name={name}")])
            .current_dir(dir)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        // Between its fork and its exec, a child still has the command line of its parent.
        let seen = (0..500).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            find(name, dir).unwrap().is_some()
        });
        assert!(seen, "{name} is not found in {}", dir.display());
        child
    }

    #[test]
    fn a_reused_pid_is_not_mistaken_for_the_process() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        let process = ProcessId::from_pid(pid, Timestamp::UNIX_EPOCH).unwrap().unwrap();
        assert!(process.is_alive());
        let reused = ProcessId { start_ticks: process.start_ticks + 1, ..process.clone() };
        assert!(!reused.is_alive(), "another start time is another process");
        reused.signal(Signal::KILL).unwrap();
        assert!(process.is_alive(), "a signal for the previous owner of the PID is not delivered");
        let now = Timestamp::now();
        assert_eq!(process.started(now), Timestamp::UNIX_EPOCH);
        let ahead = ProcessId { since: now + Duration::from_secs(3600), ..process.clone() };
        let age = now.duration_since(ahead.started(now)).as_secs();
        assert!((0..60).contains(&age), "the clock was set back since: {age} s");
        // A process that started at boot, but is recorded as having just started.
        let arrived = ProcessId { since: now, start_ticks: 1, ..process.clone() };
        let age = Duration::try_from(now.duration_since(arrived.started(now))).unwrap();
        let up = uptime().unwrap();
        assert!(up.abs_diff(age) < Duration::from_secs(60), "{age:?}, and the machine is up for {up:?}");
        let before_boot = ProcessId { boot: "another".into(), ..process.clone() };
        assert!(!before_boot.is_alive());
        process.signal(Signal::KILL).unwrap();
        child.wait().unwrap();
        assert!(!process.is_alive());
        process.signal(Signal::KILL).unwrap();
    }

    #[test]
    fn a_process_belongs_to_its_working_directory() {
        let find = |name, dir: &Path| find(name, dir).unwrap().map(|process| process.pid);
        let find_elsewhere = |name, dir: &Path| find_elsewhere(name, dir).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let [expected, copy, link] = ["own", "copy", "link"].map(|name| dir.path().join(name));
        fs::create_dir(&expected).unwrap();
        fs::create_dir(&copy).unwrap();
        std::os::unix::fs::symlink(&expected, &link).unwrap();
        let name = MemberName(format!("test-{}", std::process::id()));
        assert_eq!((find(&name, &expected), find_elsewhere(&name, &expected)), (None, None));
        let mut child = spawn_fake_member(&name, &expected);
        let pid = i32::try_from(child.id()).unwrap();
        assert_eq!(find(&name, &expected), Some(pid));
        assert_eq!(find(&name, &link), Some(pid), "by another path");
        assert_eq!(find_elsewhere(&name, &expected), None);
        assert_eq!(find(&name, &copy), None);
        assert_eq!(find_elsewhere(&name, &copy), Some((pid, expected.canonicalize().unwrap())));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(find_elsewhere(&name, &copy), None);
    }

    #[test]
    fn a_process_that_exits_after_it_was_found_is_not_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = spawn_fake_member(&MemberName(format!("exiting-{}", std::process::id())), dir.path());
        let pid = i32::try_from(child.id()).unwrap();
        child.kill().unwrap();
        while start_ticks(pid).unwrap().is_some() {
            assert!(!runs_outside(pid, dir.path()).unwrap(), "while it exits");
        }
        assert!(!runs_outside(pid, dir.path()).unwrap(), "as a zombie");
        child.wait().unwrap();
        assert!(!runs_outside(pid, dir.path()).unwrap(), "after it was reaped");
    }
}

//! The processes behind the members: whose they are, whether they live, how they are told to end.
//!
//! A process is known by its pid, its start time and the boot it belongs to, so that a reused pid is never taken for a
//! member. Whose it is shows in the folder it was started in: a copy of a cluster's folder has the same names and pids.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use quorate_plan::MemberName;
use quorate_util::files::identity;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};

/// How many clock ticks a second has in `/proc`, wherever Rust runs.
const TICKS: u64 = 100;

/// How far a start by the clock and one by the ticks may lie apart while nobody set the clock back: what time servers
/// correct is less.
const APART: SignedDuration = SignedDuration::from_mins(1);

/// One process, for ever.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessId {
    /// Its pid.
    pub pid: i32,
    /// When it started, in clock ticks since the machine booted: field 22 of `/proc/<pid>/stat`.
    pub start_ticks: u64,
    /// The boot it belongs to.
    pub boot: String,
    /// When it started, for people and for comparing with requests.
    pub since: Timestamp,
}

impl ProcessId {
    /// Looks at a process that was just started or found.
    ///
    /// # Errors
    /// When there is none of that pid.
    pub fn of(pid: i32, since: Timestamp) -> io::Result<Self> {
        let start_ticks = start_ticks(pid).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
        Ok(Self { pid, start_ticks, boot: boot_id(), since })
    }

    /// A process that ended before it could be looked at.
    pub fn ended(pid: i32, since: Timestamp) -> Self {
        Self { pid, start_ticks: 0, boot: String::new(), since }
    }

    /// When it started, by the clock as it goes now. What was written down does not count if that clock was set back since:
    /// by the ticks, which nobody sets, it started earlier.
    pub fn started(&self, now: Timestamp) -> Timestamp {
        let start = Duration::from_millis(self.start_ticks.saturating_mul(1000 / TICKS));
        let age = uptime().unwrap_or_default().saturating_sub(start);
        let ticked = now.checked_sub(age).unwrap_or(now);
        let set_back = self.since > now || self.since.duration_since(ticked) > APART;
        if self.start_ticks > 0 && set_back { ticked } else { self.since }
    }

    /// Whether it still runs. A zombie does not.
    pub fn alive(&self) -> bool {
        self.boot == boot_id() && start_ticks(self.pid) == Some(self.start_ticks)
    }

    /// Sends a signal to this very process; a process that ended is no error.
    ///
    /// # Errors
    /// When the system refuses for another reason.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(pid) = Pid::from_raw(self.pid) else { return Ok(()) };
        // The descriptor is opened first and checked after: from then on the pid can't change its meaning.
        let process = match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(process) => process,
            Err(rustix::io::Errno::SRCH) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        if !self.alive() {
            return Ok(());
        }
        match pidfd_send_signal(process, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Finds the process that runs for a member in its folder, whoever started it. A crash between starting a process and
/// writing its pid down must not leave one that nobody knows.
pub fn find(name: &MemberName, folder: &Path) -> Option<i32> {
    of_member(name).find(|pid| works_in(*pid, folder))
}

/// Finds a process that runs for a member in another folder, which is then the original of a copy or one itself.
pub fn find_elsewhere(name: &MemberName, folder: &Path) -> Option<(i32, PathBuf)> {
    let pid = of_member(name).find(|pid| !works_in(*pid, folder))?;
    let place = working_folder(pid);
    Some((pid, fs::read_link(&place).unwrap_or(place)))
}

/// Whether a process was started in this very folder, whatever path leads there now.
pub fn works_in(pid: i32, folder: &Path) -> bool {
    let own = identity(fs::metadata(folder));
    own.is_some() && own == identity(fs::metadata(working_folder(pid)))
}

/// The living processes that were told to keep their data below a folder.
pub fn on_data_below(folder: &Path) -> Vec<i32> {
    let flag = format!("--data-dir={}/", folder.display());
    with_argument(move |argument| argument.starts_with(flag.as_bytes())).collect()
}

fn working_folder(pid: i32) -> PathBuf {
    format!("/proc/{pid}/cwd").into()
}

/// The living etcd processes that have the name of a member, which no other member ever gets.
fn of_member(name: &MemberName) -> impl Iterator<Item = i32> {
    let flag = format!("--name={name}");
    with_argument(move |argument| argument == flag.as_bytes())
}

fn with_argument(wanted: impl Fn(&[u8]) -> bool) -> impl Iterator<Item = i32> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok())
        .filter(|pid| start_ticks(*pid).is_some())
        .filter(move |pid| {
            fs::read(format!("/proc/{pid}/cmdline"))
                .is_ok_and(|line| line.split(|byte| *byte == 0).any(&wanted))
        })
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|id| id.trim().to_owned()).unwrap_or_default()
}

fn uptime() -> Option<Duration> {
    let text = fs::read_to_string("/proc/uptime").ok()?;
    Duration::try_from_secs_f64(text.split_whitespace().next()?.parse().ok()?).ok()
}

/// The start time of a living process; `None` when there is none or it is a zombie.
fn start_ticks(pid: i32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The second field is the program's name in brackets and may hold anything, so count from the last bracket.
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    let (state, threads) = (fields.next()?, fields.nth(16)?);
    // The state is that of the first thread. Files, locks and ports are held until the last one has ended.
    if matches!(state, "Z" | "X") && matches!(threads, "0" | "1") {
        return None;
    }
    fields.nth(1)?.parse().ok()
}

#[cfg(test)]
pub(super) mod tests {
    use std::process::{Child, Command, Stdio};

    use super::*;

    /// A process that looks like that of a member, and ends with its standard input.
    pub(in crate::process) fn stand_in(name: &MemberName, folder: &Path) -> Child {
        let child = Command::new("sh")
            .args(["-c", "read line", &format!("--name={name}")])
            .current_dir(folder)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        // Between its fork and its exec, a child still has the command line of its parent.
        let seen = (0..500).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            find(name, folder).is_some()
        });
        assert!(seen, "{name} is not found in {}", folder.display());
        child
    }

    #[test]
    fn a_process_is_itself_and_no_other() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        let one = ProcessId::of(pid, Timestamp::UNIX_EPOCH).unwrap();
        assert!(one.alive());
        let reused = ProcessId { start_ticks: one.start_ticks + 1, ..one.clone() };
        assert!(!reused.alive(), "another start time is another process");
        reused.signal(Signal::KILL).unwrap();
        assert!(one.alive(), "a signal for the former owner of the pid reaches nobody");
        let now = Timestamp::now();
        assert_eq!(one.started(now), Timestamp::UNIX_EPOCH);
        let ahead = ProcessId { since: now + Duration::from_secs(3600), ..one.clone() };
        let age = now.duration_since(ahead.started(now)).as_secs();
        assert!((0..60).contains(&age), "the clock was set back since: {age} s");
        // As old as the machine, and written down as if it had started just now.
        let arrived = ProcessId { since: now, start_ticks: 1, ..one.clone() };
        let age = Duration::try_from(now.duration_since(arrived.started(now))).unwrap();
        let up = uptime().unwrap();
        assert!(up.abs_diff(age) < Duration::from_secs(60), "{age:?}, and the machine is up for {up:?}");
        let before_boot = ProcessId { boot: "another".into(), ..one.clone() };
        assert!(!before_boot.alive());
        one.signal(Signal::KILL).unwrap();
        child.wait().unwrap();
        assert!(!one.alive());
        one.signal(Signal::KILL).unwrap();
    }

    #[test]
    fn a_process_belongs_to_the_folder_it_was_started_in() {
        let dir = tempfile::tempdir().unwrap();
        let [own, copy, link] = ["own", "copy", "link"].map(|name| dir.path().join(name));
        fs::create_dir(&own).unwrap();
        fs::create_dir(&copy).unwrap();
        std::os::unix::fs::symlink(&own, &link).unwrap();
        let name = MemberName(format!("test-{}", std::process::id()));
        assert_eq!((find(&name, &own), find_elsewhere(&name, &own)), (None, None));
        let mut child = stand_in(&name, &own);
        let pid = i32::try_from(child.id()).unwrap();
        assert_eq!(find(&name, &own), Some(pid));
        assert_eq!(find(&name, &link), Some(pid), "by another path");
        assert_eq!(find_elsewhere(&name, &own), None);
        assert_eq!(find(&name, &copy), None);
        assert_eq!(find_elsewhere(&name, &copy), Some((pid, own.canonicalize().unwrap())));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(find_elsewhere(&name, &copy), None);
    }
}

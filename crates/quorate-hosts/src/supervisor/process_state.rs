//! In-memory state of a member's process: how often it exited, and why it could not start. This state is lost
//! when `up` exits, and counting then starts over.

#[expect(clippy::disallowed_methods, reason = "the output of etcd only explains an exit")]
pub(super) mod crash;
mod oom;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use jiff::Timestamp;
use quorate_member::damage::Inspection;
use quorate_plan::{Contents, MemberName, Process, elapsed, evidence::Integrity};

use self::oom::OomCounter;
use super::{
    child::ProcessId,
    cluster_dir::MemberDir,
    log_tail::{last_run, tail},
    state::MemberFile,
};

/// A process that ran this long before it exited is not in a crash loop.
const STABLE_UPTIME: Duration = Duration::from_secs(30);
/// The number of consecutive exits that are a crash loop. The first restart does not wait for an inspection.
const CRASH_LOOP: u32 = 2;
/// How many bytes are read from the end of a log to explain an exit.
const TAIL: u64 = 16 * 1024;

/// The in-memory state of one member's process.
#[derive(Debug, Default)]
pub(super) struct ProcessState {
    /// The current process, until its exit is noticed.
    pub(super) process: Option<ProcessId>,
    /// The number of consecutive unexpected exits.
    failures: u32,
    /// Whether the last exit left a stack trace.
    panicked: bool,
    /// The inspection of the data since the last exit, in a crash loop.
    inspection: Option<Inspection>,
    /// Whether that inspection was still running at the last observation, or had found damage.
    holds_start: bool,
    /// When the last exit was noticed.
    exited_at: Option<Timestamp>,
    oom_counter: Option<OomCounter>,
    /// When the process last exited, if the kernel killed it for lack of memory.
    pub(super) oom_killed: Option<Timestamp>,
    /// Whether the process was asked to stop.
    pub(super) stopping: bool,
    /// Tells the task that waits for the process that it was asked to stop. An adopted process has no such task.
    pub(super) exit_requested: Option<Arc<AtomicBool>>,
    /// Whether this `up` started the member for the first time and has not seen any data from it yet.
    pub(super) unproven: bool,
    /// Whether this `up` started the member to join the cluster, and it has not accepted a client yet.
    pub(super) joins: bool,
    /// Whether the next start skips etcd's initial corruption check, because the data has just come from the leader.
    pub(super) skips_check: bool,
    /// Why and when the last start failed.
    pub(super) blocked: Option<(String, Timestamp)>,
    /// When the first of the consecutive failed starts was attempted.
    pub(super) blocked_since: Option<Timestamp>,
}

impl ProcessState {
    /// Creates the state for a member whose process was found, or that has no process.
    pub(super) fn new(process: Option<ProcessId>) -> Self {
        Self { process, ..Self::default() }
    }

    /// Records that the process is being stopped, so that its exit does not count as a crash.
    pub(super) fn request_exit(&mut self) {
        self.stopping = true;
        if let Some(requested) = &self.exit_requested {
            requested.store(true, Ordering::Relaxed);
        }
    }

    /// Reads the number of out-of-memory kills that the running process has survived.
    pub(super) fn count_oom_kills(&mut self) {
        if let Some(counter) = self.process.as_ref().and_then(OomCounter::for_process) {
            self.oom_counter = Some(counter);
        }
    }

    /// Records the exit of the process, once. Returns whether the member's first start failed before it wrote
    /// any data. Such a member has never voted or acknowledged a write, so it may start on an empty directory
    /// again.
    pub(super) fn record_exit(
        &mut self,
        name: &MemberName,
        member_dir: &MemberDir,
        now: Timestamp,
        data_present: bool,
    ) -> bool {
        let Some(process) = self.process.as_ref().filter(|process| !process.is_alive()) else {
            if data_present {
                self.unproven = false;
            }
            self.count_oom_kills();
            return false;
        };

        let was_adopted = self.exit_requested.take().is_none();
        if was_adopted && !self.stopping {
            crash::Stderr::open(member_dir).log_exit(name, None);
        }

        let panicked = !self.stopping && crash::Stderr::open(member_dir).crash().is_some();
        let uptime = elapsed(process.started(now), now);
        self.failures = self.failures_after_exit(uptime, panicked);

        let oom_counter = self.oom_counter.take();
        let was_oom_killed = !self.stopping && oom_counter.is_some_and(|counter| counter.has_risen());
        self.oom_killed = was_oom_killed.then_some(now);
        if was_oom_killed {
            tracing::error!(member = %name, "the kernel killed etcd for lack of memory");
        }

        self.exited_at = Some(now);
        self.panicked = panicked;
        self.inspection = None;
        self.process = None;
        self.stopping = false;

        let was_unproven = std::mem::take(&mut self.unproven);
        was_unproven && !data_present
    }

    fn failures_after_exit(&self, uptime: Duration, panicked: bool) -> u32 {
        if self.stopping {
            0
        } else if uptime < STABLE_UPTIME {
            self.failures + 1
        } else if panicked && self.panicked {
            // etcd may need minutes to reach the damaged page of a large database.
            CRASH_LOOP
        } else {
            1
        }
    }

    /// Inspects the data of a crash-looping member in the background, and adds what is known so far to `contents`.
    pub(super) fn inspect(
        &mut self,
        member_dir: &MemberDir,
        file: &MemberFile,
        contents: Contents,
    ) -> Contents {
        if self.process.is_some() || self.failures < CRASH_LOOP || contents != Contents::Present {
            self.inspection = None;
            self.holds_start = false;
            return contents;
        }

        // An administrator may have repaired the files.
        self.inspection.take_if(|inspection| inspection.is_outdated());
        let inspection = self
            .inspection
            .get_or_insert_with(|| Inspection::start(&member_dir.data(), file.version.minor()));
        let result = inspection.result();

        self.holds_start = match result {
            Some(Contents::Inspected(integrity)) => {
                !matches!(integrity, Integrity::Intact | Integrity::Unknown)
            }
            Some(_) => false,
            None => true,
        };
        result.unwrap_or(Contents::Inspected(Integrity::Unknown))
    }

    /// Returns the result of the inspection, once there is one.
    pub(super) fn inspected(&self) -> Option<Contents> {
        self.inspection.as_ref()?.result()
    }

    /// Clears past failures after a template change, so that the member starts without a backoff.
    pub(super) fn reset_failures(&mut self) {
        self.failures = 0;
        self.blocked = None;
    }

    /// Returns the state of the process for the planner.
    pub(super) fn state(&self, member_dir: &MemberDir, file: &MemberFile, now: Timestamp) -> Process {
        if let Some(process) = &self.process {
            return Process::Running { since: process.started(now) };
        }
        if let Some((reason, at)) = &self.blocked {
            return Process::Blocked { why: reason.clone(), at: *at };
        }
        if !file.started && self.exited_at.is_none() {
            return Process::NotStarted;
        }

        Process::Exited {
            // Keep the backoff from elapsing, because a start would discard the result before the planner sees it.
            at: if self.holds_start {
                now
            } else {
                self.exited_at.unwrap_or(Timestamp::UNIX_EPOCH)
            },
            failures: self.failures,
            last_words: if self.failures == 0 {
                String::new()
            } else {
                last_output(member_dir)
            },
        }
    }
}

/// Returns the end of etcd's output. Panics and flag errors occur after the last log line, so they come last.
fn last_output(member_dir: &MemberDir) -> String {
    let mut text = last_run(&tail(&member_dir.log(), TAIL)).to_owned();

    // After a fatal signal, Go prints more stacks than the end of the file holds.
    let errors = crash::Stderr::open(member_dir)
        .crash()
        .unwrap_or_else(|| tail(&member_dir.stderr(), TAIL));
    let errors = without_boilerplate(&errors);

    if !errors.is_empty() {
        text.push('\n');
        text.push_str(errors);
    }
    text
}

/// Strips what Go prints after an error: the usage text after an invalid flag, and the stack trace after a
/// panic.
fn without_boilerplate(errors: &str) -> &str {
    let end = ["\nUsage:", "\ngoroutine "].iter().filter_map(|mark| errors.find(mark)).min();
    errors.get(..end.unwrap_or(errors.len())).unwrap_or(errors).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_run_is_no_evidence() {
        let last = "\n{\"msg\":\"Running: \"}\naddress in use";
        assert_eq!(last_run(&format!("invalid database{last}")), last);
    }

    #[test]
    fn the_reported_log_line_is_the_cause_of_the_exit() {
        let flag =
            "flag provided but not defined: -foo\nUsage:\n\n  etcd [flags]\n    Start an etcd server.\n";
        assert_eq!(without_boilerplate(flag), "flag provided but not defined: -foo");
        let panic =
            "panic: tocommit(41) is out of range [lastIndex(0)]\n\ngoroutine 1 [running]:\nmain.main()\n";
        assert_eq!(without_boilerplate(panic), "panic: tocommit(41) is out of range [lastIndex(0)]");
        assert_eq!(without_boilerplate("\n"), "");
        assert_eq!(without_boilerplate("plain\n"), "plain");
    }
}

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
use quorate_member::damage::{Ending, Exit, Inspection};
use quorate_plan::{
    Contents, MemberName, Process, elapsed,
    evidence::{Integrity, is_fatal},
};

use self::oom::OomCounter;
use super::{
    child::ProcessId,
    cluster_dir::MemberDir,
    log_tail::{self, last_run, tail},
    state::MemberFile,
};

/// A process that has run this long has finished its start.
const STABLE_UPTIME: Duration = Duration::from_secs(30);
/// The number of consecutive exits that the planner takes for a crash loop.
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
    /// Whether the last exit [was a crash](Exit::is_crash).
    has_crashed: bool,
    /// Whether the last exit [calls for an inspection](Exit::needs_inspection).
    needs_inspection: bool,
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
    /// See [`Start::has_trusted_data`](quorate_plan::initial_check::Start::has_trusted_data).
    pub(super) has_trusted_data: bool,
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

        let has_served = elapsed(process.started(now), now) >= STABLE_UPTIME;
        self.count_exit(Exit { ending: self.ending(member_dir), has_served });
        self.has_trusted_data |= log_tail::shows_single_dissenter(&member_dir.log());

        let oom_counter = self.oom_counter.take();
        let was_oom_killed = !self.stopping && oom_counter.is_some_and(|counter| counter.has_risen());
        self.oom_killed = was_oom_killed.then_some(now);
        if was_oom_killed {
            tracing::error!(member = %name, "the kernel killed etcd for lack of memory");
        }

        self.exited_at = Some(now);
        self.inspection = None;
        self.process = None;
        self.stopping = false;

        let was_unproven = std::mem::take(&mut self.unproven);
        was_unproven && !data_present
    }

    /// Tells from etcd's output what ended the process, because an adopted process has no exit status.
    fn ending(&self, member_dir: &MemberDir) -> Ending {
        if self.stopping {
            return Ending::Orderly;
        }

        let has_stack_trace = crash::Stderr::open(member_dir).crash().is_some();
        if has_stack_trace || last_output(member_dir).lines().any(is_fatal) {
            Ending::Failed
        } else {
            Ending::Killed
        }
    }

    fn count_exit(&mut self, exit: Exit) {
        self.needs_inspection = exit.needs_inspection(self.has_crashed);
        self.has_crashed = exit.is_crash();

        self.failures = if exit.ending == Ending::Orderly {
            0
        } else if !exit.has_served {
            self.failures + 1
        } else if self.needs_inspection {
            // The planner considers the result of an inspection only in a crash loop.
            CRASH_LOOP
        } else {
            1
        };
    }

    /// Inspects the data of a crash-looping member in the background, and adds what is known so far to `contents`.
    pub(super) fn inspect(
        &mut self,
        member_dir: &MemberDir,
        file: &MemberFile,
        contents: Contents,
    ) -> Contents {
        if self.process.is_some() || !self.needs_inspection || contents != Contents::Present {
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
        self.has_crashed = false;
        self.needs_inspection = false;
        self.blocked = None;
    }

    /// Returns the state of the process for the planner.
    pub(super) fn state(&self, member_dir: &MemberDir, file: &MemberFile, now: Timestamp) -> Process {
        if let Some(process) = &self.process {
            return Process::Running { since: process.started(now) };
        }
        if let Some((reason, at)) = &self.blocked {
            return Process::Blocked { reason: reason.clone(), at: *at };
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
            log_tail: if self.failures == 0 {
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
    use crate::supervisor::cluster_dir::ClusterDir;

    #[test]
    fn a_second_fatal_error_calls_for_an_inspection_however_long_etcd_has_run() {
        let dir = tempfile::tempdir().unwrap();
        let member_dir = ClusterDir::new(dir.path()).member(&MemberName("demo-a".into()));
        std::fs::create_dir_all(member_dir.root()).unwrap();

        for (last_line, expected) in [
            (r#"{"level":"fatal","msg":"failed to read WAL"}"#, (true, CRASH_LOOP)),
            (r#"{"level":"info","msg":"ready to serve client requests"}"#, (false, 1)),
        ] {
            std::fs::write(member_dir.log(), last_line).unwrap();
            let mut state = ProcessState::default();
            for _ in 0..2 {
                state.count_exit(Exit { ending: state.ending(&member_dir), has_served: true });
            }

            assert_eq!((state.needs_inspection, state.failures), expected, "{last_line}");
        }
    }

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

//! Passes etcd's log on, and repeats the cause of a crash at its end. Kubernetes keeps only the last 2 KiB in the Pod's
//! status, and a Go stack trace is longer.

use std::{
    collections::VecDeque,
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::process::ExitStatusExt,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_plan::evidence::is_fatal;
use tokio::sync::oneshot;

use super::protocol::ExitReport;
use crate::check_log;

/// The bytes that are repeated, including the report.
const SUMMARY_LIMIT: usize = 2000;
/// The bytes that are kept of one line.
const LINE_LIMIT: usize = 700;
/// Other goroutines keep logging between a fatal log entry and the panic.
const RECENT_LINES: usize = 20;
/// A longer line is passed on in parts.
const READ_LIMIT: u64 = 64 * 1024;
/// How long to wait for the end of the log. The children of a wrapper script may keep the pipe open.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// The log of the latest etcd process.
#[derive(Default)]
pub(super) struct EtcdLog(Mutex<Option<oneshot::Receiver<RecentLines>>>);

impl EtcdLog {
    /// Returns the stderr for a new process. A thread reads it, so that a guard that waits for a disk never blocks etcd.
    pub(crate) fn pipe(&self) -> io::Result<Stdio> {
        let (reader, writer) = io::pipe()?;
        let (sender, receiver) = oneshot::channel();
        std::thread::Builder::new().spawn(move || sender.send(forward(reader, io::stderr())))?;
        *self.0.lock() = Some(receiver);
        Ok(writer.into())
    }

    /// Waits until the log of a process that has exited is passed on.
    pub(crate) async fn finish(&self) -> Option<RecentLines> {
        let receiver = self.0.lock().take()?;
        tokio::time::timeout(END_TIMEOUT, receiver).await.ok()?.ok()
    }

    /// Returns the lines that explain the exit.
    pub(crate) async fn cause(&self, status: ExitStatus) -> RecentLines {
        let mut recent = self.finish().await.unwrap_or_default();
        if let Some(signal) = status.signal() {
            recent.push(&format!("etcd was killed by signal {signal}"));
        }
        recent
    }
}

fn forward(from: impl Read, mut to: impl Write) -> RecentLines {
    let mut from = BufReader::new(from);
    let mut line = Vec::new();
    let mut recent = RecentLines::default();

    while let Ok(1..) = from.by_ref().take(READ_LIMIT).read_until(b'\n', &mut line) {
        // Keep reading after an error, because etcd dies if its pipe is closed.
        let _ = to.write_all(&line);
        recent.push(String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }

    recent
}

/// The last lines of a log, without stack traces.
#[derive(Clone, Default)]
pub(super) struct RecentLines {
    lines: VecDeque<String>,
    /// The first lines of etcd's corruption checks, however long ago.
    checks: Vec<String>,
}

impl RecentLines {
    /// Prints `report`, followed by these lines.
    pub(crate) fn print(&self, report: &ExitReport) {
        // There is nowhere to report that the log is broken.
        let _ = io::stderr().write_all(self.clone().summary(report).as_bytes());
    }

    /// See [`check_log::has_single_dissenter`].
    pub(crate) fn has_single_dissenter(&self) -> bool {
        check_log::has_single_dissenter(&self.checks.concat())
    }

    fn push(&mut self, line: &str) {
        // A log entry is JSON, or begins with its time.
        let is_entry = line.starts_with(|first: char| first == '{' || first.is_ascii_digit());
        let is_stack_trace =
            !is_entry && !is_fatal(line) && self.lines.iter().any(|earlier| is_fatal(earlier));
        if is_stack_trace {
            return;
        }

        let mut line = match line.split_once(",\"stacktrace\":") {
            Some((fields, _)) => format!("{fields}}}"),
            None => line.to_owned(),
        };
        line.truncate(line.floor_char_boundary(LINE_LIMIT));
        line.push('\n');

        if check_log::is_from_check(&line) && self.checks.len() < RECENT_LINES {
            self.checks.push(line.clone());
        }
        if self.lines.len() == RECENT_LINES {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    fn summary(mut self, report: &ExitReport) -> String {
        // etcd may have been killed in the middle of a line.
        let report = format!("\n{}\n", serde_json::json!(report));

        let limit = SUMMARY_LIMIT.saturating_sub(report.len());
        while self.lines.iter().map(String::len).sum::<usize>() > limit {
            let least_important = self.lines.iter().position(|line| !is_fatal(line)).unwrap_or_default();
            self.lines.remove(least_important);
        }

        std::iter::once(report).chain(self.lines).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::evidence;

    use super::*;
    use crate::guard::protocol::DataReport;

    /// Returns what the operator learns from a container in which etcd has printed `log`.
    fn last_words(log: &str) -> String {
        let (mut output, report) = (
            Vec::new(),
            ExitReport { data_after_exit: DataReport::Truncated, integrity: None, database_revision: None },
        );
        let summary = forward(log.as_bytes(), &mut output).summary(&report);
        assert_eq!(output, log.as_bytes());
        output.extend(summary.bytes());
        let message = String::from_utf8_lossy(&output[output.len().saturating_sub(2048)..]);
        let (found, words) = ExitReport::split(&message);
        assert_eq!(found, Some(report));
        words.to_owned()
    }

    #[test]
    fn a_panic_outlasts_its_stack_trace() {
        let entry = format!(
            r#"{{"level":"panic","msg":"failed","error":"walpb: crc mismatch","stacktrace":"{}"}}"#,
            "main.go:1 ".repeat(300)
        );
        let others = format!("{{\"level\":\"info\",\"msg\":\"{}\"}}\n", "ü".repeat(500)).repeat(5);
        let trace = "goroutine 1 [running]:\n\tmain.go:1\n".repeat(500);
        let words = last_words(&format!("{others}{entry}\n{others}panic: failed\n\n{trace}"));
        assert!(words.contains("walpb: crc mismatch") && words.ends_with("panic: failed\n"), "{words}");
    }

    #[test]
    fn an_old_line_is_not_taken_for_the_cause() {
        let later = "{\"level\":\"info\"}\n".repeat(RECENT_LINES);
        let words = last_words(&format!("{{\"key\":\"panic: invalid database\"}}\n{later}the end"));
        assert_eq!(evidence::exit_cause(&words), Some("the end"));
    }
}

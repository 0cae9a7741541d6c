//! Logs an exit of etcd that nobody asked for, and keeps the stack trace of a crash.

use std::{fs::File, io, os::unix::fs::FileExt, path::PathBuf, process::ExitStatus};

use quorate_plan::MemberName;
use quorate_util::files::{self, FileError};
use tracing::{error, field::display, info, warn};

use crate::supervisor::{cluster_dir::MemberDir, log_tail};

/// How many bytes are read from the start of etcd's standard error. Go prints the cause before the stacks.
const HEAD: usize = 64 * 1024;
/// The beginnings of the line in which Go names the cause of a crash.
const CAUSES: [&str; 3] = ["panic: ", "fatal error: ", "SIG"];

/// The standard error of one run of etcd. It stays readable after the next start, which may precede the log entry.
pub(in crate::supervisor) struct Stderr {
    file: Option<File>,
    log: PathBuf,
    crash_log: PathBuf,
}

impl Stderr {
    /// Opens the file of the latest run. An unreadable file counts as empty.
    pub(crate) fn open(member_dir: &MemberDir) -> Self {
        Self {
            file: File::open(member_dir.stderr()).ok(),
            log: member_dir.log(),
            crash_log: member_dir.root().join("crash.log"),
        }
    }

    /// Keeps any stack trace of the latest run, and creates the file for the next run.
    pub(crate) fn replace(member_dir: &MemberDir) -> Result<File, FileError> {
        Self::open(member_dir).keep_stack();

        let path = member_dir.stderr();
        files::remove(&path)?;
        File::create(&path).map_err(|error| FileError::io("creating", &path, error))
    }

    /// Logs the exit of the process. Only the parent of a process learns its status, so an adopted process has none.
    pub(crate) fn log_exit(self, member: &MemberName, status: Option<ExitStatus>) {
        if log_tail::shows_removal(&self.log) {
            info!(%member, "etcd exited after its removal from the cluster");
            return;
        }
        if status.is_some_and(|status| status.success()) {
            info!(%member, "etcd exited with status 0");
            return;
        }

        let status = status.map(|status| status.to_string());
        let errors = self.head();
        let cause = cause(&errors);
        let stack = self.keep_stack();
        let stack = stack.as_ref().map(|path| display(path.display()));
        error!(%member, status, cause, stack, "etcd exited unexpectedly");
    }

    /// Copies the file to `crash.log` if it has a stack trace, and returns the path of the copy.
    fn keep_stack(self) -> Option<PathBuf> {
        self.crash()?;
        let mut file = self.file?;
        let path = self.crash_log;

        if let Err(error) = File::create(&path).and_then(|mut copy| io::copy(&mut file, &mut copy)) {
            warn!(path = %path.display(), %error, "failed to keep the stack trace of etcd");
            return None;
        }
        Some(path)
    }

    /// Returns the start of the file, if it has a stack trace.
    pub(crate) fn crash(&self) -> Option<String> {
        let head = self.head();
        head.contains("\ngoroutine ").then_some(head)
    }

    fn head(&self) -> String {
        let mut bytes = vec![0; HEAD];
        let length = self.file.as_ref().and_then(|file| file.read_at(&mut bytes, 0).ok());
        bytes.truncate(length.unwrap_or_default());
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

fn cause(errors: &str) -> Option<&str> {
    errors.lines().find(|line| CAUSES.iter().any(|start| line.starts_with(start)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::supervisor::cluster_dir::ClusterDir;

    #[test]
    fn only_another_stack_trace_replaces_the_last_one() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_dir = ClusterDir::new(dir.path()).member(&MemberName("demo-a".into()));
        fs::create_dir_all(cluster_dir.root()).unwrap();
        assert_eq!(Stderr::open(&cluster_dir).keep_stack(), None);
        for (errors, expected) in [
            ("a warning\nSIGABRT: abort\nPC=0x48d m=0\n\ngoroutine 0 [idle]:\n", "SIGABRT: abort"),
            ("panic: out of range\n\ngoroutine 1 [running]:\n", "panic: out of range"),
        ] {
            fs::write(cluster_dir.stderr(), errors).unwrap();
            let crashed = Stderr::open(&cluster_dir);
            Stderr::replace(&cluster_dir).unwrap();
            assert_eq!(cause(&crashed.head()), Some(expected), "the cause outlives the next start");
            let retained = crashed.keep_stack().unwrap();
            fs::write(cluster_dir.stderr(), "a warning\n").unwrap();
            assert_eq!(Stderr::open(&cluster_dir).keep_stack(), None);
            assert_eq!(fs::read_to_string(retained).unwrap(), errors);
        }
    }
}

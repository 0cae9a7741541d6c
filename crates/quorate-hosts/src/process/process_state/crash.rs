//! Logs an exit of etcd that nobody asked for, and keeps the stack trace of a crash.

use std::{
    fs::{self, File},
    io::Read,
    path::PathBuf,
    process::ExitStatus,
};

use quorate_plan::MemberName;
use tracing::{error, field::display, info, warn};

use crate::process::cluster_dir::MemberDir;

/// How many bytes are read from the start of etcd's standard error. Go prints the cause before the stacks.
const HEAD: u64 = 64 * 1024;
/// The beginnings of the line in which Go names the cause of a crash.
const CAUSES: [&str; 3] = ["panic: ", "fatal error: ", "SIG"];

/// Logs the exit of a member's process. Only the parent of a process learns its status, so an adopted process has none.
pub(in crate::process) fn log_exit(member: &MemberName, member_dir: &MemberDir, status: Option<ExitStatus>) {
    // A removed member usually exits with 0.
    if status.is_some_and(|status| status.success()) {
        return info!(%member, "etcd exited with status 0");
    }
    let (status, errors) = (status.map(|status| status.to_string()), head(member_dir));
    let (cause, stack) = (cause(&errors), keep_stack(member_dir));
    let stack = stack.as_ref().map(|path| display(path.display()));
    error!(%member, status, cause, stack, "etcd exited unexpectedly");
}

/// Copies etcd's standard error to `crash.log` if it has a stack trace, because the next start truncates it. Returns the
/// path of the copy.
pub(in crate::process) fn keep_stack(member_dir: &MemberDir) -> Option<PathBuf> {
    if !head(member_dir).contains("\ngoroutine ") {
        return None;
    }
    let path = member_dir.root().join("crash.log");
    let copied = fs::copy(member_dir.stderr(), &path);
    copied
        .inspect_err(|error| warn!(path = %path.display(), %error, "failed to keep the stack trace of etcd"))
        .ok()?;
    Some(path)
}

fn cause(errors: &str) -> Option<&str> {
    errors.lines().find(|line| CAUSES.iter().any(|start| line.starts_with(start)))
}

fn head(member_dir: &MemberDir) -> String {
    let mut bytes = Vec::new();
    // The exit is still logged if the file is unreadable.
    let _ = File::open(member_dir.stderr()).and_then(|file| file.take(HEAD).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::cluster_dir::ClusterDir;

    #[test]
    fn only_another_stack_trace_replaces_the_last_one() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_dir = ClusterDir::new(dir.path()).member(&MemberName("demo-a".into()));
        fs::create_dir_all(cluster_dir.root()).unwrap();
        assert_eq!(keep_stack(&cluster_dir), None);
        for (errors, expected) in [
            ("a warning\nSIGABRT: abort\nPC=0x48d m=0\n\ngoroutine 0 [idle]:\n", "SIGABRT: abort"),
            ("panic: out of range\n\ngoroutine 1 [running]:\n", "panic: out of range"),
        ] {
            assert_eq!(cause(errors), Some(expected));
            fs::write(cluster_dir.stderr(), errors).unwrap();
            let retained = keep_stack(&cluster_dir).unwrap();
            fs::write(cluster_dir.stderr(), "a warning\n").unwrap();
            assert_eq!(keep_stack(&cluster_dir), None);
            assert_eq!(fs::read_to_string(retained).unwrap(), errors);
        }
    }
}

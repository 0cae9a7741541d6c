//! `quorate usage`, `quorate diff` and `quorate restore --prefix`, which work on the keys of a serving cluster.

pub(crate) mod access;
mod diff;
pub(crate) mod pod;
mod restore;
mod states;
pub(crate) mod stored;
mod usage;

use std::cell::Cell;

use quorate_keys::text::escaped;

use self::access::KeyAccess;
pub(crate) use self::{diff::DiffArgs, usage::UsageArgs};
use super::backup::restore::RestoreArgs;
use crate::cli::{
    ClusterArgs,
    ui::{
        exit::{self, CommandError, ExitCode},
        progress::{Progress, UNCHANGED, until_signal},
    },
};

/// A command that works on keys.
#[derive(Clone, Copy)]
pub(crate) enum KeyCommand<'a> {
    Usage(&'a UsageArgs),
    Diff(&'a DiffArgs),
    /// A restore, and the prefix that it is limited to.
    Restore(&'a RestoreArgs, &'a [u8]),
}

impl<'a> KeyCommand<'a> {
    pub(crate) fn cluster_args(self) -> &'a ClusterArgs {
        match self {
            Self::Usage(args) => &args.which,
            Self::Diff(args) => &args.which,
            Self::Restore(args, _) => &args.which,
        }
    }
}

/// Runs a command. A stop signal cancels it, so that temporary data and Pods are still deleted.
pub(crate) async fn run(cluster: impl KeyAccess, command: KeyCommand<'_>) -> Result<(), CommandError> {
    let writing = Cell::new(false);
    let work = async {
        match command {
            KeyCommand::Usage(args) => usage::run(&cluster, args).await,
            KeyCommand::Diff(args) => diff::run(&cluster, args).await,
            KeyCommand::Restore(args, prefix) => restore::run(&cluster, args, prefix, &writing).await,
        }
    };
    let message = || {
        if writing.get() {
            format!("interrupted\n{}", restore::INCOMPLETE)
        } else {
            UNCHANGED.to_owned()
        }
    };

    let result = until_signal(work, message).await;
    cluster.clean_up().await;
    result
}

/// Reports a prefix that has no keys in either of two states, which would look as if nothing had changed. Only a prefix
/// that looks like a pattern is an error, because an undo command may be repeated after it has deleted all keys.
fn unmatched_prefix(prefix: &[u8]) -> Result<(), CommandError> {
    let message = format!("no key starts with {} in either state", escaped(prefix));
    if prefix.iter().any(|byte| b"*?[".contains(byte)) {
        let advice = "--prefix does not support wildcards, so pass only the beginning of the keys";
        return Err(CommandError::new(ExitCode::NotFound, format!("{message}; {advice}")));
    }

    if !prefix.is_empty() {
        exit::warn(&format!("{message}; check the spelling of --prefix"));
    }
    Ok(())
}

/// Standard output for a list of any length.
#[derive(Default)]
struct Printer(String);

impl Printer {
    const BUFFER_BYTES: usize = 64 << 10;

    async fn print(&mut self, text: &str) -> Result<(), CommandError> {
        self.0.push_str(text);
        if self.0.len() > Self::BUFFER_BYTES {
            exit::print(&std::mem::take(&mut self.0))?;
            // Lets a stop signal end the output.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn finish(self, text: &str) -> Result<(), CommandError> {
        exit::print(&(self.0 + text))
    }
}

/// Shows how many of `total` keys are done, unless there are so few that the work takes no noticeable time.
fn show_keys(progress: &Progress, description: &'static str, done: u64, total: u64) {
    if total >= 1000 {
        progress.show(description, done, total);
    }
}

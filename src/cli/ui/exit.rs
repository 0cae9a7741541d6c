//! Exit codes, command errors and terminal output.

use std::{
    fmt,
    io::{self, Write},
};

use quorate_join::JoinError;
use quorate_kubernetes::admin::AdminError;
use quorate_plan::{TrialError, recovery::ChoiceError, restore::Refusal};
use quorate_standalone::{hosts::HostsError, restorer::RestorerError, supervisor::cluster_dir::ClusterDir};

use super::layout::Layout;

/// The exit codes, for `--help` and the manual page.
pub(crate) const HELP: &str = "\
Exit codes:
  0  success
  1  the command failed (see the error message)
  2  invalid command line
  3  refused: invalid manifest or size, unmet precondition, or not confirmed
  4  cluster, member or backup not found, or no `quorate up` or operator is running
  5  timed out while waiting";

/// The exit code of a failed command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitCode {
    /// The command failed for a reason that has no code of its own.
    Failed = 1,
    /// The input is invalid, a precondition is not met, or the user did not confirm.
    Refused = 3,
    /// The cluster, member, backup or file does not exist, or `quorate up` or the operator is not running.
    NotFound = 4,
    /// The command timed out while waiting.
    TimedOut = 5,
}

/// An error message for the user, with the exit code to use.
///
/// This type does not implement [`std::error::Error`], which allows `?` to convert any error into it.
#[derive(Debug)]
pub(crate) struct CommandError {
    /// The exit code of the process.
    pub code: ExitCode,
    /// Whether a later attempt may succeed without any action of the user.
    pub is_transient: bool,
    message: String,
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl<E: std::error::Error + 'static> From<E> for CommandError {
    fn from(error: E) -> Self {
        let cause: &(dyn std::error::Error + 'static) = &error;
        let is_transient = matches!(cause.downcast_ref(), Some(AdminError::Unavailable(_)));
        Self { code: exit_code(cause), is_transient, message: error.to_string() }
    }
}

fn exit_code(error: &(dyn std::error::Error + 'static)) -> ExitCode {
    let has_failed_trial = matches!(error.downcast_ref(), Some(TrialError::Rejected(_)));
    if error.is::<JoinError>() || error.is::<Refusal>() || has_failed_trial {
        return ExitCode::Refused;
    }

    if let Some(error) = error.downcast_ref::<HostsError>() {
        return match error {
            HostsError::Refused(_) => ExitCode::Refused,
            HostsError::NotFound(_) => ExitCode::NotFound,
            _ => ExitCode::Failed,
        };
    }

    if let Some(error) = error.downcast_ref::<AdminError>() {
        return match error {
            AdminError::Refused(_) => ExitCode::Refused,
            AdminError::NotFound(_) => ExitCode::NotFound,
            AdminError::TimedOut(_) => ExitCode::TimedOut,
            _ => ExitCode::Failed,
        };
    }

    if let Some(error) = error.downcast_ref::<ChoiceError>() {
        return match error {
            ChoiceError::Incomparable(..) => ExitCode::Refused,
            ChoiceError::NoPositions(_) => ExitCode::NotFound,
            ChoiceError::AllDamaged | ChoiceError::Unread(..) => ExitCode::Failed,
        };
    }

    match error.downcast_ref::<RestorerError>() {
        Some(RestorerError::Refused(_) | RestorerError::InvalidSpec(_)) => ExitCode::Refused,
        Some(RestorerError::NoSuchSurvivor(_)) => ExitCode::NotFound,
        Some(RestorerError::Trial(cause)) => exit_code(cause),
        Some(RestorerError::Hosts(cause)) => exit_code(cause),
        _ => ExitCode::Failed,
    }
}

impl CommandError {
    pub(crate) fn new(code: ExitCode, message: impl Into<String>) -> Self {
        Self { code, is_transient: false, message: message.into() }
    }

    pub(crate) fn failed(message: impl ToString) -> Self {
        Self::new(ExitCode::Failed, message.to_string())
    }

    /// Returns the error for the spec of a new cluster that has not passed its trial.
    pub(crate) fn from_first_trial(error: TrialError) -> Self {
        Self::new(
            exit_code(&error),
            format!("cannot start etcd with this spec, so no member was created: {error}"),
        )
    }

    pub(crate) fn no_cluster(dir: &ClusterDir) -> Self {
        let root = dir.root().display();
        let message = format!(
            "no cluster found in {root}; specify the cluster directory with --dir, or a Kubernetes namespace with -n"
        );
        Self::new(ExitCode::NotFound, message)
    }

    pub(crate) fn refused(problems: &[impl ToString]) -> Self {
        let lines: Vec<_> = problems.iter().map(ToString::to_string).collect();
        Self::new(ExitCode::Refused, lines.join("\n"))
    }
}

/// Prints a message to standard error, with control characters escaped. Write errors, such as a closed pipe, are ignored.
pub(crate) fn note(text: &str) {
    let _ = io::stderr().write_all(format_note(Layout::for_stderr(), text).as_bytes());
}

/// Wraps a message between words. A message that has its own layout, such as an indented command, stays as it is.
fn format_note(layout: Layout, text: &str) -> String {
    let has_own_layout = text.starts_with(' ') || text.contains('\n');
    let layout = if has_own_layout { Layout::Full } else { layout };
    layout.paragraph("quorate: ", text)
}

/// The start of a note that is a warning.
pub(crate) const WARNING: &str = "warning: ";

/// Prints a warning to standard error.
pub(crate) fn warn(text: &str) {
    note(&format!("{WARNING}{text}"));
}

/// Prints to standard output. A closed pipe, as with `| head`, is not an error.
pub(crate) fn print(text: &str) -> Result<(), CommandError> {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(CommandError::failed(format!("cannot write to standard output: {error}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_wraps_between_words_but_not_inside_a_command() {
        let note = |text| format_note(Layout::Fitted(26), text);
        assert_eq!(note("no cluster in this directory"), "quorate: no cluster in\n         this directory\n");
        assert_eq!(note("  quorate status --dir ./prod"), "quorate:   quorate status --dir ./prod\n");
    }
}

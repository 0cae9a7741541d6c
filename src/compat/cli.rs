//! The command line as it was released in 08effe3.
//!
//! These types have no parser of their own. The current command line parses, and the result is converted. The argument
//! structs are shared, because their private fields let them gain flags.

use std::{ffi::OsString, path::PathBuf};

use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand, error::ErrorKind};
use quorate_telemetry::logs::LogFormat;

use crate::commands::{
    self as current, AskArgs, BackupArgs, Build, ClusterArgs, CommandError, DiffArgs, Dir, ExplainOutput,
    HostCommand, InspectArgs, InstallArgs, JoinArgs, ListOutput, OperatorArgs, Output, ReadBackupArgs,
    RecoverArgs, ReportArgs, RestartArgs, RestoreArgs, RunArgs, TextFormat, UpArgs, UsageArgs, VersionOutput,
    WaitArgs,
};

/// A parsed command line.
#[derive(Debug)]
pub struct Cli {
    /// The log format.
    pub log_format: LogFormat,
    /// The command to run.
    pub command: Command,
}

/// The commands of `quorate`.
#[derive(Debug)]
#[expect(missing_docs, reason = "`quorate help` describes the commands and their flags")]
pub enum Command {
    Up(UpArgs),
    Host(HostCommand),
    Status { which: ClusterArgs, all_namespaces: bool, output: Output },
    Member(MemberCommand),
    Scale { which: ClusterArgs, size: i64, wait: WaitArgs },
    Replace(AskArgs),
    Restart(RestartArgs),
    RotateCertificates(ClusterArgs),
    Backup(BackupArgs),
    Restore(RestoreArgs),
    Usage(UsageArgs),
    Diff(Box<DiffArgs>),
    ReadBackup(ReadBackupArgs),
    Recover(RecoverArgs),
    Inspect(Box<InspectArgs>),
    Join(JoinCommand),
    Export { which: ClusterArgs, to: PathBuf },
    Explain { which: ClusterArgs, output: ExplainOutput },
    Report(ReportArgs),
    Validate { file: PathBuf },
    Crds { plural: Option<String> },
    Operator(OperatorArgs),
    Down { dir: Dir, wipe: bool, yes: bool },
    Completions { shell: clap_complete::Shell },
    Man { page: Option<String> },
    Version { output: VersionOutput },
}

/// The subcommands of `quorate join`.
#[derive(Debug)]
#[expect(missing_docs, reason = "`quorate help` describes the commands and their flags")]
pub enum JoinCommand {
    Finish(JoinArgs),
    Abandon(JoinArgs),
}

/// The subcommands of `quorate member`.
#[derive(Debug)]
#[expect(missing_docs, reason = "`quorate help` describes the commands and their flags")]
pub enum MemberCommand {
    List { which: ClusterArgs, output: ListOutput },
    Run(Box<RunArgs>),
    Install(InstallArgs),
}

impl Cli {
    /// Parses a command line. The first element, the binary name, determines whether this is the kubectl plugin.
    ///
    /// # Errors
    /// Returns an error if the command line is invalid, or if it requests help or the version.
    pub fn of(words: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        Self::from_current(current::Cli::parse_words(words)?)
    }

    fn from_current(current::Cli { log_format, command }: current::Cli) -> Result<Self, clap::Error> {
        Ok(Self { log_format, command: Command::from_current(command)? })
    }
}

/// Runs a parsed command.
///
/// # Errors
/// Returns an error with the exit code to use if the command fails.
pub async fn run(Cli { log_format, command }: Cli, build: Build) -> Result<(), CommandError> {
    let command = current::Command::from_released(command);
    // Boxed, so that the nested futures stay within the recursion limit of the calling crate.
    Box::pin(current::run(current::Cli { log_format, command }, build)).await
}

/// Returns the error for a flag or command that the released types cannot hold.
fn too_new(description: &str) -> clap::Error {
    let message = format!(
        "this program does not support {description}; use the quorate binary or quorate::cli::main\n"
    );
    clap::Error::raw(ErrorKind::UnknownArgument, message)
}

impl Command {
    fn from_current(command: current::Command) -> Result<Self, clap::Error> {
        use current::Command as Current;

        Ok(match command {
            Current::Up(args) => Self::Up(args),
            Current::Host(args) => Self::Host(args),
            Current::Status { which, all_namespaces, output } => {
                Self::Status { which, all_namespaces, output }
            }
            Current::Member(command) => Self::Member(MemberCommand::from_current(command)),
            Current::Scale { which, size, wait } => Self::Scale { which, size, wait },
            Current::Replace(args) => Self::Replace(args),
            Current::Restart(args) => Self::Restart(args),
            Current::RotateCertificates { which, wait } if wait.deadline().is_none() => {
                Self::RotateCertificates(which)
            }
            Current::RotateCertificates { .. } => return Err(too_new("rotate-certificates --wait")),
            Current::Backup(args) => Self::Backup(args),
            Current::Restore(args) => Self::Restore(args),
            Current::Usage(args) => Self::Usage(args),
            Current::Diff(args) => Self::Diff(args),
            Current::ReadBackup(args) => Self::ReadBackup(args),
            Current::Recover(args) => Self::Recover(args),
            Current::Inspect(args) => Self::Inspect(args),
            Current::Join(command) => Self::Join(JoinCommand::from_current(command)),
            Current::Export { which, to } => Self::Export { which, to },
            Current::Explain { which, output } => Self::Explain { which, output },
            Current::Report(args) => Self::Report(args),
            Current::Validate { file, output: TextFormat::Text } => Self::Validate { file },
            Current::Validate { .. } => return Err(too_new("validate --output")),
            Current::Crds { plural } => Self::Crds { plural },
            Current::Operator(args) => Self::Operator(args),
            Current::Down { dir, wipe, yes } => Self::Down { dir, wipe, yes },
            Current::Completions { shell } => Self::Completions { shell },
            Current::Man { page } => Self::Man { page },
            Current::Version { output } => Self::Version { output },
        })
    }
}

impl current::Command {
    fn from_released(command: Command) -> Self {
        match command {
            Command::Up(args) => Self::Up(args),
            Command::Host(args) => Self::Host(args),
            Command::Status { which: cluster_args, all_namespaces, output } => {
                Self::Status { which: cluster_args, all_namespaces, output }
            }
            Command::Member(command) => Self::Member(match command {
                MemberCommand::List { which: cluster_args, output } => {
                    current::MemberCommand::List { which: cluster_args, output }
                }
                MemberCommand::Run(args) => current::MemberCommand::Run(args),
                MemberCommand::Install(args) => current::MemberCommand::Install(args),
            }),
            Command::Scale { which: cluster_args, size, wait } => {
                Self::Scale { which: cluster_args, size, wait }
            }
            Command::Replace(args) => Self::Replace(args),
            Command::Restart(args) => Self::Restart(args),
            Command::RotateCertificates(cluster_args) => {
                Self::RotateCertificates { which: cluster_args, wait: WaitArgs::NEVER }
            }
            Command::Backup(args) => Self::Backup(args),
            Command::Restore(args) => Self::Restore(args),
            Command::Usage(args) => Self::Usage(args),
            Command::Diff(args) => Self::Diff(args),
            Command::ReadBackup(args) => Self::ReadBackup(args),
            Command::Recover(args) => Self::Recover(args),
            Command::Inspect(args) => Self::Inspect(args),
            Command::Join(JoinCommand::Finish(args)) => Self::Join(current::JoinCommand::Finish(args)),
            Command::Join(JoinCommand::Abandon(args)) => Self::Join(current::JoinCommand::Abandon(args)),
            Command::Export { which: cluster_args, to } => Self::Export { which: cluster_args, to },
            Command::Explain { which: cluster_args, output } => Self::Explain { which: cluster_args, output },
            Command::Report(args) => Self::Report(args),
            Command::Validate { file } => Self::Validate { file, output: TextFormat::Text },
            Command::Crds { plural } => Self::Crds { plural },
            Command::Operator(args) => Self::Operator(args),
            Command::Down { dir, wipe, yes } => Self::Down { dir, wipe, yes },
            Command::Completions { shell } => Self::Completions { shell },
            Command::Man { page } => Self::Man { page },
            Command::Version { output } => Self::Version { output },
        }
    }
}

impl JoinCommand {
    fn from_current(command: current::JoinCommand) -> Self {
        match command {
            current::JoinCommand::Finish(args) => Self::Finish(args),
            current::JoinCommand::Abandon(args) => Self::Abandon(args),
        }
    }
}

impl MemberCommand {
    fn from_current(command: current::MemberCommand) -> Self {
        match command {
            current::MemberCommand::List { which: cluster_args, output } => {
                Self::List { which: cluster_args, output }
            }
            current::MemberCommand::Run(args) => Self::Run(args),
            current::MemberCommand::Install(args) => Self::Install(args),
        }
    }
}

/// Implements parsing through the current type of the same name, whose value `$convert` converts.
macro_rules! parse_as_current {
    ($name:ident, $convert:expr) => {
        impl FromArgMatches for $name {
            fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
                current::$name::from_arg_matches(matches).and_then($convert)
            }

            fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
                *self = Self::from_arg_matches(matches)?;
                Ok(())
            }
        }
    };
}

/// Defines the subcommands through the current type of the same name.
macro_rules! define_as_current {
    ($($name:ident),+) => {
        $(impl Subcommand for $name {
            fn augment_subcommands(command: clap::Command) -> clap::Command {
                current::$name::augment_subcommands(command)
            }

            fn augment_subcommands_for_update(command: clap::Command) -> clap::Command {
                current::$name::augment_subcommands_for_update(command)
            }

            fn has_subcommand(name: &str) -> bool {
                current::$name::has_subcommand(name)
            }
        })+
    };
}

parse_as_current!(Cli, Self::from_current);
parse_as_current!(Command, Self::from_current);
parse_as_current!(JoinCommand, |command| Ok(Self::from_current(command)));
parse_as_current!(MemberCommand, |command| Ok(Self::from_current(command)));
define_as_current!(Command, JoinCommand, MemberCommand);

impl Parser for Cli {}

impl CommandFactory for Cli {
    fn command() -> clap::Command {
        current::Cli::command()
    }

    fn command_for_update() -> clap::Command {
        current::Cli::command_for_update()
    }
}

impl Args for Cli {
    fn group_id() -> Option<clap::Id> {
        current::Cli::group_id()
    }

    fn augment_args(command: clap::Command) -> clap::Command {
        current::Cli::augment_args(command)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        current::Cli::augment_args_for_update(command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::of(line.split(' ').map(OsString::from))
    }

    #[test]
    fn a_released_command_line_keeps_its_meaning() {
        for line in [
            "quorate scale demo -n prod 5 --wait --timeout 30",
            "quorate --log-format json member list -w table",
            "quorate join abandon --wait",
            "quorate backup --to /mnt --keep 2w",
            "quorate validate -f a.yaml",
        ] {
            let Cli { log_format, command } = parse(line).unwrap();
            let converted = current::Cli { log_format, command: current::Command::from_released(command) };
            let direct = current::Cli::parse_words(line.split(' ').map(OsString::from)).unwrap();
            assert_eq!(format!("{converted:?}"), format!("{direct:?}"));
        }
        let rotation = Cli::try_parse_from(["quorate", "rotate-certificates"]).unwrap();
        assert!(matches!(rotation.command, Command::RotateCertificates(_)));
    }

    #[test]
    fn a_flag_that_has_no_field_is_not_ignored() {
        for line in ["quorate rotate-certificates --wait", "quorate validate -f a.yaml -o json"] {
            assert_eq!(parse(line).unwrap_err().kind(), ErrorKind::UnknownArgument, "{line}");
        }
    }

    #[tokio::test]
    async fn a_released_command_runs() {
        let command = Command::Validate { file: "no-such-manifest.yaml".into() };
        let error = run(Cli { log_format: LogFormat::Text, command }, Build::default())
            .await
            .unwrap_err();
        assert_eq!(error.code, current::ExitCode::NotFound);
    }
}

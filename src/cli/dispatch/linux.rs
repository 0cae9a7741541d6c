//! Refuses the commands that need Linux on other systems.
//!
//! Local mode, the agents, the operator and the guard find their processes in `/proc`, and `quorate up` copies its own
//! binary to the hosts. Commands for Kubernetes and for a backup store need none of that.

use crate::cli::{
    Command, CommandError, ExitCode, JoinCommand, MemberCommand, ReplaceArgs, RestartArgs, Target,
    args::target::Location,
    commands::backup::take::{BackupArgs, BackupCommand},
};

/// Returns an error if the command cannot run on the operating system `os`.
pub(crate) fn require_for(command: &Command, os: &str) -> Result<(), CommandError> {
    if os == "linux" {
        return Ok(());
    }

    let message = match command {
        Command::Operator(_) | Command::Member(MemberCommand::Run(_) | MemberCommand::Install(_)) => {
            "this command needs Linux; run it from Quorate's container image"
        }
        Command::Up(_) | Command::Down { .. } | Command::Host(_) => {
            "local mode and clusters on hosts need Linux; run this command on a Linux machine"
        }
        _ if target(command).is_some_and(|target| !matches!(target.location(), Location::Kubernetes)) => {
            "local mode and clusters on hosts need Linux; for a cluster on Kubernetes, add -n NAMESPACE"
        }
        _ => return Ok(()),
    };
    Err(CommandError::new(ExitCode::Refused, message))
}

/// Returns the flags that select the command's cluster, if it acts on one.
fn target(command: &Command) -> Option<&Target> {
    match command {
        Command::Status { which, .. }
        | Command::Scale { which, .. }
        | Command::Export { which, .. }
        | Command::Explain { which, .. }
        | Command::RotateCertificates { which, .. }
        | Command::Member(MemberCommand::List { which, .. }) => Some(&which.target),
        Command::Replace(ReplaceArgs { target, .. }) | Command::Restart(RestartArgs { target, .. }) => {
            Some(target)
        }
        Command::Join(JoinCommand::Finish(args) | JoinCommand::Abandon(args)) => Some(&args.which.target),
        Command::Backup(args) => uses_cluster(args).then(|| args.target()),
        Command::Restore(args) => Some(&args.which.target),
        Command::Recover(args) => Some(&args.which.target),
        Command::Usage(args) => Some(&args.which.target),
        Command::Diff(args) => Some(&args.which.target),
        Command::Report(args) => Some(&args.which.target),
        // No wildcard, so that adding a command forces a decision here.
        Command::Up(_)
        | Command::Down { .. }
        | Command::Host(_)
        | Command::Operator(_)
        | Command::Member(MemberCommand::Run(_) | MemberCommand::Install(_))
        | Command::ReadBackup(_)
        | Command::Inspect(_)
        | Command::Validate { .. }
        | Command::Crds { .. }
        | Command::Completions { .. }
        | Command::Man { .. }
        | Command::Version { .. } => None,
    }
}

/// Returns `false` if the command uses only a backup store.
fn uses_cluster(args: &BackupArgs) -> bool {
    match &args.command {
        None => true,
        Some(BackupCommand::List(args)) => args.direct().is_none(),
        Some(BackupCommand::Verify(args)) => args.direct().is_none(),
        Some(BackupCommand::Keep(args)) => args.backup.direct().is_none(),
        Some(BackupCommand::Release(args)) => args.direct().is_none(),
        Some(BackupCommand::Choose(args)) => args.direct().is_none(),
        Some(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn macos_runs_the_commands_for_kubernetes_and_stores() {
        for (line, advice) in [
            ("quorate status -n prod", None),
            ("quorate status -A", None),
            ("kubectl-quorate recover", None),
            ("quorate restore demo -n prod --prefix /a --at=-10m", None),
            ("quorate usage --context c", None),
            ("quorate backup demo -n prod", None),
            ("quorate backup list --store s3://bucket", None),
            ("quorate backup verify --store s3://bucket --latest", None),
            ("quorate backup keep --store s3://bucket --backup latest", None),
            ("quorate backup credentials --store s3://bucket --of prod/demo --identity key.txt", None),
            ("quorate inspect http://127.0.0.1:2379", None),
            ("quorate validate -f demo.yaml", None),
            ("quorate status", Some("add -n NAMESPACE")),
            ("quorate restore -f demo.yaml --store s3://bucket", Some("add -n NAMESPACE")),
            ("quorate backup --store s3://bucket", Some("add -n NAMESPACE")),
            ("quorate backup list", Some("add -n NAMESPACE")),
            ("quorate up -f demo.yaml", Some("on a Linux machine")),
            ("quorate host list", Some("on a Linux machine")),
            ("quorate operator --image quorate", Some("container image")),
        ] {
            let command = Cli::parse_words(line.split(' ').map(OsString::from)).unwrap().command;
            assert!(require_for(&command, "linux").is_ok(), "{line}");
            let refusal = require_for(&command, "macos").err();
            let is_expected = match (&refusal, advice) {
                (Some(error), Some(advice)) => {
                    error.code == ExitCode::Refused && error.to_string().ends_with(advice)
                }
                (refusal, advice) => refusal.is_none() && advice.is_none(),
            };
            assert!(is_expected, "{line}: {refusal:?}");
        }
    }
}

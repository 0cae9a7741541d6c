//! Dispatches `quorate backup` and its subcommands.

use quorate_backup::timeline::Hold;
use quorate_standalone::hosts::admin::Admin;
use quorate_telemetry::logs::LogFormat;

use crate::cli::{
    CommandError, ExitCode,
    args::{
        mistakes,
        target::Location::{Hosts, Kubernetes, Local},
    },
    cluster_dir::existing,
    commands::{
        backup::{
            choose, credentials,
            keep::{self, KeepArgs, OneBackupArgs},
            list::{self, ListArgs},
            pod, preview,
            take::{self, BackupArgs, BackupCommand},
            verify,
        },
        kubernetes,
    },
};

pub(super) async fn run(args: &BackupArgs, format: LogFormat) -> Result<(), CommandError> {
    match (&args.command, args.which.target.location()) {
        (Some(BackupCommand::List(args)), _) => Box::pin(list_backups(args)).await,
        (Some(BackupCommand::Verify(check)), _) => match (check.direct(), check.which.target.location()) {
            (Some(url), _) => Box::pin(verify::for_store(url, pod::own_cluster_id(), check)).await,
            (None, Local(dir)) => Box::pin(verify::for_cluster(existing(&dir)?, check)).await,
            (None, Hosts(dir)) => Box::pin(verify::for_cluster(&Admin::open(dir)?, check)).await,
            (None, Kubernetes) => Box::pin(kubernetes::verify_backups(check)).await,
        },
        (Some(BackupCommand::Keep(KeepArgs { reason, backup })), _) => {
            Box::pin(set_hold(backup, Some(&Hold { reason: reason.clone() }))).await
        }
        (Some(BackupCommand::Release(backup)), _) => Box::pin(set_hold(backup, None)).await,
        (Some(BackupCommand::Choose(args)), _) => match (args.direct(), args.which.target.location()) {
            (Some((url, of)), _) => Box::pin(choose::for_store(url, of, pod::own_cluster_id(), args)).await,
            (None, Local(dir)) => Box::pin(choose::for_cluster(existing(&dir)?, args)).await,
            (None, Hosts(dir)) => Box::pin(choose::for_cluster(&Admin::open(dir)?, args)).await,
            (None, Kubernetes) => Box::pin(kubernetes::choose_timeline(args)).await,
        },
        (Some(BackupCommand::Credentials(args)), _) => Box::pin(credentials::run(args)).await,
        (Some(BackupCommand::SendCredentials(args)), _) => {
            Box::pin(credentials::send(args)).await.inspect_err(pod::report)
        }
        (Some(BackupCommand::Check(args)), _) => pod::check(args).await.inspect_err(pod::report),
        (Some(BackupCommand::Preview { query }), _) => Box::pin(preview::in_pod(query)).await,
        (Some(BackupCommand::Pod(args)), _) => pod::run(args).await,
        (Some(BackupCommand::Record(args)), _) => pod::record(args, format).await.inspect_err(pod::report),
        (None, Local(dir)) => take::run(existing(&dir)?, args).await,
        (None, Hosts(dir)) => take::run(&Admin::open(dir)?, args).await,
        (None, Kubernetes) => kubernetes::backup(args).await.map_err(|error| with_advice(error, args)),
    }
}

/// Adds advice to the error for a missing cluster whose name looks like a subcommand, as in `backup ls -n prod`.
fn with_advice(error: CommandError, args: &BackupArgs) -> CommandError {
    match args.which.cluster.as_deref().and_then(mistakes::backup_verb) {
        Some(advice) if error.code == ExitCode::NotFound => {
            CommandError::new(error.code, format!("{error}\n{advice}"))
        }
        _ => error,
    }
}

/// Runs `quorate backup list`.
async fn list_backups(args: &ListArgs) -> Result<(), CommandError> {
    match (args.direct(), args.which.target.location()) {
        (Some(url), _) => list::for_store(url, args.of.as_deref(), args.output).await,
        (None, Local(dir)) => list::for_cluster(existing(&dir)?, args).await,
        (None, Hosts(dir)) => list::for_cluster(&Admin::open(dir)?, args).await,
        (None, Kubernetes) => kubernetes::list_backups(args).await,
    }
}

/// Runs `quorate backup keep` or, without a hold, `quorate backup release`.
async fn set_hold(args: &OneBackupArgs, hold: Option<&Hold>) -> Result<(), CommandError> {
    match (args.direct(), args.which.target.location()) {
        (Some(url), _) => keep::for_store(url, args.of.as_deref(), pod::own_cluster_id(), args, hold).await,
        (None, Local(dir)) => keep::for_cluster(existing(&dir)?, args, hold).await,
        (None, Hosts(dir)) => keep::for_cluster(&Admin::open(dir)?, args, hold).await,
        (None, Kubernetes) => kubernetes::set_hold(args, hold).await,
    }
}

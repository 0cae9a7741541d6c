//! Dispatches `quorate backup` and its subcommands.

use quorate_hosts::hosts::admin::Admin;
use quorate_telemetry::logs::LogFormat;

use crate::commands::{
    CommandError,
    backup::{
        credentials,
        list::{self, ListArgs},
        pod,
        take::{self, BackupArgs, BackupCommand},
        verify,
    },
    cluster_dir::existing,
    kubernetes,
    target::Location::{Hosts, Kubernetes, Local},
};

pub(super) async fn run(args: &BackupArgs, format: LogFormat) -> Result<(), CommandError> {
    match (&args.command, args.which.target.location()) {
        (Some(BackupCommand::List(args)), _) => Box::pin(list_backups(args)).await,
        (Some(BackupCommand::Verify(check)), _) => match (check.direct(), check.which.target.location()) {
            (Some(url), _) => Box::pin(verify::of_store(url, check.of.as_deref(), None, check)).await,
            (None, Local(dir)) => Box::pin(verify::of_cluster(existing(&dir)?, check)).await,
            (None, Hosts(dir)) => Box::pin(verify::of_cluster(&Admin::open(dir)?, check)).await,
            (None, Kubernetes) => Box::pin(kubernetes::verify_backups(check)).await,
        },
        (Some(BackupCommand::Credentials(args)), _) => Box::pin(credentials::run(args)).await,
        (Some(BackupCommand::Check(args)), _) => pod::check(args).await.inspect_err(pod::report),
        (Some(BackupCommand::Pod(args)), _) => pod::run(args).await,
        (Some(BackupCommand::Record(args)), _) => pod::record(args, format).await.inspect_err(pod::report),
        (None, Local(dir)) => take::run(existing(&dir)?, args).await,
        (None, Hosts(dir)) => take::run(&Admin::open(dir)?, args).await,
        (None, Kubernetes) => kubernetes::backup(args).await,
    }
}

/// Runs `quorate backup list`.
async fn list_backups(args: &ListArgs) -> Result<(), CommandError> {
    match (args.direct(), args.which.target.location()) {
        (Some(url), _) => list::of_store(url, args.of.as_deref(), args.output).await,
        (None, Local(dir)) => list::of_cluster(existing(&dir)?, args).await,
        (None, Hosts(dir)) => list::of_cluster(&Admin::open(dir)?, args).await,
        (None, Kubernetes) => kubernetes::list_backups(args).await,
    }
}

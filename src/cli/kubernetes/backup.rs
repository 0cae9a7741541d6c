//! `quorate backup` on Kubernetes: creates an EtcdBackup and reports its progress.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdBackup;
use quorate_kubernetes::labels;

use super::{
    server::{Server, backup_policy},
    store_pod::verify_backups,
};
use crate::cli::{
    backup::take::{BackupArgs, BackupCommand, summary},
    exit::{self, CommandError},
    progress::Progress,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs `quorate backup` or `quorate backup verify`.
pub(in crate::cli) async fn backup(args: &BackupArgs) -> Result<(), CommandError> {
    if let Some(BackupCommand::Verify(args)) = &args.command {
        return verify_backups(args).await;
    }
    let server = Server::of(&args.which.target).await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let spec = args.spec(cluster.name_any(), backup_policy(&cluster).as_ref())?;
    let name = format!("{}-{}", spec.cluster, Timestamp::now().strftime("%Y%m%d-%H%M%S"));
    server.create_backup(&EtcdBackup::new(&name, spec)).await?;
    exit::note(&format!("created EtcdBackup {name}; the backup continues if you interrupt this command"));
    let progress = Progress::new();
    loop {
        let status = server.backup(&name).await?.status.unwrap_or_default();
        let condition = status.conditions.first();
        if status.is("Failed") {
            let why = condition.map(|condition| condition.message.as_str()).unwrap_or_default();
            return Err(CommandError::failed(format!("EtcdBackup {name} failed: {why}")));
        }
        if status.is("Complete") {
            let text = |text: &Option<String>| text.clone().unwrap_or_default();
            let (place, size, time) = (text(&status.place), text(&status.size), text(&status.time));
            let revision = status.revision.unwrap_or_default();
            drop(progress);
            return exit::print(&summary(&place, revision, &size, &time, status.verified));
        }
        if let Some(condition) = condition {
            let logged = server.last_line(&name, labels::BACKUP_CONTAINER).await;
            progress.say(
                logged.as_ref().unwrap_or(&condition.message).trim_start_matches("quorate: ").to_owned(),
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

//! `quorate backup` on Kubernetes: creates an EtcdBackup and reports its progress.

use std::ops::ControlFlow;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdBackup, EtcdBackupStatus};
use quorate_kubernetes::{
    admin::{NOTE, Server, backup_policy},
    labels,
};

use super::{POLL_INTERVAL, operator::OperatorWatch};
use crate::cli::{
    commands::backup::take::{BackupArgs, Summary},
    ui::{
        exit::{self, CommandError},
        progress::Progress,
        timeout::{Deadline, poll_until},
    },
};

/// Runs `quorate backup`.
pub(crate) async fn backup(args: &BackupArgs) -> Result<(), CommandError> {
    let deadline = Deadline::after(args.timeout);
    let mut operator = OperatorWatch::new();
    let server = args.which.target.server().await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;

    let spec = args.spec(cluster.name_any(), backup_policy(&cluster).as_ref())?;
    server.check_store(&spec.store, spec.pod_template.as_ref()).await?;
    operator.before_request(&server, true).await?;

    let name = format!("{}-{}", spec.cluster, Timestamp::now().strftime("%Y%m%d-%H%M%S"));
    server.create_backup(&cluster, EtcdBackup::new(&name, spec)).await?;
    exit::note(&format!("created EtcdBackup {name}; the backup continues if you interrupt this command"));

    let status = wait(&server, &mut operator, &name, deadline).await?;
    let summary = Summary {
        location: status.place.unwrap_or_default(),
        revision: status.revision.unwrap_or_default(),
        bytes: status.bytes.unwrap_or_default(),
        time: status.time.unwrap_or_default(),
        verified: status.verified,
        retention: None,
    };
    summary.print(args.output)
}

/// Shows the progress of an EtcdBackup until it is complete.
async fn wait(
    server: &Server,
    operator: &mut OperatorWatch,
    name: &str,
    deadline: Deadline,
) -> Result<EtcdBackupStatus, CommandError> {
    let progress = Progress::new();
    poll_until(deadline, POLL_INTERVAL, async || {
        let status = server.backup(name).await?.status.unwrap_or_default();
        let message = status.conditions.first().map(|condition| condition.message.clone());
        if status.is("Failed") {
            return Err(CommandError::failed(format!(
                "EtcdBackup {name} failed: {}",
                message.unwrap_or_default()
            )));
        }
        if status.is("Complete") {
            return Ok(ControlFlow::Break(status));
        }

        operator.while_waiting(server, message.is_some()).await?;
        let Some(message) = message else {
            return Ok(ControlFlow::Continue("waiting for the operator to start the backup".to_owned()));
        };

        let last_line = server.last_line(name, labels::BACKUP_CONTAINER).await;
        let activity = last_line.map_or(message, |line| line.trim_start_matches(NOTE).to_owned());
        progress.set_message(activity.clone());
        Ok(ControlFlow::Continue(activity))
    })
    .await
}

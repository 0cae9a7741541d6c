//! `quorate restore` and `quorate recover` on hosts.

use std::path::PathBuf;

use quorate_api::BackupSource;
use quorate_plan::recovery::RecoveryInputs;
use quorate_standalone::{
    hosts::admin::Admin,
    restorer::{
        Purpose,
        on_hosts::{Cluster, Data},
    },
    supervisor::state::RecordFile,
};

use crate::cli::{
    client::{
        hosts::until,
        restorer::{AVAILABLE_TIMEOUT, Bootstrap, Restorer, Subject, serves_clients},
    },
    commands::backup::{
        preview,
        restore::{self, MOVED_ASIDE, Receiver},
    },
    ui::{
        exit::{self, CommandError},
        progress::{Progress, detachable, stoppable_until},
        timeout::Deadline,
    },
};

/// The [`Restorer`] for a cluster on hosts.
pub(crate) struct HostsRestorer<'a> {
    pub(super) cluster: Cluster<'a>,
    /// The `spec.bootstrap.from` of the manifest from `-f`.
    pub(super) bootstrap: Option<Bootstrap>,
}

impl<'a> HostsRestorer<'a> {
    /// Reads the cluster state. `etcd` holds the binaries from `--etcd`.
    pub(crate) async fn open(admin: &'a Admin, etcd: &'a [PathBuf]) -> Result<Self, CommandError> {
        let replica = admin.survey().await?.replica;
        Ok(Self { cluster: Cluster::new(admin, replica, etcd), bootstrap: None })
    }
}

impl Restorer for HostsRestorer<'_> {
    type Data = Data;

    async fn describe(&mut self) -> Result<Subject, CommandError> {
        let RecordFile { name, spec, record, .. } = &self.cluster.replica.state.cluster;
        let unreachable = self.cluster.unreachable_hosts().await?;
        let warning = (!unreachable.is_empty()).then(|| {
            format!(
                "warning: make sure that these unreachable hosts are powered OFF, not just disconnected, or they may \
                 keep serving the old data: {}",
                unreachable.join(", ")
            )
        });

        Ok(Subject {
            owner: name.clone(),
            label: format!("cluster {name}"),
            policy: spec.backup.clone(),
            migrating: record.open_join().is_some(),
            current_data: Some(MOVED_ASIDE),
            warning,
        })
    }

    fn bootstrap(&self) -> Result<Option<Bootstrap>, CommandError> {
        Ok(self.bootstrap.clone())
    }

    async fn find(&mut self, from: BackupSource) -> Result<(Data, String), CommandError> {
        let RecordFile { name, spec, record, .. } = &self.cluster.replica.state.cluster;
        if let Some(warning) = self.cluster.check_store(&from.store).await? {
            exit::warn(&warning);
        }

        let current = (record.cluster_id, self.cluster.revision().await?);
        let version = self.cluster.version().await?;
        let (origin, description) = restore::find(&from, Receiver { name, spec, current }, version).await?;
        Ok((Data::Backup(origin), description))
    }

    async fn preview(&self, data: Data, purpose: Purpose, _: Deadline) -> Result<(), CommandError> {
        let Data::Backup(origin) = data else {
            return Ok(());
        };

        let mut notes = Vec::from_iter(self.cluster.check_member().await?);
        notes.push(self.cluster.preview_credentials(&origin, purpose).await?);

        let cluster_id = self.cluster.replica.state.cluster.record.cluster_id;
        let revision = self.cluster.revision().await?;
        preview::run(origin, &self.cluster.replica.state.cluster.spec, (cluster_id, revision)).await?;
        restore::print_notes(&notes)
    }

    async fn recovery_inputs(&mut self, named: Option<&str>) -> Result<RecoveryInputs<Data>, CommandError> {
        Ok(self.cluster.recovery_inputs(named).await?)
    }

    async fn replace(self, data: Data, purpose: Purpose, deadline: Deadline) -> Result<(), CommandError> {
        let cluster = self.cluster;
        let progress = Progress::new();
        let on_progress = |stage, done, total| progress.show(stage, done, total);
        let loaded =
            stoppable_until(deadline, async { Ok(cluster.load(&data, purpose, &on_progress).await?) }).await;
        drop(progress);
        if loaded.is_err() {
            cluster.discard_upload().await;
        }

        let mut restored = cluster.switch(loaded?).await?;
        restored.notes.push((
            "old data".into(),
            "moved to members/.removed on each host; delete it after you have checked the cluster".into(),
        ));
        restore::print_notes(&restored.notes)?;

        let cluster_id = Some(restored.cluster_id.to_string());
        detachable(until(cluster.admin, deadline.or(AVAILABLE_TIMEOUT), |_, status| {
            status.cluster_id == cluster_id && serves_clients(status)
        }))
        .await
    }
}

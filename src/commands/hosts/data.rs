//! `quorate restore` and `quorate recover` on hosts.

use std::path::PathBuf;

use quorate_api::BackupSource;
use quorate_backup::survivors::Survivors;
use quorate_hosts::{
    hosts::admin::Admin,
    process::state::RecordFile,
    restorer::{
        Purpose,
        on_hosts::{Cluster, Data},
    },
};

use crate::commands::{
    backup::{
        preview,
        restore::{self, MOVED_ASIDE, Receiver},
    },
    client::{
        hosts::until,
        restorer::{AVAILABLE_TIMEOUT, Bootstrap, Restorer, Subject, note_unusable, serves_clients},
    },
    exit::{self, CommandError},
    progress::{Progress, detachable, stoppable_until},
    timeout::Deadline,
};

/// The [`Restorer`] for a cluster on hosts, with the `spec.bootstrap.from` of the manifest from `-f`.
pub(in crate::commands) struct HostsRestorer<'a>(pub(super) Cluster<'a>, pub(super) Option<Bootstrap>);

impl<'a> HostsRestorer<'a> {
    /// Reads the cluster state. `etcd` holds the binaries from `--etcd`.
    pub async fn open(admin: &'a Admin, etcd: &'a [PathBuf]) -> Result<Self, CommandError> {
        Ok(Self(Cluster::new(admin, admin.survey().await?.replica, etcd), None))
    }
}

impl Restorer for HostsRestorer<'_> {
    type Data = Data;

    async fn describe(&mut self) -> Result<Subject, CommandError> {
        let RecordFile { name, spec, record, .. } = &self.0.replica.register.cluster;
        let unreachable = self.0.unreachable_hosts().await?;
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
        Ok(self.1.clone())
    }

    async fn find(&mut self, from: BackupSource) -> Result<(Data, String), CommandError> {
        let RecordFile { name, spec, record, .. } = &self.0.replica.register.cluster;
        self.0
            .check_store(&from.store)
            .await?
            .iter()
            .for_each(|warning| exit::warn(warning));
        let current = (record.cluster_id, self.0.revision().await?);
        let (origin, description) =
            restore::find(&from, Receiver { name, spec, current }, self.0.version().await?).await?;
        Ok((Data::Backup(origin), description))
    }

    async fn preview(&self, data: Data, _: Deadline) -> Result<(), CommandError> {
        let Data::Backup(origin) = data else {
            return Ok(());
        };
        let note = self.0.check_member().await?;
        preview::run(origin, (self.0.replica.register.cluster.record.cluster_id, self.0.revision().await?))
            .await?;
        restore::print_notes(note.as_slice())
    }

    async fn survivors(&mut self, named: Option<&str>) -> Result<Survivors<Data>, CommandError> {
        Ok(self.0.survivors(named, &note_unusable).await?)
    }

    async fn replace(self, data: Data, purpose: Purpose, deadline: Deadline) -> Result<(), CommandError> {
        let cluster = self.0;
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

//! `quorate restore` and `quorate recover` on hosts.
//!
//! The backup store is read on the machine that runs the command, with the settings in its environment.

use std::{cell::Cell, path::PathBuf};

use futures::future::join_all;
use quorate_api::{BackupSource, validate};
use quorate_backup::{Fetched, Origin, Programs, Restored};
use quorate_hosts::{
    hosts::{
        admin::{Admin, losses},
        register::{HostEntry, Replica},
    },
    process::{binaries::Binaries, state::RecordFile, work::Work},
};
use quorate_plan as plan;
use quorate_plan::{EtcdVersion, MemberName, status::ConditionType};

use crate::cli::{
    WaitArgs,
    backup::restore::{self, MOVED_ASIDE, Receiver},
    client::{
        hosts::until,
        restorer::{Candidate, Restorer, Subject, Survivors, load_until_switch, narrowed, newest_backup},
    },
    exit::{self, CommandError},
    progress::{Progress, detachable, stoppable},
};

/// The [`Restorer`] for a cluster on hosts.
pub(in crate::cli) struct HostsRestorer<'a> {
    pub(super) admin: &'a Admin,
    pub(super) replica: Replica,
    /// The etcd binaries from `--etcd`.
    pub(super) etcd: &'a [PathBuf],
}

/// The new data of a cluster on hosts.
pub(in crate::cli) enum Data {
    /// Data that this machine fetches and sends to a host.
    Backup(Origin),
    /// The snapshot that a host has taken of its member.
    Survivor(MemberName, HostEntry),
}

impl<'a> HostsRestorer<'a> {
    pub async fn open(admin: &'a Admin, etcd: &'a [PathBuf]) -> Result<Self, CommandError> {
        Ok(Self { admin, replica: admin.survey().await?.replica, etcd })
    }

    /// Returns the highest revision that a member reports.
    async fn revision(&self, replica: &Replica) -> Result<Option<i64>, CommandError> {
        let members = self.admin.observe(replica).await?.incarnations;
        Ok(members.iter().filter_map(|member| Some(member.report.as_ref()?.revision)).max())
    }

    /// Has one host create the new member next to its current member. Returns that host and the new cluster state.
    async fn load(
        &self,
        data: &Data,
        is_uploading: &Cell<bool>,
    ) -> Result<(HostEntry, Replica, Restored), CommandError> {
        let admin = self.admin;
        let mut replica = self.replica.clone();
        admin.renew_agents(&mut replica).await;
        let progress = Progress::new();
        let on_progress = |what, done, total| progress.show(what, done, total);
        let (host, seen, notes) = match data {
            Data::Survivor(name, host) => {
                (host.clone(), None, vec![("restored".into(), format!("the data of member {name}"))])
            }
            Data::Backup(origin) => {
                let (version, binaries) =
                    (version(&replica.register.cluster)?, binaries(admin, self.etcd).await?);
                let etcd =
                    binaries.get(version).ok_or_else(|| CommandError::failed(binaries.missing(version)))?;
                let work = Work::begin(admin.folder.scratch())?;
                let Fetched { file, mut notes, newest } =
                    origin.fetch(&Programs::beside(etcd)?, work.folder(), &on_progress).await?;
                if replica.register.cluster.record.cluster_id.is_none()
                    && let Some(credentials) = origin.credentials(&replica.register.cluster.name).await?
                {
                    notes.push(admin.import(&mut replica, credentials)?.note());
                }
                is_uploading.set(true);
                let host = admin.send(&replica, &file, &on_progress).await?;
                (host, self.revision(&replica).await?.max(newest), notes)
            }
        };
        on_progress("restoring", 0, 0);
        let (replica, restored) = admin.seed(replica, &host, seen, notes).await?;
        Ok((host, replica, restored))
    }
}

impl Restorer for HostsRestorer<'_> {
    type Data = Data;

    async fn describe(&mut self) -> Result<Subject, CommandError> {
        let RecordFile { name, spec, record, .. } = &self.replica.register.cluster;
        // Hosts that do not learn about the new data could still form a quorum with the old data.
        let members = self.admin.observe(&self.replica).await?.incarnations;
        let silent: Vec<_> = members
            .iter()
            .filter(|member| !member.supervisor_responded)
            .map(|member| &*member.node)
            .collect();
        let warning = (!silent.is_empty()).then(|| {
            format!(
                "warning: make sure that these unreachable hosts are powered OFF, not just disconnected, or they may \
                 keep serving the old data: {}",
                silent.join(", ")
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

    async fn find(&mut self, from: BackupSource) -> Result<(Data, String), CommandError> {
        let RecordFile { name, spec, record, .. } = &self.replica.register.cluster;
        let current = (record.cluster_id, self.revision(&self.replica).await?);
        let (origin, description) = restore::find(&from, Receiver { name, spec, current }).await?;
        Ok((Data::Backup(origin), description))
    }

    async fn survivors(&mut self, named: Option<&str>) -> Result<Survivors<Data>, CommandError> {
        let world = self.admin.observe(&self.replica).await?;
        let losses = narrowed(losses(&world)?, named)?;
        let placed =
            self.replica.register.placed().filter(|(member, _)| losses.survivors.contains(&member.name));
        let salvaged = join_all(placed.map(async |(member, host)| {
            let name = member.name.clone();
            let revision = self.admin.salvage(host, &name).await;
            let revision = revision
                .inspect_err(|error| exit::note(&format!("cannot use the data of member {name}: {error}")));
            Some(Candidate {
                position: Some(("revision", revision.ok()?)),
                data: Data::Survivor(name.clone(), host.clone()),
                name,
            })
        }));
        let candidates = salvaged.await.into_iter().flatten().collect();
        let backup = newest_backup(self.admin, world).await;
        Ok(Survivors { candidates, lost: losses.lost, revision: None, backup })
    }

    async fn replace(self, data: Data) -> Result<(), CommandError> {
        let admin = self.admin;
        let recovered = async || match data {
            // The planner knows only lost members as a reason to recover, and not a change of addresses.
            Data::Survivor(..) => {
                let world = admin.observe(&self.replica).await?;
                losses(&world)?;
                Ok(Some(world).filter(|world| plan::restore::losses(world).is_ok()))
            }
            Data::Backup(_) => Ok(None),
        };
        let is_uploading = Cell::new(false);
        let loaded =
            stoppable(load_until_switch(recovered, async || self.load(&data, &is_uploading).await)).await;
        if loaded.is_err() && is_uploading.get() {
            admin.discard_upload(&self.replica).await;
        }
        let (host, replica, mut restored) = loaded?;
        admin.found(&replica, &host).await?;
        // Clear an earlier `quorate down`. Hosts that are offline miss this request, so errors are ignored.
        let _ = admin.down(&replica.register, false).await;
        restored.notes.push((
            "old data".into(),
            "moved to members/.removed on each host; delete it after you have checked the cluster".into(),
        ));
        restore::print_notes(&restored.notes)?;
        let cluster_id = Some(restored.cluster_id.to_string());
        detachable(until(admin, &WaitArgs::RESTORE, |_, status| {
            status.cluster_id == cluster_id && status.holds(ConditionType::Available)
        }))
        .await
    }
}

/// Returns the cluster's desired etcd version.
pub(super) fn version(cluster: &RecordFile) -> Result<EtcdVersion, CommandError> {
    Ok(validate::check(&cluster.name, &cluster.spec)
        .map_err(|problems| CommandError::refused(&problems))?
        .version)
}

/// Returns the etcd binaries from `--etcd`, from the cluster directory and from `PATH`.
pub(super) async fn binaries(admin: &Admin, named: &[PathBuf]) -> Result<Binaries, CommandError> {
    let (found, known) = (Binaries::find(named).await, admin.folder.binaries());
    Ok(if named.is_empty() { known.or(found.unwrap_or_default()) } else { found?.or(known) })
}

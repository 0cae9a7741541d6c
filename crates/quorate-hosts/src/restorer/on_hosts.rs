//! Restore and recovery on hosts. One host loads the data into a new member next to its current member, and a cluster
//! state that supersedes all others then switches to that member.
//!
//! The backup store is read on the machine that runs the command, with the settings in its environment.

use std::{cell::Cell, path::PathBuf};

use futures::future::join_all;
use quorate_api::BackupStore;
use quorate_backup::{
    EtcdBinaries, Fetched, OnProgress, Origin, Restored,
    survivors::{Candidate, Survivors, narrow},
};
use quorate_plan::{EtcdVersion, MemberName, World, restore, seed::Seed};

use super::{
    Announcement, Purpose, RestorerError, Result, expected_version, load_until_switch, locate, newest_backup,
};
use crate::{
    hosts::{
        admin::{self, Admin, History, losses},
        stored_state::{HostEntry, Replica},
    },
    supervisor::{binaries::Binaries, work_dir::WorkDir},
};

/// A cluster whose data is to be replaced. Its methods fail if an agent fails, a binary is missing, or the planner
/// refuses a recovery.
#[derive(Debug)]
pub struct Cluster<'a> {
    /// The client for the agents.
    pub admin: &'a Admin,
    /// The cluster state before the restore.
    pub replica: Replica,
    etcd: &'a [PathBuf],
    has_uploaded: Cell<bool>,
}

/// The new data of a cluster.
#[derive(Debug)]
pub enum Data {
    /// Data that this machine fetches and sends to a host.
    Backup(Origin),
    /// The snapshot that a host has taken of its member.
    Survivor(MemberName, HostEntry),
}

/// Data that a host has loaded into a new member.
#[derive(Debug)]
pub struct Loaded {
    host: HostEntry,
    replica: Replica,
    restored: Restored,
    announcement: Announcement,
}

impl<'a> Cluster<'a> {
    /// Creates a handle without contacting any agent. `etcd` holds the binaries from `--etcd`.
    pub fn new(admin: &'a Admin, replica: Replica, etcd: &'a [PathBuf]) -> Self {
        Self { admin, replica, etcd, has_uploaded: Cell::new(false) }
    }

    /// Refuses a store that only the hosts have. Returns a warning if they do not share it.
    pub async fn check_store(&self, store: &BackupStore) -> Result<Option<String>> {
        self.admin.check_share(&self.replica.register, store).await?;
        let share = self.admin.share(&self.replica.register, store).await;
        Ok(share.and_then(|share| share.problem()))
    }

    /// Returns the highest revision that a member reports.
    pub async fn revision(&self) -> Result<Option<i64>> {
        Ok(highest_revision(&admin::observe(self.admin, &self.replica).await?))
    }

    /// Returns the hosts of members whose agents do not respond. They do not learn about the new data, and could still
    /// form a quorum with the old data.
    pub async fn unreachable_hosts(&self) -> Result<Vec<String>> {
        let members = admin::observe(self.admin, &self.replica).await?.incarnations;
        Ok(members
            .into_iter()
            .filter(|member| !member.supervisor_responded)
            .map(|member| member.node)
            .collect())
    }

    /// Returns the members that a recovery can start from, or only the member `named`. `on_unusable` receives each
    /// survivor whose data cannot be read.
    pub async fn survivors(
        &self,
        named: Option<&str>,
        on_unusable: &dyn Fn(&MemberName, &RestorerError),
    ) -> Result<Survivors<Data>> {
        let world = admin::observe(self.admin, &self.replica).await?;
        let losses = narrow(losses(&world)?, named)?;

        let placed = losses
            .survivors
            .iter()
            .filter_map(|name| self.replica.register.placed().find(|(member, _)| member.name == *name));
        let salvaged = join_all(placed.map(async |(member, host)| {
            let name = member.name.clone();
            let revision = match self.admin.salvage(host, &name).await {
                Ok(revision) => revision,
                Err(error) => {
                    on_unusable(&name, &error.into());
                    return None;
                }
            };
            let data = Data::Survivor(name.clone(), host.clone());
            Some(Candidate { name, revision: Some(revision), raft_index: None, data })
        }));
        let candidates = salvaged.await.into_iter().flatten().collect();

        let backup = newest_backup(self.admin, world).await;
        Ok(Survivors { candidates, lost: losses.lost, revision: None, backup })
    }

    /// Returns the etcd version that is expected to open a backup.
    pub async fn version(&self) -> Result<Option<EtcdVersion>> {
        let world = admin::observe(self.admin, &self.replica).await?;
        Ok(expected_version(&world, &binaries(self.admin, self.etcd).await?))
    }

    /// Checks that [`Self::load`] can create a member from a backup. Returns a note if the spec is not used.
    pub async fn check_member(&self) -> Result<Option<(String, String)>> {
        let mut replica = self.replica.clone();
        self.admin.renew_agents(&mut replica).await;
        let (_, seed, _) = self.choose(&replica).await?;
        Ok(seed.note())
    }

    /// Chooses the host that receives a backup, the configuration of its new member, and this machine's binaries.
    async fn choose(&self, replica: &Replica) -> Result<(HostEntry, Seed, EtcdBinaries)> {
        let binaries = binaries(self.admin, self.etcd).await?;
        let host = self.admin.receiver(replica).await?;
        let seed = self.admin.try_seed(replica, host, Some(&binaries)).await??;
        let programs = locate(seed.config.version, &binaries)?;
        Ok((host.clone(), seed, programs))
    }

    /// Loads the data into a new member. The cluster is not affected. If this fails or is canceled, call
    /// [`Self::discard_upload`].
    pub async fn load(&self, data: &Data, purpose: Purpose, on_progress: OnProgress<'_>) -> Result<Loaded> {
        let observe_recovery = async || match data {
            // The planner knows only lost members as a reason to recover, and not a change of addresses.
            Data::Survivor(..) => {
                let world = admin::observe(self.admin, &self.replica).await?;
                losses(&world)?;
                let has_lost_members = restore::losses(&world).is_ok();
                Ok(has_lost_members.then_some(world))
            }
            Data::Backup(_) => Ok(None),
        };

        load_until_switch(observe_recovery, async || self.create_member(data, purpose, on_progress).await)
            .await
    }

    async fn create_member(
        &self,
        data: &Data,
        purpose: Purpose,
        on_progress: OnProgress<'_>,
    ) -> Result<Loaded> {
        let admin = self.admin;
        let mut replica = self.replica.clone();
        admin.renew_agents(&mut replica).await;

        let (host, seed, history) = match data {
            Data::Survivor(name, host) => {
                let seed = admin.try_seed(&replica, host, None).await??;
                let notes = vec![("restored".into(), format!("the data of member {name}"))];
                (host.clone(), seed, History { notes, ..History::default() })
            }
            Data::Backup(origin) => self.upload_backup(&mut replica, origin, on_progress).await?,
        };

        on_progress("restoring", 0, 0);
        let (mut replica, restored) = admin.create_seed(replica, &host, &seed, history).await?;

        let mut record = replica.register.stored_record();
        let previous = self.replica.register.extras.lineage.and_then(|old| old.intent);
        let origin = match data {
            Data::Backup(origin) => Some(origin),
            Data::Survivor(..) => None,
        };
        let mut announcement = purpose.declare(&mut record, previous, origin);
        if let Some(policy) = &record.spec.backup
            && admin.check_share(&self.replica.register, &policy.store).await.is_err()
        {
            announcement.skip_own_store();
        }
        replica.register.extras.lineage = record.lineage;

        Ok(Loaded { host, replica, restored, announcement })
    }

    /// Fetches a backup and sends it to a host. A cluster that has never formed gets the credentials in the backup.
    async fn upload_backup(
        &self,
        replica: &mut Replica,
        origin: &Origin,
        on_progress: OnProgress<'_>,
    ) -> Result<(HostEntry, Seed, History)> {
        let admin = self.admin;
        let (host, seed, binaries) = self.choose(replica).await?;

        let work = WorkDir::begin(admin.folder.scratch())?;
        let (Fetched { file, mut notes, newest }, parent, raft_index) =
            origin.fetch_with_parent(&binaries, work.path(), on_progress).await?;

        if replica.register.cluster.record.cluster_id.is_none()
            && let Some(credentials) = origin.credentials(&replica.register.cluster.name).await?
        {
            notes.push(admin.import(replica, credentials)?.note());
        }

        self.has_uploaded.set(true);
        admin.upload(&host, &file, on_progress).await?;

        let seen = highest_revision(&admin::observe(admin, replica).await?).max(newest);
        Ok((host, seed, History { seen, notes, parent, raft_index }))
    }

    /// Deletes what an unfinished [`Self::load`] has uploaded.
    pub async fn discard_upload(&self) {
        if self.has_uploaded.get() {
            self.admin.discard_upload(&self.replica).await;
        }
    }

    /// Switches the cluster to the loaded data.
    pub async fn switch(
        &self,
        Loaded { host, replica, mut restored, announcement }: Loaded,
    ) -> Result<Restored> {
        self.admin.found(&replica, &host).await?;
        // Clear an earlier `quorate down`. Hosts that are offline miss this request, so errors are ignored.
        let _ = self.admin.down(&replica.register, false).await;

        restored.notes.extend(announcement.send().await);
        Ok(restored)
    }
}

fn highest_revision(world: &World) -> Option<i64> {
    world
        .incarnations
        .iter()
        .filter_map(|member| Some(member.report.as_ref()?.revision))
        .max()
}

/// Returns the etcd binaries from `--etcd`, from the cluster directory and from `PATH`.
///
/// # Errors
/// Returns an error if a named binary cannot be run.
pub async fn binaries(admin: &Admin, named: &[PathBuf]) -> Result<Binaries> {
    let found = Binaries::find(named).await;
    let known = admin.folder.binaries();

    if named.is_empty() {
        Ok(known.or(found.unwrap_or_default()))
    } else {
        Ok(found?.or(known))
    }
}

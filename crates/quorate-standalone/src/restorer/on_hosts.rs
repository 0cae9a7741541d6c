//! Restore and recovery on hosts. One host loads the data into a new member next to its current member, and a cluster
//! state that supersedes all others then switches to that member.
//!
//! A restore reads the backup store on the machine that runs the command, with the settings in its environment.
//!
//! Each observation waits several seconds for a dead host. The command therefore observes the cluster once at its start,
//! and again only where an outdated observation would be unsafe.

use std::{cell::Cell, path::PathBuf};

use futures::future::join_all;
use quorate_api::BackupStore;
use quorate_backup::{EtcdBinaries, Fetched, OnProgress, Origin, Restored};
use quorate_plan::{
    EtcdVersion, MemberName, World,
    reading::Reading,
    recovery::{Finding, RecoveryInputs, Survivor, narrow},
    restore,
    seed::Seed,
};
use tokio::sync::OnceCell;

use super::{
    Announcement, Purpose, Result, expected_version, load_until_switch, locate, preview_note, store_end,
};
use crate::{
    backups::query::StoreQuery,
    hosts::{
        admin::{Admin, History, losses},
        stored_state::{HostEntry, Replica},
    },
    supervisor::{binaries::Binaries, leftovers::Plan, work_dir::WorkDir},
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
    first_observation: OnceCell<Box<World>>,
    has_uploaded: Cell<bool>,
    /// The notes on the credentials, if the cluster has already inherited them.
    inherited: Option<Vec<(String, String)>>,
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
        Self {
            admin,
            replica,
            etcd,
            first_observation: OnceCell::new(),
            has_uploaded: Cell::new(false),
            inherited: None,
        }
    }

    /// Records that the cluster has inherited its credentials, with the notes of [`Admin::inherit`].
    #[must_use]
    pub fn having_inherited(self, notes: Vec<(String, String)>) -> Self {
        Self { inherited: Some(notes), ..self }
    }

    /// Returns the note on the credentials that [`Self::load`] would leave the cluster with.
    pub async fn preview_credentials(&self, origin: &Origin, purpose: Purpose) -> Result<(String, String)> {
        Ok(preview_note(self.plan_credentials(origin, purpose).await?.as_ref()))
    }

    /// Returns `None` for a formed cluster, which keeps its credentials.
    async fn plan_credentials(&self, origin: &Origin, purpose: Purpose) -> Result<Option<Plan>> {
        let record = &self.replica.state.cluster;
        if record.record.cluster_id.is_some() {
            return Ok(None);
        }

        let source = origin.credentials().await?;
        Ok(Some(self.admin.plan_credentials(&self.replica, &source, purpose.declared(record))?))
    }

    /// Returns the cluster as the command first observed it. Fails if an agent is too old, because its member would
    /// count as lost.
    async fn world(&self) -> Result<&World> {
        let observe = async || {
            let (world, check) = tokio::join!(
                Box::pin(self.admin.observe(&self.replica)),
                self.admin.check_agents(&self.replica.state.hosts)
            );
            check.and(world).map(Box::new)
        };
        Ok(self.first_observation.get_or_try_init(observe).await?)
    }

    /// Refuses a store that only the hosts have. Returns a warning if they do not share it.
    pub async fn check_store(&self, store: &BackupStore) -> Result<Option<String>> {
        self.admin.check_share(&self.replica.state, store).await?;
        let share = self.admin.share(&self.replica.state, store).await;
        Ok(share.and_then(|share| share.problem()))
    }

    /// Returns the highest revision that a member reports.
    pub async fn revision(&self) -> Result<Option<i64>> {
        Ok(highest_revision(self.world().await?))
    }

    /// Returns the hosts of members whose agents do not respond. They do not learn about the new data, and could still
    /// form a quorum with the old data.
    pub async fn unreachable_hosts(&self) -> Result<Vec<String>> {
        let members = &self.world().await?.members;
        Ok(members
            .iter()
            .filter(|member| !member.supervisor_responded)
            .map(|member| member.node.clone())
            .collect())
    }

    /// Observes the survivors, or only the member `named`, and the backup store. Each survivor's host keeps a snapshot.
    pub async fn recovery_inputs(&self, named: Option<&str>) -> Result<RecoveryInputs<Data>> {
        let state = &self.replica.state;
        let world = self.world().await?;
        let losses = narrow(losses(world)?, named)?;

        let placed = losses
            .survivors
            .iter()
            .filter_map(|name| state.placed().find(|(member, _)| member.name == *name));
        let survivors = join_all(placed.map(|(member, host)| self.survivor(&member.name, host)));
        let check = async {
            let query = StoreQuery::new(&state.cluster, world)?;
            Some(self.admin.query_store(state, &query).await)
        };
        let (survivors, check) = tokio::join!(survivors, Box::pin(check));

        Ok(RecoveryInputs { survivors, lost: losses.lost, revision: None, store: store_end(world, check) })
    }

    async fn survivor(&self, name: &MemberName, host: &HostEntry) -> Survivor<Data> {
        let finding = self.admin.examine(host, name).await;
        let has_snapshot = matches!(finding, Reading::Current(Finding::Usable(_)));

        let data = has_snapshot.then(|| Data::Survivor(name.clone(), host.clone()));
        Survivor { name: name.clone(), finding, data }
    }

    /// Returns the etcd version that is expected to open a backup.
    pub async fn version(&self) -> Result<Option<EtcdVersion>> {
        Ok(expected_version(self.world().await?, &binaries(self.admin, self.etcd).await?))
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
        let seed = self.admin.try_seed(self.world().await?, host, Some(&binaries)).await?;
        let programs = locate(seed.config.version, &binaries)?;
        Ok((host.clone(), seed, programs))
    }

    /// Loads the data into a new member. The cluster is not affected. If this fails or is canceled, call
    /// [`Self::discard_upload`].
    pub async fn load(&self, data: &Data, purpose: Purpose, on_progress: OnProgress<'_>) -> Result<Loaded> {
        let observe_recovery = async |is_loaded| match data {
            // The planner knows only lost members as a reason to recover, and not a change of addresses.
            Data::Survivor(..) => {
                let world = if is_loaded {
                    self.admin.observe(&self.replica).await?
                } else {
                    self.world().await?.clone()
                };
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
        let (seed, has_own_store) =
            tokio::join!(Box::pin(self.create_seed(data, purpose, on_progress)), self.has_own_store());
        let (host, mut replica, restored) = seed?;

        let previous = self.replica.state.cluster.lineage.and_then(|old| old.intent);
        let origin = match data {
            Data::Backup(origin) => Some(origin),
            Data::Survivor(..) => None,
        };
        let mut announcement = purpose.declare(&mut replica.state.cluster, previous, origin);
        if !has_own_store {
            announcement.skip_own_store();
        }

        Ok(Loaded { host, replica, restored, announcement })
    }

    /// Returns `false` if only the hosts have the store in `spec.backup`.
    async fn has_own_store(&self) -> bool {
        let state = &self.replica.state;
        match &state.cluster.spec.backup {
            Some(policy) => self.admin.check_share(state, &policy.store).await.is_ok(),
            None => true,
        }
    }

    /// Returns the host that has loaded the data, and the cluster state that switches to it.
    async fn create_seed(
        &self,
        data: &Data,
        purpose: Purpose,
        on_progress: OnProgress<'_>,
    ) -> Result<(HostEntry, Replica, Restored)> {
        let admin = self.admin;
        let mut replica = self.replica.clone();

        let (host, seed, history, world) = match data {
            Data::Survivor(name, host) => {
                let world = self.world().await?;
                let (seed, ()) =
                    tokio::join!(admin.try_seed(world, host, None), admin.renew_agents(&mut replica));

                let notes = vec![("restored".into(), format!("the data of member {name}"))];
                (host.clone(), seed?, History { notes, ..History::default() }, Box::new(world.clone()))
            }
            Data::Backup(origin) => {
                admin.renew_agents(&mut replica).await;
                let (host, seed, mut history) =
                    self.upload_backup(&mut replica, origin, purpose, on_progress).await?;

                // The cluster may have kept serving.
                let world = Box::new(Box::pin(admin.observe(&replica)).await?);
                history.highest_revision = history.highest_revision.max(highest_revision(&world));
                (host, seed, history, world)
            }
        };

        on_progress("restoring", 0, 0);
        let (replica, restored) = admin.create_seed(replica, &world, &host, &seed, history).await?;
        Ok((host, replica, restored))
    }

    /// Fetches a backup and sends it to a host. A cluster that has never formed inherits its credentials.
    async fn upload_backup(
        &self,
        replica: &mut Replica,
        origin: &Origin,
        purpose: Purpose,
        on_progress: OnProgress<'_>,
    ) -> Result<(HostEntry, Seed, History)> {
        let admin = self.admin;
        let (host, seed, binaries) = self.choose(replica).await?;

        let work = WorkDir::begin(admin.dir.scratch())?;
        let Fetched { file, mut notes, newest, parent, raft_index } =
            origin.fetch(&binaries, work.path(), on_progress).await?;

        if let Some(inherited) = &self.inherited {
            notes.extend_from_slice(inherited);
        } else if let Some(plan) = self.plan_credentials(origin, purpose).await? {
            notes.extend(admin.inherit(replica, plan)?);
        }

        self.has_uploaded.set(true);
        admin.upload(&host, &file, on_progress).await?;

        Ok((host, seed, History { highest_revision: newest, notes, parent, raft_index }))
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
        self.admin.clear_down(&replica.state).await;

        restored.notes.extend(announcement.send().await);
        Ok(restored)
    }
}

fn highest_revision(world: &World) -> Option<i64> {
    world
        .members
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
    let known = admin.dir.binaries();

    if named.is_empty() {
        Ok(known.or(found.unwrap_or_default()))
    } else {
        Ok(found?.or(known))
    }
}

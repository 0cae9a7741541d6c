//! Restore and recovery in local mode. The data is loaded next to the cluster. The process that holds the lock on the
//! cluster directory, which is the command or the running `up`, then switches to that data.

#![deny(clippy::disallowed_methods)]

use std::{fs, path::PathBuf};

use quorate_backup::{EtcdBinaries, OnProgress, Origin, Restored, Salvaged, inheritance::Declared, salvage};
use quorate_member::{damage::Inspection, newest_member_list};
use quorate_plan::{
    Contents, EtcdVersion, Member, MemberName, Membership, World,
    backups::StoreCheck,
    reading::Reading,
    recovery::{Finding, Position, RecoveryInputs, Survivor, narrow},
    restore::losses,
    seed::Seed,
    status::ClusterStatus,
};
use quorate_util::files::{self, FileError};

use super::{
    Announcement, Purpose, Result, etcd_binaries, expected_version, load_until_switch, locate, preview_note,
    store_end,
};
use crate::{
    access::ClusterAccess,
    backups::query::StoreQuery,
    local::{handover::Handover, restore},
    supervisor::{
        Members, SupervisorError, binaries::Binaries, cluster_dir::ClusterDir, state::RecordFile, survivor,
        work_dir::WorkDir,
    },
};

/// The first port to try if neither the user nor an existing member determines it.
pub const DEFAULT_PORT: u16 = 2379;

/// A cluster whose data is to be replaced. Its methods fail if a binary is missing, a file operation fails, or the
/// planner refuses a recovery.
#[derive(Debug, Clone, Copy)]
pub struct Cluster<'a> {
    /// The cluster directory.
    pub dir: &'a ClusterDir,
    /// The cluster record, with the spec of the restored cluster.
    pub record: &'a RecordFile,
    /// The etcd binaries from `--etcd`.
    pub etcd: &'a [PathBuf],
    /// The value of `--port`.
    pub port: Option<u16>,
}

/// The new data of a cluster.
#[derive(Debug)]
pub enum Data {
    /// Data that is ready to be loaded.
    Ready(Origin),
    /// The data of a member that is still running, and is stopped only after the user has confirmed.
    Running(MemberName),
}

/// Data that has been loaded into a new member. It is deleted on drop.
#[derive(Debug)]
pub struct Loaded {
    work: WorkDir,
    /// The result of the restore.
    pub restored: Restored,
    /// What to tell the backup stores after the switch.
    pub announcement: Announcement,
}

impl Cluster<'_> {
    /// Returns the first port to try for the new member.
    pub fn first_port(&self) -> u16 {
        self.port
            .or_else(|| restore::first_port(self.dir, self.record))
            .unwrap_or(DEFAULT_PORT)
    }

    /// Observes the survivors, or only the member `named`, and the backup store. The survivors' snapshots are in `work`.
    pub async fn recovery_inputs(
        &self,
        named: Option<&str>,
        work: &WorkDir,
        on_progress: OnProgress<'_>,
    ) -> Result<RecoveryInputs<Data>> {
        on_progress("inspecting", 0, 0);
        let world = Box::pin(inspect(self.dir)).await?;
        let losses = narrow(losses(&world)?, named)?;

        let mut survivors = Vec::new();
        for name in &losses.survivors {
            if let Some(member) = world.members.iter().find(|member| member.name == *name) {
                survivors.push(Box::pin(self.survivor(member, work, on_progress)).await);
            }
        }

        let store = store_end(&world, self.check_store(&world).await);
        Ok(RecoveryInputs { survivors, lost: losses.lost, revision: last_revision(self.dir), store })
    }

    async fn survivor(&self, member: &Member, work: &WorkDir, on_progress: OnProgress<'_>) -> Survivor<Data> {
        let name = member.name.clone();

        // A killed `quorate up` leaves its members running.
        if member.running() {
            let finding = match &member.report {
                Some(report) => Reading::Current(Finding::Usable(Position::from_report(report))),
                None => Reading::Failed("does not report its revision".to_owned()),
            };
            return Survivor { data: Some(Data::Running(name.clone())), name, finding };
        }

        let snapshot = self.snapshot(&name, work, on_progress).await;
        let revision = snapshot.as_ref().map(|salvaged| salvaged.revision);
        let finding =
            survivor::assess(&self.dir.member(&name).data(), member.version.minor(), revision).await;

        let data = match snapshot {
            Ok(Salvaged { file, .. }) => Some(Data::Ready(Origin::Survivor(name.clone(), file))),
            Err(_) => None,
        };
        Survivor { name, finding, data }
    }

    async fn check_store(&self, world: &World) -> Option<StoreCheck> {
        match self.dir.read_record().await {
            Ok(record) => Some(StoreQuery::new(&record, world)?.run().await),
            Err(error) => Some(StoreCheck::failed(None, &error)),
        }
    }

    /// Stops all members, and creates a snapshot of the member `name` in `work`.
    pub async fn stop_survivor(
        &self,
        name: MemberName,
        work: &WorkDir,
        on_progress: OnProgress<'_>,
    ) -> Result<Origin> {
        self.check_member().await?;

        // The quorum may have returned while the prompt was waiting.
        losses(&observe_again(self.dir).await?)?;
        members(self.dir).stop_all().await?;
        let Salvaged { file, .. } = self.snapshot(&name, work, on_progress).await?;
        Ok(Origin::Survivor(name, file))
    }

    /// Returns the etcd version that is expected to open the new data.
    pub async fn version(&self) -> Result<Option<EtcdVersion>> {
        let world = restore::observe_with_spec(self.dir, self.record).await?;
        Ok(expected_version(&world, &self.binaries().await?))
    }

    /// Checks that [`Self::load`] can create a member. Returns a note if the spec is not used.
    pub async fn check_member(&self) -> Result<Option<(String, String)>> {
        let binaries = self.binaries().await?;
        let (seed, _) = self.choose(&binaries).await?;
        Ok(seed.note())
    }

    /// Returns the note on the credentials that [`Self::load`] would leave the cluster with.
    pub async fn preview_credentials(&self, origin: &Origin, purpose: Purpose) -> Result<(String, String)> {
        let plan =
            restore::plan_credentials(self.dir, self.record, Some(origin), purpose.declared(self.record));
        Ok(preview_note(Box::pin(plan).await?.as_ref()))
    }

    /// Sets the leftovers of a former cluster aside for one that starts empty. Returns notes if there were any.
    pub async fn start_empty(&self) -> Result<Vec<(String, String)>> {
        match Box::pin(restore::plan_credentials(self.dir, self.record, None, Declared::Nothing)).await? {
            Some(plan) if !plan.inheritance.set_aside.is_empty() => Ok(plan.apply(self.dir)?),
            _ => Ok(Vec::new()),
        }
    }

    async fn choose(&self, binaries: &Binaries) -> Result<(Seed, EtcdBinaries)> {
        let world = restore::observe_with_spec(self.dir, self.record).await?;
        let seed = Box::pin(restore::try_seed(self.dir, &world, binaries)).await?;
        let programs = locate(seed.config.version, binaries)?;
        Ok((seed, programs))
    }

    /// Returns the binaries from `--etcd`, or else those of the members and from `PATH`.
    #[expect(clippy::disallowed_methods, reason = "the binaries of the members are enough")]
    async fn binaries(&self) -> Result<Binaries> {
        let found = Binaries::find(self.etcd).await;
        let in_use = restore::binaries_of_members(self.dir);

        if self.etcd.is_empty() && in_use.versions().next().is_some() {
            return Ok(in_use.or(found.unwrap_or_default()));
        }
        Ok(found?)
    }

    async fn snapshot(
        &self,
        name: &MemberName,
        work: &WorkDir,
        on_progress: OnProgress<'_>,
    ) -> Result<Salvaged> {
        let available = self.binaries().await?;
        let binaries = if let Ok((dir, file)) = members(self.dir).member(name)
            && let Ok(etcd) = available.for_member(file.version, &dir.data())
        {
            EtcdBinaries::locate(etcd)?
        } else {
            etcd_binaries(self.record, &available)?
        };

        let copy = work.path().join(&name.0);
        fs::create_dir_all(&copy).map_err(|error| FileError::io("creating", &copy, error))?;
        Ok(salvage(&binaries, &self.dir.member(name).data(), &copy, on_progress).await?)
    }

    /// Loads the data into a work directory. The cluster is not affected.
    pub async fn load(
        &self,
        origin: &Origin,
        purpose: Purpose,
        on_progress: OnProgress<'_>,
    ) -> Result<Loaded> {
        let observe_recovery = async |_| match origin {
            Origin::Survivor(..) => Ok(Some(observe_again(self.dir).await?)),
            _ => Ok(None),
        };
        load_until_switch(observe_recovery, async || self.create_member(origin, purpose, on_progress).await)
            .await
    }

    async fn create_member(
        &self,
        origin: &Origin,
        purpose: Purpose,
        on_progress: OnProgress<'_>,
    ) -> Result<Loaded> {
        let binaries = self.binaries().await?;
        let (seed, programs) = self.choose(&binaries).await?;
        let request = restore::Request {
            origin,
            declared: purpose.declared(self.record),
            programs,
            binaries,
            first_port: self.first_port(),
            highest_revision: last_revision(self.dir),
        };
        let (work, restored) =
            Box::pin(restore::load(self.dir, self.record, &seed, request, on_progress)).await?;

        let path = ClusterDir::new(work.path()).record();
        let mut record = files::read_yaml(&path)?
            .ok_or_else(|| SupervisorError::RecordMissing(path.display().to_string()))?;
        let previous =
            files::read_yaml::<RecordFile>(&self.dir.record())?.and_then(|old| old.provenance().intent);
        let announcement = purpose.declare(&mut record, previous, Some(origin));
        files::write_private_yaml(&path, &record)?;

        Ok(Loaded { work, restored, announcement })
    }
}

impl Loaded {
    /// Switches the cluster to this data, and returns the new location of the previous data if there was any. The
    /// caller must hold the lock on the cluster directory.
    ///
    /// # Errors
    /// See [`restore::switch`].
    pub async fn switch(self, dir: &ClusterDir) -> Result<(Restored, Option<PathBuf>)> {
        // The directory stays locked until it is renamed, or another command would take it for abandoned.
        let former = restore::switch(&members(dir), self.work.path()).await?;
        self.work.keep();
        Ok((self.restored, former))
    }

    /// Asks the running `up` to switch to this data.
    ///
    /// # Errors
    /// Returns an error if the cluster directory is not writable.
    pub fn hand_over(self, dir: &ClusterDir) -> Result<(Restored, Handover<'_>)> {
        let handover = Handover::request(dir, self.work.path())?;
        self.work.keep();
        Ok((self.restored, handover))
    }
}

/// Observes the cluster. If no member runs, the member list comes from the databases, because the number of voters differs
/// from the spec during a scale-out or a repair.
async fn observe(dir: &ClusterDir) -> Result<World> {
    let mut world = restore::observe(dir).await?;

    if let Membership::Unknown { unconfirmed_members, .. } = &mut world.membership
        && unconfirmed_members.is_empty()
    {
        let stopped = world.members.iter().filter(|member| !member.running());
        let data_dirs: Vec<_> = stopped.map(|member| dir.member(&member.name).data()).collect();
        *unconfirmed_members = newest_member_list(&data_dirs).await;
    }

    Ok(world)
}

/// Observes the cluster, and inspects the files of its stopped members.
async fn inspect(dir: &ClusterDir) -> Result<World> {
    let observed = Box::pin(observe(dir)).await?;
    let mut world = observed.clone();
    for member in &mut world.members {
        if !member.running() && member.data.contents == Contents::Present {
            let inspection = Inspection::start(&dir.member(&member.name).data(), member.version.minor());
            member.data.contents = inspection.finish().await;
        }
    }

    // etcd tolerates some damage, so it may try the last database that is left.
    if losses(&world).is_err() && losses(&observed).is_ok() {
        return Ok(observed);
    }

    Ok(world)
}

/// Like [`inspect`], but reads the members' files only if the recovery would otherwise be refused.
async fn observe_again(dir: &ClusterDir) -> Result<World> {
    let world = Box::pin(observe(dir)).await?;
    if losses(&world).is_ok() {
        return Ok(world);
    }

    Box::pin(inspect(dir)).await
}

/// Returns the highest revision in the last status that `up` wrote.
#[expect(clippy::disallowed_methods, reason = "a restore must work without a status")]
pub fn last_revision(dir: &ClusterDir) -> Option<i64> {
    files::read_yaml::<ClusterStatus>(&dir.status()).ok()??.revision
}

fn members(dir: &ClusterDir) -> Members {
    Members::new(dir.clone(), Binaries::default())
}

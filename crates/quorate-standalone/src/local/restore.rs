//! Replaces the data in a cluster directory with restored data, safely across crashes.
//!
//! ```text
//! .restore/         the restore in progress; the next restore deletes what a crash left here
//! restore.request/  the complete restore, handed to the `up` that holds the lock on the cluster directory
//! restored/         the committed restore. It is renamed from one of the above once no member runs, and the next
//!                   process that opens the cluster directory moves the new data into place
//! replaced/TIME/    the previous data, kept in case it is needed again
//! ```

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::Arc,
};

use jiff::Timestamp;
use quorate_backup::{
    ClientAccess, EtcdBinaries, OnProgress, Origin, RestoreError, Restored, SourceCredentials,
    inheritance::{Credential, Declared, NewCluster},
    raft_index,
    timeline::{Lineage, Provenance},
};
use quorate_pki::Password;
use quorate_plan::{
    Admission, ClusterState, ConfigurationRecord, MemberName, Peer, Policy, Record, Side, Sides, Step,
    TrialError, World, certificates::Source, security, seed::Seed, server_only,
};
use quorate_reconciler::{Clients, Platform, Reconciler, StepError, observe_world};
use quorate_util::files::{self, FileError};

use super::{
    LocalPlatform,
    manifest::{Accepted, desired},
};
use crate::supervisor::{
    Members, SupervisorError,
    binaries::Binaries,
    cluster_dir::ClusterDir,
    first_member,
    leftovers::{self, Plan},
    observe::readable_members,
    own_files, ports, preparation,
    spec::tls_sources,
    state::{MemberFile, RecordFile, Restore},
    tls,
    work_dir::{self, WorkDir},
};

/// The entries that a restore replaces. The cluster record comes last, because it identifies the cluster that
/// the members belong to.
const REPLACED: [&str; 2] = ["members", "record.yaml"];

/// What to restore, and with which binaries.
#[derive(Debug)]
pub struct Request<'a> {
    /// The source of the data.
    pub origin: &'a Origin,
    /// What the user has declared about the restore.
    pub declared: Declared,
    /// etcd and etcdutl of the cluster's version.
    pub programs: EtcdBinaries,
    /// All known etcd binaries.
    pub binaries: Binaries,
    /// The first port to try for the new member.
    pub first_port: u16,
    /// The highest revision that the cluster was observed at.
    pub highest_revision: Option<i64>,
}

/// An error that prevents a restore from loading its data.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The work directory cannot be prepared.
    #[error(transparent)]
    Process(#[from] SupervisorError),
    /// The new member or its CAs cannot be created.
    #[error(transparent)]
    Step(#[from] StepError),
    /// The planner does not create a member, for example because the cluster is paused.
    #[error("cannot restore: {0}")]
    Blocked(String),
    /// The data cannot be fetched, or etcd rejects it.
    #[error(transparent)]
    Data(#[from] RestoreError),
}

/// Finds the configuration with which a restored member serves on this machine.
pub(crate) async fn try_seed(
    dir: &ClusterDir,
    world: &World,
    binaries: &Binaries,
) -> Result<Seed, TrialError> {
    first_member::try_seed(world, async |config| {
        if binaries.get(config.version).is_none() {
            return Err(TrialError::Unknown(binaries.missing(config.version)));
        }
        first_member::try_template(dir, binaries, config).await
    })
    .await
}

/// Restores the first member of a new cluster into a work directory, for [`switch`]. This does not affect the
/// existing members, and needs no lock on the cluster directory. `seed` must have passed its trial.
pub(crate) async fn load(
    dir: &ClusterDir,
    record: &RecordFile,
    seed: &Seed,
    Request { origin, declared, programs: executables, binaries, first_port, highest_revision }: Request<'_>,
    on_progress: OnProgress<'_>,
) -> Result<(WorkDir, Restored), LoadError> {
    let (work, fresh) = prepare(dir, record)?;

    let plan = Box::pin(plan_credentials(dir, record, Some(origin), declared)).await?;
    let credential_notes = match &plan {
        Some(plan) => plan.apply(dir).map_err(SupervisorError::from)?,
        None => Vec::new(),
    };

    let platform = LocalPlatform::new(fresh, binaries, first_port);
    let mut reconciler = Reconciler::new(platform, Policy::default(), Arc::default(), None);
    let name = reserve_seed(&mut reconciler, seed).await?;
    reconciler.platform().record_configurations(&seed.configurations).await?;

    let (path, peer_url) = reconciler.platform().place(&name)?;
    let token = format!("{}-{name}", record.uid);
    let target = quorate_backup::Seed { name: &name, peer_url: &peer_url, token: &token, dir: &path };
    let highest_revision = highest_revision.max(record.restored.as_ref().map(|restored| restored.revision));
    let access = client_access(dir, record)?;
    let admin_password = access.admin.clone();
    let clients = Box::pin(with_former_members(access, dir));
    if let Some(plan) = &plan {
        plan.record_generated(dir).map_err(SupervisorError::from)?;
    }
    let (mut restored, parent) = origin
        .restore(&executables, &target, highest_revision, clients, on_progress)
        .await?;

    if restored.is_auth_enabled
        && let Some(password) = &admin_password
    {
        store_missing_password(dir, password)?;
    }

    restored.notes.extend(seed.note());
    restored.notes.extend(credential_notes);
    restored.notes.extend(Lineage::replacing(record.record.cluster_id));

    let lineage = Provenance::for_restore(parent, record.record.cluster_id);
    reconciler.platform().record_seed(&name, &token, &restored, lineage, record)?;
    Ok((work, restored))
}

/// Describes how clients log in. A cluster without an admin password gets one, if it needs one. If only the data may
/// turn out to need one, because it has authentication enabled, that password is not stored yet.
fn client_access(dir: &ClusterDir, record: &RecordFile) -> Result<ClientAccess, SupervisorError> {
    let recorded = stored_configurations(dir)?.security;
    let desired = desired(dir, record, recorded, &Binaries::default(), Vec::new())?;
    let requires_auth = security::requires_auth(&desired, recorded);
    let admin = if desired.needs_password() || (requires_auth && !desired.knows_clients()) {
        Some(tls::ensure_password(dir)?)
    } else if desired.knows_clients() {
        tls::read_password(dir)?
    } else {
        Some(tls::read_password(dir)?.unwrap_or_else(Password::generate))
    };

    let was_migrated = record.record.join.is_some();
    let access = ClientAccess::new(&desired, admin).with_default_administrators(was_migrated);
    if !requires_auth {
        return Ok(access);
    }
    Ok(access.requiring_auth(was_migrated))
}

fn store_missing_password(dir: &ClusterDir, password: &Password) -> Result<(), SupervisorError> {
    if tls::read_password(dir)?.is_none() {
        tls::store_password(dir, password)?;
    }
    Ok(())
}

/// Adds the raft indexes of the members that are being replaced, as far as they can be read.
#[expect(clippy::disallowed_methods, reason = "a restore must work on a cluster that cannot be observed")]
async fn with_former_members(mut clients: ClientAccess, dir: &ClusterDir) -> ClientAccess {
    for member in observe(dir).await.map(|world| world.members).unwrap_or_default() {
        clients = match &member.report {
            Some(report) => clients.with_reports([report]),
            None => {
                let database = dir.member(&member.name).data().join("member/snap/db");
                clients.with_index(raft_index(&database).await)
            }
        };
    }
    clients
}

/// Observes the cluster and queries its members, without changing anything.
///
/// # Errors
/// Returns an error if a file is unreadable or corrupt.
pub async fn observe(dir: &ClusterDir) -> Result<World, SupervisorError> {
    let observed = LocalPlatform::new(dir.clone(), Binaries::default(), 0).probe()?;
    Ok(observe_world(observed, &mut Clients::new(Arc::default()), Policy::default(), None).await)
}

/// Like [`observe`], with the spec in `record`. A cluster that is too damaged to observe has no members.
pub(crate) async fn observe_with_spec(
    dir: &ClusterDir,
    record: &RecordFile,
) -> Result<World, SupervisorError> {
    let record = RecordFile { configurations: stored_configurations(dir)?, ..record.clone() };

    let observe_in = |dir| {
        LocalPlatform::new(dir, Binaries::default(), 0).observe_with(record.clone(), Accepted::default())
    };
    let observed = observe_in(dir.clone()).or_else(|_| observe_in(ClusterDir::new(dir.trial_dir())))?;
    Ok(Box::pin(observe_world(observed, &mut Clients::new(Arc::default()), Policy::default(), None)).await)
}

fn stored_configurations(dir: &ClusterDir) -> Result<ConfigurationRecord, FileError> {
    let stored = files::read_yaml::<RecordFile>(&dir.record())?;
    Ok(stored.map(|stored| stored.configurations).unwrap_or_default())
}

/// Returns the etcd binaries that the members run, or were last started with.
#[expect(clippy::disallowed_methods, reason = "the restore then asks for --etcd")]
pub(crate) fn binaries_of_members(dir: &ClusterDir) -> Binaries {
    let members = Members::new(dir.clone(), Binaries::default());

    let mut binaries = Binaries::default();
    for (member, file) in readable_members(dir).unwrap_or_default() {
        let recorded = files::read(&member.binary()).ok().flatten().map(PathBuf::from);
        if let Some(path) = recorded.or_else(|| members.program(&file.name)) {
            binaries = binaries.or(Binaries::at(file.version, path));
        }
    }
    binaries
}

/// Decides what a cluster inherits with the data of `origin`, or if it starts empty. Returns `None` for a formed cluster
/// that has its CAs, because that keeps all its credentials.
pub(crate) async fn plan_credentials(
    dir: &ClusterDir,
    record: &RecordFile,
    origin: Option<&Origin>,
    declared: Declared,
) -> Result<Option<Plan>, LoadError> {
    let has_formed = record.record.cluster_id.is_some();
    let read_directory = || {
        let security = stored_configurations(dir)?.security;
        let desired = desired(dir, record, security, &Binaries::default(), Vec::new())?;
        let existing = if has_formed {
            leftovers::in_use(dir)?
        } else {
            leftovers::existing(dir)?
        };
        Ok::<_, SupervisorError>((NewCluster::new(&record.name, declared, &desired), existing))
    };
    let (cluster, existing) = read_directory()?;

    let lacks_ca = Side::ALL
        .map(Credential::Ca)
        .iter()
        .any(|ca| cluster.needs.contains(ca) && !existing.contains_key(ca));
    if has_formed && !lacks_ca {
        return Ok(None);
    }

    let source = match origin {
        Some(origin) => origin.credentials().await.map_err(RestoreError::from)?,
        None => SourceCredentials::NoData,
    };
    Ok(Some(Plan::new(&cluster, &source, &existing)))
}

fn current_sources(dir: &ClusterDir, record: &RecordFile) -> Result<Sides<Source>, FileError> {
    let members: Vec<_> = readable_members(dir)?.into_iter().map(|(_, file)| file.transport).collect();
    Ok(tls_sources(record, &members, stored_configurations(dir)?.security))
}

/// Returns the `--port` that the cluster's members were created with, as far as their ports show it.
#[expect(clippy::disallowed_methods, reason = "any free port works")]
pub fn first_port(dir: &ClusterDir, record: &RecordFile) -> Option<u16> {
    (1..=record.record.serial)
        .filter_map(|serial| {
            let name = MemberName::nth(&record.name, &record.uid, serial);
            let file = files::read_yaml::<MemberFile>(&dir.member(&name).file()).ok()??;
            ports::base(file.ports.client, serial)
        })
        .min()
}

/// Ends the temporary etcd that a killed restore, recovery or backup has left, and deletes its data.
pub fn clear_abandoned(dir: &ClusterDir) {
    WorkDir::clear_if_abandoned(dir.restoring());
    WorkDir::clear_if_abandoned(dir.trial_dir());
    work_dir::clear_scratch(dir.verifying());
}

/// Returns whether the last restore replaced members that were all [exposed](server_only::is_exposed), and the spec
/// has not changed since.
#[expect(clippy::disallowed_methods, reason = "an unknown past grants no exception")]
pub(super) fn replaced_exposed_members(dir: &ClusterDir) -> Option<bool> {
    let newest = files::names(&dir.replaced()).ok()?.pop()?;
    let former = ClusterDir::new(dir.replaced().join(newest));
    let members = readable_members(&former).ok()?;
    if members.is_empty() {
        return None;
    }

    let spec = |dir: &ClusterDir| Some(files::read_yaml::<RecordFile>(&dir.record()).ok()??.spec);
    let is_exposed = members
        .iter()
        .all(|(_, file)| server_only::is_exposed(file.version, file.options.is_server_only()));
    Some(is_exposed && spec(&former)? == spec(dir)?)
}

/// Reserves the first member. The planner gives it its name and its CAs, as for a new cluster.
async fn reserve_seed(
    reconciler: &mut Reconciler<LocalPlatform>,
    seed: &Seed,
) -> Result<MemberName, LoadError> {
    loop {
        let (world, _) = reconciler.observe().await?;
        let decision = quorate_plan::decide(&world, Timestamp::now());
        if decision.steps().is_empty() {
            return Err(LoadError::Blocked(decision.reason().to_owned()));
        }

        for step in decision.steps() {
            if let Step::Reserve { name, serial, config, .. } = step {
                let config = seed.config_with(config.transport.clone());
                reconciler.platform().reserve(name, *serial, &config, None).await?;
                return Ok(name.clone());
            }
            reconciler.execute(&world, step).await?;
        }
    }
}

/// Prepares a work directory in which the seed member is created as if for a new cluster. Member serials
/// continue from the existing cluster, and the CAs are shared with it.
fn prepare(dir: &ClusterDir, record: &RecordFile) -> Result<(WorkDir, ClusterDir), SupervisorError> {
    let work = WorkDir::begin(dir.restoring())?;
    let fresh = ClusterDir::new(work.path());
    for path in [dir.tls(), fresh.members()] {
        fs::create_dir_all(&path).map_err(|error| FileError::io("creating", &path, error))?;
    }
    symlink("../tls", fresh.tls()).map_err(|error| FileError::io("creating", &fresh.tls(), error))?;

    let mut seed_record =
        RecordFile { lineage: None, configurations: ConfigurationRecord::default(), ..record.clone() };
    seed_record.record.cluster_id = None;
    keep_plaintext(dir, &mut seed_record)?;
    files::write_private_yaml(&fresh.record(), &seed_record)?;

    Ok((work, fresh))
}

/// Keeps TLS off where the cluster has none, unless the spec says otherwise. To its clients, the restored cluster
/// is the same cluster.
fn keep_plaintext(dir: &ClusterDir, record: &mut RecordFile) -> Result<(), FileError> {
    let sources = current_sources(dir, record)?;

    let disabled = || "Disabled".to_owned();
    if !sources.peer.under_tls() {
        let tls = record.spec.tls.get_or_insert_default();
        tls.peer.get_or_insert_default().mode.get_or_insert_with(disabled);
    }
    if !sources.client.under_tls() {
        let tls = record.spec.tls.get_or_insert_default();
        tls.client.get_or_insert_default().mode.get_or_insert_with(disabled);
    }
    Ok(())
}

impl LocalPlatform {
    /// Returns the directory and the peer URL of a member.
    ///
    /// # Errors
    /// Returns an error if the member does not exist.
    pub fn place(&self, name: &MemberName) -> Result<(PathBuf, String), SupervisorError> {
        let (dir, file) = self.members.member(name)?;
        let peer_url = file
            .ports
            .urls(Side::Peer, file.transport.peer.listen)
            .pop()
            .unwrap_or_default();
        Ok((dir.root().to_owned(), peer_url))
    }

    /// Records that a member holds the restored data and is the only member of the cluster.
    pub(crate) fn record_seed(
        &self,
        name: &MemberName,
        token: &str,
        restored: &Restored,
        lineage: Provenance,
        accepted: &RecordFile,
    ) -> Result<(), SupervisorError> {
        let (_, peer_url) = self.place(name)?;
        let admission = Admission {
            state: ClusterState::New,
            initial_cluster: vec![Peer { name: name.0.clone(), url: peer_url }],
            token: token.to_owned(),
            id: Some(restored.member_id),
        };
        self.members.edit_member(name, |file| {
            file.admission = Some(admission);
            file.started = true;
        })?;

        let stored = self.record_file()?;
        let file = RecordFile {
            restored: Some(Restore { revision: restored.revision, message: restored.message() }),
            record: Record { cluster_id: Some(restored.cluster_id), ..stored.record },
            lineage: Some(lineage),
            configurations: stored.configurations,
            ..accepted.clone()
        };
        Ok(files::write_private_yaml(&self.dir.record(), &file)?)
    }
}

/// Stops all members, and replaces them with the complete restore in the directory `prepared`. The caller must
/// hold the lock on the cluster directory. Returns the new location of the previous data, if there was any.
/// No member is stopped unless the restored data can be used.
///
/// # Errors
/// Returns an error if a member cannot be stopped or a file operation fails. Either the data is unchanged, or
/// the next [`finish`] completes the restore.
pub async fn switch(members: &Members, prepared: &Path) -> Result<Option<PathBuf>, SupervisorError> {
    preparation::check_restore(members, prepared).await?;
    finish(&members.dir)?;
    let restored = members.dir.restored();
    if files::exists(&restored)? {
        // An empty directory is left if the last step of a restore is interrupted.
        fs::remove_dir(&restored).map_err(|_| SupervisorError::InTheWay(vec![restored.clone()]))?;
    }

    members.stop_all().await?;
    files::rename(prepared, &restored)?;
    members.forget_all();
    Ok(finish(&members.dir)?)
}

/// Completes a committed restore from wherever it was interrupted. Returns the new location of the previous
/// data, if there was any.
///
/// # Errors
/// Returns an error if a file operation fails.
pub fn finish(dir: &ClusterDir) -> Result<Option<PathBuf>, FileError> {
    let restored = dir.restored();
    if !own_files::has_committed_restore(dir)? {
        return Ok(None);
    }

    let former = restored.join("former");
    fs::create_dir_all(&former).map_err(|error| FileError::io("creating", &former, error))?;
    for name in REPLACED {
        let fresh = restored.join(name);
        let path = dir.root().join(name);
        // If the new entry is no longer in `restored/`, it is already in place.
        if files::exists(&fresh)? {
            if files::exists(&path)? {
                files::rename(&path, &former.join(name))?;
            }
            files::rename(&fresh, &path)?;
        }
    }

    // The status describes the cluster before the restore.
    files::remove(&dir.status())?;

    let retained = retain_former_data(dir, &former)?;
    own_files::remove_committed_restore(dir)?;
    Ok(retained)
}

/// Moves `former` into `replaced/` if it has members, and returns its new location.
fn retain_former_data(dir: &ClusterDir, former: &Path) -> Result<Option<PathBuf>, FileError> {
    if files::names(&former.join("members"))?.is_empty() {
        return Ok(None);
    }

    let time = Timestamp::now().strftime(own_files::REPLACED_AT).to_string();
    let path = dir.replaced().join(time);
    fs::create_dir_all(dir.replaced()).map_err(|error| FileError::io("creating", &path, error))?;
    files::rename(former, &path)?;
    Ok(Some(path))
}

#[expect(clippy::disallowed_methods, reason = "the test compares with a known value")]
#[cfg(test)]
mod tests {
    use super::*;

    /// The renames that [`finish`] performs, in order.
    const MOVES: [(&str, &str); 5] = [
        ("members", "restored/former/members"),
        ("restored/members", "members"),
        ("record.yaml", "restored/former/record.yaml"),
        ("restored/record.yaml", "record.yaml"),
        ("restored/former", "replaced/before"),
    ];

    #[test]
    fn a_committed_restore_is_completed_after_any_interruption() {
        for done in 0..=MOVES.len() {
            let dir = tempfile::tempdir().unwrap();
            let cluster_dir = ClusterDir::new(dir.path());
            let write = |path: &str, text: &str| {
                let path = dir.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            };
            let old = ["members/demo-a/member.yaml", "record.yaml", "status.yaml"];
            old.iter().for_each(|path| write(path, "old"));
            let new = ["restored/members/demo-b/member.yaml", "restored/record.yaml"];
            new.iter().for_each(|path| write(path, "new"));
            symlink("../tls", dir.path().join("restored/tls")).unwrap();
            for path in ["restored/former", "replaced"] {
                fs::create_dir_all(dir.path().join(path)).unwrap();
            }
            for (from, to) in &MOVES[..done] {
                fs::rename(dir.path().join(from), dir.path().join(to)).unwrap();
            }
            finish(&cluster_dir).unwrap();
            let read = |path: &std::path::Path| fs::read_to_string(path).ok();
            assert_eq!(files::names(&cluster_dir.members()).unwrap(), ["demo-b"], "after {done} renames");
            assert_eq!(read(&cluster_dir.record()).as_deref(), Some("new"), "after {done} renames");
            let [retained] = &files::names(&cluster_dir.replaced()).unwrap()[..] else {
                panic!("after {done} renames")
            };
            let retained = cluster_dir.replaced().join(retained);
            assert_eq!(files::names(&retained.join("members")).unwrap(), ["demo-a"]);
            assert_eq!(read(&retained.join("record.yaml")).as_deref(), Some("old"));
            assert!(!cluster_dir.restored().exists() && !cluster_dir.status().exists());
            assert_eq!(finish(&cluster_dir).unwrap(), None, "a second call does nothing");
        }
    }
}

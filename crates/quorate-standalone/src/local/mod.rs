//! The platform for local mode, in which `quorate up` runs every member on one machine.

#![deny(clippy::disallowed_methods)]

mod access;
#[expect(clippy::disallowed_methods, reason = "the last status and the etcdctl command are only displayed")]
pub mod daemon;
pub mod handover;
#[expect(
    clippy::disallowed_methods,
    reason = "the age is only displayed, and an unknown age justifies no step"
)]
pub mod heartbeat;
pub mod manifest;
mod observe;
pub mod owner;
pub mod restore;
pub mod setup;

use std::{
    collections::BTreeMap,
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_backup::backlog::BacklogMeter;
use quorate_pki::{CaSet, Password, create_authority};
use quorate_plan::{
    Admission, Change, ClusterId, Member, MemberName, PlatformKind, Policy, Record, Side, SpecProblem, Step,
    TrialError, World,
    auth::AuthStore,
    backups::{Backups, Recording, StoreCheck},
    configuration::{self, ConfigurationRecord, MemberConfig},
    join::Join,
    status::ClusterStatus,
    transport::{CaId, Listen},
    version::Minor,
};
use quorate_reconciler::{Observed, Platform};
use quorate_util::files::{FileError, read_yaml, write_private_yaml, write_yaml};

use self::manifest::{Accepted, ParseCache};
use crate::supervisor::{
    Failures, InitialCheck, Members, Names, SupervisorError, applied,
    backups::BackupsFile,
    binaries::Binaries,
    cluster_dir::ClusterDir,
    logins::Logins,
    observe::{Fingerprint, readable_members},
    preparation,
    state::RecordFile,
    tls::{self, TlsError},
};

/// How often the directory is checked for edits. Short enough to react within a second.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The [`Platform`] of a local cluster.
#[derive(Debug)]
pub struct LocalPlatform {
    dir: ClusterDir,
    /// The members and their processes.
    pub members: Members,
    first_port: u16,
    fingerprint: Mutex<Fingerprint>,
    parse_cache: ParseCache,
    /// The state of the change log recorder, which the recorder keeps up to date.
    pub recording: Arc<Mutex<Option<Recording>>>,
    /// The result of the last check of the backup store.
    pub(crate) check: Arc<Mutex<Option<StoreCheck>>>,
    pub(crate) backlog: BacklogMeter,
    /// Whether the manifest stopped the backups at the last observation.
    pub(crate) stops_backups: AtomicBool,
    failures: Failures,
}

impl LocalPlatform {
    /// Creates the platform for a directory prepared by [`setup`]. New members get ports starting at
    /// `first_port`.
    pub fn new(dir: ClusterDir, binaries: Binaries, first_port: u16) -> Self {
        let members = Members::new(dir.clone(), binaries);
        Self {
            dir,
            members,
            first_port,
            fingerprint: Mutex::default(),
            parse_cache: ParseCache::default(),
            recording: Arc::default(),
            check: Arc::default(),
            backlog: BacklogMeter::default(),
            stops_backups: AtomicBool::default(),
            failures: Failures::default(),
        }
    }

    /// Sets the policy that determines the lifetimes of certificates.
    pub fn with_policy(self, policy: Policy) -> Self {
        Self { members: self.members.with_policy(policy), ..self }
    }

    /// Returns the failures of optional parts, which the status reports.
    pub fn failures(&self) -> &Failures {
        &self.failures
    }

    /// Returns the cluster directory.
    pub fn dir(&self) -> &ClusterDir {
        &self.dir
    }

    /// Observes the cluster once, for commands that may run alongside `up`. Does not write anything.
    ///
    /// # Errors
    /// Returns an error if a file is unreadable or corrupt.
    pub fn probe(&self) -> Result<Observed, SupervisorError> {
        let record = self.record_file()?;
        let mut accepted = manifest::accept(&self.dir, &record, &self.parse_cache);
        let record = accepted.renewed.take().unwrap_or(record);
        self.observe_with(record, accepted)
    }

    fn record_file(&self) -> Result<RecordFile, SupervisorError> {
        let path = self.dir.record();
        read_yaml(&path)?.ok_or_else(|| SupervisorError::RecordMissing(path.display().to_string()))
    }

    /// Edits the cluster record.
    fn edit_record(&self, edit: impl FnOnce(&mut Record)) -> Result<(), SupervisorError> {
        let mut file = self.record_file()?;
        edit(&mut file.record);
        Ok(write_private_yaml(&self.dir.record(), &file)?)
    }

    /// Stores the manifest's logins. Returns the cluster record to write, if the manifest changes anything.
    fn accept_manifest(&self, record: &RecordFile) -> Result<Option<RecordFile>, SupervisorError> {
        let Accepted { mut renewed, logins, .. } = manifest::accept(&self.dir, record, &self.parse_cache);

        if let Some(logins) = logins {
            let has_changed = manifest::store_logins(&self.dir, &logins)?;
            if has_changed && record.record.cluster_id.is_some() {
                renewed.get_or_insert_with(|| record.clone()).generation = record.generation + 1;
            }
        }

        Ok(renewed)
    }

    /// Generates the admin password if the cluster needs one.
    fn ensure_admin_password(&self, record: &RecordFile) -> Result<(), SupervisorError> {
        if record.spec.auth.is_none() && record.users.is_empty() {
            return Ok(());
        }

        let desired = manifest::desired(
            &self.dir,
            record,
            record.configurations.security,
            &Binaries::default(),
            Vec::new(),
        )?;
        if desired.needs_password() {
            tls::ensure_password(&self.dir)?;
        }
        Ok(())
    }

    fn observe_with(&self, record: RecordFile, accepted: Accepted) -> Result<Observed, SupervisorError> {
        let Accepted { mut problems, stops_backups, .. } = accepted;
        problems.extend(applied::unused_drain_policy(&record.spec, "in local mode"));
        self.stops_backups.store(stops_backups.is_some(), Ordering::Relaxed);

        let desired = manifest::desired(
            &self.dir,
            &record,
            record.configurations.security,
            &self.members.binaries.lock(),
            problems,
        )?;
        let assumed = configuration::assumed(
            &desired,
            &record.configurations,
            observe::assumed_transport(&self.dir, &desired)?,
        );
        let (members, endpoints) = observe::members(&self.members, &assumed, Timestamp::now())?;
        let certificates = self.members.observe_certificates()?;

        let BackupsFile { newest, failure, .. } = BackupsFile::read(&self.dir);
        let failure = stops_backups.or_else(|| applied::unusable_schedule(&record.spec)).or(failure);
        let backups = Backups { access: None, newest, failure, recording: self.recording.lock().clone() };
        let backups = backups.checked(record.record.cluster_id, self.check.lock().as_ref());

        let user_passwords = self.read_user_passwords().unwrap_or_default();
        let replaced_exposed_members = record.restored.is_some()
            && desired.server_only
            && restore::replaced_exposed_members(&self.dir).unwrap_or_default();

        Ok(Observed {
            generation: Some(record.generation),
            record: record.record,
            configurations: record.configurations,
            members,
            certificates,
            credentials: self.members.credentials()?,
            snapshots: self.members.snapshots.seen(),
            backups: Some(backups),
            restored: record.restored.map(|restored| restored.message),
            endpoints,
            backlog: self.backlog.backlog(),
            optional_failures: self.failures.all(),
            replaced_exposed_members,
            user_passwords,
            ..Observed::new(PlatformKind::Local, record.name, record.uid, desired)
        })
    }

    #[expect(clippy::disallowed_methods, reason = "a user without a known password stays unchanged")]
    fn read_user_passwords(&self) -> Option<BTreeMap<String, Password>> {
        let logins = Logins::read(&self.dir).ok()?;
        let admin = tls::read_password(&self.dir).ok()?;
        Some(logins.passwords(admin.as_ref()))
    }
}

impl Platform for LocalPlatform {
    type Error = SupervisorError;

    async fn ensure(&self) -> Result<Vec<SpecProblem>, SupervisorError> {
        // A request that cannot be answered must not stop the management of the current members.
        let mut warnings = Vec::new();
        if let Err(error) = handover::serve(&self.members).await {
            warnings.push(SpecProblem::not_applied(format!("cannot switch to the restored data: {error}")));
        }
        // Complete a switch that failed after its commit.
        restore::finish(&self.dir)?;

        // Taken first, so that an edit during this pass changes the fingerprint and triggers another pass.
        *self.fingerprint.lock() = self.members.fingerprint();
        let record = self.record_file()?;
        let renewed = self.accept_manifest(&record)?;

        let newest = renewed.as_ref().unwrap_or(&record);
        self.members.set_names(Names::from_spec(&newest.spec));
        self.ensure_admin_password(newest)?;

        self.members.renew_certificates();
        self.members.stop_stalled_joiners().await?;

        if let Some(renewed) = renewed {
            write_private_yaml(&self.dir.record(), &renewed)?;
        }
        Ok(warnings)
    }

    /// An edit that `ensure` has not recorded yet is left for the next pass, because it has no generation
    /// yet.
    async fn observe(&self) -> Result<Observed, SupervisorError> {
        observe::require_a_readable_member(&self.dir)?;
        let record = self.record_file()?;
        let accepted = manifest::accept(&self.dir, &record, &self.parse_cache);
        self.observe_with(record, accepted)
    }

    /// Does nothing, because `member.yaml` is updated before the first start.
    async fn record_starts(&self, _: &[MemberName]) -> Result<(), SupervisorError> {
        Ok(())
    }

    async fn reserve(
        &self,
        name: &MemberName,
        serial: u64,
        template: &MemberConfig,
        _reported_immediately: Option<&Admission>,
    ) -> Result<(), SupervisorError> {
        // The members share a disk, so a new member that fills it would crash the others.
        let others = readable_members(&self.dir)?;
        if let Some(bytes) = others.iter().filter_map(|(dir, _)| preparation::database_size(dir)).min() {
            self.members.prepare_new(template, bytes)?;
        }
        let ports = self.members.choose_ports(self.first_port, serial, template)?;

        // Write the record first. A crash in between then wastes a name instead of allocating it twice.
        self.edit_record(|record| {
            record.serial = record.serial.max(serial);
            record.newest = ports.urls(Side::Peer, Listen::Both);
        })?;
        self.members.create_member_dir(name, ports, template)
    }

    /// Always fails. Every member in the directory belongs to its cluster, so there are no orphans to adopt.
    async fn adopt(&self, name: &MemberName, _: bool, _: &MemberConfig) -> Result<(), SupervisorError> {
        Err(SupervisorError::NoSuchMember(name.clone()))
    }

    async fn admit(&self, name: &MemberName, admission: &Admission) -> Result<(), SupervisorError> {
        self.members.edit_member(name, |file| file.admission = Some(admission.clone()))
    }

    async fn start(&self, name: &MemberName, check: bool) -> Result<(), SupervisorError> {
        let is_required = self.record_file()?.spec.requires_initial_check();
        self.members.start(name, InitialCheck { has_quorum: check, is_required })
    }

    async fn prepare(&self, member: &Member, change: &Change) -> Result<(), TrialError> {
        match change {
            Change::Restart(config) => self.members.try_restart(&member.name, config, None).await,
            Change::Replace(config) => {
                // The successor is entered in the cluster record.
                preparation::check_permission(self.dir.root()).map_err(preparation::rejected)?;

                let dir = self.dir.member(&member.name);
                let bytes = preparation::database_size(&dir).unwrap_or_default();
                self.members.try_successor(config, bytes, dir.root()).await
            }
        }
    }

    async fn stop(&self, name: &MemberName) -> Result<(), SupervisorError> {
        self.members.stop_process(name).await
    }

    async fn recreate(&self, name: &MemberName, template: &MemberConfig) -> Result<(), SupervisorError> {
        self.members.recreate(name, template).await
    }

    async fn snapshot(&self, name: &MemberName, to: Minor) -> Result<(), SupervisorError> {
        self.members.snapshot(name, to)
    }

    async fn drain(&self, name: &MemberName, draining: bool) -> Result<(), SupervisorError> {
        let now = Timestamp::now();
        self.members.edit_member(name, |file| {
            if draining {
                file.draining = Some(now);
            } else {
                file.draining = None;
                file.returned = Some(now);
            }
        })
    }

    async fn discard(&self, name: &MemberName) -> Result<(), SupervisorError> {
        self.members.stop_process(name).await?;

        let member_dir = self.dir.member(name);
        let trash = self.dir.members().join(format!(".{name}.gone"));
        if let Err(error) = fs::rename(member_dir.root(), &trash)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            return Err(FileError::io("deleting", member_dir.root(), error).into());
        }

        self.members.forget(name);
        setup::remove_partial_dirs(&self.dir)?;
        Ok(())
    }

    async fn add_authority(&self, side: Side) -> Result<(), SupervisorError> {
        let cluster = self.record_file()?.name;
        let existing = self.members.recover_authorities(side)?;
        let entries = create_authority(&existing, &cluster, side, &self.members.policy, Timestamp::now())
            .map_err(TlsError::from)?;

        Ok(tls::change_authorities(&self.dir, side, &entries)?)
    }

    async fn use_authority(&self, side: Side, id: &CaId) -> Result<(), SupervisorError> {
        let trial_result = self.members.try_authority(side, id, None).await?;
        trial_result.map_err(|error| TlsError::Ca(error.to_string()))?;

        Ok(tls::change_authorities(&self.dir, side, &CaSet::appointing(id))?)
    }

    async fn drop_authority(&self, side: Side, id: &CaId) -> Result<(), SupervisorError> {
        Ok(tls::change_authorities(&self.dir, side, &CaSet::without(id))?)
    }

    async fn record_formed(&self, cluster_id: ClusterId) -> Result<(), SupervisorError> {
        self.edit_record(|record| record.cluster_id = Some(cluster_id))
    }

    async fn record_configurations(
        &self,
        configurations: &ConfigurationRecord,
    ) -> Result<(), SupervisorError> {
        let record = RecordFile { configurations: configurations.clone(), ..self.record_file()? };
        Ok(write_private_yaml(&self.dir.record(), &record)?)
    }

    async fn record_join(&self, join: &Join) -> Result<(), SupervisorError> {
        self.edit_record(|record| record.join = Some(Box::new(join.clone())))
    }

    /// Does nothing, because every observation rereads the directory.
    async fn confirm(&self, _: &Step) -> Result<(), SupervisorError> {
        Ok(())
    }

    /// Does nothing. Clients connect to each member directly, and the status lists the endpoints to use.
    async fn serve(&self, _: &[MemberName], _: &[MemberName]) -> Result<(), SupervisorError> {
        Ok(())
    }

    fn distribute_credentials(&self, store: &Arc<AuthStore>, world: &World) {
        // After an error, the files stay unchanged, and the status reports the cause.
        let Ok(logins) = Logins::read(&self.dir) else {
            return;
        };

        let files = tls::UserFiles::new(store, world, logins, |user| tls::has_user_files(&self.dir, user));
        if let Some(work) = self.members.distribute_credentials(&files) {
            work();
        }
    }

    async fn publish(&self, status: &ClusterStatus) -> Result<(), SupervisorError> {
        Ok(write_yaml(&self.dir.status(), status)?)
    }

    async fn changed(&self) {
        loop {
            tokio::select! {
                () = self.members.exited.notified() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {
                    if *self.fingerprint.lock() != self.members.fingerprint() {
                        return;
                    }
                }
            }
        }
    }
}

//! Manages the members in a directory and their processes: all members in local mode, or the single member of
//! a host.

use std::{collections::BTreeMap, fs, path::PathBuf, sync::Arc, time::Instant};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_etcd::OperatorCredentials;
use quorate_member::{Snapshots, trial::TrialRunner, v2::Precheck};
use quorate_plan::{MemberName, MemberTemplate, Policy, Sides, status::ClusterStatus, version::Minor};
use quorate_util::files;
use tokio::sync::Notify;

use super::{
    InitialCheck, Names, SupervisorError,
    binaries::{Binaries, version_of},
    cluster_dir::{ClusterDir, MemberDir},
    network::MemberAddresses,
    observe::{self, running},
    process_state::ProcessState,
    state::MemberFile,
    tls::UserFiles,
};

/// The members in a cluster directory.
#[derive(Debug)]
pub struct Members {
    pub(crate) dir: ClusterDir,
    pub(crate) binaries: Mutex<Binaries>,
    /// The process state of each member. The mutex is synchronous and never held across an await.
    pub(super) process_states: Mutex<BTreeMap<MemberName, ProcessState>>,
    /// Notified when a process exits.
    pub(crate) exited: Arc<Notify>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(super) trials: TrialRunner,
    pub(super) certificates: OperatorCredentials,
    pub(super) names: Mutex<Names>,
    /// Why the last renewal of the peer or client certificates failed.
    pub(super) renewal_failures: Mutex<Sides<Option<String>>>,
    /// The input, the CAs and the time of the last update of the users' directories.
    pub(super) last_distribution: Mutex<Option<(UserFiles, String, Instant)>>,
    pub(crate) policy: Policy,
}

impl Members {
    /// Creates a manager for the members in a directory, which starts them with `binaries`.
    pub fn new(dir: ClusterDir, binaries: Binaries) -> Self {
        Self {
            snapshots: Arc::new(Snapshots::new(dir.snapshots())),
            dir,
            binaries: Mutex::new(binaries),
            process_states: Mutex::default(),
            exited: Arc::default(),
            trials: TrialRunner::default(),
            certificates: OperatorCredentials::default(),
            names: Mutex::default(),
            renewal_failures: Mutex::default(),
            last_distribution: Mutex::default(),
            policy: Policy::default(),
        }
    }

    /// Sets the policy that determines the lifetimes of certificates.
    pub(crate) fn with_policy(self, policy: Policy) -> Self {
        Self { policy, ..self }
    }

    /// Drops the process state of a deleted member.
    pub(crate) fn forget(&self, name: &MemberName) {
        self.process_states.lock().remove(name);
    }

    /// Drops the process state of all members, after a restore has replaced them.
    pub(crate) fn forget_all(&self) {
        self.process_states.lock().clear();
    }

    pub(crate) fn member(&self, name: &MemberName) -> Result<(MemberDir, MemberFile), SupervisorError> {
        let member_dir = self.dir.member(name);
        let file = files::read_yaml(&member_dir.file())?
            .ok_or_else(|| SupervisorError::NoSuchMember(name.clone()))?;
        Ok((member_dir, file))
    }

    /// Edits a member's `member.yaml`.
    pub(crate) fn edit_member(
        &self,
        name: &MemberName,
        edit: impl FnOnce(&mut MemberFile),
    ) -> Result<(), SupervisorError> {
        let (dir, mut file) = self.member(name)?;
        edit(&mut file);
        Ok(files::write_private_yaml(&dir.file(), &file)?)
    }

    /// Starts a member's process. On failure, records the reason for the status.
    pub(crate) fn start(&self, name: &MemberName, check: InitialCheck) -> Result<(), SupervisorError> {
        let result = self.launch(name, check);
        if let Err(error) = &result {
            let reason = match error {
                SupervisorError::NotStarted { reason, .. } => reason.clone(),
                other => other.to_string(),
            };

            let now = Timestamp::now();
            let mut process_states = self.process_states.lock();
            let state = process_states.entry(name.clone()).or_default();
            if state.blocked.is_none() {
                state.blocked_since = Some(now);
            }
            state.blocked = Some((reason, now));
        }
        result
    }

    /// Returns since when the starts of a blocked member have failed.
    pub(crate) fn blocked_since(&self, name: &MemberName) -> Option<Timestamp> {
        self.process_states.lock().get(name)?.blocked_since
    }

    /// Applies a new template. The process is stopped first, so a crash in between leaves a stopped member
    /// that still needs the change.
    pub(crate) async fn recreate(
        &self,
        name: &MemberName,
        template: &MemberTemplate,
    ) -> Result<(), SupervisorError> {
        self.stop_process(name).await?;

        self.edit_member(name, |file| {
            file.version = template.version;
            file.options = template.options.clone();
            file.transport = template.transport.clone();
            // The member stays drained until it serves with the new template.
            file.draining.get_or_insert_with(Timestamp::now);
        })?;

        self.process_states.lock().entry(name.clone()).or_default().reset_failures();
        Ok(())
    }

    /// Starts taking the snapshot that precedes a minor version change.
    pub(crate) fn snapshot(&self, name: &MemberName, to: Minor) -> Result<(), SupervisorError> {
        let (dir, file) = self.member(name)?;
        let url = MemberAddresses::for_member(&dir, &file)?.endpoint(&file.transport).client_url;
        let precheck = self
            .program(name)
            .and_then(|etcd| Precheck::new(file.version, &file.options, &etcd, dir.data()));

        self.snapshots.begin_after(precheck, url, self.credentials()?, to);
        Ok(())
    }

    /// Returns the path that a running member was started from. The file may have been replaced since.
    #[expect(clippy::disallowed_methods, reason = "callers report an unknown binary")]
    pub fn program(&self, name: &MemberName) -> Option<PathBuf> {
        let process = running(name, &self.dir.member(name)).ok()??;
        let path = fs::read_link(format!("/proc/{}/exe", process.pid)).ok()?;
        let replaced = path
            .to_str()
            .and_then(|path| path.strip_suffix(" (deleted)"))
            .map(PathBuf::from);
        let path = replaced.unwrap_or(path);
        if version_of(&path).is_some() {
            return Some(path);
        }

        // Under QEMU or Rosetta, the executable of the process is the emulator.
        let recorded = files::read(&self.dir.member(name).binary()).ok().flatten();
        Some(recorded.map_or(path, PathBuf::from))
    }

    /// Stops all members and keeps their data. The leader stops last, so that leadership moves at most once.
    ///
    /// # Errors
    /// Returns an error if a process cannot be stopped.
    pub async fn stop_all(&self) -> Result<(), SupervisorError> {
        for name in observe::member_names(&self.dir)? {
            self.process_states.lock().entry(name).or_default();
        }
        self.stop_known().await
    }

    /// Stops only the members that this `up` has managed, even if their directories are gone. The leader
    /// stops last.
    ///
    /// # Errors
    /// Returns an error if a process cannot be stopped.
    pub(crate) async fn stop_known(&self) -> Result<(), SupervisorError> {
        #[expect(clippy::disallowed_methods, reason = "the leader only determines the order")]
        let leader = files::read_yaml::<ClusterStatus>(&self.dir.status())
            .ok()
            .flatten()
            .and_then(|status| status.leader);
        let mut names: Vec<_> = self.process_states.lock().keys().cloned().collect();
        names.sort_by_key(|name| Some(&name.0) == leader.as_ref());

        for name in names {
            self.stop_process(&name).await?;
        }
        Ok(())
    }
}

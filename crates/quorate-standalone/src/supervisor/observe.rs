//! Observes the cluster directory and the member processes.

use std::{collections::btree_map::Entry, fs, time::SystemTime};

use jiff::Timestamp;
use quorate_member::data::contents;
use quorate_plan::{Contents, Data, MemberName, Process, Stall};
use quorate_util::{
    files::{self, FileError},
    threads,
};

use super::{
    Members, SupervisorError,
    child::{self, ProcessId},
    cluster_dir::{ClusterDir, MemberDir},
    process_state::ProcessState,
    state::MemberFile,
};

/// A cheap summary of files and processes that changes whenever a new reconcile pass is needed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    files: Vec<Option<SystemTime>>,
    members: Vec<(MemberName, bool, Contents, Option<Contents>)>,
}

/// Returns the names of the existing members.
pub(crate) fn member_names(dir: &ClusterDir) -> Result<Vec<MemberName>, FileError> {
    let path = dir.members();
    if !files::exists(&path)? {
        return Ok(Vec::new());
    }

    // A leading dot marks a directory that is being created or deleted. See `local::setup::remove_partial_dirs`.
    Ok(files::names(&path)?
        .into_iter()
        .filter(|name| !name.starts_with('.'))
        .filter(|name| !matches!(files::is_dir(&path.join(name)), Ok(false)))
        .map(MemberName)
        .collect())
}

/// Returns the members whose `member.yaml` is readable.
pub(crate) fn readable_members(dir: &ClusterDir) -> Result<Vec<(MemberDir, MemberFile)>, FileError> {
    let mut members = Vec::new();
    for name in member_names(dir)? {
        let member_dir = dir.member(&name);
        if let Ok(Some(file)) = files::read_yaml(&member_dir.file()) {
            members.push((member_dir, file));
        }
    }
    Ok(members)
}

impl Members {
    /// Returns the state of a member's process and data directory.
    pub(crate) fn state(
        &self,
        file: &mut MemberFile,
        now: Timestamp,
    ) -> Result<(Process, Data), SupervisorError> {
        let member_dir = self.dir.member(&file.name);
        let mut process_states = self.process_states.lock();
        let process_state = match process_states.entry(file.name.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(ProcessState::new(running(&file.name, &member_dir)?)),
        };

        let contents = contents(&member_dir.data());
        let has_data = contents != Contents::Absent;
        let has_first_start_failed = process_state.record_exit(&file.name, &member_dir, now, has_data);
        if has_first_start_failed && file.started {
            // Without this write, the member is replaced instead of being started again.
            match files::write_private_yaml(
                &member_dir.file(),
                &MemberFile { started: false, ..file.clone() },
            ) {
                Ok(()) => file.started = false,
                Err(error) => {
                    tracing::warn!(member = %file.name, %error, "failed to record a failed first start");
                }
            }
        }

        let contents = process_state.inspect(&member_dir, file, contents);
        // An empty directory does not mean data loss until the member's first process has been seen to write
        // data.
        let data = Data { started: file.started && !process_state.unproven, contents };
        Ok((process_state.state(&member_dir, file, now), data))
    }

    /// Returns when a member's process last exited, if the kernel killed it for lack of memory.
    pub(crate) fn oom_killed(&self, name: &MemberName) -> Option<Timestamp> {
        self.process_states.lock().get(name)?.oom_killed
    }

    /// Returns what a member's process is waiting for.
    pub(crate) fn stall(&self, name: &MemberName) -> Option<Stall> {
        let pid = self.process_states.lock().get(name)?.process.as_ref()?.pid;
        threads::waits_for_disk(pid.cast_unsigned()).then_some(Stall::Disk)
    }

    /// Returns the start time of a member's running process, even if its directory is gone.
    pub(crate) fn running_since(&self, name: &MemberName, now: Timestamp) -> Option<Timestamp> {
        let process = self.process_states.lock().get(name)?.process.clone()?;
        process.is_alive().then(|| process.started(now))
    }

    #[expect(clippy::disallowed_methods, reason = "the fingerprint only triggers a pass")]
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let modified = |path: &std::path::Path| fs::metadata(path).and_then(|meta| meta.modified()).ok();
        let mut files = vec![
            modified(&self.dir.manifest()),
            modified(&self.dir.down_request()),
            modified(&self.dir.rotation_request()),
            modified(&self.dir.join_request()),
            modified(&self.dir.restore_request()),
        ];

        let mut members = Vec::new();
        for (name, process_state) in self.process_states.lock().iter() {
            let member_dir = self.dir.member(name);
            files.push(modified(&member_dir.restart_request()));
            files.push(modified(&member_dir.replace_request()));

            let is_alive = process_state.process.as_ref().is_some_and(ProcessId::is_alive);
            members.push((name.clone(), is_alive, contents(&member_dir.data()), process_state.inspected()));
        }

        Fingerprint { files, members }
    }
}

/// Returns the running process of a member, regardless of which `up` started it.
pub(super) fn running(name: &MemberName, member_dir: &MemberDir) -> Result<Option<ProcessId>, FileError> {
    // Without a usable PID file, the process is found by its command line.
    if let Ok(Some(process)) = files::read_yaml::<ProcessId>(&member_dir.pid())
        && process.is_alive()
        && child::has_working_dir(process.pid, member_dir.root())
    {
        return Ok(Some(process));
    }

    child::find(name, member_dir.root())
}

/// Returns an error if the member is already running in another directory. Two instances with the same member
/// ID cast conflicting votes, and `up` in a copied directory would mistake the members on its ports for its
/// own.
pub(crate) fn refuse_copy(name: &MemberName, member_dir: &MemberDir) -> Result<(), SupervisorError> {
    if let Some((pid, path)) = child::find_elsewhere(name, member_dir.root())? {
        return Err(SupervisorError::RunsElsewhere { name: name.clone(), process: pid, location: path });
    }
    Ok(())
}

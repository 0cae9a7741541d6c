//! Tries what a start needs, before a running member is stopped or a new member is created.

use std::{fs, io, path::Path};

use quorate_member::data;
use quorate_plan::{Admission, MemberName, MemberTemplate, Sides, TrialError};
use quorate_util::files::{self, FileError};
#[cfg(target_os = "linux")]
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use rustix::{
    fs::{Access, access, statvfs},
    io::Errno,
};
use tokio::process::Command;

use super::{
    Members, SupervisorError,
    cluster_dir::{ClusterDir, MemberDir},
    launch::new_member_file,
    network::{MemberAddresses, Network},
    observe::member_names,
    ports,
    state::{MemberFile, Ports},
};

/// The space that etcd preallocates for its current and its next WAL file.
const WAL_BYTES: u64 = 128_000_000;

/// Returns the free space that a new member needs for a database of this size.
pub(crate) fn required_space(database_bytes: u64) -> u64 {
    database_bytes.saturating_add(WAL_BYTES)
}

impl Members {
    /// Tries a restart of a member, without disturbing that member. `site` is where the member will listen, if that
    /// can change.
    pub(crate) async fn try_restart(
        &self,
        name: &MemberName,
        template: &MemberTemplate,
        site: Option<MemberAddresses>,
    ) -> Result<(), TrialError> {
        let command = self.check_restart(name, template, site).map_err(trial_error)?;
        Box::pin(self.trials.run(&command, Some(self.dir.member(name).root()))).await
    }

    /// Tries a new member that receives a database of this size. The trial runs in `working_dir`.
    pub(crate) async fn try_successor(
        &self,
        template: &MemberTemplate,
        bytes: u64,
        working_dir: &Path,
    ) -> Result<(), TrialError> {
        self.prepare_new(template, bytes).map_err(rejected)?;

        let command = self.trial_command(template, working_dir)?;
        Box::pin(self.trials.run(&command, Some(working_dir))).await
    }

    /// Returns the command of a member that does not exist. A trial replaces its name, ports, files and peers.
    pub(super) fn trial_command(
        &self,
        template: &MemberTemplate,
        working_dir: &Path,
    ) -> Result<Command, TrialError> {
        let name = MemberName("trial".into());
        let ports = Ports { address: None, client: 0, peer: 0, metrics: 0, uses_tls: Sides::default() };
        let file =
            MemberFile { admission: Some(Admission::over_data()), ..new_member_file(&name, ports, template) };
        let site = MemberAddresses { ports, network: Network::default() };

        let mut command =
            self.start_command(&self.dir.member(&name), &file, &site, true)
                .map_err(|error| match error {
                    SupervisorError::NotStarted { reason, .. } => rejected(reason),
                    error => trial_error(error),
                })?;
        command.current_dir(working_dir);
        Ok(command)
    }

    /// Runs the checks that need no etcd process, and returns the command with which the member would start.
    fn check_restart(
        &self,
        name: &MemberName,
        template: &MemberTemplate,
        site: Option<MemberAddresses>,
    ) -> Result<Command, SupervisorError> {
        let (dir, current) = self.member(name)?;
        let MemberTemplate { version, options, transport } = template.clone();
        let current_site = MemberAddresses::for_member(&dir, &current)?;
        let own_sockets = current_site.sockets(&current.transport);

        let site = site.unwrap_or(current_site);
        let site = MemberAddresses { ports: Ports { address: site.ports.address, ..current.ports }, ..site };
        let next = MemberFile { version, options, transport, ports: site.ports, ..current };

        check_files(&dir)?;
        ports::check(&site, &next.transport, &own_sockets)
            .map_err(|reason| SupervisorError::NotStarted { name: name.clone(), reason })?;
        self.try_certificates(&dir, &next, &site.network)?;
        self.start_command(&dir, &next, &site, true)
    }

    /// Checks that a new member can be created, and can receive a database of this size.
    pub(crate) fn prepare_new(&self, template: &MemberTemplate, bytes: u64) -> Result<(), SupervisorError> {
        let dir = self.dir.members();
        let failed = |error| FileError::io("creating a member in", &dir, error);
        fs::create_dir_all(&dir).and_then(|()| try_write(&dir)).map_err(failed)?;

        let binaries = self.binaries.lock().clone();
        if binaries.compatible(template.version).is_none() {
            return Err(failed(io::Error::other(binaries.missing(template.version))).into());
        }

        Ok(check_disk_space(&dir, required_space(bytes)).map_err(failed)?)
    }
}

fn check_disk_space(dir: &Path, needed: u64) -> io::Result<()> {
    let disk = statvfs(dir)?;
    let available = disk.f_bavail.saturating_mul(disk.f_frsize);
    // A file system without a limit reports no blocks.
    if disk.f_blocks == 0 || available >= needed {
        return Ok(());
    }

    let available_mb = available / 1_000_000;
    let needed_mb = needed.div_ceil(1_000_000);
    let cause = format!("not enough space: {needed_mb} MB are needed, and {available_mb} MB are free");
    Err(io::Error::new(io::ErrorKind::StorageFull, cause))
}

/// A timeout shows a slow machine, and says nothing about the change.
fn trial_error(error: SupervisorError) -> TrialError {
    match &error {
        SupervisorError::File(FileError::Io { source, .. }) if source.kind() == io::ErrorKind::TimedOut => {
            TrialError::Unknown(error.to_string())
        }
        _ => rejected(error),
    }
}

/// Converts an error that the real start would meet too.
pub(crate) fn rejected(error: impl ToString) -> TrialError {
    TrialError::Rejected(error.to_string())
}

/// Checks that a start can write the member's files. A restart needs no room for the next WAL file, because the
/// stopping etcd releases the one that it has preallocated.
fn check_files(dir: &MemberDir) -> Result<(), FileError> {
    data::check_access(&dir.data())?;
    check_writable(dir.root())?;
    // The data may be on a disk of its own.
    check_writable(&dir.data())?;
    check_permission(&dir.log())
}

/// Checks that a file or directory is either missing or may be written.
pub(crate) fn check_permission(path: &Path) -> Result<(), FileError> {
    match access(path, Access::WRITE_OK) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(FileError::io("writing to", path, error.into())),
    }
}

fn check_writable(dir: &Path) -> Result<(), FileError> {
    try_write(dir).map_err(|error| FileError::io("writing to", dir, error))
}

fn try_write(dir: &Path) -> io::Result<()> {
    io::Write::write_all(&mut tempfile::tempfile_in(dir)?, &[1; 64 * 1024])
}

/// Returns the size of a member's database file, if it is known.
#[expect(clippy::disallowed_methods, reason = "a failed disk must not prevent the member's replacement")]
pub(crate) fn database_size(dir: &MemberDir) -> Option<u64> {
    Some(files::metadata(&dir.data().join("member/snap/db")).ok()??.len())
}

/// Checks that this process can move the restore in `prepared` into place, and can start its member.
pub(crate) async fn check_restore(current: &Members, prepared: &Path) -> Result<(), SupervisorError> {
    let dir = &current.dir;
    for path in [dir.root(), prepared, &dir.members(), &dir.replaced()] {
        check_permission(path)?;
    }
    #[cfg(target_os = "linux")]
    for path in [dir.members(), dir.replaced()] {
        check_not_mount_point(&path)?;
    }

    let restored = Members::new(ClusterDir::new(prepared), current.binaries.lock().clone());
    // A command that switches by itself starts no member, and has no binaries.
    let will_start = !restored.binaries.lock().is_empty();
    for name in member_names(&restored.dir)? {
        let (member_dir, file) = restored.member(&name)?;
        check_files(&member_dir)?;

        if will_start {
            let site = MemberAddresses::for_member(&member_dir, &file)?;
            let command = current.start_command(&member_dir, &file, &site, true)?;
            Box::pin(current.trials.run_to_end(&command, Some(member_dir.root())))
                .await
                .map_err(|error| SupervisorError::NotStarted { name, reason: error.to_string() })?;
            current.try_certificates(&member_dir, &file, &site.network)?;
        }
    }

    Ok(())
}

/// Linux before 5.8 does not report mount points.
#[cfg(target_os = "linux")]
fn check_not_mount_point(path: &Path) -> Result<(), FileError> {
    if let Ok(stat) = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
        && stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
    {
        let cause = io::Error::other("it is a mount point; restore into another directory with --dir");
        return Err(FileError::io("moving the old data through", path, cause));
    }
    Ok(())
}

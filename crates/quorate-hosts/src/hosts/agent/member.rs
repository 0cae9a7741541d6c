//! The member of this host: made as the register says, kept running, and set aside when the register has it no more.
//!
//! Only its first start takes the engine's word. When all hosts boot there is no engine before members serve.

use std::{convert::Infallible, fs, time::Duration};

use jiff::Timestamp;
use quorate_plan::{Data, MemberName, Policy, Process, Recipe, elapsed};
use quorate_util::files::{self, FileError};
use rustix::{fs::Access, io::Errno};
use tracing::{info, warn};

use super::{Agent, AgentFile};
use crate::{
    hosts::{
        error::{HostsError, Result},
        protocol::MemberReport,
        register::MemberEntry,
    },
    process::{ProcessError, ports, state::Ports},
};

/// How often the member is looked at while nothing tells of a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// etcd makes each file of its log at its full size, and ends when it can't.
const ROOM: u64 = 64_000_000;

impl Agent {
    pub(super) async fn look_after_member(&self) -> Infallible {
        loop {
            let trouble = self.tend().await.err().map(|error| error.to_string());
            if self.trouble.replace(trouble.clone()) != trouble
                && let Some(trouble) = trouble
            {
                warn!("{trouble}");
            }
            self.hand_out().await;
            tokio::select! {
                () = self.wake.notified() => {}
                () = self.members.ended.notified() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Keeps the folders of users; on another thread, since this one has to renew the engine's lease.
    async fn hand_out(&self) {
        let _working = self.working.lock().await;
        if let Some(work) =
            self.replica().and_then(|replica| self.members.hand_out(&replica.register.user_files))
        {
            let _ = tokio::task::spawn_blocking(work).await;
        }
    }

    /// Does what is due for the member.
    pub(super) async fn tend(&self) -> Result<()> {
        let _working = self.working.lock().await;
        self.listeners.expire();
        let Some(replica) = self.replica() else { return self.check_room() };
        // A member whose own disk is well runs also when that of the agent is full.
        let saved = self.save();
        let register = &replica.register;
        self.members.name_as(&register.cluster.spec);
        let host = register.host_of(&self.id());
        let wanted = host.and_then(|host| register.member_on(host)).filter(|one| one.by_hand.is_none());
        // By their folders too: a disk may have come back with a member that was given up.
        let folders = files::names(&self.folder.members())?.into_iter();
        let folders = folders.filter(|name| MemberName::is_of(&register.cluster.name, name)).map(MemberName);
        for name in
            self.member().into_iter().chain(folders).filter(|name| wanted.is_none_or(|one| one.name != *name))
        {
            self.set_aside(&name).await?;
        }
        let Some(host) = host else {
            info!("this host was taken out of cluster {}; its keys are deleted", register.cluster.name);
            return self.leave_cluster();
        };
        if let Some(member) = wanted {
            if self.member().is_none() {
                self.make(member, register.ports(host.spec.address))?;
            }
            self.members.end_unheard().await?;
            self.keep_running(member)?;
        }
        self.members.keep_certificates();
        saved.and(self.check_mounted()).and(self.check_room())
    }

    /// The member whose folder this agent has made.
    pub fn member(&self) -> Option<MemberName> {
        self.file.borrow().member.clone()
    }

    /// A name that a request brings, if it is that of the member.
    pub(super) fn own<'n>(&self, name: &'n MemberName) -> Result<&'n MemberName> {
        let own = self.member().as_ref() == Some(name);
        own.then_some(name).ok_or_else(|| ProcessError::NoSuchMember(name.clone()).into())
    }

    fn record_member(&self, member: Option<MemberName>) -> Result<()> {
        let file = AgentFile { id: self.id(), member };
        files::write_yaml(&self.folder.agent(), &file)?;
        self.file.replace(file);
        Ok(())
    }

    /// Each part is done again after a crash, and nothing starts before the last one.
    fn make(&self, member: &MemberEntry, ports: Ports) -> Result<()> {
        let (name, folder) = (&member.name, self.folder.member(&member.name));
        if !folder.root().exists() {
            self.members.make_place(name, ports, &member.recipe)?;
        }
        if member.started {
            let restored = self.folder.seeds().join(&name.0).join("data");
            if restored.exists() {
                files::rename(&restored, &folder.data())?;
            }
            self.members.edit_member(name, |file| file.started = true)?;
        }
        files::remove_folder(&self.folder.seeds())?;
        files::write(&self.folder.disk_mark(), "")?;
        self.record_member(Some(name.clone()))
    }

    async fn set_aside(&self, name: &MemberName) -> Result<()> {
        self.members.end_process(name).await?;
        let (folder, removed) = (self.folder.member(name), self.folder.removed());
        if folder.data().exists() {
            // Its certificates would let whoever gets the disk into the cluster.
            files::remove_folder(&folder.root().join("tls"))?;
            fs::create_dir_all(&removed).map_err(|error| FileError::io("creating", &removed, error))?;
            files::rename(folder.root(), &removed.join(&name.0))?;
            info!(member = %name, "it is no member any more; its data is in {}", removed.display());
        }
        files::remove_folder(folder.root())?;
        if self.own(name).is_ok() { self.record_member(None) } else { Ok(()) }
    }

    fn keep_running(&self, member: &MemberEntry) -> Result<()> {
        let (name, now) = (&member.name, Timestamp::now());
        // The report says what is wrong with its folder.
        let Ok((_, mut file)) = self.members.member(name) else { return Ok(()) };
        if file.admission != member.admission {
            self.members.edit_member(name, |file| file.admission.clone_from(&member.admission))?;
        }
        let due = match self.members.state(&mut file, now)?.0 {
            Process::Running { .. } => false,
            Process::NotStarted | Process::Blocked { .. } => true,
            Process::Exited { at, failures, .. } => {
                at > now || elapsed(at, now) >= Policy::default().restart_after(failures)
            }
        };
        let told = file.started || self.to_start.borrow().as_ref() == Some(name);
        if due && told && !self.ending.get() && !self.folder.down_request().exists() {
            self.listeners.listen(false);
            // etcd's initial check waits 7 s for each peer that does not serve, and where there is an engine most do.
            if self.members.start(name, self.hears_engine()).is_ok() {
                info!(member = %name, "it is started");
            }
        }
        Ok(())
    }

    /// Stops the member and starts it again, with another recipe at the address that its host has now.
    pub(super) async fn restart(&self, name: &MemberName, recipe: Option<&Recipe>) -> Result<()> {
        let working = self.working.lock().await;
        self.members.end_process(self.own(name)?).await?;
        let address =
            self.replica().and_then(|replica| Some(replica.register.host_of(&self.id())?.spec.address));
        if let (Some(recipe), Some(address)) = (recipe, address) {
            self.members.recreate(name, recipe).await?;
            self.members.edit_member(name, |file| file.ports.address = Some(address))?;
        }
        drop(working);
        self.wake.notify_one();
        Ok(())
    }

    /// Stops the member.
    ///
    /// # Errors
    /// When its process can't be ended.
    pub async fn stop_member(&self) -> Result<()> {
        let _working = self.working.lock().await;
        let Some(name) = self.member() else { return Ok(()) };
        Ok(self.members.end_process(&name).await?)
    }

    /// Starts the member no more, and is ready once it does not run.
    pub async fn member_ended(&self) {
        self.ending.set(true);
        while self.member().is_some_and(|name| self.members.running_since(&name, Timestamp::now()).is_some())
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn check_mounted(&self) -> Result<()> {
        if self.member().is_none() || self.folder.disk_mark().exists() {
            return Ok(());
        }
        let members = self.folder.members();
        Err(HostsError::Failed(format!(
            "{} is not the disk that it was made on: mount that",
            members.display()
        )))
    }

    /// Whether a member could keep its data here.
    pub(super) fn check_room(&self) -> Result<()> {
        let members = self.folder.members();
        if rustix::fs::access(&members, Access::WRITE_OK) == Err(Errno::ACCESS) {
            return Err(HostsError::Failed(format!(
                "the agent may not write to {0}, as to any new disk: `chown --reference={1} {0}`",
                members.display(),
                self.folder.root().display()
            )));
        }
        let disk = rustix::fs::statvfs(&members).or_else(|_| rustix::fs::statvfs(self.folder.root()));
        match disk.is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < ROOM) {
            true => Err(HostsError::Failed(format!(
                "the disk of {} is full: free some space, it goes on by itself then",
                members.display()
            ))),
            false => Ok(()),
        }
    }

    pub(super) fn member_report(&self, now: Timestamp) -> Option<MemberReport> {
        let name = self.member()?;
        let read = self
            .members
            .member(&name)
            .and_then(|(_, mut file)| Ok((self.members.state(&mut file, now)?, file)));
        let blocked = |why| Process::Blocked { why, at: now };
        let ((process, data), file) = match read {
            Ok(read) => read,
            Err(error) => {
                // Data is lost only where it is gone beside its mark.
                let unmounted = self.check_mounted().err();
                let gone = matches!(error, ProcessError::NoSuchMember(_))
                    && !self.folder.member(&name).data_present();
                let why = unmounted.as_ref().map_or_else(|| error.to_string(), ToString::to_string);
                let stopped = blocked(format!("{why}, or give the member up with `quorate replace {name}`"));
                let process = self
                    .members
                    .running_since(&name, now)
                    .map_or(stopped, |since| Process::Running { since });
                return Some(MemberReport {
                    name,
                    made: None,
                    process,
                    data: Data { started: true, present: unmounted.is_some() || !gone },
                });
            }
        };
        let process = match process {
            // etcd hears of a new member only when that can listen.
            Process::NotStarted => ports::check(&file).map_or_else(blocked, |()| Process::NotStarted),
            Process::Exited { .. } if self.folder.down_request().exists() => {
                blocked("`quorate down` stopped it, and `quorate up` starts it".into())
            }
            other => other,
        };
        Some(MemberReport { name, made: Some((file.recipe(), file.ports.host())), process, data })
    }
}

//! Manages this host's member: creates it from the cluster state, keeps it running, and moves it aside when
//! the cluster state no longer lists it.
//!
//! Only the first start needs an order from the leading agent. When all hosts boot, no agent can lead until
//! the members are serving.

use std::{collections::BTreeSet, convert::Infallible, fs, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use quorate_etcd::http::Http;
use quorate_member::member_lists::{are_quorum, member_list};
use quorate_plan::{MemberName, MemberTemplate, Policy, Process, elapsed};
use quorate_util::files::{self, FileError};
use rustix::{fs::Access, io::Errno};
use tracing::{info, warn};

use super::{Agent, AgentFile, USUAL_WAIT};
use crate::{
    error::{HostsError, Result},
    hosts::{
        extras::drain_notice,
        stored_state::{MemberEntry, StoredState},
    },
    supervisor::{InitialCheck, SupervisorError, cluster_dir::MemberDir, log_tail, network::MemberAddresses},
};

/// How often the member is checked when nothing signals a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long an unreachable peer delays a start. Long enough for one TCP retransmission.
const PEERS_TIMEOUT: Duration = Duration::from_millis(1500);
/// The minimum free disk space in bytes. etcd preallocates each WAL file, and exits if it cannot.
const MIN_FREE_BYTES: u64 = 64_000_000;

impl Agent {
    pub(super) async fn manage_member(&self) -> Infallible {
        loop {
            let problem = self.reconcile_member().await.err().map(|error| error.to_string());
            let previous = self.member_error.replace(problem.clone());
            if problem != previous
                && let Some(problem) = problem
            {
                warn!(error = %problem, "cannot manage the member on this host");
            }

            self.distribute_credentials().await;
            self.share_credentials();

            tokio::select! {
                () = self.wake.notified() => {}
                () = self.members.exited.notified() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Updates the users' credential directories. Runs on another thread, because this thread has to renew
    /// the leader lease.
    pub(super) async fn distribute_credentials(&self) {
        let _working = self.working.lock().await;
        let work = self
            .replica()
            .and_then(|replica| self.members.distribute_credentials(&replica.state.user_files));
        if let Some(work) = work {
            let _ = tokio::task::spawn_blocking(work).await;
        }
    }

    /// Brings the member in line with the cluster state.
    pub(super) async fn reconcile_member(&self) -> Result<()> {
        let _working = self.working.lock().await;
        self.listeners.expire();
        let Some(replica) = self.replica() else {
            return self.check_disk_space();
        };

        // The member keeps running on its own disk even if the agent's disk is full.
        let saved = self.save();
        let state = &replica.state;
        self.members.set_names(state.names(&self.id()));

        let host = state.host_of(&self.id());
        let desired = host
            .and_then(|host| state.member_on(host))
            .filter(|member| member.manual_peer_url.is_none());
        self.move_other_members_aside(state, desired).await?;

        let Some(host) = host else {
            info!(cluster = %state.cluster.name, "host was removed from the cluster; deleting its keys");
            return self.leave_cluster();
        };
        if let Err(unconfirmed) = self.check_address(state) {
            return if self.started_at.elapsed() < USUAL_WAIT {
                saved
            } else {
                Err(unconfirmed)
            };
        }

        if let Some(member) = desired {
            if self.member().is_none() {
                self.create_member(member, &state.site(&host.spec))?;
            }
            self.members.stop_stalled_joiners().await?;
            self.keep_running(state, member).await?;
        }

        self.members.renew_certificates();
        saved.and(self.check_mounted()).and(self.check_disk_space())
    }

    async fn move_other_members_aside(
        &self,
        state: &StoredState,
        desired: Option<&MemberEntry>,
    ) -> Result<()> {
        // Check the directories too: a remounted disk may hold a member that has since been removed.
        let on_disk = files::names(&self.dir.members())?
            .into_iter()
            .filter(|name| MemberName::is_of(&state.cluster.name, name))
            .map(MemberName);

        for name in self.member().into_iter().chain(on_disk) {
            let is_desired = desired.is_some_and(|member| member.name == name);
            if !is_desired {
                self.move_aside(&name).await?;
            }
        }
        Ok(())
    }

    /// Returns the member whose directory this agent has created.
    pub fn member(&self) -> Option<MemberName> {
        self.file.borrow().member.clone()
    }

    /// Returns `name` if it names this host's member, and an error otherwise.
    pub(super) fn check_own_member<'n>(&self, name: &'n MemberName) -> Result<&'n MemberName> {
        if self.member().as_ref() != Some(name) {
            return Err(SupervisorError::NoSuchMember(name.clone()).into());
        }
        Ok(name)
    }

    fn record_member(&self, member: Option<MemberName>) -> Result<()> {
        let file = AgentFile { id: self.id(), member };
        files::write_yaml(&self.dir.agent(), &file)?;
        self.file.replace(file);
        Ok(())
    }

    /// Creates the member's directory. Every step can be repeated after a crash, and etcd does not start
    /// before the last step is complete.
    fn create_member(&self, member: &MemberEntry, site: &MemberAddresses) -> Result<()> {
        let name = &member.name;
        let dir = self.dir.member(name);
        if !files::exists(dir.root())? {
            self.members.create_member_dir(name, site.ports, &member.template)?;
        }
        site.network.write(&dir)?;
        self.requested_start.set(true);

        if member.started {
            let restored = self.dir.seeds().join(&name.0).join("data");
            if files::exists(&restored)? {
                files::rename(&restored, &dir.data())?;
            }
            self.members.edit_member(name, |file| file.started = true)?;
        }

        files::remove_dir(&self.dir.seeds())?;
        files::write(&self.dir.disk_mark(), "")?;
        self.record_member(Some(name.clone()))
    }

    async fn move_aside(&self, name: &MemberName) -> Result<()> {
        self.members.stop_process(name).await?;

        let dir = self.dir.member(name);
        let removed = self.dir.removed();
        if files::exists(&dir.data())? {
            // The certificates would give anyone who obtains the disk access to the cluster.
            files::remove_dir(&dir.root().join("tls"))?;
            fs::create_dir_all(&removed).map_err(|error| FileError::io("creating", &removed, error))?;
            files::rename(dir.root(), &removed.join(&name.0))?;
            info!(member = %name, path = %removed.display(), "moved the data of a removed member aside");
        }
        files::remove_dir(dir.root())?;

        if self.check_own_member(name).is_ok() {
            self.record_member(None)?;
        }
        Ok(())
    }

    async fn keep_running(&self, state: &StoredState, member: &MemberEntry) -> Result<()> {
        let name = &member.name;
        let now = Timestamp::now();
        // The member report explains what is wrong with the directory.
        let Ok((dir, mut file)) = self.members.member(name) else {
            return Ok(());
        };

        if file.admission != member.admission {
            self.members
                .edit_member(name, |file| file.admission.clone_from(&member.admission))?;
        }

        let (process, _) = self.members.state(&mut file, now)?;
        let is_due = match process {
            Process::Running { .. } => {
                self.requested_start.set(false);
                false
            }
            Process::NotStarted | Process::Blocked { .. } => true,
            Process::Exited { at, failures, .. } => {
                let delay = restart_delay(&dir, failures);
                at > now || elapsed(at, now) >= delay
            }
        };

        let is_approved = file.started || self.to_start.borrow().as_ref() == Some(name);
        if !is_due || !is_approved || self.must_stay_stopped() {
            return Ok(());
        }

        let check = InitialCheck {
            has_quorum: self.peers_have_quorum(state, member).await,
            is_required: state.cluster.spec.requires_initial_check(),
        };
        // The agent may have begun to shut down in the meantime.
        if !self.must_stay_stopped() {
            self.start_member(name, check);
        }
        Ok(())
    }

    fn must_stay_stopped(&self) -> bool {
        self.shutting_down.get() || self.stop_reason().is_some()
    }

    /// Asks the other members themselves, because a host that has just booted knows nothing about them.
    async fn peers_have_quorum(&self, state: &StoredState, member: &MemberEntry) -> bool {
        // The start reports unusable certificates.
        let Ok(credentials) = self.members.credentials() else {
            return false;
        };
        let http = Http::with(credentials);

        let queries = peer_urls(state, member)
            .into_iter()
            .map(|url| member_list(&http, url, PEERS_TIMEOUT));
        let lists: Vec<_> = join_all(queries).await.into_iter().flatten().collect();
        are_quorum(&lists)
    }

    fn start_member(&self, name: &MemberName, check: InitialCheck) {
        self.listeners.close();

        match self.members.start(name, check) {
            Ok(()) => info!(member = %name, "started etcd"),
            // The report has the cause. If that is a missing CA file, saving the state again restores the file.
            Err(_) => self.saved.set(false),
        }
    }

    /// Returns why a stopped member is not started again, and the command that ends this.
    pub(super) fn stop_reason(&self) -> Option<String> {
        match files::exists(&self.dir.down_request()) {
            Ok(false) => {}
            Ok(true) => return Some("it was stopped by `quorate down`; run `quorate up` to start it".into()),
            Err(error) => return Some(error.to_string()),
        }

        let replica = self.replica()?;
        let state = &replica.state;
        let host = &state.host_of(&self.id())?.spec.name;
        if state.is_drained(host) {
            return Some(drain_notice(host));
        }
        if state.cluster.spec.paused && !self.requested_start.get() {
            return Some("the cluster is paused; remove spec.paused and run `quorate up -f FILE`".into());
        }

        None
    }

    /// Stops the member so that it is started again. If `template` is given, also applies that template and the
    /// host's current address and network settings.
    pub(super) async fn restart(&self, name: &MemberName, template: Option<&MemberTemplate>) -> Result<()> {
        let working = self.working.lock().await;
        self.members.stop_process(self.check_own_member(name)?).await?;
        if let (Some(template), Some(site)) = (template, self.desired_site()) {
            self.members.recreate(name, template).await?;
            site.network.write(&self.dir.member(name))?;
            self.members.edit_member(name, |file| file.ports.address = site.ports.address)?;
        }
        drop(working);

        self.wake.notify_one();
        Ok(())
    }

    /// Returns the address and the network settings that the member gets when it is recreated.
    pub(super) fn desired_site(&self) -> Option<MemberAddresses> {
        let replica = self.replica()?;
        let host = replica.state.host_of(&self.id())?;
        Some(replica.state.site(&host.spec))
    }

    /// Stops the member.
    ///
    /// # Errors
    /// Returns an error if the process cannot be stopped.
    pub async fn stop_member(&self) -> Result<()> {
        let _working = self.working.lock().await;
        let Some(name) = self.member() else {
            return Ok(());
        };
        Ok(self.members.stop_process(&name).await?)
    }

    /// Disables restarts of the member, and waits until its process has exited.
    pub async fn wait_for_member_exit(&self) {
        self.shutting_down.set(true);
        while self.is_member_running() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn is_member_running(&self) -> bool {
        self.member()
            .is_some_and(|name| self.members.running_since(&name, Timestamp::now()).is_some())
    }

    pub(super) fn check_mounted(&self) -> Result<()> {
        if self.member().is_none() || files::exists(&self.dir.disk_mark())? {
            return Ok(());
        }

        let members = self.dir.members();
        Err(HostsError::Failed(format!(
            "{} is not on the disk that the member was created on: mount that disk",
            members.display()
        )))
    }

    /// Checks that the members directory is writable and has enough free space.
    pub(super) fn check_disk_space(&self) -> Result<()> {
        let members = self.dir.members();
        let dir = if files::exists(&members)? {
            &members
        } else {
            self.dir.root()
        };

        let disk = match rustix::fs::access(dir, Access::WRITE_OK).and_then(|()| rustix::fs::statvfs(dir)) {
            Ok(disk) => disk,
            Err(Errno::ACCESS) => {
                return Err(HostsError::Failed(format!(
                    "the agent cannot write to {0} (permission denied), which is usual for a new disk: run \
                     `chown --reference={1} {0}`",
                    quorate_util::subprocess::quoted(members.display()),
                    quorate_util::subprocess::quoted(self.dir.root().display())
                )));
            }
            Err(error) => return Err(FileError::io("writing", dir, error.into()).into()),
        };

        let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
        if free_bytes < MIN_FREE_BYTES {
            return Err(HostsError::Failed(format!(
                "the disk that holds {} is full: free some space, and the agent resumes automatically",
                members.display()
            )));
        }
        Ok(())
    }
}

/// Returns one peer URL of each member other than `own`, including the source members of a migration.
fn peer_urls(state: &StoredState, own: &MemberEntry) -> BTreeSet<String> {
    let mut urls = BTreeSet::new();
    for host in &state.hosts {
        if let Some(member) = state.member_on(host)
            && member.name != own.name
        {
            let endpoint = state.site(&host.spec).endpoint(&member.template.transport);
            urls.insert(member.manual_peer_url.clone().unwrap_or(endpoint.peer_url));
        }
    }

    if state.cluster.record.open_join().is_some()
        && let Some(admission) = &own.admission
    {
        let peers = admission.initial_cluster.iter().filter(|peer| peer.name != own.name.0);
        urls.extend(peers.map(|peer| peer.url.clone()));
    }

    urls
}

fn restart_delay(dir: &MemberDir, failures: u32) -> Duration {
    let policy = Policy::default();
    // A removed member exits before the cluster state drops it, and would only exit again.
    if log_tail::shows_removal(&dir.log()) {
        policy.max_backoff
    } else {
        policy.restart_after(failures)
    }
}

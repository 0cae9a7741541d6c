//! The host agent, `quorate host run`. It serves requests (`server`), keeps its member running (`member`),
//! and runs the reconciler while it is the leading agent (`lead`). While no agent can lead, one of them repairs failing
//! members (`outage`). All of these share one thread.

#![deny(clippy::disallowed_methods)]

mod address;
mod backups;
mod handlers;
mod lead;
mod member;
mod outage;
mod ports;
mod reachability;
mod report;
mod seed;
mod server;
mod services;
mod sockets;
mod trials;

use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    path::PathBuf,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_pki::SecretKey;
use quorate_plan::{MemberName, Side};
use quorate_telemetry::{last_error::LastError, metrics::Metrics};
use quorate_util::files;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};
use tracing::{info, warn};

use self::sockets::Sockets;
use super::{
    client::Agents,
    host_dir::HostDir,
    platform::HostsPlatform,
    stored_state::{AgentId, Replica},
};
use crate::{
    error::{HostsError, Result},
    supervisor::{
        Failures, Members,
        binaries::Binaries,
        lock::{Lock, LockError},
        tls::{mirror_authorities, store_password},
        work_dir,
    },
};

/// How often the agent CA and the listen addresses are reread. `up` installs the first CA, and `quorate host rekey` replaces it.
const AUTHORITY_INTERVAL: Duration = Duration::from_secs(1);
/// The leading agent contacts every host at least this often.
const LEADER_CONTACT_INTERVAL: Duration = Duration::from_secs(3);
/// How long an agent may wait for the other agents or for etcd before it logs a warning. Every boot and every restore
/// has such a wait.
const USUAL_WAIT: Duration = Duration::from_secs(15);

/// The contents of `agent.yaml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct AgentFile {
    id: AgentId,
    /// The member whose directory was created last. The directory is never recreated: if it is missing, the
    /// data is lost or its disk is not mounted.
    member: Option<MemberName>,
}

/// The agent of this host.
#[derive(Debug)]
pub struct Agent {
    dir: HostDir,
    binary_dir: PathBuf,
    members: Members,
    _lock: Lock,
    file: RefCell<AgentFile>,
    /// The random ID of this process.
    instance: String,
    started_at: Instant,
    confirmed: address::Confirmed,
    /// The newest cluster state that this agent has seen.
    replica: RefCell<Option<Rc<Replica>>>,
    /// Whether `replica` has been written to disk.
    saved: Cell<bool>,
    /// The error from the last attempt to manage the member, if that attempt failed.
    member_error: RefCell<Option<String>>,
    /// Held while the member's directory or process is being changed.
    working: tokio::sync::Mutex<()>,
    /// Notified when the member may need attention.
    wake: Notify,
    /// The member that the leading agent last ordered to start for the first time.
    to_start: RefCell<Option<MemberName>>,
    /// Whether a command has asked for the member to run, which overrides `spec.paused` once.
    requested_start: Cell<bool>,
    /// Whether the member stays stopped because the agent is shutting down.
    shutting_down: Cell<bool>,
    /// When the last order from a leading agent arrived.
    last_order_at: Cell<Option<Instant>>,
    leading: RefCell<Option<Rc<HostsPlatform>>>,
    election_error: RefCell<Option<String>>,
    /// When this agent last stepped down because it could not do a leader's work.
    yielded_at: Cell<Option<Instant>>,
    /// The foreign lease of the leader key, and since when this agent has seen it without receiving an order.
    foreign_lease: Cell<Option<(i64, Instant)>>,
    listeners: ports::Listeners,
    failures: Failures,
    /// The path of a backup store in a directory, and the ID that was last read there.
    store_id: RefCell<Option<(String, String)>>,
    /// The agent's metrics. Those of the reconciler are empty while another agent leads.
    pub metrics: Arc<Mutex<Arc<Metrics>>>,
}

impl Agent {
    /// Opens and locks the agent's directory. The directory is never created here, because a missing
    /// directory may mean that a disk is not mounted. `binaries` contains `VERSION/etcd` for each installed
    /// version.
    ///
    /// # Errors
    /// Returns an error if the directory is unusable or locked by another agent.
    pub fn open(dir: HostDir, binaries: PathBuf) -> Result<Self> {
        if files::exists(&dir.record())? {
            return Err(HostsError::Refused(format!(
                "{} is the directory of a local cluster: choose another directory with --dir",
                dir.root().display()
            )));
        }

        let lock = Lock::take(&dir).map_err(|error| match error {
            LockError::Held { dir, holder } => {
                HostsError::Failed(format!("another agent is already running in {dir} (PID {holder})"))
            }
            other => other.into(),
        })?;

        // The previous agent may have been killed while it verified a backup.
        work_dir::clear_scratch(dir.scratch());
        work_dir::WorkDir::clear_if_abandoned(dir.trial_dir());

        let (file, replica) = load_state(&dir)?;

        Ok(Self {
            members: Members::new(dir.0.clone(), Binaries::installed(&binaries)),
            dir,
            binary_dir: binaries,
            _lock: lock,
            file: RefCell::new(file),
            instance: uuid::Uuid::new_v4().to_string(),
            started_at: Instant::now(),
            confirmed: address::Confirmed::default(),
            replica: RefCell::new(replica.map(Rc::new)),
            saved: Cell::new(false),
            member_error: RefCell::default(),
            working: tokio::sync::Mutex::default(),
            wake: Notify::new(),
            to_start: RefCell::default(),
            requested_start: Cell::default(),
            shutting_down: Cell::default(),
            last_order_at: Cell::default(),
            leading: RefCell::default(),
            election_error: RefCell::default(),
            yielded_at: Cell::default(),
            foreign_lease: Cell::default(),
            listeners: ports::Listeners::default(),
            failures: Failures::default(),
            store_id: RefCell::default(),
            metrics: Arc::new(Mutex::new(Arc::new(Metrics::for_agent(false)))),
        })
    }

    /// Returns the failures of optional parts, which the leading agent reports in the status.
    pub fn failures(&self) -> &Failures {
        &self.failures
    }

    /// Runs the agent until the future is dropped. The member keeps running, and the next agent adopts its
    /// process.
    ///
    /// # Errors
    /// Returns an error if the agent's port cannot be bound.
    pub async fn run(&self) -> Result<Infallible> {
        let sockets = Sockets::default();
        sockets.follow(&self.dir)?;

        let member = async {
            // The member may have been removed while the host was down. Unreachable hosts do not block
            // startup.
            if let Ok(agents) = Self::agents(self.authority()) {
                self.catch_up(&agents).await;
            }
            self.manage_member().await
        };

        tokio::select! {
            never = Box::pin(member) => Ok(never),
            never = Box::pin(self.serve_and_campaign(&sockets)) => Ok(never),
            never = Box::pin(self.read_store_id()) => Ok(never),
            never = Box::pin(self.run_hooks()) => Ok(never),
        }
    }

    /// Serves requests and campaigns for leadership. Restarts both whenever the agent CA changes.
    async fn serve_and_campaign(&self, sockets: &Sockets) -> Infallible {
        loop {
            let pem = self.authority();
            let work = async {
                let Err(error) = self.serve_with_ca(&pem, sockets).await;
                info!(reason = %error, "waiting for a usable agent CA");
                std::future::pending().await
            };

            tokio::select! {
                never = work => return never,
                () = self.follow_until_ca_changes(&pem, sockets) => self.resign().await,
            }
        }
    }

    /// Serves, campaigns and repairs. Returns only if the agent CA is unusable.
    async fn serve_with_ca(&self, pem: &Result<Option<SecretKey>>, sockets: &Sockets) -> Result<Infallible> {
        let agents = Rc::new(Self::agents(pem.clone())?);
        let config = agents.authority.server()?;
        let repair_client = Rc::new(Self::agents(pem.clone())?);

        Ok(tokio::join!(
            self.serve(sockets, config),
            self.campaign_loop(&agents),
            self.repair_loop(&repair_client)
        )
        .0)
    }

    /// Keeps the sockets in line with `listen.json` until the agent CA differs from `pem`.
    async fn follow_until_ca_changes(&self, pem: &Result<Option<SecretKey>>, sockets: &Sockets) {
        let mut last_error = LastError::default();
        while !self.has_ca_changed(pem) {
            sleep(AUTHORITY_INTERVAL).await;

            match sockets.follow(&self.dir) {
                Ok(()) => _ = last_error.settle(),
                Err(error) => {
                    if last_error.is_new(&error.to_string()) {
                        warn!(%error, "cannot accept requests");
                    }
                }
            }
        }
    }

    /// The CA stays in use while its file is unreadable, so that the agent can report the failure.
    fn has_ca_changed(&self, pem: &Result<Option<SecretKey>>) -> bool {
        let current = self.authority();
        current.is_ok() && current != *pem
    }

    fn authority(&self) -> Result<Option<SecretKey>> {
        Ok(files::read(&self.dir.authority())?.map(SecretKey::new))
    }

    fn agents(pem: Result<Option<SecretKey>>) -> Result<Agents> {
        let Some(pem) = pem? else {
            return Err(HostsError::NotFound(
                "this host does not belong to a cluster: add it with `quorate up` or `quorate host add`"
                    .into(),
            ));
        };
        Agents::new(&pem)
    }

    fn id(&self) -> AgentId {
        self.file.borrow().id.clone()
    }

    fn replica(&self) -> Option<Rc<Replica>> {
        self.replica.borrow().clone()
    }

    /// Returns whether `quorate down` keeps the member stopped.
    fn is_down(&self) -> bool {
        matches!(files::exists(&self.dir.down_request()), Ok(true))
    }

    fn has_live_leader(&self) -> bool {
        self.last_order_at
            .get()
            .is_some_and(|at| at.elapsed() < LEADER_CONTACT_INTERVAL)
    }

    /// Queries the other hosts for a newer cluster state.
    async fn catch_up(&self, agents: &Agents) {
        let Some(replica) = self.replica() else {
            return;
        };

        let newest = agents.newest(Replica::clone(&replica)).await;
        // The host may have left the cluster in the meantime.
        if self.replica().is_some() {
            self.merge_state(newest);
        }
    }

    /// Merges a copy of the cluster state into this agent's copy. The result takes effect immediately, even
    /// if it cannot be saved because the disk is full.
    fn merge_state(&self, other: Replica) {
        let known = self.replica();
        let merged = match known.as_deref() {
            Some(known) => known.clone().merged(other),
            None => other,
        };

        if let Some(known) = &known
            && known.state.extras.uncommitted.edited_from.is_some()
            && merged.state.extras.uncommitted.edited_from.is_none()
            && merged.state.cluster.spec != known.state.cluster.spec
        {
            warn!("another change has replaced the spec that was applied without a leading agent");
        }

        if known.as_deref() != Some(&merged) {
            self.replica.replace(Some(Rc::new(merged)));
            self.saved.set(false);
            self.wake.notify_one();
        }
    }

    /// Writes the cluster state to disk, along with the CA files and the admin credentials.
    fn save(&self) -> Result<()> {
        let Some(replica) = self.replica() else {
            return Ok(());
        };
        if self.saved.get() {
            return Ok(());
        }

        let is_on_disk = matches!(self.dir.read_replica(), Ok(Some(stored)) if stored == *replica);
        if !is_on_disk {
            self.dir.write_replica(&replica)?;
        }
        for side in Side::ALL {
            mirror_authorities(&self.dir, side, replica.entries(side))?;
        }
        if let Some(password) = &replica.password {
            store_password(&self.dir, password)?;
        }

        self.members.set_names(replica.state.names(&self.id()));
        if self.check_address(&replica.state).is_ok() {
            self.members.renew_certificates();
        }

        self.saved.set(true);
        Ok(())
    }

    /// Deletes all keys and generates a new agent ID, so that the host can be added to any cluster.
    fn leave_cluster(&self) -> Result<()> {
        files::remove_dir(&self.dir.tls())?;
        files::remove_dir(&self.dir.login())?;
        files::remove_dir(&self.dir.users())?;
        for path in [self.dir.authority(), self.dir.down_request(), self.dir.state_file()] {
            files::remove(&path)?;
        }

        self.replica.take();
        self.file.replace(new_identity(&self.dir)?);
        Ok(())
    }
}

fn load_state(dir: &HostDir) -> Result<(AgentFile, Option<Replica>)> {
    let Some(file) = files::read_yaml(&dir.agent())? else {
        let replica = dir.read_replica()?;
        return Ok((recover_identity(dir, replica.as_ref())?, replica));
    };

    match dir.read_replica() {
        Ok(replica) => Ok((file, replica)),
        // The leading agent sends the cluster state again.
        Err(error) => {
            warn!(%error, "failed to read the saved cluster state");
            Ok((file, None))
        }
    }
}

/// Recreates a missing `agent.yaml`. With a new ID, the agent would take its host for removed, and give up its member.
fn recover_identity(dir: &HostDir, replica: Option<&Replica>) -> Result<AgentFile> {
    for member in replica.iter().flat_map(|replica| &replica.state.members) {
        if files::exists(dir.member(&member.name).root())? {
            let file = AgentFile { id: member.agent.clone(), member: Some(member.name.clone()) };
            files::write_yaml(&dir.agent(), &file)?;
            return Ok(file);
        }
    }

    new_identity(dir)
}

fn new_identity(dir: &HostDir) -> Result<AgentFile> {
    let file = AgentFile { id: AgentId(uuid::Uuid::new_v4().to_string()), member: None };
    files::write_yaml(&dir.agent(), &file)?;
    Ok(file)
}

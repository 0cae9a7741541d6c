//! `quorate host run`: the agent of a host. It answers on its port (`server`), keeps its member running (`member`), and runs the
//! engine while it is elected (`lead`). All of that shares one thread.

mod answer;
mod lead;
mod member;
mod ports;
mod seed;
mod server;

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
use quorate_plan::{MemberName, Side, backups::Recording};
use quorate_telemetry::{http::everywhere, metrics::Metrics};
use quorate_util::files;
use serde::{Deserialize, Serialize};
use tokio::{
    net::TcpListener,
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use tracing::{info, warn};

use super::{
    client::Agents,
    error::{HostsError, Result},
    folder::HostFolder,
    platform::HostsPlatform,
    protocol::PORT,
    register::{AgentId, Replica},
};
use crate::process::{
    Members,
    binaries::Binaries,
    lock::{Lock, LockError},
    tls::{keep_password, mirror_authorities},
};

/// How often the agents' authority is read: `up` brings the first one, and `quorate host rekey` another.
const AUTHORITY_INTERVAL: Duration = Duration::from_secs(1);
/// An engine asks every host at least this often.
const ENGINE_INTERVAL: Duration = Duration::from_secs(3);

/// What runs beside the engine, and ends with it. It is sent the generation of the spec while the cluster serves.
pub trait Beside: AsyncFn(watch::Receiver<Option<i64>>, &Mutex<Option<Recording>>) {}
impl<F: AsyncFn(watch::Receiver<Option<i64>>, &Mutex<Option<Recording>>)> Beside for F {}

/// `agent.yaml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct AgentFile {
    id: AgentId,
    /// The member whose folder was made last. That folder is never made again: without it, its data is lost or not mounted.
    member: Option<MemberName>,
}

/// The agent of this host.
#[derive(Debug)]
pub struct Agent {
    folder: HostFolder,
    programs: PathBuf,
    members: Members,
    _lock: Lock,
    file: RefCell<AgentFile>,
    /// The newest that it saw.
    replica: RefCell<Option<Rc<Replica>>>,
    /// Whether the disk has that too.
    saved: Cell<bool>,
    /// What went wrong when it looked after its member last.
    trouble: RefCell<Option<String>>,
    /// Held while the member's folder or process is changed.
    working: tokio::sync::Mutex<()>,
    /// Told when there may be something to do for the member.
    wake: Notify,
    /// The member that the engine said to start, until that has worked.
    to_start: RefCell<Option<MemberName>>,
    /// Whether the member is left stopped, since the agent is about to end.
    ending: Cell<bool>,
    /// When an engine gave an order, last.
    heard: Cell<Option<Instant>>,
    leading: RefCell<Option<Rc<HostsPlatform>>>,
    unelected: RefCell<Option<String>>,
    listeners: ports::Listeners,
    /// The metrics of the engine; empty while another agent runs it.
    pub metrics: Arc<Mutex<Arc<Metrics>>>,
}

impl Agent {
    /// Takes a folder, which is never made here: a missing one may be a disk that is not mounted. `programs` has `VERSION/etcd`.
    ///
    /// # Errors
    /// When the folder can't be used, or another agent has it.
    pub fn open(folder: HostFolder, programs: PathBuf) -> Result<Self> {
        if folder.record().exists() {
            return Err(HostsError::Refused(format!(
                "{} is the folder of a cluster on one machine",
                folder.root().display()
            )));
        }
        let lock = Lock::take(&folder).map_err(|error| match error {
            LockError::Held { folder, holder } => {
                HostsError::Failed(format!("another agent runs on {folder} (process {holder})"))
            }
            other => other.into(),
        })?;
        let file = match files::read_yaml(&folder.agent())? {
            Some(file) => file,
            None => new_identity(&folder)?,
        };
        // The engine brings it again.
        let replica = folder.read_replica().inspect_err(|error| warn!("{error}")).unwrap_or_default();
        Ok(Self {
            members: Members::new(folder.0.clone(), Binaries::installed(&programs)),
            folder,
            programs,
            _lock: lock,
            file: RefCell::new(file),
            replica: RefCell::new(replica.map(Rc::new)),
            saved: Cell::new(false),
            trouble: RefCell::default(),
            working: tokio::sync::Mutex::default(),
            wake: Notify::new(),
            to_start: RefCell::default(),
            ending: Cell::default(),
            heard: Cell::default(),
            leading: RefCell::default(),
            unelected: RefCell::default(),
            listeners: ports::Listeners::default(),
            metrics: Arc::default(),
        })
    }

    /// Works until it is dropped. Its member runs on then, and the next agent finds it.
    ///
    /// # Errors
    /// When its port is taken.
    pub async fn run(&self, beside: impl Beside) -> Result<Infallible> {
        let listener = TcpListener::bind(&everywhere(PORT)[..]).await;
        let listener = listener.map_err(|error| HostsError::Failed(format!("port {PORT}: {error}")))?;
        let member = async {
            // Its member may have been removed while the host was off. Silence holds up no boot.
            if let Ok(agents) = Self::agents(self.authority().as_ref()) {
                self.catch_up(&agents).await;
            }
            self.look_after_member().await
        };
        tokio::select! {
            never = Box::pin(member) => Ok(never),
            never = Box::pin(self.take_part(&listener, beside)) => Ok(never),
        }
    }

    /// Answers and stands for election, under whichever authority its folder has.
    async fn take_part(&self, listener: &TcpListener, beside: impl Beside) -> Infallible {
        loop {
            let pem = self.authority();
            let work = async {
                match Self::agents(pem.as_ref())
                    .and_then(|agents| Ok((agents.authority.server()?, Rc::new(agents))))
                {
                    Ok((config, agents)) => {
                        tokio::join!(self.serve(listener, config), self.stand(&agents, &beside)).0
                    }
                    Err(error) => {
                        info!("{error}");
                        std::future::pending().await
                    }
                }
            };
            let changed = async {
                while self.authority() == pem {
                    sleep(AUTHORITY_INTERVAL).await;
                }
            };
            tokio::select! {
                never = work => return never,
                () = changed => self.resign().await,
            }
        }
    }

    fn authority(&self) -> Option<SecretKey> {
        files::read(&self.folder.authority()).ok().flatten().map(SecretKey::new)
    }

    fn agents(pem: Option<&SecretKey>) -> Result<Agents> {
        let none = "this host belongs to no cluster: `quorate up` or `quorate host add` takes it into one";
        Agents::new(pem.ok_or_else(|| HostsError::NotFound(none.into()))?)
    }

    fn id(&self) -> AgentId {
        self.file.borrow().id.clone()
    }

    fn replica(&self) -> Option<Rc<Replica>> {
        self.replica.borrow().clone()
    }

    fn hears_engine(&self) -> bool {
        self.heard.get().is_some_and(|at| at.elapsed() < ENGINE_INTERVAL)
    }

    /// Asks the other hosts for a newer register.
    async fn catch_up(&self, agents: &Agents) {
        let Some(replica) = self.replica() else { return };
        let newest = agents.newest(Replica::clone(&replica)).await;
        // Unless the host has left its cluster meanwhile.
        if self.replica().is_some() {
            self.learn(newest);
        }
    }

    /// Takes in a replica. It counts at once, also where the disk has no room for it.
    fn learn(&self, other: Replica) {
        let known = self.replica();
        let merged = known.as_deref().cloned().map_or(other.clone(), |known| known.merged(other));
        if known.as_deref() != Some(&merged) {
            self.replica.replace(Some(Rc::new(merged)));
            self.saved.set(false);
            self.wake.notify_one();
        }
    }

    /// Gets the replica onto the disk, with the files that certificates are made from.
    fn save(&self) -> Result<()> {
        let Some(replica) = self.replica().filter(|_| !self.saved.get()) else { return Ok(()) };
        if self.folder.read_replica().ok().flatten().as_ref() != Some(&replica) {
            self.folder.write_replica(&replica)?;
        }
        for side in Side::ALL {
            mirror_authorities(&self.folder, side, replica.entries(side))?;
        }
        replica.password.iter().try_for_each(|password| keep_password(&self.folder, password))?;
        self.members.keep_certificates();
        self.saved.set(true);
        Ok(())
    }

    /// Deletes all keys, and becomes another agent, which any cluster can take in.
    fn leave_cluster(&self) -> Result<()> {
        files::remove_folder(&self.folder.tls())?;
        files::remove_folder(&self.folder.login())?;
        files::remove_folder(&self.folder.users())?;
        for path in [self.folder.authority(), self.folder.down_request(), self.folder.register()] {
            files::remove(&path)?;
        }
        self.replica.take();
        self.file.replace(new_identity(&self.folder)?);
        Ok(())
    }
}

fn new_identity(folder: &HostFolder) -> Result<AgentFile> {
    let file = AgentFile { id: AgentId(uuid::Uuid::new_v4().to_string()), member: None };
    files::write_yaml(&folder.agent(), &file)?;
    Ok(file)
}

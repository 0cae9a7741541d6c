//! What commands do with a cluster over hosts, on an admin's machine or on any of the hosts.

mod by_hand;
mod check;
mod install;
mod restore;
mod ssh;

use std::{fs, os::unix::fs::DirBuilderExt, sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

pub use self::{by_hand::take_in, install::Installation};
use quorate_api::manifest::hosts::HostSpec;
use quorate_engine::{Clients, Observed, look};
use quorate_etcd::OperatorCredentials;
use quorate_pki::SecretKey;
use quorate_plan::{
    self as plan, Decision, MemberName, Policy, Side, World,
    auth::UserState,
    status::{AUTH_READY, ClusterStatus},
};
use quorate_util::files::{self, FileError};

use super::{
    client::Agents,
    error::{HostsError, Result},
    folder::HostFolder,
    observe,
    protocol::{Known, Order, Request},
    register::{HostEntry, Register, Replica},
    wish::Wish,
};
use crate::process::tls::{UserFiles, ensure_password, keep_client_leaf, keep_password};

/// How long a command waits for an engine: etcd elects a leader, and then the lease of the last one runs out.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The way to the agents of a cluster.
#[derive(Debug)]
pub struct Admin {
    /// The folder that it was opened from.
    pub folder: HostFolder,
    pem: SecretKey,
    agents: Agents,
    /// Whom to ask.
    hosts: Vec<HostSpec>,
}

/// What the agents know.
#[derive(Debug)]
pub struct Survey {
    /// The newest register.
    pub replica: Replica,
    /// The host that runs the engine, and its status; or why there is none.
    pub engine: std::result::Result<(HostSpec, ClusterStatus), String>,
}

impl Admin {
    /// Opens a folder; nobody is asked yet.
    ///
    /// # Errors
    /// When it can't be read.
    pub fn open(folder: HostFolder) -> Result<Self> {
        let pem = SecretKey::new(files::read(&folder.authority())?.unwrap_or_default());
        Self::with(folder, pem, &[])
    }

    fn with(folder: HostFolder, pem: SecretKey, named: &[HostSpec]) -> Result<Self> {
        let known = folder
            .read_replica()?
            .into_iter()
            .flat_map(|replica| replica.register.hosts)
            .map(|host| host.spec);
        let others = known.filter(|host| named.iter().all(|one| one.address != host.address));
        let hosts = others.chain(named.iter().cloned()).collect();
        Ok(Self { agents: Agents::new(&pem)?, folder, pem, hosts })
    }

    /// Asks all agents, until the one answers that runs the engine.
    ///
    /// # Errors
    /// When none answers, or none has a cluster.
    pub async fn survey(&self) -> Result<Survey> {
        let ask =
            |host: HostSpec| async move { (self.agents.ask::<Known>(&host, &Request::Known).await, host) };
        let mut hosts = self.hosts.clone();
        let mut asked: FuturesUnordered<_> = hosts.iter().cloned().map(ask).collect();
        let (mut newest, mut engine, mut unelected, mut silent) =
            (None::<Replica>, None, None::<String>, Vec::new());
        while engine.is_none()
            && let Some((answer, host)) = asked.next().await
        {
            let Ok(known) = answer.map_err(|error| silent.push(error.to_string())) else { continue };
            let Some(replica) = known.replica else { continue };
            // This folder may not know all hosts any more.
            for HostEntry { spec, .. } in &replica.register.hosts {
                if hosts.iter().all(|one| one.address != spec.address) {
                    hosts.push(spec.clone());
                    asked.push(ask(spec.clone()));
                }
            }
            newest = newest.into_iter().chain([replica]).reduce(Replica::merged);
            (engine, unelected) = (known.status.map(|status| (host, status)), unelected.or(known.unelected));
        }
        let replica = newest.ok_or_else(|| match silent.is_empty() {
            true => {
                HostsError::NotFound("no host has a cluster yet: make one with `quorate up -f FILE`".into())
            }
            false => HostsError::Failed(silent.join("\n")),
        })?;
        self.remember(&replica)?;
        let why = unelected.map(|why| format!(" ({why})")).unwrap_or_default();
        Ok(Survey { replica, engine: engine.ok_or(format!("no agent runs the engine{why}")) })
    }

    /// The same for a command that waits anyway: hosts that start their members may all be too busy for a moment.
    ///
    /// # Errors
    /// When none answers for a while.
    pub async fn survey_patiently(&self) -> Result<Survey> {
        let deadline = Instant::now() + ENGINE_TIMEOUT;
        loop {
            match self.survey().await {
                Err(HostsError::Failed(_)) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                survey => return survey,
            }
        }
    }

    /// The hosts of the cluster; as this folder knew them last where no agent tells.
    pub async fn hosts(&self) -> Vec<HostSpec> {
        match self.survey().await {
            Ok(survey) => survey.replica.register.hosts.into_iter().map(|host| host.spec).collect(),
            Err(_) => self.hosts.clone(),
        }
    }

    /// Keeps in an admin's folder where the hosts are, and a certificate for clients. The authorities' keys stay on the hosts.
    fn remember(&self, replica: &Replica) -> Result<()> {
        if self.folder.is_of_agent() {
            return Ok(());
        }
        let root = self.folder.root();
        let locked = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(root)
            .and_then(|()| fs::File::open(root));
        // Several commands may run at once.
        let _locked = locked
            .and_then(|root| root.lock().map(|()| root))
            .map_err(|error| FileError::io("opening", root, error))?;
        if self.folder.read_replica()?.is_none_or(|known| known.register.hosts != replica.register.hosts) {
            self.folder.write_replica(&replica.register.clone().into())?;
        }
        if !self.folder.authority().exists() {
            files::write_private(&self.folder.authority(), self.pem.reveal())?;
        }
        replica.password.iter().try_for_each(|password| keep_password(&self.folder, password))?;
        Ok(keep_client_leaf(&self.folder, &replica.authorities(Side::Client), Policy::default().leaf_life)?)
    }

    /// Writes the files of all users into an admin's folder. An agent keeps its own.
    ///
    /// # Errors
    /// When the file system refuses.
    pub fn hand_out(&self, replica: &Replica, status: &ClusterStatus) -> Result<()> {
        if self.folder.is_of_agent() {
            return Ok(());
        }
        // The register follows the status a pass later.
        let state = |name| match status.is(AUTH_READY) {
            true => UserState::Ready,
            false => replica.register.user_files.users.get(name).copied().unwrap_or(UserState::Pending),
        };
        let users = replica.register.cluster.users.keys().map(|name| (name.clone(), state(name))).collect();
        let files = UserFiles {
            users,
            passwords: !observe::desired(&replica.register, &[])?.knows_clients(),
            endpoints: status.members.iter().map(|one| one.client_url.clone()).collect(),
        };
        Ok(files.keep(&self.folder, &replica.authorities(Side::Client), Policy::default().leaf_life)?)
    }

    /// One look at the hosts, which tells them nothing.
    ///
    /// # Errors
    /// When the register can't be used.
    pub async fn glance(&self, replica: &Replica) -> Result<Observed> {
        let heard = self.agents.reports(&replica.register).await;
        let credentials = observe::credentials(replica, &OperatorCredentials::default())?;
        observe::observed(replica, &heard, credentials, Timestamp::now())
    }

    /// The same, with what the members say.
    ///
    /// # Errors
    /// The same.
    pub async fn world(&self, replica: &Replica) -> Result<World> {
        Ok(look(self.glance(replica).await?, &mut Clients::new(Arc::default()), Policy::default(), None)
            .await)
    }

    /// The engine's status. There is no engine when people need a status most, and then it is that of a look from here.
    ///
    /// # Errors
    /// The same.
    pub async fn status(&self, survey: &Survey) -> Result<ClusterStatus> {
        match &survey.engine {
            Ok((_, status)) => Ok(status.clone()),
            Err(why) => {
                let decision = Decision::Wait { operation: None, reason: why.clone(), again: POLL_INTERVAL };
                Ok(plan::status::describe(
                    &self.world(&survey.replica).await?,
                    &decision,
                    None,
                    None,
                    Timestamp::now(),
                ))
            }
        }
    }

    /// Has the engine write a wish into the register, and gives that.
    ///
    /// # Errors
    /// When it is refused, or there is no engine for a while.
    pub async fn wish(&self, wish: Wish) -> Result<Register> {
        let (request, deadline) = (Request::Wish(wish), Instant::now() + ENGINE_TIMEOUT);
        loop {
            let answer = match self.survey().await?.engine {
                Ok((host, _)) => self.agents.ask(&host, &request).await,
                Err(why) => Err(HostsError::Failed(format!(
                    "{why}, so nothing can be changed: see `quorate status`, and `quorate recover` if most hosts are gone for good"
                ))),
            };
            match answer {
                Err(HostsError::NotLeading | HostsError::Failed(_)) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await
                }
                answer => return answer,
            }
        }
    }

    /// Gives a host the first register of a cluster, or of its next life. From then on the agents go on by themselves.
    ///
    /// # Errors
    /// When that host does not take it.
    pub async fn found(&self, replica: &Replica, first: &HostEntry) -> Result<()> {
        self.remember(replica)?;
        let replica = &Replica { password: Some(ensure_password(&self.folder)?), ..replica.clone() };
        self.agents.order(first, replica, Order::Keep).await?;
        // Members of a former life are to take no further write.
        self.agents.order_all(replica, Order::Follow).await;
        Ok(())
    }

    /// Whether the agent of a host answers.
    pub async fn answers(&self, host: &HostEntry) -> bool {
        self.entry(&host.spec).await.is_ok_and(|found| found.agent == host.agent)
    }

    /// The flags of a member, if its agent tells them.
    pub async fn flags(&self, host: &HostEntry, name: &MemberName) -> Option<Vec<String>> {
        self.agents.ask(&host.spec, &Request::Flags(name.clone())).await.ok()?
    }

    /// Has all hosts keep their members stopped, or run them again.
    ///
    /// # Errors
    /// Those that did not.
    pub async fn down(&self, register: &Register, down: bool) -> Result<()> {
        self.tell_all(register, &Request::Down(down)).await
    }

    /// Has all hosts delete their data and leave the cluster.
    ///
    /// # Errors
    /// Those that did not.
    pub async fn wipe(&self, register: &Register) -> Result<()> {
        self.tell_all(register, &Request::Wipe).await?;
        files::remove_folder(&self.folder.tls())?;
        Ok([self.folder.authority(), self.folder.register()]
            .iter()
            .try_for_each(|path| files::remove(path))?)
    }

    async fn tell_all(&self, register: &Register, request: &Request) -> Result<()> {
        all(join_all(register.hosts.iter().map(|host| self.agents.ask::<()>(&host.spec, request))).await)
            .map(drop)
    }
}

/// What all hosts answered; or all that went wrong, so that a person mends it in one go.
fn all<T>(answers: impl IntoIterator<Item = Result<T>>) -> Result<Vec<T>> {
    let mut failed = Vec::new();
    let done = answers
        .into_iter()
        .filter_map(|answer| answer.map_err(|error| failed.push(error.to_string())).ok())
        .collect();
    if failed.is_empty() { Ok(done) } else { Err(HostsError::Failed(failed.join("\n"))) }
}

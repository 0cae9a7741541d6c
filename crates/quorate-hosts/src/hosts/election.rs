//! The two keys of the agents in the cluster's own etcd: who runs the engine, and the register.
//!
//! The leader key is attached to a lease. Its holder acts for less than that lease lasts, counted from when it sent the last
//! renewal, and writes the register only in a transaction that finds the key still its own. A renewal is no write.
//!
//! A full etcd grants no lease, and only an engine makes space. So the agent beside etcd's own leader stands in: raft has one leader
//! in a term, and that term fences the engines before it. Whatever a stand-in writes or removes, most hosts have to accept first.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use quorate_etcd::{Credentials, Endpoint, Failure, Key, MemberClient, http::Http};
use quorate_plan::{ClusterId, join::LEADER};
use rustix::time::{ClockId, clock_gettime};

use super::{
    error::{HostsError, Result},
    register::{AgentId, Register},
};

const REGISTER: &str = "/quorate/register";
/// How long the lease lasts, in seconds.
const TTL: i64 = 6;
/// How long its holder acts.
const ACTS: Duration = Duration::from_secs(5);
const RENEW_INTERVAL: Duration = Duration::from_millis(1500);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The time since the boot. `Instant` stands still while a machine sleeps, and its agent would wake up as the leader.
fn boot_time() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().unwrap_or(Duration::MAX)
}

/// The right to run the engine.
#[derive(Debug)]
pub(super) struct Lease {
    /// That of the leader key; 0 for a stand-in, as etcd has it for a key that is not there.
    id: i64,
    /// The revision at which it was written.
    pub term: i64,
    /// The raft term of a stand-in.
    pub raft_term: u64,
    renewed: Cell<Duration>,
}

impl Lease {
    pub fn stands_in(&self) -> bool {
        self.id == 0
    }

    /// Whether its holder may still act.
    pub fn holds(&self) -> bool {
        boot_time().saturating_sub(self.renewed.get()) < ACTS
    }
}

/// The cluster, through whichever member answers.
#[derive(Debug)]
pub(super) struct Election {
    cluster: ClusterId,
    made_for: RefCell<(Vec<Endpoint>, Credentials)>,
    /// One that failed is asked last.
    members: RefCell<Vec<MemberClient>>,
}

impl Election {
    pub fn new(cluster: ClusterId) -> Self {
        Self { cluster, made_for: RefCell::default(), members: RefCell::default() }
    }

    /// Asks the members of this register from now on, that of the agent's own host first.
    pub fn follow(&self, register: &Register, own: &AgentId, credentials: Credentials) {
        let mut placed: Vec<_> = register.placed().filter(|(one, _)| one.started).collect();
        placed.sort_by_key(|(one, _)| (one.draining.is_some(), one.agent != *own));
        let endpoints = placed
            .iter()
            .map(|(one, host)| register.ports(host.spec.address).endpoint(&one.recipe.transport));
        let old = register
            .cluster
            .record
            .open_join()
            .into_iter()
            .flat_map(|join| &join.endpoints)
            .map(|url| Endpoint::at(url));
        let wanted = (endpoints.chain(old).collect::<Vec<_>>(), credentials);
        if *self.made_for.borrow() != wanted {
            let http = Http::with(wanted.1.clone());
            self.members.replace(
                wanted.0.iter().map(|one| MemberClient::new(one.clone(), http.clone(), None)).collect(),
            );
            self.made_for.replace(wanted);
        }
    }

    /// Takes the leader key, unless somebody has it. One without a lease, as a copy of all keys brings it, is nobody's.
    pub async fn campaign(&self, host: &str) -> Result<Option<Lease>> {
        self.ask(async |member| {
            if member.key(self.cluster, LEADER).await?.is_some_and(|key| key.lease != 0) {
                return Ok(None);
            }
            let renewed = Cell::new(boot_time());
            let id = member.new_lease(TTL).await?;
            let term = member.put_if((LEADER, 0), LEADER, Key { value: host.into(), lease: id }).await?;
            Ok(term.map(|term| Lease { id, term, raft_term: 0, renewed }))
        })
        .await
    }

    /// Stands in, if etcd is full, nobody has the leader key, and the member at this endpoint leads.
    pub async fn stand_in(&self, own: &Endpoint) -> Option<Lease> {
        let member = self.members.borrow().iter().find(|one| one.endpoint() == own)?.clone();
        let renewed = Cell::new(boot_time());
        let report = member.report_of_ready().await.ok().filter(|report| report.leader == Some(report.id))?;
        let lease = Lease { id: 0, term: report.revision, raft_term: report.term, renewed };
        self.renew(&lease).await.ok().map(|()| lease)
    }

    async fn renew(&self, lease: &Lease) -> Result<()> {
        if !lease.stands_in() {
            self.ask(async |member| member.keep_alive(lease.id).await).await?;
        } else if !self.is_full().await? {
            return Err(HostsError::NotLeading);
        }
        // A leader of etcd that is cut off renews leases for a while yet, and a client may have deleted the key.
        self.confirm(lease).await
    }

    async fn is_full(&self) -> Result<bool> {
        self.ask(async |member| match member.new_lease(TTL).await {
            Err(Failure { code: Some(tonic::Code::ResourceExhausted), .. }) => Ok(true),
            answer => answer.map(|_| false),
        })
        .await
    }

    /// Renews the lease, and is ready when the leader key is lost.
    pub async fn hold(&self, lease: &Lease) {
        let mut pause = RENEW_INTERVAL;
        while lease.holds() {
            tokio::time::sleep(pause).await;
            let sent = boot_time();
            pause = match self.renew(lease).await {
                Ok(()) => {
                    lease.renewed.set(sent);
                    RENEW_INTERVAL
                }
                Err(HostsError::NotLeading) => return,
                Err(_) => RETRY_INTERVAL,
            };
        }
    }

    /// Makes sure by a linearizable read that the leader key is held; for a stand-in, that nobody holds it.
    pub async fn confirm(&self, lease: &Lease) -> Result<()> {
        let key = self.ask(async |member| member.key(self.cluster, LEADER).await).await?;
        (key.map_or(0, |key| key.lease) == lease.id).then_some(()).ok_or(HostsError::NotLeading)
    }

    /// Lets the next one in at once. If etcd does not hear it, the lease runs out.
    pub async fn resign(&self, lease: &Lease) {
        let _ = self.ask(async |member| member.revoke(lease.id).await).await;
    }

    /// The value of the register's key.
    pub async fn read(&self) -> Result<Option<Vec<u8>>> {
        Ok(self.ask(async |member| member.key(self.cluster, REGISTER).await).await?.map(|key| key.value))
    }

    /// Writes it, and answers whether etcd took it: under the alarms NOSPACE and CORRUPT it does not.
    pub async fn write(&self, lease: &Lease, value: &[u8]) -> Result<bool> {
        if lease.stands_in() {
            return Ok(false);
        }
        let written = self.ask(async |member| {
            match member.put_if((LEADER, lease.id), REGISTER, Key { value: value.into(), lease: 0 }).await {
                Err(Failure {
                    code: Some(tonic::Code::ResourceExhausted | tonic::Code::DataLoss), ..
                }) => Ok(Some(false)),
                answer => Ok(answer?.map(|_| true)),
            }
        });
        written.await?.ok_or(HostsError::NotLeading)
    }

    /// Asks one member after the other. None of the calls here does harm when it is made twice.
    async fn ask<T>(
        &self,
        call: impl AsyncFn(&MemberClient) -> std::result::Result<T, Failure>,
    ) -> Result<T> {
        let members = self.members.borrow().clone();
        let mut first = None;
        for member in &members {
            match Box::pin(call(member)).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => _ = first.get_or_insert(failure),
            }
            self.members.borrow_mut().sort_by_key(|one| one.endpoint() == member.endpoint());
        }
        Err(first.map_or_else(|| HostsError::Failed("no member was started yet".into()), Into::into))
    }
}

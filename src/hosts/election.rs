//! The two keys of the agents in the cluster's own etcd: who runs the engine, and the register.
//!
//! The leader key is attached to a lease. Its holder acts for less than that lease lasts, counted from when it sent the last
//! renewal, and writes the register only in a transaction that finds the key still its own. A renewal is no write.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};

use super::{
    error::{HostsError, Result},
    register::{AgentId, Register},
};
use crate::{
    etcd::{Credentials, Endpoint, Failure, Key, MemberClient, http::Http},
    plan::{ClusterId, join::LEADER},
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

/// The leader key, while it is held.
#[derive(Debug)]
pub(super) struct Lease {
    id: i64,
    /// The revision at which it was written.
    pub term: i64,
    renewed: Cell<Duration>,
}

impl Lease {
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
            Ok(term.map(|term| Lease { id, term, renewed }))
        })
        .await
    }

    /// Renews the lease, and is ready when the leader key is lost.
    pub async fn hold(&self, lease: &Lease) {
        let mut pause = RENEW_INTERVAL;
        while lease.holds() {
            tokio::time::sleep(pause).await;
            let sent = boot_time();
            // A leader of etcd that is cut off renews leases for a while yet, and a client may have deleted the key.
            let renewed = async {
                self.ask(async |member| member.keep_alive(lease.id).await).await?;
                self.confirm(lease).await
            };
            pause = match renewed.await {
                Ok(()) => {
                    lease.renewed.set(sent);
                    RENEW_INTERVAL
                }
                Err(HostsError::NotLeading) => return,
                Err(_) => RETRY_INTERVAL,
            };
        }
    }

    /// Makes sure by a linearizable read that the leader key is held.
    pub async fn confirm(&self, lease: &Lease) -> Result<()> {
        let key = self.ask(async |member| member.key(self.cluster, LEADER).await).await?;
        key.filter(|key| key.lease == lease.id).map(drop).ok_or(HostsError::NotLeading)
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

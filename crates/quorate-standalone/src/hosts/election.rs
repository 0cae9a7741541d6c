//! Leader election and storage of the cluster state, using two keys in the cluster's own etcd.
//!
//! The leader key is attached to a lease. The leading agent acts for less than the lease's TTL, counted from
//! when it sent the last renewal. It writes the cluster state only in a transaction that checks that it still
//! holds the leader key. A renewal is not a write.
//!
//! etcd grants no leases when it is out of space, and its options can make it refuse transactions. Only a leading agent
//! can reclaim space or change those options. In these cases, the agent on the host of etcd's Raft leader becomes a fallback leader. Raft has at most one leader per
//! term, and the term fences earlier leading agents. A majority of the hosts must accept every write or
//! removal by a fallback leader first.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use quorate_etcd::{Credentials, Endpoint, Failure, Key, MemberClient, http::Http};
use quorate_plan::{ClusterId, join::LEADER};
use rustix::time::{ClockId, clock_gettime};

use super::stored_state::{AgentId, StoredState};
use crate::error::{HostsError, Result};

const STATE_KEY: &str = "/quorate/register";
/// The TTL of the lease, in seconds.
const TTL: i64 = 6;
/// How long the lease holder may act after sending a successful renewal.
const ACT_TIMEOUT: Duration = Duration::from_secs(5);
const RENEW_INTERVAL: Duration = Duration::from_millis(1500);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the time since boot. `Instant` does not advance while a machine is suspended, so its agent would
/// resume and still consider itself the leader.
fn boot_time() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    // On macOS, this clock includes the time asleep.
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    clock_gettime(clock).try_into().unwrap_or(Duration::MAX)
}

/// Returns whether etcd is out of space, or a request exceeds a limit that its options set.
fn is_refused_write(failure: &Failure) -> bool {
    matches!(failure.code, Some(tonic::Code::ResourceExhausted | tonic::Code::InvalidArgument))
}

/// The right to act as the leading agent.
#[derive(Debug)]
pub(super) struct Lease {
    /// The ID of the leader key's lease. 0 for a fallback leader, which matches what etcd reports for a missing key.
    id: i64,
    /// The revision at which the leader key was written, or at which a fallback leader took over.
    pub term: i64,
    /// The Raft term for a fallback leader, and 0 otherwise.
    pub raft_term: u64,
    renewed: Cell<Duration>,
}

impl Lease {
    pub(crate) fn is_fallback(&self) -> bool {
        self.id == 0
    }

    /// Returns whether the holder may still act.
    pub(crate) fn is_valid(&self) -> bool {
        boot_time().saturating_sub(self.renewed.get()) < ACT_TIMEOUT
    }
}

/// The result of an attempt to acquire the leader key.
#[derive(Debug)]
pub(super) enum Campaign {
    Won(Lease),
    /// Another agent holds the key.
    Lost,
    /// The key has a longer lease than agents ask for. A client has written it, for example by copying a dump back,
    /// unless etcd has extended an agent's lease because of a long election timeout.
    Foreign {
        lease: i64,
        ttl: i64,
    },
}

/// Accesses the election keys through any member that responds.
#[derive(Debug)]
pub(super) struct Election {
    cluster: ClusterId,
    client_config: RefCell<(Vec<Endpoint>, Credentials)>,
    /// The clients in the order in which they are tried. A member that fails moves to the end.
    members: RefCell<Vec<MemberClient>>,
}

impl Election {
    pub(crate) fn new(cluster: ClusterId) -> Self {
        Self { cluster, client_config: RefCell::default(), members: RefCell::default() }
    }

    /// Updates the endpoints from the cluster state. The member on the agent's own host is tried first.
    pub(crate) fn follow(&self, state: &StoredState, own_id: &AgentId, credentials: Credentials) {
        let mut placed: Vec<_> = state.placed().filter(|(member, _)| member.started).collect();
        placed.sort_by_key(|(member, _)| (member.draining.is_some(), member.agent != *own_id));
        let endpoints = placed
            .iter()
            .map(|(member, host)| state.site(&host.spec).endpoint(&member.template.transport));
        let join_endpoints = state
            .cluster
            .record
            .open_join()
            .into_iter()
            .flat_map(|join| &join.endpoints)
            .map(|url| Endpoint::at(url));

        let config = (endpoints.chain(join_endpoints).collect::<Vec<_>>(), credentials);
        if *self.client_config.borrow() == config {
            return;
        }

        let (endpoints, credentials) = &config;
        let http = Http::with(credentials.clone());
        let clients = endpoints
            .iter()
            .map(|endpoint| MemberClient::new(endpoint.clone(), http.clone(), None))
            .collect();
        self.members.replace(clients);
        self.client_config.replace(config);
    }

    /// Acquires the leader key unless it has a lease. A key without a lease, such as one copied from another cluster,
    /// counts as free.
    pub(crate) async fn campaign(&self, host: &str) -> Result<Campaign> {
        self.call_any(async |member| {
            if let Some(Key { lease, .. }) = member.key(self.cluster, LEADER).await?
                && lease != 0
            {
                let ttl = member.granted_ttl(lease).await?;
                return Ok(if ttl > TTL {
                    Campaign::Foreign { lease, ttl }
                } else {
                    Campaign::Lost
                });
            }

            let renewed = Cell::new(boot_time());
            let id = member.new_lease(TTL).await?;
            let key = Key { value: host.into(), lease: id };
            match member.put_if((LEADER, 0), LEADER, key).await? {
                Some(term) => Ok(Campaign::Won(Lease { id, term, raft_term: 0, renewed })),
                None => Ok(Campaign::Lost),
            }
        })
        .await
    }

    /// Deletes the leader key if it still has this lease. The lease and its other keys stay. Should an agent hold the
    /// key after all, it can no longer write, and the next leader's term fences it.
    pub(crate) async fn evict(&self, lease: i64) -> Result<()> {
        self.call_any(async |member| member.delete_if(LEADER, lease).await).await
    }

    /// Becomes a fallback leader if etcd refuses elections, no agent holds the leader key, and the member at
    /// `own` is the Raft leader.
    pub(crate) async fn become_fallback_leader(&self, own: &Endpoint) -> Option<Lease> {
        let member = self.members.borrow().iter().find(|client| client.endpoint() == own)?.clone();
        let renewed = Cell::new(boot_time());
        let report = member.report_of_ready().await.ok()?;
        if report.leader != Some(report.id) {
            return None;
        }

        let lease = Lease { id: 0, term: report.revision, raft_term: report.term, renewed };
        self.renew(&lease).await.ok()?;
        Some(lease)
    }

    async fn renew(&self, lease: &Lease) -> Result<()> {
        if !lease.is_fallback() {
            self.call_any(async |member| member.keep_alive(lease.id).await).await?;
        } else if !self.refuses_elections().await? {
            return Err(HostsError::NotLeading);
        }

        // A partitioned etcd leader keeps renewing leases for a while, and a client may have deleted the key.
        self.confirm(lease).await
    }

    async fn refuses_elections(&self) -> Result<bool> {
        self.call_any(async |member| {
            // No key has the new lease, so the transaction deletes nothing.
            let probe = async { member.delete_if(LEADER, member.new_lease(TTL).await?).await };
            match probe.await {
                Err(failure) if is_refused_write(&failure) => Ok(true),
                response => response.map(|()| false),
            }
        })
        .await
    }

    /// Keeps renewing the lease. Returns when leadership is lost.
    pub(crate) async fn hold(&self, lease: &Lease) {
        let mut pause = RENEW_INTERVAL;
        while lease.is_valid() {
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

    /// Confirms with a linearizable read that `lease` holds the leader key or, for a fallback leader, that no agent
    /// holds it.
    pub(crate) async fn confirm(&self, lease: &Lease) -> Result<()> {
        let key = self.call_any(async |member| member.key(self.cluster, LEADER).await).await?;
        let holder = key.map_or(0, |key| key.lease);
        if holder != lease.id {
            return Err(HostsError::NotLeading);
        }
        Ok(())
    }

    /// Revokes the lease so that another agent can take over immediately. If the call fails, the lease
    /// expires instead.
    pub(crate) async fn resign(&self, lease: &Lease) {
        let _ = self.call_any(async |member| member.revoke(lease.id).await).await;
    }

    /// Reads the signed cluster state from etcd.
    pub(crate) async fn read(&self) -> Result<Option<Vec<u8>>> {
        let key = self.call_any(async |member| member.key(self.cluster, STATE_KEY).await).await?;
        Ok(key.map(|key| key.value))
    }

    /// Writes the signed cluster state and returns whether etcd stored it. etcd also rejects writes while a
    /// CORRUPT alarm is active.
    pub(crate) async fn write(&self, lease: &Lease, value: &[u8]) -> Result<bool> {
        if lease.is_fallback() {
            return Ok(false);
        }

        let written = self.call_any(async |member| {
            let key = Key { value: value.into(), lease: 0 };
            match member.put_if((LEADER, lease.id), STATE_KEY, key).await {
                Err(failure) if is_refused_write(&failure) || failure.code == Some(tonic::Code::DataLoss) => {
                    Ok(Some(false))
                }
                response => Ok(response?.map(|_| true)),
            }
        });
        written.await?.ok_or(HostsError::NotLeading)
    }

    /// Tries `call` on each member in turn until it succeeds. Every call in this module is safe to repeat.
    async fn call_any<T>(
        &self,
        call: impl AsyncFn(&MemberClient) -> std::result::Result<T, Failure>,
    ) -> Result<T> {
        let members = self.members.borrow().clone();
        let mut first_failure = None;
        for member in &members {
            match Box::pin(call(member)).await {
                Ok(response) => return Ok(response),
                Err(failure) => _ = first_failure.get_or_insert(failure),
            }
            self.members
                .borrow_mut()
                .sort_by_key(|client| client.endpoint() == member.endpoint());
        }

        match first_failure {
            Some(failure) => Err(failure.into()),
            None => Err(HostsError::Failed("no member has been started yet".into())),
        }
    }
}

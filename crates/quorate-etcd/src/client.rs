//! The client of one member, with its status, membership and hash calls.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, DowngradeOptions, MemberAddOptions, ResponseHeader};
use quorate_plan::{ClusterId, MemberId, MemberListEntry, Report, version::Minor};
use tokio::sync::OnceCell;

use super::{Call, Class, Failure, SLOW_PEER_TIMEOUT, connection::Connection, http::Http, login::LoginError};

/// The URLs of a member.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Endpoint {
    /// The client URL, such as `http://127.0.0.1:2379`.
    pub client_url: String,
    /// The URL for raft traffic between members.
    pub peer_url: String,
    /// The separate metrics URL, if any. It responds even while the client URL does not.
    pub metrics_url: Option<String>,
}

impl Endpoint {
    /// Creates an endpoint from a client URL, which also serves as the unknown peer URL.
    pub fn at(client_url: &str) -> Self {
        Self { client_url: client_url.to_owned(), peer_url: client_url.to_owned(), metrics_url: None }
    }
}

/// A callback that receives each finished call, its duration and, if the call failed, its class.
pub type Observer = Arc<dyn Fn(Call, Duration, Option<&Class>) + Send + Sync>;

/// A client of one member. It connects on the first call and keeps one connection, which its clones share.
///
/// Every call has a [deadline](Call::deadline) and is retried only after a new login. The [`Class`] of a
/// failure indicates whether a retry is safe.
#[derive(Clone)]
pub struct MemberClient {
    pub(super) inner: Arc<Inner>,
    /// The shortest deadline of any call.
    min_deadline: Duration,
}

pub(super) struct Inner {
    pub(super) endpoint: Endpoint,
    pub(super) http: Http,
    observer: Option<Observer>,
    pub(super) connection: OnceCell<Connection>,
}

pub(super) type Result<T> = std::result::Result<T, Failure>;

impl fmt::Debug for MemberClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemberClient").field(&self.inner.endpoint).finish()
    }
}

impl MemberClient {
    /// Creates a client of the member at `endpoint`, without connecting.
    pub fn new(endpoint: Endpoint, http: Http, observer: Option<Observer>) -> Self {
        let inner = Arc::new(Inner { endpoint, http, observer, connection: OnceCell::new() });
        Self { inner, min_deadline: Duration::ZERO }
    }

    pub(super) fn deadline(&self, call: Call) -> Duration {
        call.deadline().max(self.min_deadline)
    }

    /// Creates a client of another member, with the same credentials.
    #[must_use]
    pub fn with_client_url(&self, client_url: &str) -> Self {
        Self::new(Endpoint::at(client_url), self.inner.http.clone(), None)
    }

    /// Returns the URLs of the member.
    pub fn endpoint(&self) -> &Endpoint {
        &self.inner.endpoint
    }

    /// Returns the member's status. If etcd's authentication denies the Status call, the report is built from
    /// the member's unauthenticated endpoints.
    ///
    /// `/readyz` is checked only on a voter that has a leader. Without a leader the check takes seven seconds
    /// to fail, and a learner is never ready. Alarms that cannot be read in time are omitted.
    ///
    /// # Errors
    /// Fails if the Status call fails.
    pub fn report(&self) -> impl Future<Output = Result<Report>> + Send {
        self.read_report(false)
    }

    /// Like [`Self::report`], but skips `/readyz`: a voter that has a leader is assumed to be ready.
    ///
    /// # Errors
    /// See [`Self::report`].
    pub fn report_of_ready(&self) -> impl Future<Output = Result<Report>> + Send {
        self.read_report(true)
    }

    async fn read_report(&self, known_ready: bool) -> Result<Report> {
        let status = match self
            .grpc(Call::Status, async move |mut etcd| etcd.maintenance.status().await)
            .await
        {
            // Boxed, because this rare case would otherwise enlarge the future of every report.
            Err(Failure { class: Class::Forbidden, .. }) => {
                return Box::pin(self.public_report(known_ready)).await;
            }
            response => response?,
        };

        let (cluster_id, id, revision) = self.identity(Call::Status, status.header())?;
        let leader = (status.leader() != 0).then(|| MemberId(status.leader()));
        let is_serving = leader.is_some() && !status.is_learner();

        // The error text differs between versions, so it is only a hint. Reading the alarms needs a quorum,
        // and learners do not serve that call.
        let has_alarm = is_serving && status.errors().iter().any(|error| error.contains("alarm"));

        let check_readiness = async { is_serving && (known_ready || self.is_ready().await) };
        let read_alarms = async {
            if has_alarm {
                self.alarms().await.unwrap_or_default()
            } else {
                Vec::new()
            }
        };
        let (ready, alarms) = tokio::join!(check_readiness, read_alarms);

        // etcd 3.5 raises CORRUPT for member 0 if it cannot identify the corrupt member. That applies to all.
        let alarms = alarms
            .into_iter()
            .filter(|(member_id, _)| *member_id == id || *member_id == MemberId(0))
            .map(|(_, alarm)| alarm);

        Ok(Report {
            id,
            cluster_id,
            leader,
            term: status.raft_term(),
            learner: status.is_learner(),
            raft_index: status.raft_index(),
            applied_index: status.raft_applied_index(),
            db_size: status.db_size(),
            db_size_in_use: status.raft_used_db_size(),
            version: status.version().to_owned(),
            storage: Minor::from_version(status.storage_version()),
            downgrade: status
                .downgrade_info()
                .filter(|info| info.enabled())
                .and_then(|info| Minor::from_version(info.target_version())),
            cluster_version: None,
            raft_snapshots: None,
            revision,
            alarms: alarms.collect(),
            ready,
        })
    }

    /// Returns the cluster's alarms with their member IDs. An ID may be 0 or belong to a removed member.
    ///
    /// # Errors
    /// Fails if the call fails. It needs a quorum.
    pub async fn alarms(&self) -> Result<Vec<(MemberId, String)>> {
        let response = self
            .grpc(Call::Alarms, async move |mut etcd| {
                etcd.maintenance.alarm(AlarmAction::Get, AlarmType::None, None).await
            })
            .await?;

        let alarms = response
            .alarms()
            .iter()
            .map(|alarm| (MemberId(alarm.member_id()), alarm_name(alarm.alarm()).to_owned()));
        Ok(alarms.collect())
    }

    /// Disarms an alarm of a member.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn disarm(&self, member_id: MemberId, alarm: &str) -> Result<()> {
        let alarm = if alarm == "CORRUPT" {
            AlarmType::Corrupt
        } else {
            AlarmType::Nospace
        };
        let mut options = AlarmOptions::new();
        options.with_member(member_id.0);

        self.change(Call::Disarm, async move |mut etcd| {
            etcd.maintenance.alarm(AlarmAction::Deactivate, alarm, Some(options)).await
        })
        .await
    }

    /// Returns the cluster ID and the member list, from a linearizable read.
    ///
    /// # Errors
    /// Fails if the call fails. It needs a quorum.
    pub async fn members(&self) -> Result<(ClusterId, Vec<MemberListEntry>)> {
        let response = self
            .grpc(Call::Members, async move |mut etcd| etcd.cluster.member_list().await)
            .await?;
        let (cluster_id, ..) = self.identity(Call::Members, response.header())?;

        let members = response.members().iter().map(|member| MemberListEntry {
            id: MemberId(member.id()),
            name: member.name().to_owned(),
            peer_urls: member.peer_urls().to_vec(),
            learner: member.is_learner(),
        });
        Ok((cluster_id, members.collect()))
    }

    /// Adds a learner with this peer URL and returns its ID.
    ///
    /// # Errors
    /// [`Class::Ambiguous`] means that the learner may have been added.
    pub async fn add_learner(&self, peer_url: &str) -> Result<MemberId> {
        let options = MemberAddOptions::new().with_is_learner();
        let urls = [peer_url.to_owned()];
        let response = self
            .grpc(Call::AddLearner, async move |mut etcd| etcd.cluster.member_add(urls, Some(options)).await)
            .await?;

        match response.member() {
            Some(member) => Ok(MemberId(member.id())),
            None => Err(self.incomplete(Call::AddLearner)),
        }
    }

    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// [`Class::Done`] means that the member is already a voter.
    pub async fn promote(&self, id: MemberId) -> Result<()> {
        self.change(Call::Promote, async move |mut etcd| etcd.cluster.member_promote(id.0).await)
            .await
    }

    /// Removes a member. A request sent without a quorum may take effect minutes later.
    ///
    /// # Errors
    /// [`Class::Done`] means that the member was already removed.
    pub async fn remove(&self, id: MemberId) -> Result<()> {
        self.change(Call::Remove, async move |mut etcd| etcd.cluster.member_remove(id.0).await)
            .await
    }

    /// Updates a member's peer URL in the member list. Setting the current URL succeeds.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn update_peer_url(&self, id: MemberId, peer_url: &str) -> Result<()> {
        let urls = [peer_url.to_owned()];
        self.change(Call::UpdatePeerUrl, async move |mut etcd| etcd.cluster.member_update(id.0, urls).await)
            .await
    }

    /// Transfers leadership to a voter. This member must be the leader. A transfer to itself succeeds.
    ///
    /// # Errors
    /// If the target is down or stopped, the call times out and writes stall for a second. Only choose a
    /// voter that has just responded.
    pub async fn move_leader(&self, to: MemberId) -> Result<()> {
        self.change(Call::MoveLeader, async move |mut etcd| etcd.maintenance.move_leader(to.0).await)
            .await
    }

    /// Loads the member's database into the page cache without blocking writes.
    ///
    /// [`Self::hash_kv`] blocks writes, and takes much longer if it reads from disk. This call uses
    /// Maintenance.Hash, which reads the same pages in a transaction that takes no lock.
    ///
    /// # Errors
    /// Fails if the call fails. The member keeps reading after the deadline.
    pub async fn read_database(&self) -> Result<()> {
        self.grpc(Call::Hash, async move |mut etcd| etcd.maintenance.hash().await)
            .await
            .map(drop)
    }

    /// Returns the hash of all keys up to `revision`, and the member's compaction revision.
    ///
    /// # Errors
    /// Fails if the call fails, or the revision is in the future or compacted.
    pub async fn hash_kv(&self, revision: i64) -> Result<(u32, i64)> {
        let response = self
            .grpc(Call::HashKv, async move |mut etcd| etcd.maintenance.hash_kv(revision).await)
            .await?;
        Ok((response.hash(), response.compact_version()))
    }

    /// Returns the member's current revision and the result of [`Self::hash_kv`] for that revision.
    ///
    /// This requests revision 0. If the revision of the last compaction were requested by number, etcd would
    /// return the hash that it cached before that compaction.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn current_hash_kv(&self) -> Result<(i64, (u32, i64))> {
        let response = self
            .grpc(Call::HashKv, async move |mut etcd| etcd.maintenance.hash_kv(0).await)
            .await?;
        let (.., revision) = self.identity(Call::HashKv, response.header())?;
        Ok((revision, (response.hash(), response.compact_version())))
    }

    /// Enables a downgrade of the cluster to the minor version `to`, or cancels the downgrade if `to` is
    /// `None`.
    ///
    /// # Errors
    /// [`Class::Done`] means that the downgrade is already enabled or canceled.
    pub async fn downgrade(&self, to: Option<Minor>) -> Result<()> {
        let options = match to {
            Some(minor) => DowngradeOptions::Enable(format!("{minor}.0")),
            None => DowngradeOptions::Cancel,
        };
        self.change(Call::Downgrade, async move |mut etcd| etcd.maintenance.downgrade(options).await)
            .await
    }

    /// Makes a gRPC call that modifies state, and discards the response.
    pub(super) async fn change<T>(
        &self,
        call: Call,
        work: impl AsyncFnOnce(Connection) -> std::result::Result<T, etcd_client::Error> + Clone,
    ) -> Result<()> {
        self.grpc(call, work).await.map(drop)
    }

    /// Makes a gRPC call with its deadline. If etcd requires a login, logs in and retries once.
    pub(super) async fn grpc<T>(
        &self,
        call: Call,
        work: impl AsyncFnOnce(Connection) -> std::result::Result<T, etcd_client::Error> + Clone,
    ) -> Result<T> {
        let member = self.inner.endpoint.client_url.as_str();
        self.observed(call, async {
            let credentials = self.inner.http.credentials();
            let connected = self
                .inner
                .connection
                .get_or_try_init(|| Connection::lazy(member, credentials))
                .await;
            let connection = connected.map_err(|error| Failure::bad_url(call, member, &error))?;

            let mut retry = credentials.login.is_some().then(|| work.clone());
            let mut work = work;
            loop {
                let failure = match tokio::time::timeout(self.deadline(call), work(connection.clone())).await
                {
                    Ok(Ok(response)) => return Ok(response),
                    Ok(Err(error)) => Failure::from_client_error(call, member, &error),
                    Err(_) => Failure::timed_out_after(call, member, self.deadline(call)),
                };

                let Some(same_work) = retry.take() else {
                    return Err(failure);
                };
                if !failure.needs_login() {
                    return Err(failure);
                }

                match connection.log_in().await {
                    Ok(()) => work = same_work,
                    Err(LoginError::NoValidPassword) => return Err(failure),
                    Err(LoginError::Undecided(reason)) => return Err(failure.after_failed_login(&reason)),
                }
            }
        })
        .await
    }

    /// Runs a call and reports its duration and result to the observer.
    pub(super) async fn observed<T>(&self, call: Call, work: impl Future<Output = Result<T>>) -> Result<T> {
        let start = Instant::now();
        let result = work.await;
        if let Some(observer) = &self.inner.observer {
            observer(call, start.elapsed(), result.as_ref().err().map(|failure| &failure.class));
        }
        result
    }

    /// Returns the cluster ID, member ID and revision from a response header.
    pub(super) fn identity(
        &self,
        call: Call,
        header: Option<&ResponseHeader>,
    ) -> Result<(ClusterId, MemberId, i64)> {
        let header = header.ok_or_else(|| self.incomplete(call))?;
        Ok((ClusterId(header.cluster_id()), MemberId(header.member_id()), header.revision()))
    }

    fn incomplete(&self, call: Call) -> Failure {
        Failure::unexpected_response(
            call,
            &self.inner.endpoint.client_url,
            "the response is incomplete".into(),
        )
    }

    /// Returns a client on the same connection that waits at least [`SLOW_PEER_TIMEOUT`] for each response. It is for commands, and for
    /// members that have responded so far.
    pub fn with_long_deadlines(self) -> Self {
        Self { min_deadline: SLOW_PEER_TIMEOUT, ..self }
    }
}

fn alarm_name(alarm: AlarmType) -> &'static str {
    match alarm {
        AlarmType::None => "NONE",
        AlarmType::Nospace => "NOSPACE",
        AlarmType::Corrupt => "CORRUPT",
    }
}

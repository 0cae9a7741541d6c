//! One client a member: what is asked of it, and what of it.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, DowngradeOptions, MemberAddOptions, ResponseHeader};
use quorate_plan::{ClusterId, Listed, MemberId, Report, version::Minor};
use tokio::sync::OnceCell;

use super::{Call, Class, Failure, connection::Connection, http::Http};

/// Where a member is reached.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Endpoint {
    /// Its client URL, such as `http://127.0.0.1:2379`.
    pub client_url: String,
    /// Its peer URL.
    pub peer_url: String,
    /// Its metrics URL, if it has one of its own. It answers also while the client URL does not.
    pub metrics_url: Option<String>,
}

impl Endpoint {
    /// That of a member of which only a client URL is known.
    pub fn at(client_url: &str) -> Self {
        Self { client_url: client_url.to_owned(), peer_url: client_url.to_owned(), metrics_url: None }
    }
}

/// Told of every call after it ended: which, how long it took, and the class of its failure if it failed.
pub type Observer = Arc<dyn Fn(Call, Duration, Option<&Class>) + Send + Sync>;

/// A client of one member. It connects at the first call and keeps one connection, which its clones share.
///
/// Every call has a deadline, [`Call::deadline`], and is made once: a failure says by its class whether asking again is
/// safe.
#[derive(Clone)]
pub struct MemberClient {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) endpoint: Endpoint,
    pub(super) http: Http,
    observer: Option<Observer>,
    connection: OnceCell<Connection>,
}

/// A failure, as a result.
pub(super) type Result<T> = std::result::Result<T, Failure>;

impl fmt::Debug for MemberClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemberClient").field(&self.inner.endpoint).finish()
    }
}

impl MemberClient {
    /// A client of the member at `endpoint`. Nothing is sent yet.
    pub fn new(endpoint: Endpoint, http: Http, observer: Option<Observer>) -> Self {
        Self { inner: Arc::new(Inner { endpoint, http, observer, connection: OnceCell::new() }) }
    }

    /// Where it asks.
    pub fn endpoint(&self) -> &Endpoint {
        &self.inner.endpoint
    }

    /// What the member says of itself; where etcd's authentication keeps that from the caller, [`what it tells
    /// everybody`](Self::public_report).
    ///
    /// `/readyz` is asked only of a voter that knows a leader: without a leader it takes seven seconds to say no, and a
    /// learner never is ready. Alarms that can't be read in time are left out.
    ///
    /// # Errors
    /// When Status fails.
    pub fn report(&self) -> impl Future<Output = Result<Report>> + Send {
        self.described(false)
    }

    /// The same of a member that is known to be ready, as far as a voter that knows a leader can be.
    ///
    /// # Errors
    /// As [`Self::report`].
    pub fn report_of_ready(&self) -> impl Future<Output = Result<Report>> + Send {
        self.described(true)
    }

    async fn described(&self, known_ready: bool) -> Result<Report> {
        let status =
            match self.grpc(Call::Status, async move |mut etcd| etcd.maintenance.status().await).await {
                // Apart, since it is rare and would make every report larger.
                Err(Failure { class: Class::Forbidden, .. }) => {
                    return Box::pin(self.public_report(known_ready)).await;
                }
                answer => answer?,
            };
        let (cluster_id, id, revision) = self.identity(Call::Status, status.header())?;
        let leader = (status.leader() != 0).then(|| MemberId(status.leader()));
        let serving = leader.is_some() && !status.is_learner();
        // The text differs by version, so it is only a hint; alarms need a quorum and are not served by learners.
        let alarmed = serving && status.errors().iter().any(|one| one.contains("alarm"));
        let (ready, alarms) = tokio::join!(async { serving && (known_ready || self.ready().await) }, async {
            if alarmed { self.alarms().await.unwrap_or_default() } else { Vec::new() }
        });
        // etcd 3.5 raises CORRUPT for member 0 when it can't tell whose data is bad: it concerns every member.
        let alarms = alarms.into_iter().filter(|(of, _)| *of == id || of.0 == 0).map(|(_, alarm)| alarm);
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
            storage: Minor::of(status.storage_version()),
            downgrade: status
                .downgrade_info()
                .filter(|info| info.enabled())
                .and_then(|info| Minor::of(info.target_version())),
            cluster_version: None,
            raft_snapshots: None,
            revision,
            alarms: alarms.collect(),
            ready,
        })
    }

    /// All alarms of the cluster, with the members they are raised for; they may name members that are gone, and 0.
    ///
    /// # Errors
    /// When the call fails: it needs a quorum.
    pub async fn alarms(&self) -> Result<Vec<(MemberId, String)>> {
        let response = self
            .grpc(Call::Alarms, async move |mut etcd| {
                etcd.maintenance.alarm(AlarmAction::Get, AlarmType::None, None).await
            })
            .await?;
        let name = |alarm| match alarm {
            AlarmType::None => "NONE",
            AlarmType::Nospace => "NOSPACE",
            AlarmType::Corrupt => "CORRUPT",
        };
        let alarms = response.alarms().iter();
        Ok(alarms.map(|one| (MemberId(one.member_id()), name(one.alarm()).to_owned())).collect())
    }

    /// Disarms an alarm of a member.
    ///
    /// # Errors
    /// By class.
    pub async fn disarm(&self, of: MemberId, alarm: &str) -> Result<()> {
        let alarm = if alarm == "CORRUPT" { AlarmType::Corrupt } else { AlarmType::Nospace };
        let mut options = AlarmOptions::new();
        options.with_member(of.0);
        self.change(Call::Disarm, async move |mut etcd| {
            etcd.maintenance.alarm(AlarmAction::Deactivate, alarm, Some(options)).await
        })
        .await
    }

    /// The member list, read linearizably, and the cluster it is of.
    ///
    /// # Errors
    /// When the call fails: it needs a quorum.
    pub async fn members(&self) -> Result<(ClusterId, Vec<Listed>)> {
        let answer = self.grpc(Call::Members, async move |mut etcd| etcd.cluster.member_list().await).await?;
        let (cluster_id, ..) = self.identity(Call::Members, answer.header())?;
        let members = answer.members().iter().map(|one| Listed {
            id: MemberId(one.id()),
            name: one.name().to_owned(),
            peer_urls: one.peer_urls().to_vec(),
            learner: one.is_learner(),
        });
        Ok((cluster_id, members.collect()))
    }

    /// Adds a learner with this peer URL, and gives its ID.
    ///
    /// # Errors
    /// By class; [`Class::Ambiguous`] means that it may be in the list.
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

    /// Makes a learner a voter.
    ///
    /// # Errors
    /// By class; [`Class::Done`] means that it is one.
    pub async fn promote(&self, id: MemberId) -> Result<()> {
        self.change(Call::Promote, async move |mut etcd| etcd.cluster.member_promote(id.0).await).await
    }

    /// Removes a member. Asked without a quorum it may happen minutes later.
    ///
    /// # Errors
    /// By class; [`Class::Done`] means that it is gone.
    pub async fn remove(&self, id: MemberId) -> Result<()> {
        self.change(Call::Remove, async move |mut etcd| etcd.cluster.member_remove(id.0).await).await
    }

    /// Gives a member another peer URL in the member list.
    ///
    /// # Errors
    /// By class. Its own URL is no error.
    pub async fn update_peer_url(&self, id: MemberId, peer_url: &str) -> Result<()> {
        let urls = [peer_url.to_owned()];
        self.change(Call::UpdatePeerUrl, async move |mut etcd| etcd.cluster.member_update(id.0, urls).await)
            .await
    }

    /// Hands leadership to another voter. Only the leader can; to itself is no error.
    ///
    /// # Errors
    /// By class. To a voter that is down or stopped it never answers and costs a second of writes, so only a voter that
    /// answered just now should be named.
    pub async fn move_leader(&self, to: MemberId) -> Result<()> {
        self.change(Call::MoveLeader, async move |mut etcd| etcd.maintenance.move_leader(to.0).await).await
    }

    /// Has the member read its database into memory, while it goes on applying writes. It applies none during [`Self::hash_kv`],
    /// which takes far longer from a disk. Maintenance.Hash reads the same pages in a transaction that locks nothing.
    ///
    /// # Errors
    /// When the call fails. After its deadline the member reads on.
    pub async fn read_database(&self) -> Result<()> {
        self.grpc(Call::Hash, async move |mut etcd| etcd.maintenance.hash().await).await.map(drop)
    }

    /// The hash of all keys up to a revision, and the revision below which this member has compacted.
    ///
    /// # Errors
    /// When the member does not have this revision yet or any more, or the call fails.
    pub async fn hash_kv(&self, revision: i64) -> Result<(u32, i64)> {
        let response =
            self.grpc(Call::HashKv, async move |mut etcd| etcd.maintenance.hash_kv(revision).await).await?;
        Ok((response.hash(), response.compact_version()))
    }

    /// The member's revision, and what [`Self::hash_kv`] says of it. Asked by its number for the revision of its last compaction,
    /// etcd would answer with the hash that it kept from before that compaction.
    ///
    /// # Errors
    /// When the call fails.
    pub async fn current_hash_kv(&self) -> Result<(i64, (u32, i64))> {
        let response =
            self.grpc(Call::HashKv, async move |mut etcd| etcd.maintenance.hash_kv(0).await).await?;
        let (.., revision) = self.identity(Call::HashKv, response.header())?;
        Ok((revision, (response.hash(), response.compact_version())))
    }

    /// Enables a downgrade of the cluster to a minor version, or gives up the one that is enabled.
    ///
    /// # Errors
    /// By class; [`Class::Done`] means that it is so already.
    pub async fn downgrade(&self, to: Option<Minor>) -> Result<()> {
        let options =
            to.map_or(DowngradeOptions::Cancel, |minor| DowngradeOptions::Enable(format!("{minor}.0")));
        self.change(Call::Downgrade, async move |mut etcd| etcd.maintenance.downgrade(options).await).await
    }

    /// Makes one gRPC call that changes something.
    pub(super) async fn change<T>(
        &self,
        call: Call,
        work: impl AsyncFnOnce(Connection) -> std::result::Result<T, etcd_client::Error> + Clone,
    ) -> Result<()> {
        self.grpc(call, work).await.map(drop)
    }

    /// Makes one gRPC call on the member's connection, within its deadline.
    pub(super) async fn grpc<T>(
        &self,
        call: Call,
        work: impl AsyncFnOnce(Connection) -> std::result::Result<T, etcd_client::Error> + Clone,
    ) -> Result<T> {
        let member = self.inner.endpoint.client_url.as_str();
        self.observed(call, async {
            let credentials = self.inner.http.credentials();
            let made = self.inner.connection.get_or_try_init(|| Connection::lazy(member, credentials)).await;
            let connection = made.map_err(|error| Failure::bad_url(call, member, &error))?;
            let (mut again, mut work) = (credentials.login.is_some().then(|| work.clone()), work);
            loop {
                let failure = match tokio::time::timeout(call.deadline(), work(connection.clone())).await {
                    Ok(Ok(answer)) => return Ok(answer),
                    Ok(Err(error)) => Failure::of_client(call, member, &error),
                    Err(_) => Failure::no_answer(call, member),
                };
                match again.take().filter(|_| failure.asks_for_login()) {
                    Some(same) if connection.log_in().await => work = same,
                    _ => return Err(failure),
                }
            }
        })
        .await
    }

    /// Tells the observer how a call ended.
    pub(super) async fn observed<T>(&self, call: Call, work: impl Future<Output = Result<T>>) -> Result<T> {
        let began = Instant::now();
        let result = work.await;
        if let Some(observer) = &self.inner.observer {
            observer(call, began.elapsed(), result.as_ref().err().map(|failure| &failure.class));
        }
        result
    }

    /// Cluster ID, member ID and revision in the header of an answer.
    pub(super) fn identity(
        &self,
        call: Call,
        header: Option<&ResponseHeader>,
    ) -> Result<(ClusterId, MemberId, i64)> {
        let header = header.ok_or_else(|| self.incomplete(call))?;
        Ok((ClusterId(header.cluster_id()), MemberId(header.member_id()), header.revision()))
    }

    fn incomplete(&self, call: Call) -> Failure {
        Failure::nonsense(call, &self.inner.endpoint.client_url, "the answer lacks a part".into())
    }
}

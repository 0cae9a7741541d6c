//! What a member tells everybody, mostly by plain HTTP: also while its client URL does not answer, and where etcd's authentication
//! keeps the caller from all else.

use etcd_client::Txn;
use quorate_plan::{ClusterId, Listed, MemberId, Report, Side, maintenance::Syncs, version::Minor};

use super::{
    Call, Endpoint, Failure, MemberClient, client::Result, http::Reply, metrics::Metrics, peer::PeerMember,
};

/// Counts the raft snapshots that were written to disk: one for each `.snap` file.
const RAFT_SNAPSHOTS: &str = "etcd_snap_fsync_duration_seconds_count";

impl MemberClient {
    /// The member list as this member's peers may read it: without a quorum and without authentication, maybe old.
    ///
    /// # Errors
    /// When the peer URL gives no such list.
    pub async fn hearsay(&self) -> Result<Vec<Listed>> {
        let read = |reply: &Reply| match (reply.status, PeerMember::list(&reply.body)) {
            (200, Ok(list)) => Ok(list.into_iter().map(Listed::from).collect()),
            (200, Err(error)) => Err(error.to_string()),
            (status, _) => Err(format!("HTTP status {status}")),
        };
        self.get(Call::Hearsay, Side::Peer, &self.inner.endpoint.peer_url, "members", read).await
    }

    /// The cluster version, as this member has it. The peer URL would tell it too, but not to a caller whose certificate is for
    /// other addresses than its own, as that of a member is in the operator's hands.
    ///
    /// # Errors
    /// When the client URL does not tell it.
    pub async fn cluster_version(&self) -> Result<Minor> {
        let read = |reply: &Reply| {
            let said: serde_json::Value = serde_json::from_slice(&reply.body).unwrap_or_default();
            let version = said.get("etcdcluster").and_then(|version| version.as_str());
            version.and_then(Minor::of).ok_or_else(|| format!("the cluster version is {version:?}"))
        };
        self.get(Call::Version, Side::Client, &self.inner.endpoint.client_url, "version", read).await
    }

    /// How many raft snapshots the member's process has taken since it started.
    ///
    /// # Errors
    /// When its metrics do not tell it.
    pub async fn raft_snapshots(&self) -> Result<u64> {
        let read = |reply: &Reply| {
            let count = Metrics::read(&reply.body).value(RAFT_SNAPSHOTS);
            count.map(|count| count as u64).ok_or_else(|| format!("there is no {RAFT_SNAPSHOTS}"))
        };
        self.get(Call::RaftSnapshots, Side::Client, self.metrics_url(), "metrics", read).await
    }

    /// Whether the member knows a leader. It says so also while its client URL does not answer, as before the first leader.
    ///
    /// # Errors
    /// When its metrics do not tell it.
    pub async fn has_leader(&self) -> Result<bool> {
        self.values(["etcd_server_has_leader"]).await.map(|[known]| known == 1.0)
    }

    /// Whether the member writes its database anew. It answers no call meanwhile.
    ///
    /// # Errors
    /// When its metrics do not tell it.
    pub async fn defragments(&self) -> Result<bool> {
        self.values(["etcd_disk_defrag_inflight"]).await.map(|[inflight]| inflight == 1.0)
    }

    /// Up to which revision the member has compacted.
    ///
    /// # Errors
    /// When its metrics do not tell it.
    pub async fn compacted(&self) -> Result<i64> {
        self.values(["etcd_debugging_mvcc_compact_revision"]).await.map(|[revision]| revision as i64)
    }

    /// How often the member's process has synced its log.
    ///
    /// # Errors
    /// When its metrics do not tell it.
    pub async fn syncs(&self) -> Result<Syncs> {
        let names = [
            "etcd_disk_wal_fsync_duration_seconds_count",
            r#"etcd_disk_wal_fsync_duration_seconds_bucket{le="0.512"}"#,
        ];
        self.values(names).await.map(|[all, quick]| Syncs { all: all as u64, slow: (all - quick) as u64 })
    }

    /// Whether the member has ever reached a peer at its peer URL. It tries every few seconds.
    ///
    /// # Errors
    /// When it has no metrics.
    pub async fn has_reached(&self, peer: MemberId) -> Result<bool> {
        let read = |reply: &Reply| match reply.status {
            200 => Ok(Metrics::read(&reply.body)
                .sum("etcd_network_peer_round_trip_time_seconds_sum", &format!("To=\"{peer}\""))
                > 0.0),
            status => Err(format!("HTTP status {status}")),
        };
        self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read).await
    }

    /// How many messages about keys and leases clients have sent to the member's process, and how many watches they have there.
    ///
    /// # Errors
    /// When it has no metrics.
    pub async fn traffic(&self) -> Result<(u64, u64)> {
        let read = |reply: &Reply| {
            let metrics = Metrics::read(&reply.body);
            let received = |service| metrics.sum("grpc_server_msg_received_total", service) as u64;
            let watches = metrics.value("etcd_debugging_mvcc_watcher_total").ok_or("they tell no watches")?;
            Ok((received("etcdserverpb.KV") + received("etcdserverpb.Lease"), watches as u64))
        };
        self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read).await
    }

    async fn values<const N: usize>(&self, names: [&'static str; N]) -> Result<[f64; N]> {
        let read = |reply: &Reply| {
            let (metrics, mut values) = (Metrics::read(&reply.body), [0.0; N]);
            for (value, name) in values.iter_mut().zip(names) {
                *value = metrics.value(name).ok_or_else(|| format!("there is no {name}"))?;
            }
            Ok(values)
        };
        self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read).await
    }

    /// What the member says of itself to a caller to whom etcd's authentication refuses Status. The term is 0 then, and who leads
    /// is known to the leader alone: others name the member 0.
    ///
    /// # Errors
    /// When its metrics do not answer, or nothing names its cluster.
    pub(super) async fn public_report(&self, known_ready: bool) -> Result<Report> {
        let read = |reply: &Reply| {
            Metrics::read(&reply.body)
                .report()
                .ok_or_else(|| "they do not tell which member it is".to_owned())
        };
        let (report, cluster_id, ready, alarm) = tokio::join!(
            self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read),
            self.cluster_id(),
            async { known_ready || self.ready().await },
            self.alarm(),
        );
        let report = report?;
        let ready = ready && report.leader.is_some() && !report.learner;
        Ok(Report { cluster_id: cluster_id?, ready, alarms: alarm.into_iter().collect(), ..report })
    }

    /// The cluster that it belongs to. The answer to an empty transaction names it, and everybody may ask for that. A learner takes
    /// none, and tells it to its peers.
    async fn cluster_id(&self) -> Result<ClusterId> {
        if let Ok(answer) = self.grpc(Call::Status, async move |mut etcd| etcd.kv.txn(Txn::new()).await).await
        {
            return self.identity(Call::Status, answer.header()).map(|(id, ..)| id);
        }
        let read = |reply: &Reply| {
            let id = reply.cluster_id.as_ref().and_then(|id| u64::from_str_radix(id, 16).ok());
            id.map(ClusterId).ok_or_else(|| "the answer names no cluster".to_owned())
        };
        self.get(Call::Hearsay, Side::Peer, &self.inner.endpoint.peer_url, "members", read).await
    }

    /// The alarm for which it calls itself unhealthy, such as `{"health":"false","reason":"ALARM NOSPACE"}`.
    async fn alarm(&self) -> Option<String> {
        let read = |reply: &Reply| {
            let text = String::from_utf8_lossy(&reply.body);
            let alarm = text.split_once("ALARM ").and_then(|(_, rest)| rest.split('"').next());
            Ok(alarm.map(str::to_owned))
        };
        self.get(Call::Alarms, Side::Client, self.metrics_url(), "health", read).await.unwrap_or_default()
    }

    /// Whether the member serves linearizable reads as a voter; no answer is a no. The alarm CORRUPT of one member is no matter of
    /// all others: with it, none of them would call itself ready, and the one could never be replaced.
    pub(super) async fn ready(&self) -> bool {
        let (below, path) = (self.metrics_url(), "readyz?exclude=data_corruption");
        let ready = self.get(Call::Ready, Side::Client, below, path, |reply| Ok(reply.status == 200)).await;
        ready.unwrap_or_default()
    }

    /// Where it tells how it is.
    fn metrics_url(&self) -> &str {
        let Endpoint { client_url, metrics_url, .. } = &self.inner.endpoint;
        metrics_url.as_ref().unwrap_or(client_url)
    }

    /// Makes one plain HTTP call. `read` says why it can't make anything of the answer.
    async fn get<T>(
        &self,
        call: Call,
        side: Side,
        below: &str,
        path: &str,
        read: impl FnOnce(&Reply) -> std::result::Result<T, String>,
    ) -> Result<T> {
        let url = format!("{}/{path}", below.trim_end_matches('/'));
        self.observed(call, async {
            let asked = self.inner.http.get_as(side, &url, call.deadline()).await;
            let reply = asked.map_err(|fault| Failure::of_http(call, &url, &fault))?;
            read(&reply).map_err(|why| Failure::nonsense(call, &url, why))
        })
        .await
    }
}

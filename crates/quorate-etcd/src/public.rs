//! Calls that need no etcd user, mostly over HTTP. They work when etcd's authentication denies other calls,
//! and those to the peer and metrics URLs also work while the client URL does not respond.

use etcd_client::Txn;
use quorate_plan::{
    ClusterId, MemberId, MemberListEntry, Report, Side, maintenance::FsyncCounters, version::Minor,
};

use super::{
    Call, Class, Endpoint, Failure, MemberClient, client::Result, http::Reply, metrics::Metrics,
    peer::PeerMember,
};

/// The metric that counts raft snapshots written to disk, one for each `.snap` file.
const RAFT_SNAPSHOTS: &str = "etcd_snap_fsync_duration_seconds_count";

impl MemberClient {
    /// Returns the member list from the peer URL. It needs no quorum and no etcd user, and may be stale.
    ///
    /// # Errors
    /// Fails if the peer URL does not return a member list.
    pub async fn unconfirmed_members(&self) -> Result<Vec<MemberListEntry>> {
        self.get(
            Call::UnconfirmedMembers,
            Side::Peer,
            &self.inner.endpoint.peer_url,
            "members",
            parse_members,
        )
        .await
    }

    /// Returns the cluster version according to this member.
    ///
    /// This uses the client URL. The peer URL rejects a certificate that was issued for other addresses,
    /// which is the case when the operator uses a member's certificate.
    ///
    /// # Errors
    /// Fails if the response has no supported cluster version.
    pub async fn cluster_version(&self) -> Result<Minor> {
        let base_url = &self.inner.endpoint.client_url;
        self.get(Call::Version, Side::Client, base_url, "version", parse_cluster_version)
            .await
    }

    /// Returns whether the member serves the v2 API, as etcd 3.5 does with `--enable-v2`.
    ///
    /// # Errors
    /// Fails if the client URL does not respond.
    pub async fn serves_v2(&self) -> Result<bool> {
        let base_url = &self.inner.endpoint.client_url;
        // Unlike most of the v2 API, this path needs no v2 user and adds nothing to the raft log.
        let path = "v2/stats/self";
        self.get(Call::Status, Side::Client, base_url, path, |reply| Ok(reply.status == 200))
            .await
    }

    /// Returns the number of raft snapshots that the member's process has taken since it started.
    ///
    /// # Errors
    /// Fails if the metric is unavailable.
    pub async fn raft_snapshots(&self) -> Result<u64> {
        let read = |reply: &Reply| {
            let count = Metrics::parse(&reply.body).value(RAFT_SNAPSHOTS);
            count
                .map(|count| count as u64)
                .ok_or_else(|| format!("metric {RAFT_SNAPSHOTS} is missing"))
        };

        self.get(Call::RaftSnapshots, Side::Client, self.metrics_url(), "metrics", read)
            .await
    }

    /// Returns whether the member has a leader. This works even before the first election, when the client
    /// URL does not respond.
    ///
    /// # Errors
    /// Fails if the metric is unavailable.
    pub async fn has_leader(&self) -> Result<bool> {
        let [has_leader] = self.values(["etcd_server_has_leader"]).await?;
        Ok(has_leader == 1.0)
    }

    /// Returns whether the member is defragmenting. It serves no gRPC calls during that time.
    ///
    /// # Errors
    /// Fails if the metric is unavailable.
    pub async fn defragments(&self) -> Result<bool> {
        let [inflight] = self.values(["etcd_disk_defrag_inflight"]).await?;
        Ok(inflight == 1.0)
    }

    /// Returns the member's compaction revision.
    ///
    /// # Errors
    /// Fails if the metric is unavailable.
    pub async fn compacted(&self) -> Result<i64> {
        let [revision] = self.values(["etcd_debugging_mvcc_compact_revision"]).await?;
        Ok(revision as i64)
    }

    /// Returns the number of WAL fsyncs since the process started, and how many took longer than 512 ms.
    ///
    /// # Errors
    /// Fails if the metrics are unavailable.
    pub async fn syncs(&self) -> Result<FsyncCounters> {
        let names = [
            "etcd_disk_wal_fsync_duration_seconds_count",
            r#"etcd_disk_wal_fsync_duration_seconds_bucket{le="0.512"}"#,
        ];
        let [all, fast] = self.values(names).await?;
        Ok(FsyncCounters { all: all as u64, slow: (all - fast) as u64 })
    }

    /// Returns whether the member has ever reached `peer` at its peer URL. etcd probes every few seconds.
    ///
    /// # Errors
    /// Fails if the metrics are unavailable.
    pub async fn has_reached(&self, peer: MemberId) -> Result<bool> {
        let read = |reply: &Reply| {
            require_ok(reply)?;
            let round_trip_time = Metrics::parse(&reply.body)
                .sum("etcd_network_peer_round_trip_time_seconds_sum", &format!("To=\"{peer}\""));
            Ok(round_trip_time > 0.0)
        };

        self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read).await
    }

    /// Returns the number of KV and Lease messages that the process has received, and its number of watchers.
    ///
    /// # Errors
    /// Fails if the metrics are unavailable.
    pub async fn traffic(&self) -> Result<(u64, u64)> {
        let read = |reply: &Reply| {
            let metrics = Metrics::parse(&reply.body);
            let received = |service| metrics.sum("grpc_server_msg_received_total", service) as u64;
            let watches = metrics
                .value("etcd_debugging_mvcc_watcher_total")
                .ok_or("the watcher metric is missing")?;
            Ok((received("etcdserverpb.KV") + received("etcdserverpb.Lease"), watches as u64))
        };

        self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read).await
    }

    async fn values<const N: usize>(&self, names: [&'static str; N]) -> Result<[f64; N]> {
        let read = |reply: &Reply| {
            let metrics = Metrics::parse(&reply.body);
            let mut values = [0.0; N];
            for (value, name) in values.iter_mut().zip(names) {
                *value = metrics.value(name).ok_or_else(|| format!("metric {name} is missing"))?;
            }
            Ok(values)
        };

        self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read).await
    }

    /// Builds the member's report without the Status call, for when etcd's authentication denies it.
    ///
    /// The term is reported as 0. Only the leader knows its ID, so followers report member 0 as the leader.
    ///
    /// # Errors
    /// Fails if the metrics or the cluster ID are unavailable.
    pub(super) async fn public_report(&self, known_ready: bool) -> Result<Report> {
        let read = |reply: &Reply| {
            Metrics::parse(&reply.body)
                .report()
                .ok_or_else(|| "the metrics do not identify the member".to_owned())
        };
        let (report, cluster_id, ready, alarm) = tokio::join!(
            self.get(Call::Metrics, Side::Client, self.metrics_url(), "metrics", read),
            self.cluster_id(),
            async { known_ready || self.is_ready().await },
            self.alarm(),
        );

        let report = report?;
        let ready = ready && report.leader.is_some() && !report.learner;
        Ok(Report { cluster_id: cluster_id?, ready, alarms: alarm.into_iter().collect(), ..report })
    }

    /// Returns the cluster ID from the response to an empty transaction, which needs no permissions. A
    /// learner rejects transactions, so the fallback is a response header of the peer URL.
    async fn cluster_id(&self) -> Result<ClusterId> {
        if let Ok(response) = self
            .grpc(Call::Status, async move |mut etcd| etcd.kv.txn(Txn::new()).await)
            .await
        {
            return self.identity(Call::Status, response.header()).map(|(id, ..)| id);
        }

        self.get(
            Call::UnconfirmedMembers,
            Side::Peer,
            &self.inner.endpoint.peer_url,
            "members",
            parse_cluster_id,
        )
        .await
    }

    /// Returns the alarm in a `/health` response such as `{"health":"false","reason":"ALARM NOSPACE"}`.
    async fn alarm(&self) -> Option<String> {
        // With the v2 API, `/health` at the client URL adds an entry to the raft log that crashes etcd 3.6.
        if self.inner.endpoint.metrics_url.is_none() && self.serves_v2().await.unwrap_or(true) {
            return None;
        }

        self.get(Call::Alarms, Side::Client, self.metrics_url(), "health", |reply| Ok(parse_alarm(reply)))
            .await
            .unwrap_or_default()
    }

    /// Returns whether the member is a voter that serves linearizable reads. A failed request counts as
    /// `false`.
    ///
    /// The corruption check is excluded. One member's CORRUPT alarm would make every member unready, and the
    /// corrupt member could then never be replaced.
    pub(super) async fn is_ready(&self) -> bool {
        let path = "readyz?exclude=data_corruption";
        let status = self
            .get(Call::Ready, Side::Client, self.metrics_url(), path, |reply| Ok(reply.status))
            .await;

        match status {
            Ok(200) => true,
            // The path is missing before etcd 3.5.11, and at a client URL that serves the v2 API. Listing the
            // members is a linearizable read too, and etcd checks permissions only after that read.
            Ok(404) => {
                matches!(Box::pin(self.members()).await, Ok(_) | Err(Failure { class: Class::Forbidden, .. }))
            }
            _ => false,
        }
    }

    /// Returns the base URL for health checks and metrics.
    fn metrics_url(&self) -> &str {
        let Endpoint { client_url, metrics_url, .. } = &self.inner.endpoint;
        metrics_url.as_ref().unwrap_or(client_url)
    }

    /// Sends a GET request and parses the response with `read`, whose error becomes the failure's message.
    async fn get<T>(
        &self,
        call: Call,
        side: Side,
        base_url: &str,
        path: &str,
        read: impl FnOnce(&Reply) -> std::result::Result<T, String>,
    ) -> Result<T> {
        let url = format!("{}/{path}", base_url.trim_end_matches('/'));
        self.observed(call, async {
            let result = self.inner.http.get_as(side, &url, self.deadline(call)).await;
            let reply = result.map_err(|error| Failure::from_http_error(call, &url, &error))?;
            read(&reply).map_err(|error| Failure::unexpected_response(call, &url, error))
        })
        .await
    }
}

fn require_ok(reply: &Reply) -> std::result::Result<(), String> {
    match reply.status {
        200 => Ok(()),
        status => Err(format!("HTTP status {status}")),
    }
}

fn parse_members(reply: &Reply) -> std::result::Result<Vec<MemberListEntry>, String> {
    require_ok(reply)?;
    let list = PeerMember::list(&reply.body).map_err(|error| error.to_string())?;
    Ok(list.into_iter().map(MemberListEntry::from).collect())
}

fn parse_cluster_version(reply: &Reply) -> std::result::Result<Minor, String> {
    let body: serde_json::Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    let Some(version) = body.get("etcdcluster").and_then(|version| version.as_str()) else {
        return Err("the response has no cluster version".to_owned());
    };
    Minor::from_version(version).ok_or_else(|| format!("unrecognized cluster version {version:?}"))
}

fn parse_cluster_id(reply: &Reply) -> std::result::Result<ClusterId, String> {
    let id = reply.cluster_id.as_ref().and_then(|id| u64::from_str_radix(id, 16).ok());
    id.map(ClusterId).ok_or_else(|| "the response has no cluster ID".to_owned())
}

fn parse_alarm(reply: &Reply) -> Option<String> {
    let text = String::from_utf8_lossy(&reply.body);
    let (_, rest) = text.split_once("ALARM ")?;
    rest.split('"').next().map(str::to_owned)
}

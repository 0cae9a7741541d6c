//! Parses a member's `/metrics`, which needs no authentication and responds even while other calls block.

use std::{borrow::Cow, collections::BTreeSet};

use quorate_plan::{ClusterId, MemberId, Report, Side};

use super::{Call, Failure, MemberClient};

impl MemberClient {
    /// Returns whether the member is sending a snapshot to a client.
    ///
    /// # Errors
    /// Fails if the metrics are unavailable.
    pub async fn sends_snapshot(&self) -> Result<bool, Failure> {
        self.read_metrics(|metrics| metrics.sends_snapshot()).await
    }

    async fn read_metrics<T>(&self, read: impl FnOnce(Metrics<'_>) -> T) -> Result<T, Failure> {
        let call = Call::Metrics;
        let endpoint = self.endpoint();
        let base_url = endpoint.metrics_url.as_ref().unwrap_or(&endpoint.client_url);
        let url = format!("{}/metrics", base_url.trim_end_matches('/'));

        self.observed(call, async {
            let result = self.inner.http.get_as(Side::Client, &url, self.deadline(call)).await;
            let reply = result.map_err(|error| Failure::from_http_error(call, &url, &error))?;
            Ok(read(Metrics::parse(&reply.body)))
        })
        .await
    }

    /// Returns the peers with which a member has a working raft connection.
    ///
    /// # Errors
    /// Fails if the metrics are unavailable.
    pub async fn active_peers(&self) -> Result<BTreeSet<MemberId>, Failure> {
        self.read_metrics(|metrics| metrics.active_peers()).await
    }
}

/// Returns the report in the response of a member's `/metrics`. It lacks the cluster ID, the alarms and the readiness.
pub fn report_in_metrics(body: &[u8]) -> Option<Report> {
    Metrics::parse(body).report()
}

/// Metrics in the Prometheus text format, with one `name{label="value"} number` on each line.
pub(super) struct Metrics<'a>(Cow<'a, str>);

impl<'a> Metrics<'a> {
    pub(super) fn parse(body: &'a [u8]) -> Self {
        Self(String::from_utf8_lossy(body))
    }

    /// Returns the value of a series. `name` must include all of its labels.
    pub(super) fn value(&self, name: &str) -> Option<f64> {
        self.0
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// Returns the sum of the series of a metric whose labels contain `label`.
    pub(super) fn sum(&self, name: &str, label: &str) -> f64 {
        let lines = self
            .0
            .lines()
            .filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.rsplit_once(' '));
        lines
            .filter(|(labels, _)| labels.contains(label))
            .filter_map(|(_, value)| value.parse::<f64>().ok())
            .sum()
    }

    /// Returns whether a Snapshot call has started and not ended.
    fn sends_snapshot(&self) -> bool {
        let calls = |name| self.sum(name, r#"grpc_method="Snapshot""#);
        calls("grpc_server_started_total") > calls("grpc_server_handled_total")
    }

    fn active_peers(&self) -> BTreeSet<MemberId> {
        self.0.lines().filter_map(parse_active_peer).collect()
    }

    /// Returns the value of the first label of an info metric.
    fn label(&self, name: &str) -> Option<&str> {
        let labels = self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('{'));
        labels?.split('"').nth(1)
    }

    /// Builds a member report. The caller must fill in the cluster ID, the alarms and the readiness.
    pub(super) fn report(&self) -> Option<Report> {
        let number = |name| self.value(name).unwrap_or_default();
        let is_set = |name| number(name) == 1.0;

        let id = MemberId(u64::from_str_radix(self.label("etcd_server_id")?, 16).ok()?);
        let leader = if is_set("etcd_server_is_leader") {
            id
        } else {
            MemberId(0)
        };

        Some(Report {
            id,
            cluster_id: ClusterId(0),
            leader: is_set("etcd_server_has_leader").then_some(leader),
            term: 0,
            learner: is_set("etcd_server_is_learner"),
            raft_index: number("etcd_server_proposals_committed_total") as u64,
            applied_index: number("etcd_server_proposals_applied_total") as u64,
            db_size: number("etcd_mvcc_db_total_size_in_bytes") as i64,
            db_size_in_use: number("etcd_mvcc_db_total_size_in_use_in_bytes") as i64,
            version: self.label("etcd_server_version")?.to_owned(),
            storage: None,
            downgrade: None,
            cluster_version: None,
            raft_snapshots: None,
            revision: number("etcd_debugging_mvcc_current_revision") as i64,
            alarms: Vec::new(),
            ready: false,
        })
    }
}

fn parse_active_peer(line: &str) -> Option<MemberId> {
    let (_, rest) = line.strip_prefix("etcd_network_active_peers{")?.split_once("Remote=\"")?;
    let (id, value) = rest.split_once("\"} ")?;

    let id = MemberId(u64::from_str_radix(id, 16).ok()?);
    let is_active = value.parse::<f64>().ok()? > 0.0;
    is_active.then_some(id)
}

#[test]
fn a_metric_is_matched_by_its_full_name() {
    let text = b"# TYPE etcd_a gauge\netcd_a_total 7\netcd_a{id=\"9\"} 1\netcd_a 2.1266432e+07\n";
    assert_eq!(Metrics::parse(text).value("etcd_a"), Some(21_266_432.0));
    assert_eq!(Metrics::parse(text).value("etcd"), None);
}

#[test]
fn a_peer_that_has_disconnected_is_not_active() {
    let text = b"etcd_network_active_peers{Local=\"1\",Remote=\"2a\"} 1\netcd_network_active_peers{Local=\"1\",Remote=\"3\"} 0\n";
    assert_eq!(Metrics::parse(text).active_peers(), [MemberId(0x2a)].into());
}

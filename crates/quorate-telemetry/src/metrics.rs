//! The Prometheus metrics of the reconciler.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
        info::Info,
    },
    registry::Registry,
};
use quorate_etcd::{Call, Observer};
use quorate_plan::{
    Desired,
    backlog::Backlog,
    status::{ClusterStatus, Role, unobserved},
};

use super::{
    clusters::{Cluster, Clusters},
    operator::OperatorMetrics,
    register::{Labels, Register},
};

const PREFIX: &str = "quorate";
/// The name and help text of the condition gauge in a process that manages a single cluster.
const CONDITION: (&str, &str) = ("condition", "1 if the condition is True, otherwise 0");

/// A handle to the metrics of the process, optionally scoped to one cluster.
pub struct Metrics {
    registry: Arc<Registry>,
    totals: Totals,
    operator: OperatorMetrics,
    clusters: Clusters,
    /// The per-cluster metrics. `None` unless the handle was created by [`Self::for_cluster`].
    cluster: Option<Arc<Cluster>>,
    previous: Mutex<PreviousValues>,
}

/// The metrics that all clusters share.
#[derive(Clone)]
struct Totals {
    steps: Family<Labels<2>, Counter>,
    passes: Histogram,
    failed_passes: Counter,
    members: Family<Labels<1>, Gauge>,
    conditions: Family<[(&'static str, String); 1], Gauge>,
    leader_changes: Counter,
    calls: Family<Labels<1>, Histogram, fn() -> Histogram>,
    errors: Family<Labels<2>, Counter>,
}

/// The values from the previous reconcile pass.
#[derive(Debug, Default)]
struct PreviousValues {
    leader: Option<String>,
    /// This cluster's contribution to the gauges, which are sums over all clusters.
    members: BTreeMap<&'static str, i64>,
    conditions: BTreeMap<String, i64>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Default for Metrics {
    /// Creates the metrics for a process that manages a single cluster.
    fn default() -> Self {
        Self::new(CONDITION, false)
    }
}

impl Totals {
    /// Registers the shared metrics. The caller supplies the name and help text of the condition gauge.
    fn register(registry: &mut Registry, (conditions, help): (&str, &str)) -> Self {
        let durations: fn() -> Histogram = || Histogram::new(exponential_buckets(0.0005, 2.0, 14));
        let calls = Family::new_with_constructor(durations);

        Self {
            steps: registry.add("steps", "Number of reconcile steps, by step and result"),
            passes: registry.add_durations("pass_duration_seconds", "Duration of reconcile passes", 14),
            failed_passes: registry.add(
                "failed_passes",
                "Number of reconcile passes that failed to observe the cluster or publish its status",
            ),
            members: registry.add("members", "Number of members, by state"),
            leader_changes: registry
                .add("leader_changes", "Number of observed leader changes in all clusters"),
            calls: registry.add_metric(
                "etcd_request_duration_seconds",
                "Duration of requests to etcd members",
                calls,
            ),
            errors: registry.add(
                "etcd_request_errors",
                "Number of failed requests to etcd members, by call and error class",
            ),
            conditions: registry.add(conditions, help),
        }
    }
}

impl Metrics {
    /// Creates the metrics for the Kubernetes operator, which manages many clusters and has additional
    /// metrics.
    pub fn for_operator() -> Self {
        Self::new(("clusters", "Number of clusters for which the condition is True"), true)
    }

    /// Creates the metrics for the agent on a host, for as long as it leads or does not lead.
    pub fn for_agent(leads: bool) -> Self {
        let mut registry = Registry::with_prefix(PREFIX);
        let help = "1 if this agent is the leading agent, otherwise 0";
        registry.add::<Gauge>("agent_leading", help).set(i64::from(leads));
        Self::with_registry(registry, CONDITION, false)
    }

    fn new(conditions: (&str, &str), is_operator: bool) -> Self {
        Self::with_registry(Registry::with_prefix(PREFIX), conditions, is_operator)
    }

    fn with_registry(mut registry: Registry, conditions: (&str, &str), is_operator: bool) -> Self {
        let totals = Totals::register(&mut registry, conditions);
        registry.register("build", "Version of Quorate", Info::new([("version", env!("CARGO_PKG_VERSION"))]));

        let mut hidden = Registry::default();
        let operator = OperatorMetrics::register(if is_operator { &mut registry } else { &mut hidden });

        let clusters = Clusters::default();
        registry.register_collector(Box::new(clusters.clone()));

        Self {
            registry: Arc::new(registry),
            totals,
            operator,
            clusters,
            cluster: None,
            previous: Mutex::default(),
        }
    }

    /// Returns a handle scoped to one cluster. Dropping the handle removes the cluster's contribution to the
    /// gauges. `namespace` is empty outside Kubernetes.
    pub fn for_cluster(&self, namespace: &str, name: &str) -> Arc<Self> {
        Arc::new(Self {
            registry: Arc::clone(&self.registry),
            totals: self.totals.clone(),
            operator: self.operator.clone(),
            clusters: self.clusters.clone(),
            cluster: Some(self.clusters.add(namespace, name)),
            previous: Mutex::default(),
        })
    }

    /// Returns the metrics that only the operator exports.
    pub fn operator(&self) -> &OperatorMetrics {
        &self.operator
    }

    /// Counts a step.
    pub fn step(&self, step: &'static str, result: &'static str) {
        self.totals.steps.get_or_create(&[("step", step), ("result", result)]).inc();
    }

    /// Records the backlog of the cluster's change log.
    pub fn record_backlog(&self, backlog: Option<Backlog>) {
        if let Some(cluster) = &self.cluster {
            cluster.record_backlog(backlog);
        }
    }

    /// Records the status of a cluster that could not be observed, so that the metrics do not keep showing the
    /// conditions of the last successful pass.
    pub fn unobserved(&self, status: &ClusterStatus) {
        self.set_health(&mut self.previous.lock(), status);
        if let Some(cluster) = &self.cluster {
            cluster.record_unobserved(status);
        }
    }

    /// Updates the totals of ready members and of conditions. A condition that has disappeared counts as false.
    fn set_health(&self, previous: &mut PreviousValues, status: &ClusterStatus) {
        let ready = status.members.iter().filter(|member| member.ready).count();
        self.set_members(previous, "ready", ready);

        for condition in &status.conditions {
            previous.conditions.entry(condition.kind.clone()).or_default();
        }
        for (kind, contribution) in &mut previous.conditions {
            let now = i64::from(status.is(kind));
            self.condition(kind).inc_by(now - *contribution);
            *contribution = now;
        }
    }

    fn set_members(&self, previous: &mut PreviousValues, state: &'static str, count: usize) {
        let now = i64::try_from(count).unwrap_or(i64::MAX);
        let before = previous.members.insert(state, now).unwrap_or_default();
        self.totals.members.get_or_create(&[("state", state)]).inc_by(now - before);
    }

    fn condition(&self, kind: &str) -> Gauge {
        self.totals.conditions.get_or_create(&[("condition", kind.to_owned())]).clone()
    }

    /// Counts a failed reconcile pass.
    pub fn failed_pass(&self) {
        self.totals.failed_passes.inc();
    }

    /// Returns the callback that an etcd client invokes after each request.
    pub fn call_observer(self: Arc<Self>) -> Observer {
        Arc::new(move |call: Call, elapsed, class| {
            let call = call.name();
            self.totals
                .calls
                .get_or_create(&[("call", call)])
                .observe(elapsed.as_secs_f64());

            if let Some(class) = class {
                self.totals
                    .errors
                    .get_or_create(&[("call", call), ("class", class.name())])
                    .inc();
            }
        })
    }

    /// Returns all metrics in the OpenMetrics text format.
    ///
    /// # Errors
    /// Never fails in practice, because writing to a string cannot fail.
    pub fn render(&self) -> Result<String, fmt::Error> {
        let mut text = String::new();
        encode(&mut text, &self.registry)?;
        Ok(text)
    }

    /// Records a successful reconcile pass with its duration, the desired state and the resulting status.
    pub fn record(&self, elapsed: Duration, desired: &Desired, status: &ClusterStatus) {
        self.totals.passes.observe(elapsed.as_secs_f64());

        let mut previous = self.previous.lock();
        for role in [Role::Leader, Role::Voter, Role::Learner, Role::Unstarted] {
            let count = status.members.iter().filter(|member| member.role() == Some(role)).count();
            self.set_members(&mut previous, role.name(), count);
        }
        self.set_health(&mut previous, status);

        let has_new_leader = status.leader.is_some() && previous.leader != status.leader;
        let leader_changed = has_new_leader && previous.leader.is_some();
        if has_new_leader {
            previous.leader.clone_from(&status.leader);
        }
        if leader_changed {
            self.totals.leader_changes.inc();
        }

        if let Some(cluster) = &self.cluster {
            cluster.record_pass(desired, status, leader_changed);
        }
    }

    /// Reports the cluster as unobserved until its next reconcile pass ends.
    pub fn expire(&self) {
        if let Some(status) = self.cluster.as_ref().and_then(|cluster| cluster.status()) {
            let status = unobserved(Some(&status), "the last observation is too old", jiff::Timestamp::now());
            self.unobserved(&status);
        }
    }
}

impl Drop for Metrics {
    /// Subtracts this cluster's contribution from the gauges.
    fn drop(&mut self) {
        let previous = std::mem::take(self.previous.get_mut());
        for (state, count) in previous.members {
            self.totals.members.get_or_create(&[("state", state)]).dec_by(count);
        }
        for (kind, count) in previous.conditions {
            self.condition(&kind).dec_by(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_api::{EtcdClusterSpec, validate};
    use quorate_plan::status::{CertificatesStatus, Condition, MemberStatus, SideStatus};

    use super::*;

    fn desired() -> Desired {
        validate::check("demo", &EtcdClusterSpec::new(3)).unwrap()
    }

    #[test]
    fn gauges_sum_all_clusters_and_exclude_dropped_clusters() {
        let metrics = Metrics::for_operator();
        let status = |ready: bool| ClusterStatus {
            members: vec![MemberStatus { role: "voter".into(), ready, ..MemberStatus::default() }],
            conditions: vec![Condition {
                kind: "Ready".into(),
                status: if ready { "True" } else { "False" }.into(),
                reason: String::new(),
                message: String::new(),
                last_transition_time: String::new(),
                observed_generation: None,
            }],
            ..ClusterStatus::default()
        };
        let (one, other) = (metrics.for_cluster("a", "demo"), metrics.for_cluster("b", "demo"));
        let counted = |voters: u8, ready: u8| {
            let text = metrics.render().unwrap();
            for line in [
                format!("quorate_members{{state=\"voter\"}} {voters}\n"),
                format!("quorate_members{{state=\"ready\"}} {ready}\n"),
                format!("quorate_clusters{{condition=\"Ready\"}} {ready}\n"),
            ] {
                assert!(text.contains(&line), "{line} is not in\n{text}");
            }
        };
        one.record(Duration::ZERO, &desired(), &status(true));
        other.record(Duration::ZERO, &desired(), &status(true));
        counted(2, 2);
        one.record(Duration::ZERO, &desired(), &status(false));
        counted(2, 1);
        drop(other);
        counted(1, 0);
        drop(one);
        counted(0, 0);
    }

    #[test]
    fn every_cluster_and_member_has_series_until_it_is_gone() {
        let metrics = Metrics::for_operator();
        let one = metrics.for_cluster("a", "demo");
        let member = |name: &str, db_size: Option<i64>| MemberStatus {
            name: name.into(),
            role: "voter".into(),
            ready: db_size.is_some(),
            db_size,
            ..MemberStatus::default()
        };
        let mut status = ClusterStatus {
            leader: Some("demo-1".into()),
            members: vec![member("demo-1", Some(20480)), member("demo-2", None)],
            certificates: Some(CertificatesStatus {
                client: Some(SideStatus {
                    expires: Some("1970-01-01T00:01:00Z".into()),
                    ..SideStatus::default()
                }),
                ..CertificatesStatus::default()
            }),
            ..ClusterStatus::default()
        };
        one.record(Duration::ZERO, &desired(), &status);
        let text = metrics.render().unwrap();
        for line in [
            "quorate_cluster_size_wanted{etcd_namespace=\"a\",etcd_cluster=\"demo\"} 3\n",
            "quorate_cluster_quota_bytes{etcd_namespace=\"a\",etcd_cluster=\"demo\"} 2147483648\n",
            "quorate_cluster_has_leader{etcd_namespace=\"a\",etcd_cluster=\"demo\"} 1\n",
            "quorate_cluster_leader_changes_total{etcd_namespace=\"a\",etcd_cluster=\"demo\"} 0\n",
            "quorate_certificate_expiry_timestamp_seconds{etcd_namespace=\"a\",etcd_cluster=\"demo\",side=\"client\"} 60\n",
            "quorate_member_ready{etcd_namespace=\"a\",etcd_cluster=\"demo\",etcd_member=\"demo-2\"} 0\n",
            "quorate_member_db_size_bytes{etcd_namespace=\"a\",etcd_cluster=\"demo\",etcd_member=\"demo-1\"} 20480\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        status.leader = Some("demo-3".into());
        status.members = vec![member("demo-3", None)];
        // The cluster is recreated with the same name before the task of the old cluster has exited.
        let again = metrics.for_cluster("a", "demo");
        one.record(Duration::ZERO, &desired(), &status);
        assert!(
            !metrics.render().unwrap().contains("etcd_cluster=\"demo\""),
            "nothing is known of the new one"
        );
        drop(again);
        let text = metrics.render().unwrap();
        assert!(
            text.contains(
                "quorate_cluster_leader_changes_total{etcd_namespace=\"a\",etcd_cluster=\"demo\"} 1"
            )
        );
        assert!(!text.contains("demo-1") && !text.contains("quorate_member_db_size_bytes{"), "{text}");
        drop(one);
        assert!(!metrics.render().unwrap().contains("etcd_cluster="));
    }

    #[test]
    fn operator_activity_is_counted() {
        let metrics = Metrics::for_operator();
        let operator = metrics.operator();
        operator.leader(true);
        operator.reconciled("cluster", "done");
        drop(operator.waiting("cluster"));
        let _waits = operator.waiting("cluster");
        operator.called("patch", "leases".into(), "200".into(), Duration::from_millis(3));
        operator.event("dropped");
        let text = metrics.render().unwrap();
        for line in [
            "quorate_leader 1",
            "quorate_reconciles_total{controller=\"cluster\",result=\"done\"} 1",
            "quorate_queued{controller=\"cluster\"} 1",
            "quorate_queue_wait_seconds_count{controller=\"cluster\"} 1",
            "quorate_kubernetes_calls_total{verb=\"patch\",kind=\"leases\",code=\"200\"} 1",
            "quorate_kubernetes_call_duration_seconds_count{verb=\"patch\"} 1",
            "quorate_events_total{result=\"dropped\"} 1",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }
}

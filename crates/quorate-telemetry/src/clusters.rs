//! Per-cluster and per-member metrics, which complement the totals in [`metrics`](crate::metrics).
//!
//! They are computed from the last reconcile pass at scrape time, so a deleted cluster or member leaves no
//! stale series. The labels start with `etcd_` because most Prometheus setups already use `namespace` and
//! `cluster`.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
};

use jiff::Timestamp;
use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType,
};
use quorate_plan::{
    Desired, Side,
    backlog::Backlog,
    maintenance::quota,
    status::{CertificatesStatus, ClusterStatus, ConditionType, MemberStatus, Reason, SideStatus},
};

use crate::planned::Disruption;

/// All managed clusters.
#[derive(Debug, Clone, Default)]
pub(super) struct Clusters(Arc<Mutex<Vec<Weak<Cluster>>>>);

/// The name of a cluster. The namespace is empty outside Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ClusterName {
    namespace: String,
    name: String,
}

/// A managed cluster. Its series disappear when it is dropped.
#[derive(Debug)]
pub(super) struct Cluster {
    name: ClusterName,
    facts: Mutex<Option<Facts>>,
}

/// The latest status, and the other results of the last successful reconcile pass.
#[derive(Debug, Default)]
struct Facts {
    last_pass: Option<i64>,
    desired: Option<i64>,
    quota: Option<i64>,
    leader_changes: u64,
    unplanned_leader_changes: u64,
    disruption: Disruption,
    status: ClusterStatus,
    backlog: Option<Backlog>,
}

impl Facts {
    fn set_status(&mut self, status: &ClusterStatus, now: Timestamp) {
        self.disruption = self.disruption.after(status, now);
        self.status.clone_from(status);
    }

    /// Returns the backlog while a recorder keeps it up to date.
    fn backlog(&self) -> Option<Backlog> {
        if !self.status.holds(ConditionType::Recording) {
            return None;
        }
        self.backlog
    }

    /// Returns the status unless the cluster is asleep, which alerts would mistake for an outage.
    fn awake(&self) -> Option<&ClusterStatus> {
        if self.status.holds(ConditionType::Asleep) {
            return None;
        }
        Some(&self.status)
    }

    /// Like [`Self::awake`], and only if the state of the members is known.
    fn observed(&self) -> Option<&ClusterStatus> {
        self.awake()
            .filter(|status| status.reason(ConditionType::Available) != Some(Reason::NotObserved))
    }

    fn seconds_until_full(&self) -> Option<i64> {
        let in_use = self.status.members.iter().filter_map(|member| member.db_size_in_use).max()?;
        let headroom = (self.quota? - in_use).max(0);
        headroom.saturating_mul(24 * 3600).checked_div(self.status.daily_growth?)
    }

    fn condition_samples(&self) -> Vec<Sample> {
        let is_awake = self.awake().is_some();
        self.status
            .conditions
            .iter()
            .filter(|condition| is_awake || condition.kind() == Some(ConditionType::Asleep))
            .map(|condition| Sample {
                label: Some(("condition", condition.kind.clone())),
                value: Some(i64::from(condition.is_true())),
            })
            .collect()
    }
}

impl Clusters {
    /// Registers a cluster.
    pub(super) fn add(&self, namespace: &str, name: &str) -> Arc<Cluster> {
        let name = ClusterName { namespace: namespace.to_owned(), name: name.to_owned() };
        let cluster = Arc::new(Cluster { name, facts: Mutex::default() });
        self.0.lock().push(Arc::downgrade(&cluster));
        cluster
    }

    /// Returns the clusters that have not been dropped. A recreated cluster may briefly overlap with its
    /// predecessor. The newer cluster wins, because a series must not appear twice.
    fn all(&self) -> BTreeMap<ClusterName, Arc<Cluster>> {
        let mut clusters = self.0.lock();
        clusters.retain(|cluster| cluster.strong_count() > 0);
        clusters
            .iter()
            .filter_map(Weak::upgrade)
            .map(|cluster| (cluster.name.clone(), cluster))
            .collect()
    }
}

impl Cluster {
    /// Records a successful reconcile pass.
    pub(super) fn record_pass(&self, desired: &Desired, status: &ClusterStatus, leader_changed: bool) {
        let mut facts = self.facts.lock();
        let facts = facts.get_or_insert_default();
        let now = Timestamp::now();

        facts.last_pass = Some(now.as_second());
        facts.desired = i64::try_from(desired.size.get()).ok();
        facts.quota = quota(&desired.options);

        if leader_changed {
            facts.leader_changes += 1;
            if !facts.disruption.is_planned(now) {
                facts.unplanned_leader_changes += 1;
            }
        }

        facts.set_status(status, now);
    }

    /// Records the backlog of the change log.
    pub(super) fn record_backlog(&self, backlog: Option<Backlog>) {
        self.facts.lock().get_or_insert_default().backlog = backlog;
    }

    /// Returns the last recorded status.
    pub(super) fn status(&self) -> Option<ClusterStatus> {
        Some(self.facts.lock().as_ref()?.status.clone())
    }

    /// Records the status of a failed reconcile pass.
    pub(super) fn record_unobserved(&self, status: &ClusterStatus) {
        self.facts.lock().get_or_insert_default().set_status(status, Timestamp::now());
    }
}

impl Collector for Clusters {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let clusters = self.all();
        let facts: Vec<_> = clusters.iter().map(|(name, cluster)| (name, cluster.facts.lock())).collect();
        let with_facts = facts
            .iter()
            .filter_map(|(name, facts)| Some((*name, facts.as_ref()?)))
            .collect();

        let mut page = Page { encoder: &mut encoder, clusters: with_facts };
        encode_capacity(&mut page)?;
        encode_health(&mut page)?;
        encode_certificates(&mut page)?;
        encode_backups(&mut page)?;
        encode_members(&mut page)
    }
}

fn encode_capacity(page: &mut Page<'_, '_>) -> fmt::Result {
    let help = "Desired number of members";
    page.cluster("cluster_size_wanted", help, |facts| facts.observed().and(facts.desired))?;

    let help = "Database size at which etcd rejects writes";
    page.cluster("cluster_quota_bytes", help, |facts| facts.quota)?;

    let help = "Growth of the data per day";
    page.cluster("cluster_daily_growth_bytes", help, |facts| facts.status.daily_growth)?;

    let help = "Estimated time until the data reaches the quota at the current growth rate";
    page.cluster("cluster_until_full_seconds", help, Facts::seconds_until_full)
}

fn encode_health(page: &mut Page<'_, '_>) -> fmt::Result {
    let help = "1 if a member reports a leader, otherwise 0";
    page.cluster("cluster_has_leader", help, |facts| {
        facts.observed().map(|status| i64::from(status.leader.is_some()))
    })?;

    let help = "Time of the last successful reconcile pass";
    page.cluster("cluster_last_pass_timestamp_seconds", help, |facts| facts.last_pass)?;

    let help = "Number of observed leader changes in the cluster";
    page.counter("cluster_leader_changes", help, |facts| facts.leader_changes)?;

    let help = "Number of observed leader changes outside planned changes";
    page.counter("cluster_unplanned_leader_changes", help, |facts| facts.unplanned_leader_changes)?;

    let help =
        "1 for up to ten minutes of an operation that began while the cluster was healthy, otherwise 0";
    page.cluster("cluster_planned_change", help, |facts| {
        Some(facts.disruption.is_planned(Timestamp::now()).into())
    })?;

    let help = "1 if the cluster's condition is True, otherwise 0";
    page.gauge("cluster_condition", help, Facts::condition_samples)
}

fn encode_certificates(page: &mut Page<'_, '_>) -> fmt::Result {
    let help = "Earliest expiry time of the certificates in use";
    page.certificate("certificate_expiry_timestamp_seconds", help, |side| &side.expires)?;

    let help = "Expiry time of the CA that issues certificates";
    page.certificate("certificate_authority_expiry_timestamp_seconds", help, |side| &side.authority_expires)
}

fn encode_backups(page: &mut Page<'_, '_>) -> fmt::Result {
    let help = "Time of the newest verified backup";
    page.cluster("backup_last_success_timestamp_seconds", help, |facts| {
        facts.awake()?.backup.as_ref()?.time.parse().ok().map(Timestamp::as_second)
    })?;

    let help = "Size of the newest verified backup";
    page.cluster("backup_last_success_size_bytes", help, |facts| Some(facts.status.backup.as_ref()?.bytes))?;

    let help =
        "1 if users or CAs have changed since the newest backup, and an interim backup is due, otherwise 0";
    page.cluster("backup_outdated", help, |facts| {
        facts.status.backup.as_ref()?;
        Some(facts.status.outdated_backup_bytes().is_some().into())
    })?;

    let help = "Number of revisions in the change log since the newest backup, which a restore replays";
    page.cluster("backup_backlog_revisions", help, |facts| facts.backlog()?.revisions().try_into().ok())?;

    let help = "Approximate size of the changes in the change log since the newest backup";
    page.cluster("backup_backlog_bytes", help, |facts| facts.backlog()?.bytes?.try_into().ok())
}

fn encode_members(page: &mut Page<'_, '_>) -> fmt::Result {
    let help = "1 if the member is ready, otherwise 0";
    page.member("member_ready", help, |member| Some(i64::from(member.ready)))?;

    let help = "Size of the member's database file";
    page.member("member_db_size_bytes", help, |member| member.db_size)?;

    let help = "Size of the member's database that is in use, excluding free pages";
    page.member("member_db_size_in_use_bytes", help, |member| member.db_size_in_use)
}

/// One series of a gauge.
struct Sample {
    /// A label in addition to the cluster's labels.
    label: Option<(&'static str, String)>,
    /// The series is omitted if the value is unknown.
    value: Option<i64>,
}

/// The response to one scrape while it is being encoded.
struct Page<'a, 'b> {
    encoder: &'a mut DescriptorEncoder<'b>,
    clusters: Vec<(&'a ClusterName, &'a Facts)>,
}

impl Page<'_, '_> {
    fn gauge(&mut self, name: &str, help: &str, samples: impl Fn(&Facts) -> Vec<Sample>) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (cluster, facts) in &self.clusters {
            for sample in samples(facts) {
                if let Some(value) = sample.value {
                    let labels: Vec<_> = labels(cluster).into_iter().chain(sample.label).collect();
                    family.encode_family(&labels)?.encode_gauge(&value)?;
                }
            }
        }
        Ok(())
    }

    fn cluster(&mut self, name: &str, help: &str, value: fn(&Facts) -> Option<i64>) -> fmt::Result {
        self.gauge(name, help, |facts| vec![Sample { label: None, value: value(facts) }])
    }

    fn certificate(
        &mut self,
        name: &str,
        help: &str,
        expiry: fn(&SideStatus) -> &Option<String>,
    ) -> fmt::Result {
        let sample = |side: Side, status: &Option<SideStatus>| {
            let time = status.as_ref().and_then(|status| expiry(status).as_ref()?.parse().ok());
            Sample { label: Some(("side", side.name().to_owned())), value: time.map(Timestamp::as_second) }
        };

        self.gauge(name, help, |facts| {
            let Some(CertificatesStatus { peer, client }) = &facts.status.certificates else {
                return Vec::new();
            };
            vec![sample(Side::Peer, peer), sample(Side::Client, client)]
        })
    }

    fn member(&mut self, name: &str, help: &str, value: fn(&MemberStatus) -> Option<i64>) -> fmt::Result {
        self.gauge(name, help, |facts| {
            facts
                .observed()
                .iter()
                .flat_map(|status| &status.members)
                .map(|member| Sample {
                    label: Some(("etcd_member", member.name.clone())),
                    value: value(member),
                })
                .collect()
        })
    }

    fn counter(&mut self, name: &str, help: &str, value: fn(&Facts) -> u64) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (cluster, facts) in &self.clusters {
            let labels = labels(cluster);
            let mut sample = family.encode_family(&labels)?;
            sample.encode_counter::<NoLabelSet, _, u64>(&value(facts), None)?;
        }
        Ok(())
    }
}

fn labels(cluster: &ClusterName) -> [(&'static str, String); 2] {
    [("etcd_namespace", cluster.namespace.clone()), ("etcd_cluster", cluster.name.clone())]
}

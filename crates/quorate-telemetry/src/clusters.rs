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
    status::{CertificatesStatus, ClusterStatus, Condition, ConditionType, MemberStatus, Reason, SideStatus},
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
    at: Option<i64>,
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
        self.backlog.filter(|_| self.status.holds(ConditionType::Recording))
    }

    /// Returns the status unless the cluster is asleep, which alerts would mistake for an outage.
    fn awake(&self) -> Option<&ClusterStatus> {
        Some(&self.status).filter(|status| !status.holds(ConditionType::Asleep))
    }

    /// Like [`Self::awake`], and only if the state of the members is known.
    fn observed(&self) -> Option<&ClusterStatus> {
        self.awake()
            .filter(|status| status.reason(ConditionType::Available) != Some(Reason::NotObserved))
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
        let mut known = self.0.lock();
        known.retain(|cluster| cluster.strong_count() > 0);
        let alive = known.iter().filter_map(Weak::upgrade);
        alive.map(|cluster| (cluster.name.clone(), cluster)).collect()
    }
}

impl Cluster {
    /// Records a successful reconcile pass.
    pub(super) fn pass(&self, desired: &Desired, status: &ClusterStatus, leader_changed: bool) {
        let mut facts = self.facts.lock();
        let (facts, now) = (facts.get_or_insert_default(), Timestamp::now());
        facts.at = Some(now.as_second());
        facts.desired = i64::try_from(desired.size.get()).ok();
        facts.quota = quota(&desired.options);
        facts.leader_changes += u64::from(leader_changed);
        facts.unplanned_leader_changes += u64::from(leader_changed && !facts.disruption.is_planned(now));
        facts.set_status(status, now);
    }

    /// Records the backlog of the change log.
    pub(super) fn backlog(&self, backlog: Option<Backlog>) {
        self.facts.lock().get_or_insert_default().backlog = backlog;
    }

    /// Returns the last recorded status.
    pub(super) fn status(&self) -> Option<ClusterStatus> {
        Some(self.facts.lock().as_ref()?.status.clone())
    }

    /// Records the status of a failed reconcile pass.
    pub(super) fn unobserved(&self, status: &ClusterStatus) {
        self.facts.lock().get_or_insert_default().set_status(status, Timestamp::now());
    }
}

impl Collector for Clusters {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let clusters = self.all();
        let facts: Vec<_> = clusters.iter().map(|(name, cluster)| (name, cluster.facts.lock())).collect();
        let known = facts
            .iter()
            .filter_map(|(name, facts)| Some((*name, facts.as_ref()?)))
            .collect();
        let mut page = Page { encoder: &mut encoder, known };
        page.cluster("cluster_size_wanted", "Desired number of members", |facts| {
            facts.observed().and(facts.desired)
        })?;
        let quota = "Database size at which etcd rejects writes";
        page.cluster("cluster_quota_bytes", quota, |facts| facts.quota)?;
        page.cluster("cluster_daily_growth_bytes", "Growth of the data per day", |facts| {
            facts.status.daily_growth
        })?;
        page.cluster(
            "cluster_until_full_seconds",
            "Estimated time until the data reaches the quota at the current growth rate",
            |facts| {
                let in_use = facts.status.members.iter().filter_map(|member| member.db_size_in_use).max()?;
                (facts.quota? - in_use)
                    .max(0)
                    .saturating_mul(24 * 3600)
                    .checked_div(facts.status.daily_growth?)
            },
        )?;
        let has_leader = |facts: &Facts| facts.observed().map(|status| i64::from(status.leader.is_some()));
        page.cluster("cluster_has_leader", "1 if a member reports a leader, otherwise 0", has_leader)?;
        let last_pass = "Time of the last successful reconcile pass";
        page.cluster("cluster_last_pass_timestamp_seconds", last_pass, |facts| facts.at)?;
        let changes = "Number of observed leader changes in the cluster";
        page.counter("cluster_leader_changes", changes, |facts| facts.leader_changes)?;
        let unplanned = "Number of observed leader changes outside planned changes";
        page.counter("cluster_unplanned_leader_changes", unplanned, |facts| facts.unplanned_leader_changes)?;
        let planned =
            "1 for up to ten minutes of an operation that began while the cluster was healthy, otherwise 0";
        page.cluster("cluster_planned_change", planned, |facts| {
            Some(facts.disruption.is_planned(Timestamp::now()).into())
        })?;
        page.gauge("cluster_condition", "1 if the cluster's condition is True, otherwise 0", |facts| {
            let of = |condition: &Condition| {
                (Some(("condition", condition.kind.clone())), Some(i64::from(condition.is_true())))
            };
            facts
                .status
                .conditions
                .iter()
                .filter(|condition| {
                    facts.awake().is_some() || condition.kind() == Some(ConditionType::Asleep)
                })
                .map(of)
                .collect()
        })?;
        let leaf = "Earliest expiry time of the certificates in use";
        page.certificate("certificate_expiry_timestamp_seconds", leaf, |side| &side.expires)?;
        let authority = "Expiry time of the CA that issues certificates";
        page.certificate("certificate_authority_expiry_timestamp_seconds", authority, |side| {
            &side.authority_expires
        })?;
        page.cluster(
            "backup_last_success_timestamp_seconds",
            "Time of the newest verified backup",
            |facts| facts.awake()?.backup.as_ref()?.time.parse().ok().map(Timestamp::as_second),
        )?;
        page.cluster("backup_last_success_size_bytes", "Size of the newest verified backup", |facts| {
            Some(facts.status.backup.as_ref()?.bytes)
        })?;
        let revisions =
            "Number of revisions in the change log since the newest backup, which a restore replays";
        page.cluster("backup_backlog_revisions", revisions, |facts| {
            facts.backlog()?.revisions().try_into().ok()
        })?;
        let bytes = "Approximate size of the changes in the change log since the newest backup";
        page.cluster("backup_backlog_bytes", bytes, |facts| facts.backlog()?.bytes?.try_into().ok())?;
        page.member("member_ready", "1 if the member is ready, otherwise 0", |member| {
            Some(i64::from(member.ready))
        })?;
        page.member("member_db_size_bytes", "Size of the member's database file", |member| member.db_size)?;
        let in_use = "Size of the member's database that is in use, excluding free pages";
        page.member("member_db_size_in_use_bytes", in_use, |member| member.db_size_in_use)
    }
}

/// An optional label in addition to the cluster's labels, and the value if it is known.
type Sample = (Option<(&'static str, String)>, Option<i64>);

/// The response to one scrape while it is being encoded.
struct Page<'a, 'b> {
    encoder: &'a mut DescriptorEncoder<'b>,
    known: Vec<(&'a ClusterName, &'a Facts)>,
}

impl Page<'_, '_> {
    fn gauge(&mut self, name: &str, help: &str, samples: impl Fn(&Facts) -> Vec<Sample>) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (cluster, facts) in &self.known {
            for (label, value) in samples(facts) {
                let labels: Vec<_> = labels(cluster).into_iter().chain(label).collect();
                value.map_or(Ok(()), |value| family.encode_family(&labels)?.encode_gauge(&value))?;
            }
        }
        Ok(())
    }

    fn cluster(&mut self, name: &str, help: &str, value: fn(&Facts) -> Option<i64>) -> fmt::Result {
        self.gauge(name, help, |facts| vec![(None, value(facts))])
    }

    fn certificate(
        &mut self,
        name: &str,
        help: &str,
        end: fn(&SideStatus) -> &Option<String>,
    ) -> fmt::Result {
        let of = |(side, known): (Side, &Option<SideStatus>)| -> Option<Sample> {
            let end: Timestamp = end(known.as_ref()?).as_ref()?.parse().ok()?;
            Some((Some(("side", side.name().to_owned())), Some(end.as_second())))
        };
        self.gauge(name, help, |facts| {
            let Some(CertificatesStatus { peer, client }) = &facts.status.certificates else {
                return Vec::new();
            };
            [(Side::Peer, peer), (Side::Client, client)]
                .into_iter()
                .filter_map(of)
                .collect()
        })
    }

    fn member(&mut self, name: &str, help: &str, value: fn(&MemberStatus) -> Option<i64>) -> fmt::Result {
        let of = |member: &MemberStatus| (Some(("etcd_member", member.name.clone())), value(member));
        self.gauge(name, help, |facts| {
            facts.observed().iter().flat_map(|status| &status.members).map(of).collect()
        })
    }

    fn counter(&mut self, name: &str, help: &str, value: fn(&Facts) -> u64) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (cluster, facts) in &self.known {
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

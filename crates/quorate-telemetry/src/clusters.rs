//! Metrics of each cluster and of each member, beside the sums over all of them.
//!
//! They are written from the facts of the last pass when somebody asks, so that a cluster or a member that is gone leaves
//! no series behind. The labels begin with `etcd_`: `namespace` and `cluster` are taken in most Prometheus set-ups.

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
    maintenance::quota,
    status::{ASLEEP, CertificatesStatus, ClusterStatus, Condition, MemberStatus, SideStatus},
};

/// All clusters that are looked after.
#[derive(Debug, Clone, Default)]
pub(super) struct Clusters(Arc<Mutex<Vec<Weak<Cluster>>>>);

/// The name of a cluster; its namespace is empty on one machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ClusterName {
    namespace: String,
    name: String,
}

/// One of them. Its series end when the value is dropped.
#[derive(Debug)]
pub(super) struct Cluster {
    name: ClusterName,
    facts: Mutex<Option<Facts>>,
}

/// What the last pass that ended well saw.
#[derive(Debug)]
struct Facts {
    at: i64,
    wanted: i64,
    quota: Option<i64>,
    leader_changes: u64,
    status: ClusterStatus,
}

impl Facts {
    /// The status, unless the cluster sleeps: alerts would take that for an outage.
    fn awake(&self) -> Option<&ClusterStatus> {
        Some(&self.status).filter(|status| !status.is(ASLEEP))
    }
}

impl Clusters {
    /// One more cluster.
    pub(super) fn add(&self, namespace: &str, name: &str) -> Arc<Cluster> {
        let name = ClusterName { namespace: namespace.to_owned(), name: name.to_owned() };
        let cluster = Arc::new(Cluster { name, facts: Mutex::default() });
        self.0.lock().push(Arc::downgrade(&cluster));
        cluster
    }

    /// Those that are still there. The task of a cluster that was made anew may meet the end of its predecessor's: the
    /// later one counts, since no series may come twice.
    fn all(&self) -> BTreeMap<ClusterName, Arc<Cluster>> {
        let mut known = self.0.lock();
        known.retain(|one| one.strong_count() > 0);
        let living = known.iter().filter_map(Weak::upgrade);
        living.map(|one| (one.name.clone(), one)).collect()
    }
}

impl Cluster {
    /// Takes notice of a pass that ended well.
    pub(super) fn pass(&self, desired: &Desired, status: &ClusterStatus, leader_changed: bool) {
        let mut facts = self.facts.lock();
        let before = facts.as_ref().map_or(0, |facts| facts.leader_changes);
        *facts = Some(Facts {
            at: Timestamp::now().as_second(),
            wanted: i64::try_from(desired.size.get()).unwrap_or(i64::MAX),
            quota: quota(&desired.options),
            leader_changes: before + u64::from(leader_changed),
            status: status.clone(),
        });
    }
}

impl Collector for Clusters {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let clusters = self.all();
        let facts: Vec<_> = clusters.iter().map(|(name, one)| (name, one.facts.lock())).collect();
        let known = facts.iter().filter_map(|(name, facts)| Some((*name, facts.as_ref()?))).collect();
        let mut page = Page { encoder: &mut encoder, known };
        page.cluster("cluster_size_wanted", "Members that the spec asks for", |one| {
            one.awake().and(Some(one.wanted))
        })?;
        let quota = "The size of the database at which etcd stops writes";
        page.cluster("cluster_quota_bytes", quota, |one| one.quota)?;
        page.cluster("cluster_daily_growth_bytes", "By how much the data grows in a day", |one| {
            one.status.daily_growth
        })?;
        page.cluster(
            "cluster_until_full_seconds",
            "How long the data takes to the quota, as it grows",
            |one| {
                let in_use = one.status.members.iter().filter_map(|one| one.db_size_in_use).max()?;
                (one.quota? - in_use).max(0).saturating_mul(24 * 3600).checked_div(one.status.daily_growth?)
            },
        )?;
        let has_leader = |one: &Facts| one.awake().map(|status| i64::from(status.leader.is_some()));
        page.cluster("cluster_has_leader", "1 while a member says who leads", has_leader)?;
        let last_pass = "When a pass ended well last";
        page.cluster("cluster_last_pass_timestamp_seconds", last_pass, |one| Some(one.at))?;
        page.leader_changes()?;
        page.gauge("cluster_condition", "1 while the condition is True", |one| {
            let of = |one: &Condition| {
                (Some(("condition", one.kind.clone())), Some(i64::from(one.status == "True")))
            };
            one.status
                .conditions
                .iter()
                .filter(|condition| one.awake().is_some() || condition.kind == ASLEEP)
                .map(of)
                .collect()
        })?;
        let leaf = "When the first of the certificates in use ends";
        page.certificate("certificate_expiry_timestamp_seconds", leaf, |one| &one.expires)?;
        let authority = "When the authority that signs certificates ends";
        page.certificate("certificate_authority_expiry_timestamp_seconds", authority, |one| {
            &one.authority_expires
        })?;
        page.cluster(
            "backup_last_success_timestamp_seconds",
            "The time of the newest verified backup",
            |one| one.awake()?.backup.as_ref()?.time.parse().ok().map(Timestamp::as_second),
        )?;
        page.cluster("backup_last_success_size_bytes", "The size of the newest verified backup", |one| {
            Some(one.status.backup.as_ref()?.bytes)
        })?;
        page.member("member_ready", "1 while the member serves", |one| Some(i64::from(one.ready)))?;
        page.member("member_db_size_bytes", "The size of the member's database", |one| one.db_size)?;
        page.member("member_db_size_in_use_bytes", "The part of it in use", |one| one.db_size_in_use)
    }
}

/// A label beside those of the cluster, if there is one, and a value, if it is known.
type Sample = (Option<(&'static str, String)>, Option<i64>);

/// One page of metrics that is being written.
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
            [(Side::Peer, peer), (Side::Client, client)].into_iter().filter_map(of).collect()
        })
    }

    fn member(&mut self, name: &str, help: &str, value: fn(&MemberStatus) -> Option<i64>) -> fmt::Result {
        let of = |one: &MemberStatus| (Some(("etcd_member", one.name.clone())), value(one));
        self.gauge(name, help, |facts| {
            facts.awake().iter().flat_map(|status| &status.members).map(of).collect()
        })
    }

    fn leader_changes(&mut self) -> fmt::Result {
        let (name, help) = ("cluster_leader_changes", "Changes of leader that were seen");
        let mut family = self.encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (cluster, facts) in &self.known {
            let labels = labels(cluster);
            let mut sample = family.encode_family(&labels)?;
            sample.encode_counter::<NoLabelSet, _, u64>(&facts.leader_changes, None)?;
        }
        Ok(())
    }
}

fn labels(cluster: &ClusterName) -> [(&'static str, String); 2] {
    [("etcd_namespace", cluster.namespace.clone()), ("etcd_cluster", cluster.name.clone())]
}

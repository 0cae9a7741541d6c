//! Lists the metrics that exist, from Quorate's registries and from real etcd members.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read, Write},
    net::TcpStream,
    sync::Arc,
    time::Duration,
};

use quorate_etcd::{Call, Class};
use quorate_plan::{
    ClusterSize, Desired, EtcdOptions,
    backlog::{Backlog, Base},
    backups::VerifiedBackup,
    status::{CertificatesStatus, ClusterStatus, Condition, MemberStatus, SideStatus},
};
use quorate_registrator as registrator;
use quorate_telemetry::{self as telemetry};
use quorate_test::etcd::{Binary, Cluster};

/// A metric family in the exposition format.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Family {
    /// `counter`, `gauge`, `histogram`, `info`.
    pub kind: String,
    pub help: String,
    /// The names of all labels of its samples.
    pub labels: BTreeSet<String>,
}

/// All metrics by the names of their samples, without `_bucket`, `_sum` and `_count` of histograms.
pub type Families = BTreeMap<String, Family>;

/// Parses metrics in the Prometheus or OpenMetrics text format.
pub fn read(page: &str) -> Families {
    let mut described: BTreeMap<&str, Family> = BTreeMap::new();
    for line in page.lines().filter(|line| line.starts_with("# ")) {
        let mut words = line.splitn(4, ' ').skip(1);
        let (Some(keyword), Some(name)) = (words.next(), words.next()) else {
            continue;
        };
        let rest = words.next().unwrap_or_default().to_owned();
        let family = described.entry(name).or_default();
        match keyword {
            "TYPE" => family.kind = rest,
            "HELP" => family.help = rest.trim_end_matches('.').to_owned(),
            _ => {}
        }
    }

    let mut families = Families::new();
    for line in page.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        let name = line.split(['{', ' ']).next().unwrap();
        let (base, suffix) = ["", "_bucket", "_sum", "_count", "_total", "_info"]
            .iter()
            .find_map(|suffix| {
                let base = name.strip_suffix(suffix)?;
                described.contains_key(base).then_some((base, *suffix))
            })
            .unwrap_or_else(|| panic!("no TYPE for {line}"));
        let reported = match suffix {
            "_total" | "_info" => name,
            _ => base,
        };

        let family = families.entry(reported.to_owned()).or_insert_with(|| described[base].clone());
        if let Some((_, rest)) = line.split_once('{') {
            let labels = rest.rsplit_once('}').unwrap().0;
            let names = labels.split("\",").filter_map(|label| label.split('=').next());
            family.labels.extend(
                names
                    .map(|item| item.trim_matches(',').to_owned())
                    .filter(|item| item != "le" && !item.is_empty()),
            );
        }
    }

    families
}

/// Returns a status in which every field that has a metric is set.
fn status(leader: &str) -> ClusterStatus {
    let condition = Condition {
        kind: "Ready".into(),
        status: "True".into(),
        reason: String::new(),
        message: String::new(),
        last_transition_time: String::new(),
        observed_generation: None,
    };
    let member = MemberStatus {
        name: leader.into(),
        role: "leader".into(),
        db_size: Some(1),
        db_size_in_use: Some(1),
        ..MemberStatus::default()
    };
    let side = SideStatus {
        expires: Some("2027-01-01T00:00:00Z".into()),
        authority_expires: Some("2036-01-01T00:00:00Z".into()),
        ..SideStatus::default()
    };

    ClusterStatus {
        leader: Some(leader.into()),
        members: vec![member],
        daily_growth: Some(1),
        certificates: Some(CertificatesStatus { peer: Some(side.clone()), client: Some(side) }),
        backup: Some(VerifiedBackup { time: "2027-01-01T00:00:00Z".into(), ..VerifiedBackup::default() }),
        conditions: vec![Condition { kind: "Recording".into(), ..condition.clone() }, condition],
        ..ClusterStatus::default()
    }
}

/// Records one sample of every per-cluster metric.
fn count_into(metrics: &Arc<telemetry::metrics::Metrics>) {
    let desired = Desired {
        size: ClusterSize::new(3).unwrap(),
        version: "3.6.18".parse().unwrap(),
        options: EtcdOptions::default(),
        tls: Default::default(),
        awaited_credentials: None,
        former: Default::default(),
        ca_changes: Default::default(),
        client_plaintext: false,
        server_only: false,
        rotation_window: None,
        rotate: None,
        token: None,
        adopt: false,
        asleep: false,
        maintenance: Default::default(),
        auth: None,
        users: None,
        user_uids: Default::default(),
        restores: false,
        joins: false,
        join_request: None,
        replaces_misplaced: false,
        paused: false,
        problems: Vec::new(),
        pod: None,
    };

    metrics.step("Start", "done");
    metrics.record(Duration::ZERO, &desired, &status("a"));
    let base = Base { revision: 1, time: jiff::Timestamp::UNIX_EPOCH, bytes: 1 };
    metrics.record_backlog(Some(Backlog { base, until: 2, bytes: Some(1) }));
    metrics.failed_pass();
    let observe = Arc::clone(metrics).call_observer();
    observe(Call::Status, Duration::ZERO, Some(&Class::Refused));
}

/// The metrics of `quorate up`.
pub fn local_mode_metrics() -> Families {
    let metrics = telemetry::metrics::Metrics::default().for_cluster("", "demo");
    count_into(&metrics);
    read(&metrics.render().unwrap())
}

/// The metrics that an agent has in addition to those of `quorate up`.
pub fn agent_metrics() -> Families {
    let mut own = read(&telemetry::metrics::Metrics::for_agent(false).render().unwrap());
    let local = local_mode_metrics();
    own.retain(|name, _| !local.contains_key(name));
    own
}

/// The metrics of `quorate operator`.
pub fn operator_metrics() -> Families {
    let metrics = telemetry::metrics::Metrics::for_operator();
    let cluster = metrics.for_cluster("default", "demo");
    count_into(&cluster);

    let operator = metrics.operator();
    operator.leader(true);
    operator.reconciled("clusters", "done");
    drop(operator.waiting("clusters"));
    operator.called("get", "pods".into(), "200".into(), Duration::ZERO);
    operator.event("sent");

    read(&metrics.render().unwrap())
}

/// The metrics of `quorate-registrator`.
pub fn registrator_metrics() -> Families {
    let metrics = registrator::metrics::Metrics::default();
    metrics.decided(1, 0, 0);
    metrics.unregistered([("web", registrator::serving::Reason::Unhealthy)]);
    metrics.written(1, 0);
    metrics.heard();
    metrics.listening(true);
    metrics.pass_begins();
    metrics.passed(true);
    metrics.wrote(1, 0);
    metrics.docker_error();
    metrics.etcd_error("away");
    read(&metrics.render().unwrap())
}

/// The metrics of a real member that has peers.
pub fn etcd_member_metrics(binary: &Binary) -> Families {
    let cluster = Cluster::start(binary, 3, &[]);
    let address = cluster.members[0].metrics_url.strip_prefix("http://").unwrap().to_owned();

    let mut page = String::new();
    // Round trips to peers are measured only after the members have connected.
    quorate_test::etcd::wait_until("round trips are measured", || {
        let mut stream = TcpStream::connect(&address).unwrap();
        write!(stream, "GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n").unwrap();
        page.clear();
        stream.read_to_string(&mut page).unwrap();
        page.contains("\netcd_network_peer_round_trip_time_seconds_bucket{")
    });

    read(page.split_once("\r\n\r\n").unwrap().1)
}

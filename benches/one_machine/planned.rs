//! Measures each planned change under load, compared with the same load without a change.

use std::{
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use quorate_plan::{Decision, Policy, World, status::ClusterStatus};
use quorate_test::{
    SECONDS,
    bench::{
        large::TIMEOUT,
        report::{Report, busy},
    },
    etcd::Binary,
    in_process::{AfterStep, drive, fast_policy, runtime, settled},
    leader::{lead_by_oldest, lead_by_youngest},
    load::Load,
    readiness::Watch,
    up::Up,
};

use crate::{
    budget::Budget,
    measurements::{Impact, LOAD_MARGIN, PAUSE, RATE, Rows, Run, under_load},
    runs,
};

/// The certificate lifetime for the renewal measurement, short enough for certificates to expire during it.
const LIFETIME: Duration = Duration::from_secs(30);

struct Change {
    name: &'static str,
    prepare: fn(&Up),
    apply: fn(&Up),
}

/// The changes run in this order on one cluster, and each starts with the size that the previous change left.
const CHANGES: [Change; 12] = [
    Change { name: "3 → 5", prepare: |_| {}, apply: |up| scale(up, 5) },
    Change { name: "5 → 3, followers removed", prepare: lead_by_oldest, apply: |up| scale(up, 3) },
    Change { name: "3 → 5", prepare: |_| {}, apply: |up| scale(up, 5) },
    Change { name: "5 → 3, leader removed first", prepare: lead_by_youngest, apply: |up| scale(up, 3) },
    Change { name: "3 → 7", prepare: |_| {}, apply: |up| scale(up, 7) },
    Change { name: "7 → 3, leader removed first", prepare: lead_by_youngest, apply: |up| scale(up, 3) },
    Change { name: "restart a follower", prepare: |_| {}, apply: |up| restart(up, &up.follower()) },
    Change { name: "restart the leader", prepare: |_| {}, apply: |up| restart(up, &up.leader()) },
    Change { name: "rolling update of a flag", prepare: |_| {}, apply: roll },
    Change { name: "plain text → TLS", prepare: |_| {}, apply: |up| set_tls(up, "Managed", "https://") },
    Change { name: "CA rotation", prepare: |_| {}, apply: rotate },
    Change { name: "TLS → plain text", prepare: |_| {}, apply: |up| set_tls(up, "Disabled", "http://") },
];

pub fn measure(report: &mut Report, versions: &[Binary], budget: &mut Budget) {
    report.paragraph("### Planned changes under load");
    report.paragraph(&format!(
        "{} run(s) of each change. The load is a constant {RATE} puts per second to the endpoints in the \
         status, with a 1 s timeout and one retry at the next endpoint. A gap is the time between two \
         acknowledged puts, and the value in parentheses is its ratio to the same load without a change. \
         The last two columns are the increase of the raft term and the fewest members that reported \
         themselves ready, both for the worst run. Before: {}.",
        runs(),
        busy::busy()
    ));
    for binary in versions {
        let mut rows = Rows::default();
        for _ in 0..runs() {
            one_run(binary, &mut rows);
        }
        report_rows(report, &format!("etcd {}", binary.version), rows, budget);
    }
}

fn report_rows(report: &mut Report, title: &str, rows: Rows, budget: &mut Budget) {
    rows.write(report, title);
    budget.planned.extend(rows.changes.into_iter().map(|(_, tally)| tally));
    budget.baseline.push(rows.baseline);
}

/// Measures replacements with the newest etcd version.
pub fn moves(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let up = Up::start(versions.last().expect("an etcd binary"), 3);
    up.wait_ready(3);
    sleep(PAUSE);
    quorate_test::bench::moves::compare(
        report,
        "move in local mode",
        &|| Load::start(&up.dir(), RATE),
        &[
            ("replace a follower", &|| replace(&up, &up.follower())),
            ("replace the leader", &|| replace(&up, &up.leader())),
        ],
    );
}

/// Measures the upgrade from each etcd version to the next.
pub fn upgrade(report: &mut Report, versions: &[Binary], budget: &mut Budget) {
    let [first, later @ ..] = versions else {
        return;
    };
    if later.is_empty() {
        return;
    }
    report.paragraph("### Upgrades under load");
    report.paragraph(&format!("{} run(s), the same load. Before: {}.", runs(), busy::busy()));
    let mut rows = Rows::default();
    for _ in 0..runs() {
        let mut up = Up::prepare(first, 3);
        up.others = later.to_vec();
        up.run();
        up.wait_ready(3);
        sleep(PAUSE);
        rows.without_change(&up);
        for (from, to) in versions.iter().zip(later) {
            let name = format!("{} → {}", from.version, to.version);
            rows.add(&name, under_load(&up, |up| to_version(up, to)));
        }
    }
    report_rows(report, "upgrade", rows, budget);
}

fn to_version(up: &Up, to: &Binary) {
    let expected = to.version.to_string();
    up.write_manifest(&format!("{{size: 3, version: {expected}}}"));
    up.wait("the upgrade", SECONDS(180), |status| {
        let all = status
            .members
            .iter()
            .all(|member| member.version.as_deref() == Some(expected.as_str()));
        all && status.updated_members == 3 && status.is("Ready")
    });
}

fn one_run(binary: &Binary, rows: &mut Rows) {
    let up = Up::start(binary, 3);
    up.wait_ready(3);
    sleep(PAUSE);
    rows.without_change(&up);
    for change in &CHANGES {
        (change.prepare)(&up);
        sleep(PAUSE);
        rows.add(change.name, under_load(&up, change.apply));
    }
    drop(up);
    rows.add("certificates renewed", renewal(binary));
}

/// Measures a period under load in which all certificates are renewed and the old certificates expire. `up`
/// issues certificates for a year, so this runs the reconciler in process with a shorter lifetime.
fn renewal(binary: &Binary) -> Run {
    let up = Up::prepare(binary, 3);
    up.write_spec(&format!("{{size: 3, version: {}}}", binary.version));
    let policy = || Policy { certificate_lifetime: LIFETIME, ..fast_policy() };
    let go_on = |_: &_, _: &_, _: &_| AfterStep::Continue;
    let term = |world: &World| {
        let reports = world.members.iter().filter_map(|member| member.report.as_ref());
        reports.map(|report| report.term).max().unwrap_or_default()
    };
    let runtime = runtime();
    let before = runtime.block_on(drive(&up, policy(), SECONDS(90), go_on, settled(3)));
    let urls: Vec<_> = before.members.iter().map(|member| member.client_url.clone()).collect();
    let load = Load::secured(Arc::new(move || urls.clone()), up.dir().join("tls"), RATE);
    let watch = Watch::begin(&up);
    let start = Instant::now();
    let finished = |_: &World, _: &Decision| start.elapsed() > LIFETIME + LOAD_MARGIN;
    let after = runtime.block_on(drive(&up, policy(), LIFETIME * 3, go_on, finished));
    let elapsed = start.elapsed();
    let terms = i64::try_from(term(&after) - term(&before)).unwrap_or_default();
    let impact = Impact { terms, ready: watch.lowest().by_readyz };
    (elapsed, load.finish(), impact)
}

fn scale(up: &Up, size: i64) {
    up.succeed(&["scale", &size.to_string()]);
    up.wait_ready(size);
}

fn roll(up: &Up) {
    let generation = up.status().observed_generation;
    up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{snapshotCount: 5000}}}}", up.binary.version));
    up.wait("the rolling update", SECONDS(90), |status| {
        status.observed_generation > generation && status.updated_members == 3 && status.is("Ready")
    });
}

fn set_tls(up: &Up, mode: &str, scheme: &str) {
    let tls = format!("{{peer: {{mode: {mode}}}, client: {{mode: {mode}}}}}");
    let version = up.binary.version;
    up.write_spec(&format!("{{size: 3, version: {version}, tls: {tls}, etcd: {{snapshotCount: 5000}}}}"));
    up.wait("the TLS change", SECONDS(180), |status| {
        let mut urls = status.members.iter().flat_map(|member| [&member.peer_url, &member.client_url]);
        urls.all(|url| url.starts_with(scheme)) && status.updated_members == 3 && status.is("Ready")
    });
}

pub fn rotate(up: &Up) {
    let signs = |status: &ClusterStatus| {
        let sides = status.certificates.clone().unwrap_or_default();
        [sides.peer, sides.client]
            .map(|side| side.unwrap_or_default())
            .map(|side| (side.authority, side.step))
    };
    let before = signs(&up.status());
    up.succeed(&["rotate-certificates"]);
    up.wait("the CA rotation", TIMEOUT, |status| {
        let now = signs(status);
        let replaced = now.iter().zip(&before).all(|(now, old)| now.0 != old.0 && now.1.is_none());
        replaced && status.updated_members == 3 && status.is("Ready")
    });
}

pub fn replace(up: &Up, name: &str) {
    up.succeed(&["replace", name]);
    up.wait("the replacement", TIMEOUT, |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().all(|member| member.name != name)
    });
}

pub fn restart(up: &Up, name: &str) {
    let before = up.member_pid(name);
    up.succeed(&["restart", name]);
    up.wait("the restart", TIMEOUT, |status| status.is("Ready") && up.member_pid(name) != before);
}

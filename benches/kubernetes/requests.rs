//! Measures the CPU and memory that each kind of container needs, with TLS and the default requests.

use std::{
    collections::BTreeMap,
    fs,
    thread::{scope, sleep},
    time::{Duration, Instant},
};

use kube::api::{Patch, PatchParams};
use quorate_api::EtcdCluster;
use quorate_test::{
    SECONDS,
    bench::report::{
        Report, ms,
        process::{mib, try_cpu, try_resident_kib},
        quantile, s,
    },
    etcd::wait_until,
    kubernetes::{
        clients::{self, Direction},
        namespace::TestNamespace,
        pressure::{BusyPods, WITH_BACKUPS, create_backup_volume, write_values},
    },
};
use serde_json::json;

use crate::members::quiet_namespace;

/// Each kind of container, with the arguments of its main process.
const KINDS: [(&str, &str); 4] = [
    ("member", "quorate\0member\0run"),
    ("recorder", "quorate\0backup\0record"),
    ("backup Pod", "quorate\0backup\0pod"),
    ("operator", "quorate\0operator"),
];

/// The resources that the processes of one container have used.
#[derive(Default)]
struct Usage {
    kind: Option<&'static str>,
    /// The CPU time of each process at the start and at the last sample.
    cpu: BTreeMap<u32, (f64, f64)>,
    peak_kib: u64,
}

/// Adds a sample of every process in a Pod to the usage of its cgroup.
fn sample(containers: &mut BTreeMap<String, Usage>, is_first: bool) {
    let mut resident = BTreeMap::<String, u64>::new();
    let pids = fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    for pid in pids {
        let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let cgroup = read("cgroup");
        if !cgroup.contains("kubepods") {
            continue;
        }
        let (Some(cpu), Some(kib)) = (try_cpu(pid), try_resident_kib(pid)) else {
            continue;
        };
        *resident.entry(cgroup.clone()).or_default() += kib;
        let (usage, command) = (containers.entry(cgroup).or_default(), read("cmdline"));
        let kind = KINDS.iter().find(|(_, arguments)| command.contains(arguments));
        usage.kind = usage.kind.or(kind.map(|(name, _)| *name));
        usage.cpu.entry(pid).or_insert((if is_first { cpu } else { 0.0 }, cpu)).1 = cpu;
    }
    for (cgroup, kib) in resident {
        containers
            .entry(cgroup)
            .and_modify(|usage| usage.peak_kib = usage.peak_kib.max(kib));
    }
}

/// Returns a row with the average CPU and the peak resident memory of each kind of container during `work`. Of several
/// containers, the highest values count.
fn usage_during(description: &str, work: impl FnOnce() + Send) -> Vec<String> {
    let (start, mut containers) = (Instant::now(), BTreeMap::new());
    sample(&mut containers, true);
    scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            sleep(Duration::from_millis(200));
            sample(&mut containers, false);
        }
    });
    let elapsed = start.elapsed();
    let cells = KINDS.map(|(kind, _)| {
        let all = || containers.values().filter(|usage| usage.kind == Some(kind));
        let cpu = all().map(|usage| usage.cpu.values().map(|(first, last)| last - first).sum::<f64>());
        let millicores = 1000.0 * cpu.fold(0.0, f64::max) / elapsed.as_secs_f64();
        let peak = all().map(|usage| usage.peak_kib).max();
        peak.map(|kib| format!("{millicores:.0}m, {}", mib(kib))).unwrap_or_default()
    });
    [description.to_owned(), s(elapsed)].into_iter().chain(cells).collect()
}

/// Returns the median time from a change of the spec until the status reflects it.
fn reaction(namespace: &TestNamespace) -> Duration {
    let api = namespace.api::<EtcdCluster>();
    let times = [true, false, true, false, true, false].map(|paused| {
        sleep(SECONDS(1));
        let (start, patch) = (Instant::now(), Patch::Merge(json!({"spec": {"paused": paused}})));
        let cluster = namespace.wait_for(api.patch("demo", &PatchParams::default(), &patch)).unwrap();
        wait_until("the status is current", || {
            namespace.status("demo").observed_generation == cluster.metadata.generation
        });
        start.elapsed()
    });
    quantile(&times, 0.5)
}

pub fn measure(report: &mut Report) {
    let (namespace, dir) = (quiet_namespace(), tempfile::tempdir().unwrap());
    create_backup_volume(&namespace);
    namespace.apply_spec("demo", &format!("size: 3\n{WITH_BACKUPS}"));
    let backup = || _ = namespace.quorate(&["backup", "demo"]);
    namespace.wait_applied();
    backup();
    namespace.wait("demo", "changes are recorded", |status| status.is("Recording"));
    clients::fetch(&namespace, dir.path());
    let mut rows = vec![usage_during("idle, empty database", || sleep(SECONDS(10)))];
    let idle_reaction = reaction(&namespace);

    let (neighbors, load) = (BusyPods::start(), clients::load(&namespace, 200, Direction::Tls, &dir));
    rows.push(usage_during("busy node, 200 puts a second", || sleep(SECONDS(25))));
    let busy_reaction = reaction(&namespace);
    drop(neighbors);
    let outcome = load.finish();

    let fill = || assert_eq!(write_values(&namespace, 1000, 100_000), 1000);
    rows.push(usage_during("writing 100 MB", fill));
    rows.push(usage_during("backup of 100 MB", backup));
    let _neighbors = BusyPods::start();
    rows.push(usage_during("busy node, backup of 100 MB", backup));
    let head: Vec<_> = ["CPU and peak memory", "duration"]
        .into_iter()
        .chain(KINDS.map(|(kind, _)| kind))
        .collect();
    report.table(&head, &rows);
    report.paragraph(&format!(
        "The status reflects a change of the spec after {}, and after {} on the busy node. The load: {outcome}.",
        ms(idle_reaction),
        ms(busy_reaction)
    ));
}

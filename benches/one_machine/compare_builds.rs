//! Compares `quorate up` from two builds: startup, memory, CPU, and write gaps during planned changes. The
//! builds alternate, so that background load affects both equally.

use std::{
    env,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use quorate_test::{
    SECONDS,
    bench::report::{
        Report,
        process::{cpu, peak_kib},
    },
    etcd::Binary,
    load::Load,
    up::Up,
};

use crate::{budget::Budget, measurements::RATE, runs};

/// The number of rounds for each build, multiplied by `QUORATE_BENCH_RUNS`.
const ROUNDS: usize = 5;
/// The duration of the idle measurement.
const IDLE: Duration = Duration::from_secs(20);

/// The names of the values that each round measures.
const FIGURES: [&str; 8] = [
    "time to three ready members, s",
    "memory when idle, MiB",
    "CPU in 20 idle seconds, s",
    "3 → 5 → 3 and a rolling restart, s",
    "longest gap during these changes, ms",
    "replacement of a member with lost data, s",
    "peak memory, MiB",
    "total CPU, s",
];

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(other) = env::var_os("QUORATE_BENCH_BESIDE")
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
    else {
        return;
    };
    let today = quorate_test::up::quorate_path();
    let binary = &versions[versions.len() / 2];
    let rounds = ROUNDS * runs();
    let mut figures = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        // Alternate which build goes first.
        let order = if round % 2 == 0 { [0, 1] } else { [1, 0] };
        for index in order {
            figures[index].push(run_round(binary, if index == 0 { &other } else { &today }));
        }
    }
    report.paragraph("### Comparison with another build");
    report.paragraph(&format!(
        "etcd {}, median and range of {rounds} rounds. The other build is {}.",
        binary.version,
        other.display()
    ));
    let rows = FIGURES.iter().enumerate().map(|(row, name)| {
        let [(other, range), (today, todays)] =
            figures.each_ref().map(|all| median(all.iter().map(|item| item[row])));
        vec![(*name).to_owned(), range, todays, format!("{:.2}", today / other)]
    });
    report.table(&["", "other build", "this build", "ratio"], &rows.collect::<Vec<_>>());
}

/// Runs one round: creates a cluster, leaves it idle, then changes it under load.
fn run_round(binary: &Binary, executable: &Path) -> [f64; FIGURES.len()] {
    let mut up = Up::prepare(binary, 3);
    up.quorate = executable.to_owned();
    let start = Instant::now();
    up.run();
    up.wait_ready(3);
    let ready = start.elapsed();
    sleep(SECONDS(5));
    let before = cpu(up.pid());
    sleep(IDLE);
    let (idle, idle_kib) = (cpu(up.pid()) - before, peak_kib(up.pid()));

    let load = Load::start(&up.dir(), RATE);
    let start = Instant::now();
    for size in [5, 3] {
        up.succeed(&["scale", &size.to_string()]);
        up.wait_ready(size);
    }
    up.succeed(&["restart", "--all", "--wait"]);
    let changed = start.elapsed();
    let outcome = load.finish();
    assert_eq!(outcome.lost, 0);
    let (lost, start) = (up.follower(), Instant::now());
    up.delete_data(&lost);
    up.wait("the member is replaced", SECONDS(90), |status| {
        status.is("Ready") && status.members.iter().all(|member| member.name != lost)
    });
    let repaired = start.elapsed();
    let mib = |kib: u64| kib as f64 / 1024.0;
    [
        ready.as_secs_f64(),
        mib(idle_kib),
        idle,
        changed.as_secs_f64(),
        outcome.longest_gap().as_secs_f64() * 1e3,
        repaired.as_secs_f64(),
        mib(peak_kib(up.pid())),
        cpu(up.pid()),
    ]
}

/// Returns the median, and the median formatted with its range.
fn median(all: impl Iterator<Item = f64>) -> (f64, String) {
    let mut all: Vec<_> = all.collect();
    all.sort_by(f64::total_cmp);
    let middle = all[all.len() / 2];
    (middle, format!("{middle:.2} ({:.2} – {:.2})", all[0], all[all.len() - 1]))
}

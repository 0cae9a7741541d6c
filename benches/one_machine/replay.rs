//! Measures a restore that replays a long change log, beside the build in `QUORATE_BENCH_BESIDE` if that is set.
//!
//! Each write is one revision that puts 256 bytes into one of 10,000 keys, and a segment holds ten seconds of 200 writes
//! a second. `QUORATE_BENCH_WRITES=0,100000` selects the lengths of the log, and `QUORATE_BENCH_VALUE_BYTES` the size of
//! a value. Every restore is compared with the expected values, versions and revisions.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use etcd_client::{Client, GetOptions};
use quorate_etcd::Change;
use quorate_test::{
    HANG_TIMEOUT,
    bench::report::{Report, busy, s},
    etcd::Binary,
    history::{History, Keys, put},
    in_process::runtime,
    up::{Up, quorate_path},
};

use crate::{budget::Budget, runs};

const KEYS: usize = 10_000;
const SEGMENT: usize = 2_000;

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else {
        return;
    };
    let size =
        env::var("QUORATE_BENCH_VALUE_BYTES").map_or(256, |text| text.parse().expect("a number of bytes"));
    report.paragraph("### Replaying the change log");
    report.paragraph(&format!("etcd {}, values of {size} bytes. Before: {}.", binary.version, busy::busy()));
    let programs: Vec<_> = [quorate_path()]
        .into_iter()
        .chain(env::var_os("QUORATE_BENCH_BESIDE").map(PathBuf::from))
        .collect();
    let mut rows = Vec::new();
    for writes in env::var("QUORATE_BENCH_WRITES").unwrap_or("0,100000,1000000".into()).split(',') {
        let mut history = History::begin(binary.version.minor(), &[], vec![put("first", 0)]);
        let write = |number: &usize| {
            vec![Change {
                value: Some(number.to_le_bytes().repeat(size / 8)),
                ..put(format!("/app/{}", number % KEYS), 0)
            }]
        };
        for numbers in Vec::from_iter(0..writes.parse().expect("numbers of writes")).chunks(SEGMENT) {
            history.record(&[], numbers.iter().map(write));
        }
        for program in (0..runs()).flat_map(|_| &programs) {
            let [elapsed, cpu] = restore(program, binary, &history);
            let row = vec![program.display().to_string(), writes.to_owned(), elapsed, cpu];
            eprintln!("{}", row.join("  "));
            rows.push(row);
        }
    }
    report.table(&["binary", "writes", "`quorate restore`", "CPU time, including etcd"], &rows);
}

/// Returns the duration and the CPU time of a restore.
fn restore(program: &Path, binary: &Binary, history: &History) -> [String; 2] {
    let mut up = Up::prepare(binary, 3);
    up.quorate = program.to_owned();
    let mut command = Command::new(program);
    command.args(["restore", "--port", &up.port.to_string(), "--dir"]).arg(up.dir());
    command.arg("--from").arg(history.store()).arg("--etcd").arg(&binary.path);
    let (start, used) = (Instant::now(), cpu_of_children());
    let output = command.output().unwrap();
    let figures = [s(start.elapsed()), format!("{:.1} s", cpu_of_children() - used)];
    assert!(output.status.success(), "{output:?}");
    up.run();
    up.wait("the members are ready", HANG_TIMEOUT, |status| status.is("Ready"));
    let all = runtime().block_on(async {
        let client = Client::connect([&up.status().members[0].client_url], None).await.unwrap();
        let mut kv = client.kv_client().max_decoding_message_size(usize::MAX);
        kv.get("", Some(GetOptions::new().with_all_keys())).await.unwrap()
    });
    let keys = all.kvs().iter().map(|kv| {
        (
            kv.key().into(),
            (kv.value().into(), kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease()),
        )
    });
    assert!(keys.collect::<Keys>() == history.keys, "{} restored other data", program.display());
    figures
}

/// Returns the CPU seconds of all descendants that have been waited for.
fn cpu_of_children() -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let ticks = stat.rsplit(')').next().unwrap().split_whitespace().skip(13).take(2);
    ticks.map(|ticks| ticks.parse::<f64>().unwrap()).sum::<f64>() / 100.0
}

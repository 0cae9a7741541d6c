//! Measures a compressed, encrypted backup to S3, compared with `etcdctl snapshot save`, `zstd | age` and the upload,
//! and the memory that it takes to write and to read such a backup.

use std::{fmt::Write, ops::Range, path::Path, process::Command, thread::sleep};

use etcd_client::Client;
use quorate_test::{
    SECONDS,
    bench::report::{Report, busy, process::mib, s},
    cloud::{Cloud, LOOPBACK},
    etcd::Binary,
    in_process::runtime,
    load::endpoints,
    tree,
    up::Up,
};

use super::{QUOTA, back_up, save, settle, text, timed, upload, with_ratio};
use crate::measurements::PAUSE;

/// The data sizes, in MiB.
const SIZES: [u64; 3] = [200, 1024, 2048];
const STORE: &str = "s3://backups/store";

pub fn measure(report: &mut Report, binary: &Binary) {
    let location = std::env::var("QUORATE_BENCH_STORE").unwrap_or("/dev/shm".into());
    report.paragraph("### Encrypted backups");
    report.paragraph(&format!(
        "etcd {}, three members with JSON values, S3 in {location}. Both sides use zstd level 1. Before: {}.",
        binary.version,
        busy::busy()
    ));
    let (dir, away) = (tempfile::tempdir().unwrap(), tempfile::tempdir_in(location).unwrap());
    let (cloud, age) = (Cloud::versitygw(LOOPBACK, away.path()), tree::tool("age"));
    let [key, saved, sealed] =
        ["key.txt", "by-hand.db", "by-hand.db.zst.age"].map(|name| dir.path().join(name));
    let keygen = |flag| {
        tree::output_text(&tree::run(&age.with_file_name("age-keygen"), &[flag, &text(&key)])).unwrap()
    };
    keygen("-o");
    let recipient = keygen("-y").trim().to_owned();
    let mut up = Up::prepare(binary, 3);
    let policy = format!(
        "store: {{url: {STORE}}}, schedule: 0 0 29 2 *, compression: zstd, encryption: {{recipients: [{recipient}]}}"
    );
    up.write_manifest(&format!(
        "{{size: 3, version: {}, etcd: {{quotaBackendBytes: {QUOTA}}}, backup: {{{policy}}}}}",
        binary.version
    ));
    up.environment = cloud.settings();
    up.run();
    up.wait_ready(3);
    let clear = || {
        quorate_util::files::create_empty_dir(&away.path().join("backups/store")).unwrap();
        [&saved, &sealed]
            .into_iter()
            .for_each(|file| quorate_util::files::remove(file).unwrap());
        rustix::fs::sync();
        sleep(PAUSE);
    };
    let manually = |file: &Path| {
        let script =
            r#"set -o pipefail; zstd -1 --quiet --stdout "$1" | "$2" --recipient "$3" --output "$4""#;
        let arguments = ["-c", script, "bash", &text(file), &text(&age), &recipient, &text(&sealed)];
        assert!(Command::new("bash").args(arguments).status().unwrap().success());
        upload(&cloud, &sealed);
    };
    let (mut rows, mut filled, url) = (Vec::new(), 0, endpoints(&up.dir()).remove(0));
    for size in SIZES {
        runtime().block_on(fill(&url, filled..size));
        filled = size;
        settle(&url);
        clear();
        let manual = save(&up, &saved, &manually);
        let stored = std::fs::metadata(&sealed).unwrap().len() / 1024;
        clear();
        let (elapsed, writing) = back_up(&up, STORE, &["--skip-verification"]);
        clear();
        let (verified, verifying) = back_up(&up, STORE, &[]);
        let (checked, reading) = timed(&up, &["backup", "verify", "--identity", &text(&key)]);
        rows.push(vec![
            format!("{size} MiB"),
            mib(stored),
            s(manual),
            with_ratio(elapsed, manual),
            with_ratio(verified, manual),
            s(checked),
            [writing, verifying, reading].map(mib).join(" / "),
        ]);
    }
    let head = [
        "data",
        "stored",
        "`etcdctl snapshot save`, zstd, age and upload",
        "`quorate backup`",
        "… with verification",
        "`quorate backup verify`",
        "VmHWM of these three commands",
    ];
    report.table(&head, &rows);
}

/// Writes values of 1 MiB. They are JSON with random fields, so that they compress about as well as real data.
async fn fill(url: &str, numbers: Range<u64>) {
    let mut client = Client::connect([url], None).await.unwrap();
    for number in numbers {
        let (mut value, mut rng) = (String::new(), fastrand::Rng::with_seed(number));
        while value.len() < 1 << 20 {
            let (uid, port) = (rng.u64(..1 << 56), rng.u16(..1 << 14));
            writeln!(value, r#"{{"kind":"Endpoint","uid":"{uid:x}","port":{port},"ready":true}}"#).unwrap();
        }
        let start = std::time::Instant::now();
        while let Err(error) = client.put(format!("json-{number}"), value.clone(), None).await {
            assert!(start.elapsed() < SECONDS(60), "{error}");
        }
    }
}

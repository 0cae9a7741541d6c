//! Tests a member's flags against real etcd: each version must start with them and accept the expected names.

use std::{collections::BTreeSet, process::Command};

use quorate_api::EtcdSpec;
use quorate_member::{Addresses, CertificateFiles, Launch, checked_flags, render, unknown_flag};
use quorate_plan::{
    Admission, ClusterState, EtcdOptions, EtcdVersion, MemberName, Peer, Sides,
    options::{AllowedValues, LOG_LEVELS, MAX_REQUEST_BYTES, MIN_REQUEST_BYTES, OPTIONS, refused_flag},
    version::Minor,
};
use quorate_test::{
    etcd::{Binary, Etcd, binary, wait_until},
    tag,
};
use serde_json::Value;

/// A member with every option set starts, becomes ready, logs to the configured file and rotates it.
fn starts_with_everything(minor: Minor, extra: &[(&str, &str)]) {
    let binary = binary(minor);
    let dir = tempfile::tempdir().unwrap();
    let mut etcd = Etcd::prepare(&binary, "demo-a", dir.path());
    let data = etcd.dir.join("data").display().to_string();
    let log = etcd.dir.join("log").display().to_string();
    let extra = extra.iter().chain(&[("max-txn-ops", "256")]);
    let options = EtcdOptions {
        // etcd cannot serve with the lowest values of these options.
        snapshot_count: Some(5_000),
        heartbeat_interval: Some(100),
        election_timeout: Some(1_000),
        extra_args: extra.map(|(flag, value)| (flag.to_string(), value.to_string())).collect(),
        ..every_option(Bound::Lowest)
    };
    let member = SingleMember::new(&etcd);
    let launch = Launch { log_file: Some(&log), ..member.launch(binary.version, &options, &data) };
    for flag in options.extra_args.keys() {
        assert_eq!(unknown_flag(flag, binary.version), None, "{flag}");
    }
    etcd.start_with(render(&launch));
    etcd.wait_ready();
    let log_text = || std::fs::read_to_string(&log).unwrap();
    // The readiness probe can succeed before this line is logged.
    wait_until("etcd logs that it is ready", || log_text().contains("ready to serve client requests"));
    let written = log_text();
    assert!(written.contains("\"initial-cluster-state\":\"new\""), "{written}");
    // The second start uses the cluster state `existing` and the same data.
    etcd.start_with(render(&Launch { first_start: false, ..launch }));
    etcd.wait_ready();
    let text = std::fs::read_to_string(&log).unwrap();
    assert!(text.contains("\"initial-cluster-state\":\"existing\"") && text.len() > written.len());
    // Look for the check itself, because 3.6 and later log `"initial-corrupt-check":false` even with the
    // feature gate enabled. A member without data skips the check.
    assert!(
        !written.contains("initial corruption check") && text.contains("starting initial corruption check")
    );
    println!("etcd {}: {} bytes of log; standard error: {:?}", binary.version, text.len(), etcd.output());

    // A log that has reached its size limit is rotated at the next write.
    etcd.kill();
    std::fs::File::options()
        .write(true)
        .open(&log)
        .unwrap()
        .set_len(16 << 20)
        .unwrap();
    etcd.restart();
    etcd.wait_ready();
    println!("etcd {}: rotated into {:?}", binary.version, files(&etcd));
    assert_eq!(files(&etcd).len(), 2);
    assert!(std::fs::metadata(&log).unwrap().len() < 1 << 20);
}

/// One end of an option's range.
#[derive(Clone, Copy)]
enum Bound {
    Lowest,
    Highest,
}

/// Returns options in which every field is set to the given end of its range.
fn every_option(end: Bound) -> EtcdOptions {
    let pick = |lowest: Value, highest: Value| match end {
        Bound::Lowest => lowest,
        Bound::Highest => highest,
    };
    let value = |takes| match takes {
        AllowedValues::Numbers(from, to, _) => pick(from.into(), to.into()),
        AllowedValues::Words(words) => pick(words[0].into(), words[words.len() - 1].into()),
        AllowedValues::Durations(from, to) => pick(from.into(), to.into()),
        AllowedValues::Text => "1h".into(),
        AllowedValues::Switch(absent) => absent.into(),
    };
    let spec: serde_json::Map<_, _> = OPTIONS
        .iter()
        .map(|option| (option.field.to_owned(), value(option.takes)))
        .collect();
    serde_json::from_value::<EtcdSpec>(spec.into()).unwrap().0
}

quorate_test::test_versions!(reads_every_option: V3_5, V3_6, V3_7);

/// etcd parses the flag of every option that its version supports, at both ends of the option's range.
fn reads_every_option(minor: Minor) {
    let binary = binary(minor);
    for end in [Bound::Lowest, Bound::Highest] {
        let options = every_option(end);
        for option in OPTIONS {
            let Some(flag) = option.flag_of(minor) else {
                continue;
            };
            let flag = format!("--{flag}={}", (option.value)(&options).unwrap());
            // `--version` makes etcd exit after it has parsed all flags.
            let output = Command::new(&binary.path).args([&flag, "--version"]).output().unwrap();
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{flag} on {}: {stderr}", binary.version);
        }
    }
}

/// The launch settings of a single-member cluster, other than its options.
struct SingleMember {
    name: MemberName,
    admission: Admission,
    addresses: Addresses,
    certificates: Sides<Option<CertificateFiles>>,
}

impl SingleMember {
    fn new(etcd: &Etcd) -> Self {
        Self {
            name: MemberName(etcd.name.clone()),
            admission: Admission {
                state: ClusterState::New,
                initial_cluster: vec![Peer { name: etcd.name.clone(), url: etcd.peer_url.clone() }],
                token: "demo-uid".into(),
                id: None,
            },
            // The member advertises the URLs that it listens on.
            addresses: Addresses {
                listen_client_url: etcd.client_url.clone(),
                listen_peer_url: etcd.peer_url.clone(),
                listen_metrics_url: etcd.metrics_url.clone(),
                advertise_client_url: etcd.client_url.clone(),
                advertise_peer_url: etcd.peer_url.clone(),
            },
            certificates: Sides::default(),
        }
    }

    /// Returns the member's first launch, which logs to stderr.
    fn launch<'a>(&'a self, version: EtcdVersion, options: &'a EtcdOptions, data: &'a str) -> Launch<'a> {
        Launch {
            name: &self.name,
            version,
            options,
            admission: &self.admission,
            addresses: &self.addresses,
            certificates: &self.certificates,
            data_dir: data,
            log_file: None,
            first_start: true,
            initial_check: true,
        }
    }
}

/// Restarts a member on the same data with each set of options. Calls `check` whenever the member is ready.
fn starts_with_each(minor: Minor, all: &[EtcdOptions], check: impl Fn(&Etcd, &EtcdOptions, &str)) {
    let binary = binary(minor);
    let dir = tempfile::tempdir().unwrap();
    let mut etcd = Etcd::prepare(&binary, "demo-a", dir.path());
    let data = etcd.dir.join("data").display().to_string();
    let member = SingleMember::new(&etcd);
    for (count, options) in all.iter().enumerate() {
        let log = etcd.dir.join(format!("log-{count}")).display().to_string();
        let launch = member.launch(binary.version, options, &data);
        etcd.start_with(render(&Launch { first_start: count == 0, log_file: Some(&log), ..launch }));
        etcd.wait_ready();
        check(&etcd, options, &std::fs::read_to_string(&log).unwrap_or_default());
    }
}

quorate_test::test_versions!(
    serves_at_every_log_level:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

/// etcd becomes ready with every log level that the spec allows, and logs at that level.
fn serves_at_every_log_level(minor: Minor) {
    let leveled = |level: &str| EtcdOptions { log_level: Some(level.to_owned()), ..EtcdOptions::default() };
    let all: Vec<_> = LOG_LEVELS.iter().map(|level| leveled(level)).collect();
    starts_with_each(minor, &all, |_, options, log| {
        let level = options.log_level.as_deref().unwrap();
        assert_eq!(log.contains("\"level\":\"debug\""), level == "debug", "{level}");
        assert_eq!(log.contains("\"level\":\"info\""), ["debug", "info"].contains(&level), "{level}");
    });
}

quorate_test::test_versions!(
    enforces_the_request_size_limit:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

/// etcd accepts both limits of `maxRequestBytes`, and rejects only requests above the configured size.
fn enforces_the_request_size_limit(minor: Minor) {
    let bounded = |bytes: i64| EtcdOptions { max_request_bytes: Some(bytes), ..EtcdOptions::default() };
    let all =
        [bounded(MIN_REQUEST_BYTES), EtcdOptions::default(), bounded(4 << 20), bounded(MAX_REQUEST_BYTES)];
    starts_with_each(minor, &all, |etcd, options, _| {
        let limit = usize::try_from(options.max_request_bytes.unwrap_or(1_572_864)).unwrap();
        // A larger request would exceed etcd's request timeout.
        let sizes = [limit - 1024, limit + 1024].map(|size| size.min(5 << 20));
        let passed = sizes.map(|size| put(etcd, size));
        let [below, above] = &passed;
        assert_eq!((below.is_ok(), above.is_ok()), (true, limit > 5 << 20), "{limit}: {passed:?}");
    });
}

/// Puts a value of `size` bytes.
fn put(etcd: &Etcd, size: usize) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut client = etcd_client::Client::connect([&etcd.client_url], None)
            .await
            .map_err(|error| error.to_string())?;
        client
            .put("key", vec![b'x'; size], None)
            .await
            .map(|_| ())
            .map_err(|error| error.to_string())
    })
}

quorate_test::test_versions!(
    skips_a_disabled_initial_check:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

/// A member skips the initial corruption check if the spec disables it, even with another feature gate set.
fn skips_a_disabled_initial_check(minor: Minor) {
    let checked = EtcdOptions::default();
    let gates = match minor {
        Minor::V3_5 => Default::default(),
        _ => [("feature-gates".to_owned(), "CompactHashCheck=true".to_owned())].into(),
    };
    let unchecked = EtcdOptions { initial_corruption_check: Some(false), ..EtcdOptions::default() };
    let beside = EtcdOptions { extra_args: gates, ..unchecked.clone() };
    // The first start has nothing to compare.
    let all = [checked.clone(), checked, unchecked, beside];
    let seen = std::cell::RefCell::new(Vec::new());
    starts_with_each(minor, &all, |_, _, log| {
        seen.borrow_mut().push(log.contains("starting initial corruption check"));
    });
    assert_eq!(*seen.borrow(), [false, true, false, false]);
}

/// Returns the names of the log file and its rotated copies.
fn files(etcd: &Etcd) -> Vec<String> {
    let all = std::fs::read_dir(&etcd.dir).unwrap().flatten();
    all.map(|item| item.file_name().display().to_string())
        .filter(|name| name.starts_with("log"))
        .collect()
}

quorate_test::test_versions!(accepts_the_expected_flag_names: V3_5, V3_6, V3_7);

/// `unknown_flag` reports exactly the flags that the etcd binary rejects.
fn accepts_the_expected_flag_names(minor: Minor) {
    let binary = binary(minor);
    for flag in checked_flags() {
        // `--version` makes etcd exit after it has parsed all flags.
        let output = Command::new(&binary.path)
            .args([&format!("--{flag}=1"), "--version"])
            .output()
            .unwrap();
        let refused = String::from_utf8_lossy(&output.stderr).contains("flag provided but not defined");
        assert_eq!(unknown_flag(flag, binary.version).is_some(), refused, "--{flag} on {}", binary.version);
    }
}

/// `judged_flags` covers every flag that only some versions list in their help.
#[test]
fn no_difference_between_the_versions_is_missed() {
    let help = |minor| documented(&binary(minor));
    let versions = [help(Minor::V3_5), help(Minor::V3_6), help(Minor::V3_7)];
    let everywhere = &(&versions[0] & &versions[1]) & &versions[2];
    let all: BTreeSet<_> = versions.iter().flatten().cloned().collect();
    let judged: BTreeSet<_> = checked_flags().map(str::to_owned).collect();
    let missed: Vec<_> = (&(&all - &everywhere) - &judged)
        .into_iter()
        // Quorate manages discovery itself.
        .filter(|flag| refused_flag(flag).is_none() && !flag.starts_with("discovery"))
        .collect();
    assert!(
        everywhere.len() > 60 && missed.is_empty(),
        "{} everywhere, missed: {missed:?}",
        everywhere.len()
    );
}

/// Returns the flags in a binary's `--help`.
fn documented(binary: &Binary) -> BTreeSet<String> {
    let output = Command::new(&binary.path).arg("--help").output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    let flags = text.lines().filter_map(|line| line.trim_start().strip_prefix("--"));
    flags
        .filter_map(|line| line.split([' ', '=', ')']).next())
        .filter(|flag| !flag.is_empty())
        .map(str::to_owned)
        .collect()
}

#[tag(soak)]
#[test]
fn v3_5_starts_with_everything() {
    starts_with_everything(Minor::V3_5, &[("experimental-compact-hash-check-enabled", "true")]);
}

#[test]
fn v3_6_starts_with_everything() {
    starts_with_everything(Minor::V3_6, &[("feature-gates", "CompactHashCheck=true"), ("max-learners", "1")]);
}

/// etcd 3.6 accepts both spellings, so Quorate's feature gate can be combined with a deprecated flag for
/// another feature.
#[tag(soak)]
#[test]
fn v3_6_starts_with_old_spellings() {
    starts_with_everything(
        Minor::V3_6,
        &[
            ("experimental-compact-hash-check-enabled", "true"),
            ("experimental-snapshot-catchup-entries", "4000"),
        ],
    );
}

#[tag(soak)]
#[test]
fn v3_7_starts_with_everything() {
    starts_with_everything(Minor::V3_7, &[("feature-gates", "CompactHashCheck=true"), ("max-learners", "1")]);
}

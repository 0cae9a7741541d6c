use serde_json::json;

use super::*;

#[test]
fn the_first_difference_is_named() {
    let plain = EtcdOptions::default();
    assert_eq!(difference(&plain, &plain), None);
    let tuned = EtcdOptions { snapshot_count: Some(5000), ..plain.clone() };
    assert_eq!(difference(&plain, &tuned).unwrap(), "snapshotCount: etcd's default → 5000");
    let args = EtcdOptions { extra_args: [("max-txn-ops".into(), "9".into())].into(), ..plain.clone() };
    assert_eq!(difference(&args, &plain).unwrap(), "extraArgs.max-txn-ops");
    let level = EtcdOptions { log_level: Some("warn".into()), ..plain.clone() };
    assert_eq!(difference(&level, &plain).unwrap(), "logLevel: warn → etcd's default");
    let unchecked = EtcdOptions { initial_corruption_check: Some(false), ..plain.clone() };
    assert_eq!(difference(&plain, &unchecked).unwrap(), "initialCorruptionCheck: true → false");
}

/// The full stored format of the first release. Reading or writing it differently would restart every member.
#[test]
fn the_stored_format_is_stable() {
    let stored = json!({
        "quotaBackendBytes": 8_589_934_592_i64, "autoCompaction": {"mode": "periodic", "retention": "1h"},
        "snapshotCount": 5000, "heartbeatInterval": 200, "electionTimeout": 2000, "maxRequestBytes": 10_485_760,
        "logLevel": "warn", "noInitialCheck": true, "extraArgs": {"max-txn-ops": "512"}, "extraEnv": {"GOGC": "50"},
    });
    let options = EtcdOptions {
        quota_backend_bytes: Some(8 << 30),
        snapshot_count: Some(5000),
        heartbeat_interval: Some(200),
        election_timeout: Some(2000),
        max_request_bytes: Some(10 << 20),
        auto_compaction_mode: Some("periodic".into()),
        auto_compaction_retention: Some("1h".into()),
        log_level: Some("warn".into()),
        initial_corruption_check: Some(false),
        extra_args: [("max-txn-ops".into(), "512".into())].into(),
        extra_env: [("GOGC".into(), "50".into())].into(),
        ..EtcdOptions::default()
    };
    assert_eq!(serde_json::from_value::<EtcdOptions>(stored.clone()).unwrap(), options);
    assert_eq!(serde_json::to_value(&options).unwrap(), stored);
    assert_eq!(serde_json::from_value::<EtcdOptions>(json!({})).unwrap(), EtcdOptions::default());
    assert_eq!(serde_json::to_value(EtcdOptions::default()).unwrap(), json!({}));
}

#[test]
fn every_hint_names_the_bounds() {
    for EtcdOption { field, takes, hint, .. } in OPTIONS {
        let bounds = match takes {
            Numbers(from, to, others) => {
                let bounds = [from, to].into_iter().chain(*others);
                // A hint need not mention a lower bound of 1.
                bounds.filter(|end| ![1, i64::MAX].contains(end)).map(i64::to_string).collect()
            }
            Words(words) => words.iter().map(ToString::to_string).collect(),
            AllowedValues::Durations(from, to) => vec![from.to_string(), to.to_string()],
            Text | Switch(_) => Vec::new(),
        };
        assert!(bounds.iter().all(|bound| hint.contains(bound)), "{field}: {bounds:?} in {hint}");
    }
}

#[test]
fn the_bounds_of_an_option_are_inclusive() {
    let quota = Numbers(16, 20, &[-1]);
    for (number, allowed) in
        [(-2, false), (-1, true), (0, false), (15, false), (16, true), (20, true), (21, false)]
    {
        assert_eq!(quota.allows(Value::Number(number)), allowed, "{number}");
    }
    let interval = AllowedValues::Durations("100ms", "10m");
    for allowed in ["100ms", "1s", "60s", "10m", "600s", "600000ms"] {
        assert!(interval.allows(Value::Text(allowed)), "{allowed}");
    }
    for refused in ["", "99ms", "11m", "1h", "5", "s", "1.5s", "-1s", "1m30s", "1 s", "0000001s", "5d", "é"]
    {
        assert!(!interval.allows(Value::Text(refused)), "{refused}");
    }
    assert!(!interval.allows(Value::Number(5)));
}

//! The table of etcd options, with one row for each option.
//!
//! Each row defines a field of `spec.etcd` with its type and description. The CRD validation rule, the
//! equivalent offline validation, the etcd flag, the comparison with running members and the test cases are
//! all derived from the row.

mod refused;
mod row;
pub mod scalars;
mod stored;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use refused::{
    FEATURE_GATES, REFUSED_FLAGS, Refused, refused_flag, refused_value, refused_variable, typed_features,
    typed_flags,
};
pub use row::{AllowedValues, DURATION_DIGITS, EtcdOption, Value};

use super::version::Minor::{V3_5, V3_6};
use AllowedValues::{Durations, Numbers, Switch, Text, Words};

/// The minimum quota, in bytes. A new database takes 20 KiB. Writing maximum-size values to a single key,
/// with a compaction after each write, exhausted 8 MiB but not 16 MiB (measured on 3.6.16).
const MIN_QUOTA: i64 = 16 << 20;
/// The minimum for `--max-request-bytes`. The limit also applies to etcd's internal requests, and the largest
/// of those, a batch of 1,000 lease checkpoints (`lease.maxLeaseCheckpointBatchSize`), is about 16 kB.
pub const MIN_REQUEST_BYTES: i64 = 64 << 10;
/// The maximum for `--max-request-bytes`. A request of this size did not commit within etcd's 7 s timeout on
/// two busy cores (measured). etcd logs a warning above 10 MiB (`recommendedMaxRequestBytes`).
pub const MAX_REQUEST_BYTES: i64 = 100 << 20;
/// etcd's default of `--heartbeat-interval`, in milliseconds (`embed.NewConfig`).
pub const DEFAULT_HEARTBEAT: i64 = 100;
/// etcd's default of `--election-timeout`, in milliseconds (`embed.NewConfig`).
pub const DEFAULT_ELECTION: i64 = 1000;
/// etcd refuses an election timeout above this, in milliseconds (`embed.maxElectionMs`).
pub(crate) const ELECTION_TIMEOUT_LIMIT: i64 = 50_000;
/// The lowest new value of each option that is in milliseconds. Anything lower is meant in seconds, and keeps members on a
/// network from electing a leader. A cluster may keep such a value.
pub const LOWEST_MILLISECONDS: [(&str, i64); 2] = [("heartbeatInterval", 10), ("electionTimeout", 100)];
/// etcd raises any shorter interval to this value (`v3rpc.minWatchProgressInterval`).
const MIN_PROGRESS_INTERVAL: &str = "100ms";
/// The values of `--log-level`, tested on 3.5, 3.6 and 3.7. etcd also accepts the undocumented `dpanic`.
pub const LOG_LEVELS: [&str; 6] = ["debug", "info", "warn", "error", "panic", "fatal"];
/// The quietest level at which etcd runs. Only its warnings tell which peers a corruption check has found to differ.
const QUIETEST_LOG_LEVEL: &str = "warn";

/// Generates a field of [`EtcdOptions`] and a row of [`OPTIONS`] for each option.
macro_rules! etcd_options {
    ($($(#[doc = $about:literal])+ $name:ident: $type:ty { $($column:ident: $cell:expr,)+ })+) => {
        /// The etcd options in `spec.etcd`. An unset field leaves etcd's default in effect.
        ///
        /// The type has two serialized forms. The derived inherent functions use the manifest form, and the
        /// serde traits use the form that is stored with a member (see `stored.rs`).
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[serde(remote = "Self", rename_all = "camelCase")]
        pub struct EtcdOptions {
            $(
                $(#[doc = $about])+
                #[serde(default, deserialize_with = "scalars::optional", skip_serializing_if = "Option::is_none")]
                pub $name: Option<$type>,
            )+

            /// Additional etcd flags, without leading dashes, such as max-txn-ops. Flags that Quorate sets,
            /// flags that have a dedicated field, and the periodic corruption check are not allowed.
            #[serde(
                default,
                deserialize_with = "scalars::null_is_default",
                skip_serializing_if = "BTreeMap::is_empty"
            )]
            pub extra_args: BTreeMap<String, String>,

            /// Additional environment variables for etcd, such as GOGC. Names that start with ETCD_ are not
            /// allowed, because they would conflict with flags.
            #[serde(
                default,
                deserialize_with = "scalars::null_is_default",
                skip_serializing_if = "BTreeMap::is_empty"
            )]
            pub extra_env: BTreeMap<String, String>,
        }

        /// All options that have a dedicated field, in the order in which their flags are passed to etcd.
        pub const OPTIONS: &[EtcdOption] = &[$(EtcdOption {
            $($column: $cell,)+
            value: |options| options.$name.as_ref().map(Value::from),
        }),+];
    };
}

etcd_options! {
    /// The database size at which etcd rejects writes, in bytes. 0 selects etcd's default (2 GiB), and -1
    /// disables the limit. The minimum is 16 MiB, and etcd recommends at most 8 GiB.
    quota_backend_bytes: i64 {
        field: "quotaBackendBytes",
        flag: &[(V3_5, "quota-backend-bytes")],
        takes: Numbers(MIN_QUOTA, i64::MAX, &[-1, 0]),
        hint: "at least 16777216 bytes (16 MiB), 0 for etcd's default or -1 for no limit",
        in_extra_args: false,
    }

    /// The number of applied raft entries after which etcd takes a raft snapshot. Defaults to 10000, and to 100000
    /// before etcd 3.6.
    snapshot_count: i64 {
        field: "snapshotCount",
        flag: &[(V3_5, "snapshot-count")],
        takes: Numbers(1, i64::MAX, &[]),
        hint: "at least 1 raft entry; etcd's default is 10000 (100000 before 3.6)",
        in_extra_args: false,
    }

    /// The interval between leader heartbeats, in milliseconds. Set it to about the round-trip time between
    /// members, and to at least 10. Defaults to 100.
    heartbeat_interval: i64 {
        field: "heartbeatInterval",
        flag: &[(V3_5, "heartbeat-interval")],
        takes: Numbers(1, i64::MAX, &[]),
        hint: "at least 10 milliseconds; etcd's default is 100",
        in_extra_args: false,
    }

    /// How long a member waits without a heartbeat before it starts an election, in milliseconds. Must be at
    /// least five times heartbeatInterval, and from 100 to 50000. Defaults to 1000.
    election_timeout: i64 {
        field: "electionTimeout",
        flag: &[(V3_5, "election-timeout")],
        takes: Numbers(1, ELECTION_TIMEOUT_LIMIT, &[]),
        hint: "100 to 50000 milliseconds; etcd's default is 1000",
        in_extra_args: false,
    }

    /// The maximum request size, in bytes, from 65536 to 104857600. Defaults to 1572864 (1.5 MiB). etcd
    /// recommends at most 10485760 (10 MiB), because large requests delay all other requests. Clients have
    /// their own limits: by default, the Go client sends at most 2 MiB.
    max_request_bytes: i64 {
        field: "maxRequestBytes",
        flag: &[(V3_5, "max-request-bytes")],
        takes: Numbers(MIN_REQUEST_BYTES, MAX_REQUEST_BYTES, &[]),
        hint: "65536 to 104857600 bytes; etcd's default is 1572864, and it recommends at most 10485760",
        in_extra_args: false,
    }

    /// The automatic compaction mode: periodic or revision. Requires autoCompactionRetention.
    auto_compaction_mode: String {
        field: "autoCompactionMode",
        flag: &[(V3_5, "auto-compaction-mode")],
        takes: Words(&["periodic", "revision"]),
        hint: "periodic or revision",
        in_extra_args: false,
    }

    /// How much history automatic compaction keeps. In periodic mode, a duration such as 1h or 5m30s, or a
    /// number of hours. In revision mode, a number of revisions. 0 keeps all history. Requires
    /// autoCompactionMode.
    auto_compaction_retention: String {
        field: "autoCompactionRetention",
        flag: &[(V3_5, "auto-compaction-retention")],
        takes: Text,
        hint: "a duration or a number of revisions",
        in_extra_args: false,
    }

    /// The interval between progress notifications on an idle watch, from 100ms to 24h. Defaults to 10m. Use 5s for
    /// the etcd of a Kubernetes API server, so that watches can resume after the API server restarts.
    watch_progress_notify_interval: String {
        field: "watchProgressNotifyInterval",
        flag: &[
            (V3_5, "experimental-watch-progress-notify-interval"),
            (V3_6, "watch-progress-notify-interval"),
        ],
        takes: Durations(MIN_PROGRESS_INTERVAL, "24h"),
        hint: "a duration from 100ms to 24h such as 5s; etcd's default is 10m",
        in_extra_args: true,
    }

    /// The request duration above which a member logs a warning, from 1ms to 1h. Defaults to 300ms. Requires etcd
    /// 3.6 or later.
    warning_unary_request_duration: String {
        field: "warningUnaryRequestDuration",
        flag: &[(V3_6, "warning-unary-request-duration")],
        takes: Durations("1ms", "1h"),
        hint: "a duration from 1ms to 1h such as 1s; etcd's default is 300ms",
        in_extra_args: true,
    }

    /// The etcd log level: debug, info, warn, error, panic or fatal. Defaults to info. The levels above warn
    /// act as warn, because Quorate needs etcd's warnings to repair a corrupt member.
    log_level: String {
        field: "logLevel",
        flag: &[(V3_5, "log-level")],
        takes: Words(&LOG_LEVELS),
        hint: "one of debug, info, warn, error, panic, fatal",
        in_extra_args: false,
    }

    /// Whether a member compares its data with its peers before it starts serving, and exits on a mismatch.
    /// Each peer applies no writes while it hashes its database. If unset, the check runs unless Quorate has just
    /// stopped the member cleanly. If true, it runs then too.
    /// The check is always skipped while no quorum responds. etcd's periodic corruption check
    /// stays disabled, because a mismatch blocks all writes and etcd 3.5 cannot identify the corrupt member.
    /// The operator compares the members' data itself instead.
    initial_corruption_check: bool {
        field: "initialCorruptionCheck",
        flag: &[(V3_5, "experimental-initial-corrupt-check"), (V3_6, "feature-gates=InitialCorruptCheck")],
        takes: Switch(true),
        hint: "true or false",
        in_extra_args: false,
    }
}

impl EtcdOptions {
    /// Returns the log level at which etcd runs.
    pub fn effective_log_level(&self) -> Option<&str> {
        match self.log_level.as_deref()? {
            "error" | "panic" | "fatal" => Some(QUIETEST_LOG_LEVEL),
            level => Some(level),
        }
    }
}

/// Describes the first difference between a member's options and the desired options, or returns `None` if
/// they are equal.
pub fn difference(running: &EtcdOptions, desired: &EtcdOptions) -> Option<String> {
    let changed = OPTIONS.iter().find(|option| (option.value)(running) != (option.value)(desired));
    if let Some(option) = changed {
        return Some(format!("{}: {} → {}", option.field, option.said(running), option.said(desired)));
    }

    changed_key("extraArgs", &running.extra_args, &desired.extra_args)
        .or_else(|| changed_key("extraEnv", &running.extra_env, &desired.extra_env))
}

/// Returns the path of the first key that was added, removed or changed between two maps.
fn changed_key(
    field: &str,
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Option<String> {
    let changed = old.keys().chain(new.keys()).find(|key| old.get(*key) != new.get(*key));
    changed.map(|key| format!("{field}.{key}"))
}

#[cfg(test)]
mod tests;

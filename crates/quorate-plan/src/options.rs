//! The options of etcd: one row each.
//!
//! From its row follow the field of `spec.etcd` with its type and description, the rule of the definition and the same rule
//! without a server, the flag that a member is started with, the comparison with what runs, and the cases of the tests.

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
pub use row::{DURATION_DIGITS, EtcdOption, Takes, Value};

use super::version::Minor::{V3_5, V3_6};
use Takes::{Durations, Numbers, Switch, Text, Words};

/// The lowest quota, in bytes. A fresh database has 20 KiB; one key with values of etcd's largest size, compacted after each
/// write, ran out of 8 MiB and not of 16 MiB (3.6.16).
const MIN_QUOTA: i64 = 16 << 20;
/// The least for `--max-request-bytes`: etcd's own requests have to pass too, and the largest of them, a thousand lease
/// checkpoints (`lease.maxLeaseCheckpointBatchSize`), takes some 16 kB.
pub const MIN_REQUEST_BYTES: i64 = 64 << 10;
/// The most for it: a request of that size did not commit within etcd's own limit of 7 s on two busy cores (measured).
/// Above 10 MiB etcd warns (`recommendedMaxRequestBytes`).
pub const MAX_REQUEST_BYTES: i64 = 100 << 20;
/// etcd's default of `--heartbeat-interval`, in milliseconds (`embed.NewConfig`).
pub const DEFAULT_HEARTBEAT: i64 = 100;
/// etcd's default of `--election-timeout`, in milliseconds (`embed.NewConfig`).
pub const DEFAULT_ELECTION: i64 = 1000;
/// etcd refuses an election timeout above this, in milliseconds (`embed.maxElectionMs`).
pub const ELECTION_TIMEOUT_LIMIT: i64 = 50_000;
/// etcd takes anything below for this (`v3rpc.minWatchProgressInterval`).
const MIN_PROGRESS_INTERVAL: &str = "100ms";
/// What etcd takes for `--log-level`; measured on 3.5, 3.6 and 3.7. `dpanic` is taken too, and documented nowhere.
pub const LOG_LEVELS: [&str; 6] = ["debug", "info", "warn", "error", "panic", "fatal"];

/// Makes the struct [`EtcdOptions`] and the table [`OPTIONS`]: a field of the one and a row of the other from each option.
macro_rules! etcd_options {
    ($($(#[doc = $about:literal])+ $name:ident: $type:ty { $($column:ident: $cell:expr,)+ })+) => {
        /// What `spec.etcd` says. Absent fields leave etcd's own default.
        ///
        /// serde has it in two forms. That of the derived functions is how a person writes it, and the traits have the one
        /// that is stored with a member, see `stored.rs`.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[serde(remote = "Self", rename_all = "camelCase")]
        pub struct EtcdOptions {
            $(
                $(#[doc = $about])+
                #[serde(default, deserialize_with = "scalars::optional", skip_serializing_if = "Option::is_none")]
                pub $name: Option<$type>,
            )+

            /// Further flags of etcd, without dashes, such as max-txn-ops. The flags that Quorate sets itself, those that
            /// have a field of their own, and the periodic corruption check are refused.
            #[serde(
                default,
                deserialize_with = "scalars::null_is_default",
                skip_serializing_if = "BTreeMap::is_empty"
            )]
            pub extra_args: BTreeMap<String, String>,

            /// Further environment variables of the etcd processes, such as GOGC. Those that begin with ETCD_ are refused:
            /// they would shadow flags.
            #[serde(
                default,
                deserialize_with = "scalars::null_is_default",
                skip_serializing_if = "BTreeMap::is_empty"
            )]
            pub extra_env: BTreeMap<String, String>,
        }

        /// All options with a field of their own, in the order in which etcd gets their flags.
        pub const OPTIONS: &[EtcdOption] = &[$(EtcdOption {
            $($column: $cell,)+
            value: |options| options.$name.as_ref().map(Value::from),
        }),+];
    };
}

etcd_options! {
    /// The size of the database at which etcd stops writes, in bytes. 0 is etcd's default (2 GiB), -1 no limit. etcd
    /// recommends at most 8 GiB.
    quota_backend_bytes: i64 {
        field: "quotaBackendBytes",
        flag: &[(V3_5, "quota-backend-bytes")],
        takes: Numbers(MIN_QUOTA, i64::MAX, &[-1, 0]),
        hint: "a number of bytes from 16777216 (16 MiB) on, 0 for etcd's default or -1 for no limit",
        in_extra_args: false,
    }

    /// How many raft entries are applied before etcd takes a snapshot of its state.
    snapshot_count: i64 {
        field: "snapshotCount",
        flag: &[(V3_5, "snapshot-count")],
        takes: Numbers(1, i64::MAX, &[]),
        hint: "a number of raft entries of at least 1; etcd's default is 10000, before 3.6 100000",
        in_extra_args: false,
    }

    /// How often the leader is heard of, in milliseconds: about the round trip between members. 100 when absent.
    heartbeat_interval: i64 {
        field: "heartbeatInterval",
        flag: &[(V3_5, "heartbeat-interval")],
        takes: Numbers(1, i64::MAX, &[]),
        hint: "a number of milliseconds of at least 1; etcd's default is 100",
        in_extra_args: false,
    }

    /// How long a member hears nothing of the leader before it calls an election, in milliseconds: at least five heartbeat
    /// intervals and at most 50000. 1000 when absent.
    election_timeout: i64 {
        field: "electionTimeout",
        flag: &[(V3_5, "election-timeout")],
        takes: Numbers(1, ELECTION_TIMEOUT_LIMIT, &[]),
        hint: "a number of milliseconds of at most 50000; etcd's default is 1000",
        in_extra_args: false,
    }

    /// The largest request that a member takes, in bytes: from 65536 to 104857600, and etcd recommends at most 10485760
    /// (10 MiB). 1572864 (1.5 MiB) when absent. A client has limits of its own: that of Go sends 2 MiB at most unless it
    /// is told otherwise. Large requests hold up all others.
    max_request_bytes: i64 {
        field: "maxRequestBytes",
        flag: &[(V3_5, "max-request-bytes")],
        takes: Numbers(MIN_REQUEST_BYTES, MAX_REQUEST_BYTES, &[]),
        hint: "a number of bytes from 65536 to 104857600; etcd's default is 1572864, and it recommends at most 10485760",
        in_extra_args: false,
    }

    /// How etcd forgets old revisions by itself: periodic or revision. Needs autoCompactionRetention.
    auto_compaction_mode: String {
        field: "autoCompactionMode",
        flag: &[(V3_5, "auto-compaction-mode")],
        takes: Words(&["periodic", "revision"]),
        hint: "periodic or revision",
        in_extra_args: false,
    }

    /// What is kept: with mode periodic a duration such as 1h or 5m30s, or a number of hours; with mode revision a number
    /// of revisions. 0 keeps everything. Needs autoCompactionMode.
    auto_compaction_retention: String {
        field: "autoCompactionRetention",
        flag: &[(V3_5, "auto-compaction-retention")],
        takes: Text,
        hint: "a duration or a number of revisions",
        in_extra_args: false,
    }

    /// How often a watch without events is told how far it is, such as 5s; 10m when absent. Kubernetes' API server wants 5s
    /// of its etcd, so that watches go on after it was restarted.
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

    /// How long a request may take before a member writes a warning about it into its log, such as 1s; 300ms when absent.
    /// Only etcd 3.6 and later have this.
    warning_unary_request_duration: String {
        field: "warningUnaryRequestDuration",
        flag: &[(V3_6, "warning-unary-request-duration")],
        takes: Durations("1ms", "1h"),
        hint: "a duration from 1ms to 1h such as 1s; etcd's default is 300ms",
        in_extra_args: true,
    }

    /// What the members write into their logs: debug, info, warn, error, panic or fatal. info when absent. Above warn a
    /// log may not say any more why a member ended.
    log_level: String {
        field: "logLevel",
        flag: &[(V3_5, "log-level")],
        takes: Words(&LOG_LEVELS),
        hint: "one of debug, info, warn, error, panic, fatal",
        in_extra_args: false,
    }

    /// Whether a member compares its data with its peers' before it serves, and ends if they differ. True when absent.
    /// It is left out while no quorum answers. etcd's periodic check stays off: a difference that it finds stops all
    /// writes of the cluster, and 3.5 cannot tell whose data is wrong; the operator compares the data from outside.
    initial_corruption_check: bool {
        field: "initialCorruptionCheck",
        flag: &[(V3_5, "experimental-initial-corrupt-check"), (V3_6, "feature-gates=InitialCorruptCheck")],
        takes: Switch(true),
        hint: "true or false",
        in_extra_args: false,
    }
}

/// The first difference between what a member runs with and what is wanted, in words; `None` when there is none.
pub fn difference(running: &EtcdOptions, wanted: &EtcdOptions) -> Option<String> {
    let changed = OPTIONS.iter().find(|option| (option.value)(running) != (option.value)(wanted));
    changed
        .map(|option| format!("{}: {} → {}", option.field, option.said(running), option.said(wanted)))
        .or_else(|| changed_key("extraArgs", &running.extra_args, &wanted.extra_args))
        .or_else(|| changed_key("extraEnv", &running.extra_env, &wanted.extra_env))
}

/// The first key that stands in only one of two maps, or with two values.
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

//! etcd flags whose names depend on the minor version. On an unknown flag, etcd exits immediately with code
//! 2.

use quorate_plan::{EtcdOptions, EtcdVersion, version::Minor};

/// A flag that only some versions support.
struct VersionedFlag {
    /// The flag, without dashes.
    flag: &'static str,
    /// The oldest version that supports the flag.
    from: Minor,
    /// The newest version that supports the flag.
    to: Minor,
    /// The replacement in other versions, or an empty string if there is none.
    replacement: &'static str,
}

use Minor::{V3_5, V3_6, V3_7};

/// A renamed flag: 3.5 accepts the old name, 3.7 the new name, and 3.6 both.
const fn renamed(old_name: &'static str, new_name: &'static str) -> [VersionedFlag; 2] {
    [old(old_name, new_name), new(new_name, old_name)]
}

/// A flag of 3.5 and 3.6 that 3.7 removed.
const fn old(flag: &'static str, replacement: &'static str) -> VersionedFlag {
    VersionedFlag { flag, from: V3_5, to: V3_6, replacement }
}

/// A flag that 3.6 introduced.
const fn new(flag: &'static str, replacement: &'static str) -> VersionedFlag {
    VersionedFlag { flag, from: V3_6, to: V3_7, replacement }
}

/// A flag that only one version supports.
const fn only(flag: &'static str, minor: Minor, replacement: &'static str) -> VersionedFlag {
    VersionedFlag { flag, from: minor, to: minor, replacement }
}

const TABLE: &[&[VersionedFlag]] = &[
    &renamed("experimental-compact-hash-check-time", "compact-hash-check-time"),
    &renamed("experimental-watch-progress-notify-interval", "watch-progress-notify-interval"),
    &renamed("experimental-snapshot-catchup-entries", "snapshot-catchup-entries"),
    &renamed("experimental-warning-apply-duration", "warning-apply-duration"),
    &renamed("experimental-bootstrap-defrag-threshold-megabytes", "bootstrap-defrag-threshold-megabytes"),
    &renamed("experimental-compaction-batch-limit", "compaction-batch-limit"),
    &renamed("experimental-compaction-sleep-interval", "compaction-sleep-interval"),
    &renamed("experimental-memory-mlock", "memory-mlock"),
    &renamed("experimental-downgrade-check-time", "downgrade-check-time"),
    &renamed("experimental-enable-distributed-tracing", "enable-distributed-tracing"),
    &renamed("experimental-distributed-tracing-address", "distributed-tracing-address"),
    &renamed("experimental-distributed-tracing-instance-id", "distributed-tracing-instance-id"),
    &renamed("experimental-distributed-tracing-sampling-rate", "distributed-tracing-sampling-rate"),
    &renamed("experimental-distributed-tracing-service-name", "distributed-tracing-service-name"),
    &[
        old("experimental-compact-hash-check-enabled", "feature-gates: CompactHashCheck=true"),
        old("experimental-enable-lease-checkpoint", "feature-gates: LeaseCheckpoint=true"),
        old(
            "experimental-enable-lease-checkpoint-persist",
            "feature-gates: LeaseCheckpoint=true,LeaseCheckpointPersist=true",
        ),
        old(
            "experimental-txn-mode-write-with-shared-buffer",
            "feature-gates: TxnModeWriteWithSharedBuffer=true",
        ),
        old("experimental-stop-grpc-service-on-defrag", "feature-gates: StopGRPCServiceOnDefrag=true"),
        new(
            "feature-gates",
            "the experimental- flag of each feature, such as experimental-compact-hash-check-enabled",
        ),
        new("max-learners", ""),
        new("warning-unary-request-duration", ""),
        only("experimental-warning-unary-request-duration", V3_6, "warning-unary-request-duration"),
        only("enable-v2", V3_5, ""),
        only("experimental-enable-v2v3", V3_5, ""),
        only("proxy-dial-timeout", V3_5, ""),
        only("proxy-failure-wait", V3_5, ""),
        only("proxy-read-timeout", V3_5, ""),
        only("proxy-refresh-interval", V3_5, ""),
        only("proxy-write-timeout", V3_5, ""),
    ],
];

/// Returns an error message, with the replacement if there is one, if this etcd version is known not to
/// support `flag`.
///
/// Only flags that changed between 3.5 and 3.7 are checked, so a typo is not detected.
pub fn unknown_flag(flag: &str, version: EtcdVersion) -> Option<String> {
    let minor = version.minor();
    let entry = find(flag)?;
    if entry.is_supported_by(minor) {
        return None;
    }

    // This version may not support the replacement either.
    let replacement = entry.replacement;
    let has_replacement =
        !replacement.is_empty() && find(replacement).is_none_or(|entry| entry.is_supported_by(minor));
    if has_replacement {
        Some(format!("etcd {minor} does not support --{flag}: use {replacement}"))
    } else {
        Some(format!("etcd {minor} does not support --{flag} and has no replacement: remove it"))
    }
}

/// Returns the known problems with a spec's version and extra flags that would keep members from serving.
/// Each message starts with the name of the field.
pub fn incompatibilities(options: &EtcdOptions, version: EtcdVersion) -> Vec<String> {
    let mut problems = Vec::new();
    if let Some(reason) = version.never_ready() {
        problems.push(format!("spec.version: {reason}"));
    }

    for reason in options.extra_args.keys().filter_map(|flag| unknown_flag(flag, version)) {
        problems.push(format!("spec.etcd.extraArgs: {reason}; etcd cannot start with this flag"));
    }

    problems
}

/// Returns every flag that [`unknown_flag`] checks, without the leading dashes.
pub fn checked_flags() -> impl Iterator<Item = &'static str> {
    TABLE.iter().copied().flatten().map(|entry| entry.flag)
}

fn find(flag: &str) -> Option<&'static VersionedFlag> {
    TABLE.iter().copied().flatten().find(|entry| entry.flag == flag)
}

impl VersionedFlag {
    fn is_supported_by(&self, minor: Minor) -> bool {
        (self.from..=self.to).contains(&minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replacement_flag_is_named() {
        let message = |flag, version: &str| unknown_flag(flag, version.parse().unwrap());
        assert_eq!(
            message("experimental-compact-hash-check-time", "3.7.3").unwrap(),
            "etcd 3.7 does not support --experimental-compact-hash-check-time: use compact-hash-check-time"
        );
        assert!(
            message("compact-hash-check-time", "3.5.35")
                .unwrap()
                .ends_with("use experimental-compact-hash-check-time")
        );
        for flag in ["max-learners", "experimental-warning-unary-request-duration"] {
            assert!(message(flag, "3.5.35").unwrap().contains("remove it"), "{flag}");
        }
        for (flag, version) in [
            ("experimental-compact-hash-check-time", "3.6.16"),
            ("compact-hash-check-time", "3.6.16"),
            ("max-txn-ops", "3.5.35"),
            ("never-heard-of", "3.5.35"),
        ] {
            assert_eq!(message(flag, version), None, "{flag} {version}");
        }
    }

    #[test]
    fn each_problem_names_its_field() {
        let mut options = EtcdOptions::default();
        let message =
            |options: &EtcdOptions, version: &str| incompatibilities(options, version.parse().unwrap());
        assert!(message(&options, "3.5.11").is_empty());
        options.extra_args.insert("max-learners".into(), "2".into());
        let both = message(&options, "3.5.10");
        assert_eq!(both.len(), 2, "{both:?}");
        let never_ready = "3.5.10".parse::<EtcdVersion>().unwrap().never_ready().unwrap();
        assert_eq!(both[0], format!("spec.version: {never_ready}"));
        assert!(
            both[1].starts_with("spec.etcd.extraArgs: etcd 3.5 does not support --max-learners"),
            "{both:?}"
        );
    }

    #[test]
    fn the_table_has_no_duplicate_or_reserved_flags() {
        let mut flags: Vec<_> = checked_flags().collect();
        flags.sort_unstable();
        assert!(flags.windows(2).all(|pair| pair[0] != pair[1]));
        assert!(flags.iter().all(|flag| quorate_plan::options::refused_flag(flag).is_none()));
    }
}

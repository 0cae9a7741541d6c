//! The flags and environment variables that are not allowed in `extraArgs` and `extraEnv`.

use super::OPTIONS;

/// A group of flags that are not allowed in `extraArgs`.
#[derive(Debug, Clone, Copy)]
pub struct Refused {
    /// The flag names, without leading dashes.
    pub flags: &'static [&'static str],
    /// The explanation, worded to follow a flag name in a sentence.
    pub reason: &'static str,
}

/// All flags that are not allowed in `extraArgs`, in addition to [`typed_flags`].
pub const REFUSED_FLAGS: [Refused; 7] = [
    Refused {
        flags: &[
            "discovery",
            "discovery-endpoints",
            "discovery-srv",
            "discovery-token",
            "force-new-cluster",
            "initial-cluster",
            "initial-cluster-state",
            "initial-cluster-token",
            "name",
            "proxy",
            "strict-reconfig-check",
        ],
        reason: "is managed by Quorate: it controls which cluster a member belongs to",
    },
    Refused {
        flags: &[
            "advertise-client-urls",
            "initial-advertise-peer-urls",
            "listen-client-http-urls",
            "listen-client-urls",
            "listen-metrics-urls",
            "listen-peer-urls",
        ],
        reason: "is managed by Quorate: it controls the URLs that a member listens on and advertises",
    },
    Refused {
        flags: &[
            "auto-tls",
            "cert-file",
            "client-cert-allowed-hostname",
            "client-cert-auth",
            "client-cert-file",
            "client-crl-file",
            "client-key-file",
            "experimental-peer-skip-client-san-verification",
            "key-file",
            "peer-auto-tls",
            "peer-cert-allowed-cn",
            "peer-cert-allowed-hostname",
            "peer-cert-file",
            "peer-client-cert-auth",
            "peer-client-cert-file",
            "peer-client-key-file",
            "peer-crl-file",
            "peer-key-file",
            "peer-skip-client-san-verification",
            "peer-trusted-ca-file",
            "self-signed-cert-validity",
            "trusted-ca-file",
        ],
        reason: "is managed by Quorate: spec.tls controls which certificates members present and require",
    },
    Refused {
        flags: &["data-dir", "unsafe-no-fsync", "wal-dir"],
        reason: "is managed by Quorate: it controls where data is stored and whether acknowledged writes are \
              on disk",
    },
    Refused {
        flags: &["config-file"],
        reason: "is not allowed: it makes etcd ignore all other flags, including those that Quorate sets",
    },
    Refused {
        flags: &["enable-log-rotation", "log-format", "log-outputs", "log-rotation-config-json", "logger"],
        reason: "is managed by Quorate: a member's log is parsed to find out why etcd exited",
    },
    Refused {
        flags: &["corrupt-check-time", "experimental-corrupt-check-time"],
        reason: "is not allowed: a mismatch found by this check blocks all writes, and etcd 3.5 cannot \
              identify the corrupt member (Quorate compares the members' data itself and reports a mismatch \
              in the Degraded condition)",
    },
];

/// The flag that enables and disables features in etcd 3.6 and later.
pub const FEATURE_GATES: &str = "feature-gates";

/// Returns the flags that have a dedicated field in `spec.etcd`, each with its field, sorted by flag. They
/// are not allowed in `extraArgs`, because the effect of a repeated flag would depend on the order.
pub fn typed_flags() -> Vec<(&'static str, &'static str)> {
    let typed = OPTIONS.iter().filter(|option| !option.in_extra_args);
    let mut flags: Vec<_> = typed
        .flat_map(|option| option.flags().map(|flag| (flag, option.field)))
        .collect();
    flags.sort_unstable();
    flags
}

/// Returns the feature gates that have a dedicated field in `spec.etcd`, each with its field.
pub fn typed_features() -> impl Iterator<Item = (&'static str, &'static str)> {
    let flags = OPTIONS
        .iter()
        .flat_map(|option| option.flag.iter().map(|(_, flag)| (*flag, option.field)));
    flags.filter_map(|(flag, field)| Some((flag.strip_prefix(FEATURE_GATES)?.strip_prefix('=')?, field)))
}

/// Returns why a flag is not allowed in `extraArgs`, or `None` if it is allowed.
pub fn refused_flag(flag: &str) -> Option<String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if flag.is_empty() || flag.starts_with('-') || !flag.chars().all(is_allowed) {
        return Some(format!(
            "{flag:?} is not a valid flag name: use lower case without leading dashes, such as max-txn-ops"
        ));
    }

    if let Some(refused) = REFUSED_FLAGS.iter().find(|refused| refused.flags.contains(&flag)) {
        return Some(format!("--{flag} {}; remove it", refused.reason));
    }

    let (_, field) = typed_flags().into_iter().find(|(typed, _)| *typed == flag)?;
    Some(format!("--{flag} has a dedicated field: use spec.etcd.{field}"))
}

/// Returns why a flag's value is not allowed in `extraArgs`, or `None` if it is allowed.
pub fn refused_value(flag: &str, value: &str) -> Option<String> {
    if flag != FEATURE_GATES {
        return None;
    }

    let (feature, field) = typed_features().find(|(feature, _)| value.contains(feature))?;
    Some(format!("the feature gate {feature} has a dedicated field: use spec.etcd.{field}"))
}

/// Returns why an environment variable is not allowed in `extraEnv`, or `None` if it is allowed.
///
/// etcd exits with an error if a flag and its `ETCD_` variable are both set, so only flags are supported.
pub fn refused_variable(name: &str) -> Option<String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) || !name.chars().all(is_allowed) {
        return Some(format!(
            "{name:?} is not a valid environment variable name: use letters, digits, underscores, dots and \
             dashes"
        ));
    }

    if name.starts_with("ETCD_") {
        return Some(format!("{name} would shadow an etcd flag; set the flag in extraArgs instead"));
    }

    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refused_flag_is_named_with_its_reason() {
        for Refused { flags, reason: cause } in REFUSED_FLAGS {
            for flag in flags {
                assert_eq!(refused_flag(flag), Some(format!("--{flag} {cause}; remove it")));
                let (verdict, reason) = cause.split_once(": ").unwrap();
                assert!(["is managed by Quorate", "is not allowed"].contains(&verdict), "{flag}: {verdict}");
                assert!(reason.len() > 20, "{flag}: {reason}");
            }
        }
        let refused = REFUSED_FLAGS.iter().flat_map(|group| group.flags).copied();
        let mut all: Vec<_> = refused.chain(OPTIONS.iter().flat_map(|option| option.flags())).collect();
        all.sort_unstable();
        assert!(all.windows(2).all(|pair| pair[0] != pair[1]), "a flag is listed twice: {all:?}");
    }

    #[test]
    fn a_flag_with_a_dedicated_field_is_rejected() {
        assert_eq!(
            refused_flag("snapshot-count").unwrap(),
            "--snapshot-count has a dedicated field: use spec.etcd.snapshotCount"
        );
        for gates in ["InitialCorruptCheck=false", "CompactHashCheck=true, InitialCorruptCheck =true"] {
            assert!(
                refused_value(FEATURE_GATES, gates)
                    .unwrap()
                    .contains("spec.etcd.initialCorruptionCheck")
            );
        }
        assert_eq!(refused_value(FEATURE_GATES, "CompactHashCheck=true"), None);
        assert_eq!(refused_value("other", "InitialCorruptCheck=false"), None);
    }

    #[test]
    fn invalid_flag_and_variable_names_are_rejected() {
        for flag in ["--max-txn-ops", "", "a=b", "a b", "Name", "a_b", "a\n"] {
            assert!(refused_flag(flag).unwrap().contains("is not a valid flag name"), "{flag}");
        }
        assert_eq!(refused_flag("max-txn-ops"), None);
        assert!(refused_variable("ETCD_NAME").unwrap().contains("would shadow an etcd flag"));
        for name in ["", "A=B", "1A", "A B"] {
            assert!(
                refused_variable(name)
                    .unwrap()
                    .contains("is not a valid environment variable name"),
                "{name:?}"
            );
        }
        assert_eq!(refused_variable("GOGC"), None);
    }
}

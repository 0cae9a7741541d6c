//! What `extraArgs` and `extraEnv` may not have, and why.

use super::OPTIONS;

/// Flags that `extraArgs` may not have, without dashes, and why.
#[derive(Debug, Clone, Copy)]
pub struct Refused {
    /// Which ones.
    pub flags: &'static [&'static str],
    /// What is said of each of them after its name.
    pub why: &'static str,
}

/// All flags that `extraArgs` may not have, beside [`typed_flags`].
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
        why: "is Quorate's own: it decides which cluster a member belongs to",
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
        why: "is Quorate's own: it decides where a member listens and is reached",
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
        why: "is Quorate's own: spec.tls decides which certificates members show and ask for",
    },
    Refused {
        flags: &["data-dir", "unsafe-no-fsync", "wal-dir"],
        why: "is Quorate's own: it decides where a member's data lies, and whether it is on the disk when a write is \
              acknowledged",
    },
    Refused {
        flags: &["config-file"],
        why: "is refused: etcd ignores all flags beside it, those of Quorate too",
    },
    Refused {
        flags: &["enable-log-rotation", "log-format", "log-outputs", "log-rotation-config-json", "logger"],
        why: "is Quorate's own: why a member ended is read from its log",
    },
    Refused {
        flags: &["corrupt-check-time", "experimental-corrupt-check-time"],
        why: "is refused: a difference that this check finds stops all writes of the cluster, and 3.5 cannot tell \
              whose data is wrong; Quorate compares the members' data from outside and tells a difference in the \
              condition Degraded",
    },
];

/// The flag that switches features on and off, from 3.6 on.
pub const FEATURE_GATES: &str = "feature-gates";

/// The flags that have a field of their own in `spec.etcd` and may not stand in `extraArgs`, each with that field, in
/// alphabetical order: given twice, a flag would depend on the order.
pub fn typed_flags() -> Vec<(&'static str, &'static str)> {
    let typed = OPTIONS.iter().filter(|option| !option.in_extra_args);
    let mut flags: Vec<_> = typed.flat_map(|one| one.flags().map(|flag| (flag, one.field))).collect();
    flags.sort_unstable();
    flags
}

/// The features that have a field of their own in `spec.etcd`, each with that field.
pub fn typed_features() -> impl Iterator<Item = (&'static str, &'static str)> {
    let flags = OPTIONS.iter().flat_map(|one| one.flag.iter().map(|(_, flag)| (*flag, one.field)));
    flags.filter_map(|(flag, field)| Some((flag.strip_prefix(FEATURE_GATES)?.strip_prefix('=')?, field)))
}

/// Why a flag may not stand in `extraArgs`; `None` when it may.
pub fn refused_flag(flag: &str) -> Option<String> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if flag.is_empty() || flag.starts_with('-') || !flag.chars().all(allowed) {
        return Some(format!(
            "{flag:?} is not the name of a flag: write it in lower case without dashes in front, like max-txn-ops"
        ));
    }
    if let Some(refused) = REFUSED_FLAGS.iter().find(|refused| refused.flags.contains(&flag)) {
        return Some(format!("--{flag} {}; remove it", refused.why));
    }
    let (_, field) = typed_flags().into_iter().find(|(typed, _)| *typed == flag)?;
    Some(format!("--{flag} has a field of its own: use spec.etcd.{field}"))
}

/// Why the value of a flag may not stand in `extraArgs`; `None` when it may.
pub fn refused_value(flag: &str, value: &str) -> Option<String> {
    let (feature, field) =
        typed_features().find(|(feature, _)| flag == FEATURE_GATES && value.contains(feature))?;
    Some(format!("the feature {feature} has a field of its own: use spec.etcd.{field}"))
}

/// Why an environment variable may not stand in `extraEnv`; `None` when it may.
///
/// etcd ends with an error when a flag and its `ETCD_` variable are both set, so flags are the only way.
pub fn refused_variable(name: &str) -> Option<String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) || !name.chars().all(allowed) {
        return Some(format!(
            "{name:?} is not the name of an environment variable: use letters, digits, underscores, dots and dashes"
        ));
    }
    name.starts_with("ETCD_")
        .then(|| format!("{name} would shadow a flag of etcd; put the flag into extraArgs"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refused_flag_is_named_with_its_reason() {
        for Refused { flags, why } in REFUSED_FLAGS {
            for flag in flags {
                assert_eq!(refused_flag(flag), Some(format!("--{flag} {why}; remove it")));
                let (verdict, reason) = why.split_once(": ").unwrap();
                assert!(["is Quorate's own", "is refused"].contains(&verdict), "{flag}: {verdict}");
                assert!(reason.len() > 20, "{flag}: {reason}");
            }
        }
        let refused = REFUSED_FLAGS.iter().flat_map(|one| one.flags).copied();
        let mut all: Vec<_> = refused.chain(OPTIONS.iter().flat_map(|one| one.flags())).collect();
        all.sort_unstable();
        assert!(all.windows(2).all(|pair| pair[0] != pair[1]), "one is there twice: {all:?}");
    }

    #[test]
    fn what_has_a_field_is_refused_with_that_field() {
        assert_eq!(
            refused_flag("snapshot-count").unwrap(),
            "--snapshot-count has a field of its own: use spec.etcd.snapshotCount"
        );
        for gates in ["InitialCorruptCheck=false", "CompactHashCheck=true, InitialCorruptCheck =true"] {
            assert!(
                refused_value(FEATURE_GATES, gates).unwrap().contains("spec.etcd.initialCorruptionCheck")
            );
        }
        assert_eq!(refused_value(FEATURE_GATES, "CompactHashCheck=true"), None);
        assert_eq!(refused_value("other", "InitialCorruptCheck=false"), None);
    }

    #[test]
    fn what_is_no_flag_or_variable_is_refused_and_others_pass() {
        for flag in ["--max-txn-ops", "", "a=b", "a b", "Name", "a_b", "a\n"] {
            assert!(refused_flag(flag).unwrap().contains("is not the name of a flag"), "{flag}");
        }
        assert_eq!(refused_flag("max-txn-ops"), None);
        assert!(refused_variable("ETCD_NAME").unwrap().contains("would shadow a flag"));
        for name in ["", "A=B", "1A", "A B"] {
            assert!(refused_variable(name).unwrap().contains("is not the name of"), "{name:?}");
        }
        assert_eq!(refused_variable("GOGC"), None);
    }
}

//! The CEL validation rules that the API server evaluates. Each function returns one rule with its message.
//!
//! [`super::validate`] implements the same rules without a server. The length limits exist because the API
//! server rejects a rule whose cost it cannot bound.

use std::time::Duration;

use kube::core::Rule;
use quorate_plan::{
    CLUSTER_NAME_LIMIT, ClusterSize,
    version::{LOWEST_VERSION, Minor, floor},
};
use serde_json::{Value, json};

/// The maximum length of a version, in characters.
pub(super) const VERSION_LENGTH: usize = 16;
/// The maximum length of a bootstrap token, in characters.
pub(super) const TOKEN_LENGTH: usize = 64;
/// The maximum length of an enum value or a short number, in characters.
pub(super) const WORD_LENGTH: usize = 16;
/// The maximum length of a Kubernetes object name, in characters.
pub(super) const NAME_LENGTH: usize = 253;
/// The maximum number of entries in each of `extraArgs`, `extraEnv` and `extraNames`.
pub(super) const MAP_SIZE: usize = 64;
/// The maximum length of a value in `extraArgs` or `extraEnv`, in characters.
pub(super) const MAP_VALUE_LENGTH: usize = 4096;
/// The access modes that let a member write to its volume.
pub(super) const ACCESS_MODES: [&str; 3] = ["ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany"];

/// The maximum length of an image reference, in characters.
pub(super) const IMAGE_LENGTH: usize = 512;
/// The maximum length of a backup store URL, in characters.
pub(super) const URL_LENGTH: usize = 1024;
/// The maximum length of a cron schedule, in characters.
pub(super) const SCHEDULE_LENGTH: usize = 100;
/// The maximum length of a restore point (a time or a revision), in characters.
pub(super) const TIME_LENGTH: usize = 80;
/// The abbreviations of schedules that a CronJob documents.
pub(super) const SCHEDULE_MACROS: [&str; 7] =
    ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];
pub(super) const SCHEDULE_FORMAT: &str = "use five fields (minute, hour, day of month, month and day of week), such as 0 3 * * *, or a macro such as \
     @daily; a time zone goes first, as in CRON_TZ=Europe/Berlin 0 3 * * *";
pub(super) const RETENTION_FORMAT: &str = "use a number of hours, days or weeks, such as 36h, 14d or 2w";
pub(super) const WINDOW_FORMAT: &str = "use 1 to 999 seconds, minutes or hours, such as 90s, 10m or 24h";
pub(super) const TIMELINE_FORMAT: &str =
    "use a timeline as `quorate backup list` shows it, such as cdf818194e3a8c32 or cdf818194e3a8c32-2";
/// The values of `spec.imagePullPolicy`.
pub(super) const PULL_POLICIES: [&str; 3] = ["Always", "IfNotPresent", "Never"];
/// The values of `spec.deletionPolicy`.
pub(super) const DELETION_POLICIES: [&str; 2] = ["Retain", "Delete"];
/// The values of `spec.drainPolicy`.
pub(super) const DRAIN_POLICIES: [&str; 2] = ["Evict", "Replace"];
/// The path of the volume size, relative to `spec.storage`.
const PVC_SIZE: &str = ".volumeClaimTemplate.spec.resources.requests.storage";
/// The values of `spec.storage.resizePolicy`.
pub(super) const RESIZE_POLICIES: [&str; 2] = ["Expand", "Replace"];

pub(super) const STORAGE_KIND_IS_FIXED: &str = "cannot switch between volumeClaimTemplate and emptyDir after creation; \
     restore the previous value or create a new cluster";

/// The values of each field of `spec.maintenance`.
pub(super) const MAINTENANCE_MODES: [&str; 2] = ["Automatic", "Never"];
pub(super) const SLEEP_LOSES_DATA: &str =
    "a cluster with emptyDir storage cannot hibernate because all data would be lost; remove asleep";
pub(super) const EXTRA_NAME: &str =
    "must be at most 64 lowercase DNS names or IP addresses, without a scheme or a port";
/// The values of `spec.tls.peer.mode` and `spec.tls.client.mode`.
pub(super) const TLS_MODES: [&str; 4] = ["Managed", "Secret", "CertManager", "Disabled"];

/// Returns the schema of a value in `extraArgs` or `extraEnv`.
pub(super) fn map_value() -> Value {
    json!({ "type": "string", "maxLength": MAP_VALUE_LENGTH })
}

pub(super) fn rule(expression: impl Into<String>, message: impl AsRef<str>) -> Rule {
    Rule::new(expression).message(message.as_ref())
}

/// Formats strings as a CEL list. The strings must not contain quotes.
pub(super) fn list(texts: &[&str]) -> String {
    format!("['{}']", texts.join("', '"))
}

/// Formats words as alternatives, such as "Retain or Delete".
pub(super) fn or(words: &[&str]) -> String {
    match words {
        [others @ .., last] if !others.is_empty() => format!("{} or {last}", others.join(", ")),
        _ => words.concat(),
    }
}

pub(super) fn one_of(words: &[&str]) -> Rule {
    rule(format!("self in {}", list(words)), format!("use {}", or(words)))
}

pub(super) fn name_format() -> Rule {
    rule(
        "self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "metadata.name is used in host names: use lowercase letters, digits and dashes, begin with a letter \
         and end with a letter or digit",
    )
}

pub(super) fn name_length() -> Rule {
    rule(
        format!("self.metadata.name.size() <= {CLUSTER_NAME_LIMIT}"),
        format!(
            "metadata.name must be at most {CLUSTER_NAME_LIMIT} characters, because member names add a suffix"
        ),
    )
}

pub(super) fn name_immutable() -> Rule {
    rule(
        "self.metadata.name == oldSelf.metadata.name",
        "metadata.name cannot be changed because member names contain it; create a new cluster",
    )
}

pub(super) fn size_not_too_small() -> Rule {
    rule(
        format!("self >= {}", ClusterSize::MIN),
        "fewer than 3 members cannot tolerate a failure; use 3, 5, 7 or 9",
    )
}

pub(super) fn size_not_too_large() -> Rule {
    rule(
        format!("self <= {}", ClusterSize::MAX),
        "more than 9 members make writes too slow; use 3, 5, 7 or 9",
    )
}

pub(super) fn size_odd() -> Rule {
    // Sizes out of range are reported by the two rules above.
    rule(
        format!("self < {} || self > {} || self % 2 == 1", ClusterSize::MIN, ClusterSize::MAX),
        "an even size needs a larger quorum than the next smaller size and tolerates no more failures; \
         use 3, 5, 7 or 9",
    )
}

pub(super) fn version_supported() -> Rule {
    rule(
        "self.matches('^3[.][567][.](0|[1-9][0-9]*)$')",
        "Quorate supports releases of etcd 3.5, 3.6 and 3.7: use a version like 3.6.18, without a leading v",
    )
}

/// Rejects versions without `/readyz`. A cluster that already has such a version can still be updated,
/// because the API server ignores validation errors in unchanged fields (validation ratcheting).
pub(super) fn version_has_readyz() -> Rule {
    rule(
        "!self.matches('^3[.]5[.]([0-9]|10)$')",
        format!(
            "etcd before {LOWEST_VERSION} has no /readyz endpoint: use {LOWEST_VERSION} or a later version"
        ),
    )
}

pub(super) fn version_skips_no_minor() -> Rule {
    rule(
        "!(oldSelf.startsWith('3.5.') && self.startsWith('3.7.')) && \
         !(oldSelf.startsWith('3.7.') && self.startsWith('3.5.'))",
        "etcd upgrades and downgrades cannot skip a minor version: go through 3.6 first",
    )
}

/// Requires a minimum patch release of `older` for an upgrade to `newer` or a downgrade from it. `early` is a
/// regular expression that matches the patch numbers below that minimum.
fn version_floor(older: Minor, newer: Minor, early: &str) -> Rule {
    let crosses = |from: &str, to: &str| {
        format!(
            "!({from}.matches('^{}[.]({early})$') && {to}.startsWith('{newer}.'))",
            older.to_string().replace('.', "[.]")
        )
    };

    rule(
        format!("{} && {}", crosses("oldSelf", "self"), crosses("self", "oldSelf")),
        format!(
            "moving between etcd {older} and {newer} requires at least {}: use that patch release or a later \
             one first",
            floor(older)
        ),
    )
}

pub(super) fn version_floor_3_6() -> Rule {
    version_floor(Minor::V3_5, Minor::V3_6, "[0-9]|[12][0-9]|3[01]")
}

pub(super) fn version_floor_3_7() -> Rule {
    version_floor(Minor::V3_6, Minor::V3_7, "[0-9]|10")
}

pub(super) fn token_format() -> Rule {
    rule(
        "self.matches('^[A-Za-z0-9._-]+$')",
        "a token must be 1 to 64 letters, digits, dots, underscores or dashes, such as prod-1",
    )
}

pub(super) fn token_immutable() -> Rule {
    let token =
        |of: &str| format!("(has({of}.bootstrap) && has({of}.bootstrap.token) ? {of}.bootstrap.token : '')");
    rule(
        format!("{} == {}", token("self"), token("oldSelf")),
        "bootstrap.token cannot be changed, added or removed after creation; restore the previous value or \
         create a new cluster",
    )
    .field_path(".bootstrap")
}

pub(super) fn image() -> Rule {
    rule(
        "self.matches('^[!-~]+$')",
        format!(
            "must be an image reference of at most {IMAGE_LENGTH} characters without spaces, such as \
             quay.io/coreos/etcd:v3.6.18"
        ),
    )
}

pub(super) fn backup_immutable() -> Rule {
    rule(
        "self.cluster == oldSelf.cluster && self.store == oldSelf.store",
        "cluster and store cannot be changed; create another EtcdBackup",
    )
}

pub(super) fn one_store() -> Rule {
    rule(
        "has(self.url) != has(self.claimName)",
        "set exactly one of url (an object store) and claimName (a PVC)",
    )
}

pub(super) fn store_url() -> Rule {
    rule(
        "self.matches('^((?i:s3|gs|az)://[^/ ]+(/[^ ]*)?$|((?i:file)://)?/[^/])')",
        "not a backup store URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
         file:///DIRECTORY",
    )
}

pub(super) fn namespace_and_name() -> Rule {
    rule("self.matches('^[^/ ]+/[^/ ]+$')", "use NAMESPACE/NAME, with _ as the namespace in local mode")
}

/// Checks only the format of a schedule. Invalid values, such as hour 25, are reported later in the
/// `SpecApplied` condition.
pub(super) fn schedule() -> Rule {
    let zone = "(CRON_)?TZ=[0-9A-Za-z_/+-]+ +";
    let field = "[0-9A-Za-z*,/?#-]+";
    let macros = SCHEDULE_MACROS.join("|");
    rule(format!("self.matches('^({zone})?({macros}|{field}( +{field}){{4}})$')"), SCHEDULE_FORMAT)
}

pub(super) fn window() -> Rule {
    rule("self.matches('^[1-9][0-9]{0,2}[smh]$')", WINDOW_FORMAT)
}

/// Parses a duration that [`window`] accepts.
pub(super) fn parse_window(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 3 || !digits.starts_with(|first| matches!(first, '1'..='9')) {
        return None;
    }

    let count: u64 = digits.parse().ok()?;
    let unit_seconds = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3600,
        _ => return None,
    };
    Some(Duration::from_secs(count * unit_seconds))
}

pub(super) fn retention() -> Rule {
    rule("self.matches('^[1-9][0-9]{0,4}[hdw]$')", RETENTION_FORMAT)
}

/// Checks only the format. The operator reports an impossible date or an unknown time zone.
pub(super) fn restore_point() -> Rule {
    let time = "[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt ][0-9]{2}:[0-9]{2}(:[0-9]{2}([.][0-9]+)?)?";
    let zone = " ?([Zz]|[+-][0-9]{2}(:?[0-9]{2})?)| (?i:UTC|GMT)| [A-Za-z]+/[0-9A-Za-z_/+-]+";
    rule(
        format!("self.matches('^(latest|[0-9]+|@[0-9]{{1,11}}|{time}({zone}))$')"),
        "use a revision, or a date and a time with a time zone such as 2026-12-19T10:04:59Z or 2026-12-19 11:04 \
         Europe/Berlin; relative times and zone abbreviations other than UTC are ambiguous",
    )
}

pub(super) fn timeline() -> Rule {
    rule("self.matches('^(0|[1-9a-f][0-9a-f]{0,15})(-([2-9]|[1-9][0-9]{1,8}))?$')", TIMELINE_FORMAT)
}

pub(super) fn plaintext_needs_tls() -> Rule {
    rule(
        "!has(self.plaintext) || !self.plaintext || !has(self.mode) || self.mode != 'Disabled'",
        "plaintext adds a listener next to TLS and cannot be set when mode is Disabled; remove plaintext",
    )
    .field_path(".plaintext")
}

pub(super) fn asleep_needs_persistent_storage() -> Rule {
    rule(
        "!has(self.asleep) || !self.asleep || !has(self.storage) || !has(self.storage.emptyDir)",
        SLEEP_LOSES_DATA,
    )
    .field_path(".asleep")
}

pub(super) fn extra_names() -> Rule {
    rule(
        "self.all(name, name.matches('^(([*][.])?[-a-z0-9.]+|[0-9a-f]*:[0-9a-f]*:[0-9a-f:]*)$'))",
        EXTRA_NAME,
    )
}

pub(super) fn object_name() -> Rule {
    rule("size(self) > 0", format!("a name must be 1 to {NAME_LENGTH} characters"))
}

pub(super) fn secret_name_matches_mode() -> Rule {
    rule(
        "has(self.secretName) == (has(self.mode) && self.mode == 'Secret')",
        "secretName is required when mode is Secret, and not allowed otherwise",
    )
}

pub(super) fn client_secret_name_matches_mode() -> Rule {
    rule(
        "!has(self.clientSecretName) || (has(self.mode) && self.mode == 'Secret')",
        "clientSecretName is only allowed when mode is Secret",
    )
    .field_path(".clientSecretName")
}

pub(super) fn issuer_ref_matches_mode() -> Rule {
    rule(
        "has(self.issuerRef) == (has(self.mode) && self.mode == 'CertManager')",
        "issuerRef is required when mode is CertManager, and not allowed otherwise",
    )
}

pub(super) const EXTERNAL_MODE_IS_KEPT: &str = "the modes Secret and CertManager cannot be removed; to switch to Quorate's own CA, set the mode to Managed";

/// An unset mode keeps the current setting, which is impossible without the Secret's or the issuer's name.
pub(super) fn tls_mode_transition(side: &str) -> Rule {
    let has_mode = |of: &str| format!("has({of}.tls) && has({of}.tls.{side}) && has({of}.tls.{side}.mode)");
    rule(
        format!(
            "({}) || !({} && oldSelf.tls.{side}.mode in ['Secret', 'CertManager'])",
            has_mode("self"),
            has_mode("oldSelf")
        ),
        format!("{side}.mode: {EXTERNAL_MODE_IS_KEPT}"),
    )
    .field_path(".tls")
}

pub(super) fn one_kind_of_storage() -> Rule {
    rule(
        "has(self.volumeClaimTemplate) != has(self.emptyDir)",
        "set exactly one of volumeClaimTemplate and emptyDir",
    )
}

/// An absent `spec.storage` stands for the default PVC.
pub(super) fn storage_kind_immutable() -> Rule {
    let has_empty_dir = |of: &str| format!("(has({of}.storage) && has({of}.storage.emptyDir))");
    rule(format!("{} == {}", has_empty_dir("self"), has_empty_dir("oldSelf")), STORAGE_KIND_IS_FIXED)
        .field_path(".storage")
}

pub(super) fn storage_class() -> Rule {
    rule(
        "self == '' || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",
        "not a valid StorageClass name: use lowercase letters, digits, dashes and dots",
    )
}

pub(super) fn access_modes() -> Rule {
    rule(
        format!("self.all(mode, mode in {})", list(&ACCESS_MODES)),
        format!("the volume must be writable: use {}", or(&ACCESS_MODES)),
    )
}

pub(super) fn quantity_positive() -> Rule {
    rule(
        "isQuantity(string(self)) && quantity(string(self)).isGreaterThan(quantity('0'))",
        "not a valid size: use a positive quantity such as 10Gi",
    )
}

/// Rejects a smaller volume size, unless the members are replaced or `SpecApplied` has the reason `NotApplied`. The
/// second exception lets a user revert an expansion that could not be applied to the volumes.
pub(super) fn pvc_does_not_shrink(default_size: &str) -> Rule {
    let size = |of: &str| {
        format!(
            "(has({of}.spec.storage) && has({of}.spec.storage.volumeClaimTemplate) ? string({of}.spec.storage{PVC_SIZE}) : \
             '{default_size}')"
        )
    };
    let old = size("oldSelf");
    let new = size("self");

    rule(
        format!(
            "!isQuantity({new}) || !isQuantity({old}) || quantity({new}).compareTo(quantity({old})) >= 0 || \
             (has(self.spec.storage) && has(self.spec.storage.resizePolicy) && self.spec.storage.resizePolicy == 'Replace') || \
             (has(self.status) && has(self.status.conditions) && \
             self.status.conditions.exists(one, one.type == 'SpecApplied' && one.reason == 'NotApplied'))",
        ),
        format!(
            "a volume cannot shrink in place; keep the previous size ({default_size} without spec.storage), or set \
             spec.storage.resizePolicy to Replace"
        ),
    )
    .field_path(format!(".spec.storage{PVC_SIZE}"))
}

pub(super) fn medium() -> Rule {
    rule("self in ['', 'Memory']", "use Memory, or omit medium to use the node's disk")
}

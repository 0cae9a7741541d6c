//! The rules of the resource as the API server applies them: CEL, one function a rule, with the message it gives.
//!
//! [`super::validate`] says the same without a server. Bounds of lengths are there because the API server refuses rules
//! whose cost it can't bound.

use kube::core::Rule;
use quorate_plan::{
    CLUSTER_NAME_LIMIT, ClusterSize,
    version::{LOWEST_VERSION, Minor, floor},
};
use serde_json::{Value, json};

/// The longest version, in characters.
pub(super) const VERSION_LENGTH: usize = 16;
/// The longest token, in characters.
pub(super) const TOKEN_LENGTH: usize = 64;
/// The longest of the values that are one word or a short number, in characters.
pub(super) const WORD_LENGTH: usize = 16;
/// The longest name of an object of Kubernetes, in characters.
pub(super) const NAME_LENGTH: usize = 253;
/// How many entries `extraArgs` and `extraEnv` may have, each.
pub(super) const MAP_SIZE: usize = 64;
/// The longest value in them, in characters.
pub(super) const MAP_VALUE_LENGTH: usize = 4096;
/// The access modes with which a member can write.
pub(super) const ACCESS_MODES: [&str; 3] = ["ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany"];

/// The longest name of an image, in characters.
pub(super) const IMAGE_LENGTH: usize = 512;
/// The longest URL of a store, in characters.
pub(super) const URL_LENGTH: usize = 1024;
/// The longest schedule, in characters.
pub(super) const SCHEDULE_LENGTH: usize = 100;
/// The longest time, in characters.
pub(super) const TIME_LENGTH: usize = 40;
/// When an image may be pulled.
pub(super) const PULL_POLICIES: [&str; 3] = ["Always", "IfNotPresent", "Never"];
/// What may become of the volumes of a deleted cluster.
pub(super) const DELETION_POLICIES: [&str; 2] = ["Retain", "Delete"];
/// Where `spec.storage` says how large the volumes are.
const CLAIM_SIZE: &str = ".volumeClaimTemplate.spec.resources.requests.storage";
/// How members that exist get to storage that was changed.
pub(super) const RESIZE_POLICIES: [&str; 2] = ["Expand", "Replace"];

/// Whether a part of the maintenance happens by itself.
pub(super) const MAINTENANCE_MODES: [&str; 2] = ["Automatic", "Never"];
pub(super) const SLEEP_LOSES_DATA: &str =
    "an emptyDir goes with its Pod, so all data would be lost; remove asleep";
pub(super) const EXTRA_NAME: &str =
    "write at most 64 DNS names or IP addresses in lower case, without a scheme or a port";
/// Who the certificates of a side may be from.
pub(super) const TLS_MODES: [&str; 4] = ["Managed", "Secret", "CertManager", "Disabled"];

/// The schema of the values of a map.
pub(super) fn map_value() -> Value {
    json!({ "type": "string", "maxLength": MAP_VALUE_LENGTH })
}

pub(super) fn rule(expression: impl Into<String>, message: impl AsRef<str>) -> Rule {
    Rule::new(expression).message(message.as_ref())
}

/// Texts as a list of CEL; none of them holds a quote.
pub(super) fn list(texts: &[&str]) -> String {
    format!("['{}']", texts.join("', '"))
}

/// Words as a choice: "Retain or Delete".
pub(super) fn or(words: &[&str]) -> String {
    match words {
        [others @ .., last] if !others.is_empty() => format!("{} or {last}", others.join(", ")),
        _ => words.concat(),
    }
}

pub(super) fn one_of(words: &[&str]) -> Rule {
    rule(format!("self in {}", list(words)), format!("use {}", or(words)))
}

pub(super) fn name_shape() -> Rule {
    rule(
        "self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "metadata.name: the name of a cluster is part of host names: use lower-case letters, digits and dashes, begin \
         with a letter and end with a letter or digit",
    )
}

pub(super) fn name_length() -> Rule {
    rule(
        format!("self.metadata.name.size() <= {CLUSTER_NAME_LIMIT}"),
        format!(
            "metadata.name: the name of a cluster has at most {CLUSTER_NAME_LIMIT} characters, since the names of its \
             members are longer; use a shorter one"
        ),
    )
}

pub(super) fn name_stays() -> Rule {
    rule(
        "self.metadata.name == oldSelf.metadata.name",
        "metadata.name cannot be changed: members carry it in their names; make a new cluster",
    )
}

pub(super) fn size_not_too_small() -> Rule {
    rule(format!("self >= {}", ClusterSize::MIN), "fewer than 3 members survive no failure; use 3, 5, 7 or 9")
}

pub(super) fn size_not_too_large() -> Rule {
    rule(
        format!("self <= {}", ClusterSize::MAX),
        "beyond 9 members every write waits for too many disks; use 3, 5, 7 or 9",
    )
}

pub(super) fn size_odd() -> Rule {
    // What is out of bounds has its own message already.
    rule(
        format!("self < {} || self > {} || self % 2 == 1", ClusterSize::MIN, ClusterSize::MAX),
        "an even count survives no more failures than one member less and needs one vote more; use 3, 5, 7 or 9",
    )
}

pub(super) fn version_known() -> Rule {
    rule(
        "self.matches('^3[.][567][.](0|[1-9][0-9]*)$')",
        "Quorate runs released versions of etcd 3.5, 3.6 and 3.7: write one like 3.6.16, without a leading v",
    )
}

/// A cluster that has such a version may be changed otherwise: the API server passes over what a change leaves as it was.
pub(super) fn version_works() -> Rule {
    rule(
        "!self.matches('^3[.]5[.]([0-9]|10)$')",
        format!(
            "etcd before {LOWEST_VERSION} does not say when it serves (/readyz): use {LOWEST_VERSION} or a later version"
        ),
    )
}

pub(super) fn version_skips_no_minor() -> Rule {
    rule(
        "!(oldSelf.startsWith('3.5.') && self.startsWith('3.7.')) && \
         !(oldSelf.startsWith('3.7.') && self.startsWith('3.5.'))",
        "etcd goes one minor version at a time: go through 3.6 first",
    )
}

/// Between two minor versions the older one has to be a late release, in either direction.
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
            "between etcd {older} and {newer} every member has to run at least {}: go to that release or a later one first",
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

pub(super) fn token_shape() -> Rule {
    rule(
        "self.matches('^[A-Za-z0-9._-]+$')",
        "a token has 1 to 64 letters, digits, dots, underscores and dashes; write one like prod-1, or remove it",
    )
}

pub(super) fn token_stays() -> Rule {
    let token =
        |of: &str| format!("(has({of}.bootstrap) && has({of}.bootstrap.token) ? {of}.bootstrap.token : '')");
    rule(
        format!("{} == {}", token("self"), token("oldSelf")),
        "bootstrap.token cannot be changed, added or removed after creation, since the members carry it; put the former \
         value back, or make a new cluster",
    )
    .field_path(".bootstrap")
}

pub(super) fn image() -> Rule {
    rule(
        "self.matches('^[!-~]+$')",
        format!(
            "this is not an image: write one without spaces, of at most {IMAGE_LENGTH} characters, such as \
             quay.io/coreos/etcd:v3.6.16, or remove it"
        ),
    )
}

pub(super) fn backup_stays() -> Rule {
    rule(
        "self.cluster == oldSelf.cluster && self.store == oldSelf.store",
        "a backup is made once: make another EtcdBackup",
    )
}

pub(super) fn one_store() -> Rule {
    rule(
        "has(self.url) != has(self.claimName)",
        "exactly one of url, for an object store, and claimName, for a volume, has to be there",
    )
}

pub(super) fn store_url() -> Rule {
    rule(
        "self.matches('^(s3://|gs://|az://|file:///)[^/ ]+(/[^ ]*)?$')",
        "this names no object store: write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER",
    )
}

pub(super) fn namespace_and_name() -> Rule {
    rule("self.matches('^[^/ ]+/[^/ ]+$')", "write NAMESPACE/NAME, with _ for the namespace of one machine")
}

/// What is not in its shape a person learns at once; the rest, such as an hour 25, stands in the condition SpecApplied.
pub(super) fn schedule() -> Rule {
    rule(
        "self.matches('^[0-9A-Za-z*,/?#-]+( +[0-9A-Za-z*,/?#-]+){4}$')",
        "a schedule has five fields: minute, hour, day of the month, month and day of the week, such as 0 3 * * *",
    )
}

pub(super) fn keep() -> Rule {
    rule("self.matches('^[1-9][0-9]{0,4}[hd]$')", "write a number of hours or days, such as 36h or 14d")
}

pub(super) fn moment() -> Rule {
    rule(
        "self.matches('^([0-9]+|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2}))$')",
        "write a time with its zone, such as 2026-12-19T10:04:59Z, or a revision",
    )
}

pub(super) fn plaintext_beside_tls() -> Rule {
    rule(
        "!has(self.plaintext) || !self.plaintext || !has(self.mode) || self.mode != 'Disabled'",
        "plaintext asks for plain text beside TLS, and there is none with the mode Disabled; remove it",
    )
    .field_path(".plaintext")
}

pub(super) fn sleep_keeps_data() -> Rule {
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
    rule("size(self) > 0", format!("a name has 1 to {NAME_LENGTH} characters; write that of an object"))
}

pub(super) fn secret_of_a_side() -> Rule {
    rule(
        "has(self.secretName) == (has(self.mode) && self.mode == 'Secret')",
        "secretName names the Secret with ca.crt, tls.crt and tls.key: the mode Secret needs it, and no other mode has a use \
         for it",
    )
}

pub(super) fn secret_of_clients() -> Rule {
    rule(
        "!has(self.clientSecretName) || (has(self.mode) && self.mode == 'Secret')",
        "clientSecretName belongs to the mode Secret; remove it",
    )
    .field_path(".clientSecretName")
}

pub(super) fn issuer_of_a_side() -> Rule {
    rule(
        "has(self.issuerRef) == (has(self.mode) && self.mode == 'CertManager')",
        "issuerRef names the issuer of cert-manager: the mode CertManager needs it, and no other mode has a use for it",
    )
}

/// Members that trust one authority and members that trust another one do not talk to each other.
pub(super) fn tls_goes_through_plain_text(side: &str) -> Rule {
    let mode = |of: &str| {
        format!(
            "(has({of}.tls) && has({of}.tls.{side}) && has({of}.tls.{side}.mode) ? {of}.tls.{side}.mode : 'Managed')"
        )
    };
    let (from, to) = (mode("oldSelf"), mode("self"));
    rule(
        format!("{from} == {to} || {from} == 'Disabled' || {to} == 'Disabled'"),
        format!(
            "the {side} certificates cannot come from somewhere else at once, since members that trust different \
             authorities do not talk to each other; set spec.tls.{side}.mode to Disabled, wait until the members have \
             that, and then to the new mode"
        ),
    )
    .field_path(".tls")
}

pub(super) fn storage_is_not_added_or_removed() -> Rule {
    rule(
        "has(self.storage) == has(oldSelf.storage)",
        "storage cannot be added or removed after creation, since members have their data there; put the former value \
         back, or make a new cluster",
    )
    .field_path(".storage")
}

pub(super) fn one_kind_of_storage() -> Rule {
    rule(
        "has(self.volumeClaimTemplate) != has(self.emptyDir)",
        "exactly one of volumeClaimTemplate and emptyDir has to be there",
    )
}

pub(super) fn storage_kind_stays() -> Rule {
    rule(
        "has(self.emptyDir) == has(oldSelf.emptyDir)",
        "volumeClaimTemplate and emptyDir cannot be exchanged after creation, since members have their data there; put \
         the former one back, or make a new cluster",
    )
}

pub(super) fn storage_class() -> Rule {
    rule(
        "self == '' || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",
        "this is not the name of a storage class: use lower-case letters, digits, dashes and dots",
    )
}

pub(super) fn access_modes() -> Rule {
    rule(
        format!("self.all(mode, mode in {})", list(&ACCESS_MODES)),
        format!("a member has to write to its volume: use {}", ACCESS_MODES.join(", ")),
    )
}

pub(super) fn quantity_positive() -> Rule {
    rule(
        "isQuantity(string(self)) && quantity(string(self)).isGreaterThan(quantity('0'))",
        "this is not a size: write a positive quantity such as 10Gi",
    )
}

/// A size that could not be applied may be taken back: no volume has it.
pub(super) fn claim_does_not_shrink() -> Rule {
    let has_claim =
        |of: &str| format!("has({of}.spec.storage) && has({of}.spec.storage.volumeClaimTemplate)");
    let size = |of: &str| format!("string({of}.spec.storage{CLAIM_SIZE})");
    let (old, new) = (size("oldSelf"), size("self"));
    rule(
        format!(
            "!({} && {}) || !isQuantity({new}) || !isQuantity({old}) || quantity({new}).compareTo(quantity({old})) >= 0 || \
             (has(self.status) && self.status.conditions.exists(one, one.type == 'SpecApplied' && one.reason == 'NotApplied'))",
            has_claim("self"),
            has_claim("oldSelf"),
        ),
        "a volume can grow and never shrinks; keep the former size or use a larger one",
    )
    .field_path(format!(".spec.storage{CLAIM_SIZE}"))
}

pub(super) fn medium() -> Rule {
    rule("self in ['', 'Memory']", "use Memory, or leave it out for the node's disk")
}

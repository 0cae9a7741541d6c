//! The CEL validation rules of EtcdUser and `spec.auth`. The manifest reader uses the same messages.

use kube::core::Rule;
use quorate_plan::{
    OPERATOR,
    auth::{ADMIN, CLIENT, ROOT},
};

use serde_json::json;

use super::rules::{NAME_LENGTH, list, rule};

pub(super) const MODES: [&str; 2] = ["Enabled", "Disabled"];
/// The maximum number of entries in `spec.access`.
pub(super) const ENTRIES: usize = 32;
/// The maximum length of a key or prefix in `spec.access`, in characters.
pub(super) const KEY_LENGTH: usize = 256;
pub(super) const RESERVED: [&str; 4] = [ROOT, CLIENT, OPERATOR, ADMIN];
/// The default keys of a user's Secret.
pub(super) const FILES: [&str; 7] =
    ["ca.crt", "tls.crt", "tls.key", "endpoints", "hosts", "username", "password"];
/// The names that are valid both as a key of a Secret and as a file that is not hidden.
pub(super) const KEY_PATTERN: &str = "^[-_a-zA-Z0-9][-._a-zA-Z0-9]*$";

pub(super) const NAME_FORMAT: &str = "a user name must be 1 to 63 lowercase letters, digits, dots or dashes, \
    and begin with a letter or digit";
pub(super) const NAME_RESERVED: &str = "root, client, quorate-operator, quorate-admin and names in the format \
    of a member name are reserved for Quorate; use another name";
pub(super) const PREFIX_OR_RANGE: &str = "set either prefix, or both from and to";
pub(super) const EMPTY_RANGE: &str = "the key range is empty: \"to\" must sort after \"from\"";
pub(super) const OVERLAP: &str =
    "one prefix begins with another, and etcd would combine their permissions; keep only one of them";
pub(super) const SERVER_ONLY: &str =
    "serverOnly requires client TLS and spec.auth.mode: Enabled, because anyone could connect otherwise";
pub(super) const KEY_NEEDS_SECRET: &str = "password.key requires password.secretName";
pub(super) const UNKNOWN_KEY: &str =
    "only ca.crt, tls.crt, tls.key, endpoints, hosts, username and password can be renamed";
pub(super) const KEY_FORMAT: &str =
    "a key must be 1 to 253 letters, digits, dashes, underscores or dots, and not begin with a dot";
pub(super) const DUPLICATE_KEY: &str = "two keys of the Secret would have the same name";

pub(super) fn name_format() -> Rule {
    rule("self.metadata.name.size() <= 63", NAME_FORMAT)
}

pub(super) fn name_not_reserved() -> Rule {
    let member = "self.metadata.name.size() == self.spec.cluster.size() + 6 && self.metadata.name.startsWith(self.spec.cluster) && \
                  self.metadata.name.matches('-[bcdfghjklmnpqrstvwxz2456789]{5}$')";
    rule(format!("!(self.metadata.name in {}) && !({member})", list(&RESERVED)), NAME_RESERVED)
}

pub(super) fn cluster_immutable() -> Rule {
    let namespace = |of| format!("(has({of}.clusterNamespace) ? {of}.clusterNamespace : '')");
    rule(
        format!("self.cluster == oldSelf.cluster && {} == {}", namespace("self"), namespace("oldSelf")),
        "cluster and clusterNamespace cannot be changed; create a new EtcdUser",
    )
}

pub(super) fn prefix_or_range() -> Rule {
    rule("has(self.from) == has(self.to) && has(self.prefix) != has(self.from)", PREFIX_OR_RANGE)
}

pub(super) fn range_ascends() -> Rule {
    rule("!has(self.from) || !has(self.to) || self.from < self.to", EMPTY_RANGE)
}

pub(super) fn no_overlap() -> Rule {
    rule(
        "self.all(a, !has(a.prefix) || self.exists_one(b, has(b.prefix) && a.prefix.startsWith(b.prefix)))",
        OVERLAP,
    )
}

pub(super) fn server_only_needs_auth() -> Rule {
    let client = "self.tls.client";
    let requested =
        format!("has(self.tls) && has({client}) && has({client}.serverOnly) && {client}.serverOnly");
    let secured = format!("(!has({client}.mode) || {client}.mode != 'Disabled')");
    let enabled = "has(self.auth) && has(self.auth.mode) && self.auth.mode == 'Enabled'";

    rule(format!("!({requested}) || {secured} && {enabled}"), SERVER_ONLY)
        .field_path(".tls.client.serverOnly")
}

pub(super) fn key_needs_secret() -> Rule {
    rule("!has(self.key) || has(self.secretName)", KEY_NEEDS_SECRET)
}

pub(super) fn no_password_file() -> Rule {
    rule("!has(self.file)", "password.file is not supported on Kubernetes; use password.secretName")
}

pub(super) fn known_keys() -> Rule {
    rule(format!("self.all(key, key in {})", list(&FILES)), UNKNOWN_KEY)
}

/// A new name may be the default name of another key only if that key is renamed too.
pub(super) fn distinct_keys() -> Rule {
    let unique = "self.exists_one(b, self[b] == self[a])";
    rule(
        format!("self.all(a, {unique} && (self[a] in self || !(self[a] in {})))", list(&FILES)),
        DUPLICATE_KEY,
    )
}

/// Constrains the values of `secret.keys`.
pub(super) fn bound_key_names(schema: &mut schemars::Schema) {
    let names = json!({ "type": "string", "maxLength": NAME_LENGTH, "pattern": KEY_PATTERN });
    schema.insert("additionalProperties".into(), names);
}

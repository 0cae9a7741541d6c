//! The rules of an EtcdUser and of `spec.auth` as CEL, with the messages that they have also without a server.

use kube::core::Rule;

use super::rules::{list, rule};
use crate::plan::{
    OPERATOR,
    auth::{CLIENT, ROOT},
};

pub(super) const MODES: [&str; 2] = ["Enabled", "Disabled"];
/// How many prefixes and ranges a user may have.
pub(super) const ENTRIES: usize = 32;
/// The longest key in them, in characters.
pub(super) const KEY_LENGTH: usize = 256;
pub(super) const RESERVED: [&str; 3] = [ROOT, CLIENT, OPERATOR];

pub(super) const NAME_SHAPE: &str = "the name of a user has 1 to 63 lower-case letters, digits, dots and dashes, and begins with a letter or digit";
pub(super) const NAME_RESERVED: &str = "root, client, quorate-operator and names that a member may get are reserved, since other certificates have them; use another name";
pub(super) const PREFIX_OR_RANGE: &str = "write either prefix, or from and to";
pub(super) const DESCENDS: &str = "the range ends before it begins: to has to sort after from";
pub(super) const OVERLAP: &str =
    "one prefix begins with another, and etcd adds permissions up; keep one of them";
pub(super) const NEEDS_TLS: &str = "users are known by their certificates, so Enabled needs clients under TLS alone; remove Disabled and plaintext from spec.tls.client";

pub(super) fn name_shape() -> Rule {
    rule("self.metadata.name.size() <= 63", NAME_SHAPE)
}

pub(super) fn name_is_free() -> Rule {
    let member = "self.metadata.name.size() == self.spec.cluster.size() + 6 && self.metadata.name.startsWith(self.spec.cluster) && \
                  self.metadata.name.matches('-[bcdfghjklmnpqrstvwxz2456789]{5}$')";
    rule(format!("!(self.metadata.name in {}) && !({member})", list(&RESERVED)), NAME_RESERVED)
}

pub(super) fn cluster_stays() -> Rule {
    let namespace = |of| format!("(has({of}.clusterNamespace) ? {of}.clusterNamespace : '')");
    rule(
        format!("self.cluster == oldSelf.cluster && {} == {}", namespace("self"), namespace("oldSelf")),
        "a user cannot move to another cluster; make a new one",
    )
}

pub(super) fn prefix_or_range() -> Rule {
    rule("has(self.from) == has(self.to) && has(self.prefix) != has(self.from)", PREFIX_OR_RANGE)
}

pub(super) fn range_ascends() -> Rule {
    rule("!has(self.from) || !has(self.to) || self.from < self.to", DESCENDS)
}

pub(super) fn no_overlap() -> Rule {
    rule(
        "self.all(a, !has(a.prefix) || self.exists_one(b, has(b.prefix) && a.prefix.startsWith(b.prefix)))",
        OVERLAP,
    )
}

pub(super) fn auth_needs_tls() -> Rule {
    rule(
        "!has(self.auth) || !has(self.auth.mode) || self.auth.mode != 'Enabled' || !has(self.tls) || !has(self.tls.client) || \
         !(has(self.tls.client.mode) && self.tls.client.mode == 'Disabled' || has(self.tls.client.plaintext) && self.tls.client.plaintext)",
        NEEDS_TLS,
    )
    .field_path(".auth.mode")
}

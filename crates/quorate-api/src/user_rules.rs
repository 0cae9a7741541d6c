//! The rules of an EtcdUser and of `spec.auth` as CEL, with the messages that they have also without a server.

use kube::core::Rule;
use quorate_plan::{
    OPERATOR,
    auth::{ADMIN, CLIENT, ROOT},
};

use super::rules::{list, rule};

pub(super) const MODES: [&str; 2] = ["Enabled", "Disabled"];
/// How many prefixes and ranges a user may have.
pub(super) const ENTRIES: usize = 32;
/// The longest key in them, in characters.
pub(super) const KEY_LENGTH: usize = 256;
pub(super) const RESERVED: [&str; 4] = [ROOT, CLIENT, OPERATOR, ADMIN];

pub(super) const NAME_SHAPE: &str = "the name of a user has 1 to 63 lower-case letters, digits, dots and dashes, and begins with a letter or digit";
pub(super) const NAME_RESERVED: &str = "root, client, quorate-operator, quorate-admin and names that a member may get are reserved, since Quorate uses them itself; use another name";
pub(super) const PREFIX_OR_RANGE: &str = "write either prefix, or from and to";
pub(super) const DESCENDS: &str = "the range ends before it begins: to has to sort after from";
pub(super) const OVERLAP: &str =
    "one prefix begins with another, and etcd adds permissions up; keep one of them";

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

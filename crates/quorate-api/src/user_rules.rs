//! The CEL validation rules of EtcdUser and `spec.auth`. The manifest reader uses the same messages.

use kube::core::Rule;
use quorate_plan::{
    OPERATOR,
    auth::{ADMIN, CLIENT, ROOT},
};

use super::rules::{list, rule};

pub(super) const MODES: [&str; 2] = ["Enabled", "Disabled"];
/// The maximum number of entries in `spec.access`.
pub(super) const ENTRIES: usize = 32;
/// The maximum length of a key or prefix in `spec.access`, in characters.
pub(super) const KEY_LENGTH: usize = 256;
pub(super) const RESERVED: [&str; 4] = [ROOT, CLIENT, OPERATOR, ADMIN];

pub(super) const NAME_FORMAT: &str = "a user name must be 1 to 63 lowercase letters, digits, dots or dashes, \
    and begin with a letter or digit";
pub(super) const NAME_RESERVED: &str = "root, client, quorate-operator, quorate-admin and names in the format \
    of a member name are reserved for Quorate; use another name";
pub(super) const PREFIX_OR_RANGE: &str = "set either prefix, or both from and to";
pub(super) const EMPTY_RANGE: &str = "the key range is empty: \"to\" must sort after \"from\"";
pub(super) const OVERLAP: &str =
    "one prefix begins with another, and etcd would combine their permissions; keep only one of them";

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

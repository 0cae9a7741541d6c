//! Decides whether a key in etcd belongs to this host. Does no I/O.
//!
//! With `-on-conflict=take`, a registrator yields to another that takes the key in turn, until the key is free or the
//! first one restarts. Without access to `quorate/registrator/`, any writer with a lease counts as a registrator.
//!
//! The rules of `-cleanup` also apply where `-ttl 0` leaves no ledger: without access to `quorate/registrator/`, and
//! once after a predecessor that kept none. They never apply with `-compose-project`, because the keys of other
//! sidecars have the same form.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use crate::{
    diff::Owner,
    layout::{Output, is_same_value, target_in},
};

/// The leases and the outputs that identify this host's keys.
#[derive(Debug, Clone)]
pub(super) struct Ownership {
    /// The ID of this host's marker, ledger and first lease.
    pub(super) id: i64,
    /// The lease that keys are written with, or 0 for none.
    pub(super) lease: i64,
    pub(super) outputs: Vec<Output>,
}

/// Returns the IDs that a host's lease can have. etcd denies the use of a lease that holds an inaccessible
/// key, so a host that loses a permission moves to its other lease. So does a host whose TTL changes.
pub(super) fn leases(id: i64) -> [i64; 2] {
    [id, id % i64::MAX + 1]
}

impl Ownership {
    /// Returns whether a key is under the prefix of an output.
    pub(super) fn covers(&self, key: &str) -> bool {
        self.outputs.iter().any(|output| key.starts_with(output.prefix.as_str()))
    }

    /// Returns the owner of a key with this value and lease. `is_written` is whether this host is known to
    /// have written the value, and `desired` is the value that it would write now.
    pub(super) fn classify(&self, value: &str, lease: i64, is_written: bool, desired: Option<&str>) -> Owner {
        let is_proven = leases(self.id).contains(&lease)
            || (is_written && lease == 0)
            || desired.is_some_and(|desired| is_same_value(value, desired));

        if is_proven {
            self.classify_proven(lease)
        } else {
            Owner::Foreign
        }
    }

    /// Returns the state of a key that is known to belong to this host.
    pub(super) fn classify_proven(&self, lease: i64) -> Owner {
        if lease == self.lease { Owner::Mine } else { Owner::Left }
    }

    /// Returns whether a key ends in a default service ID of this host, `HOST:CONTAINER:PORT`, and holds an
    /// address with a port. Anyone can write such a key, so the form alone is no proof.
    pub(super) fn has_default_form(&self, key: &str, value: &str) -> bool {
        let has_default_key = self.outputs.iter().any(|output| {
            key.starts_with(output.prefix.as_str())
                && output.names_host(key)
                && has_default_id(key, &output.host)
        });
        has_default_key && target_in(value).rsplit_once(':').is_some_and(|(_, port)| is_port(port))
    }
}

fn has_default_id(key: &str, host: &str) -> bool {
    let id = key.rsplit('/').next().unwrap_or_default();
    let Some(after_host) = id.strip_prefix(host) else {
        return false;
    };

    let parts: Vec<&str> = after_host.split(':').collect();
    match parts.as_slice() {
        ["", _, port] | ["", _, port, "udp" | "sctp"] => is_port(port),
        _ => false,
    }
}

fn is_port(text: &str) -> bool {
    text.parse::<u16>().is_ok()
}

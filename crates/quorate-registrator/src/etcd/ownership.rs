//! Decides whether a key in etcd belongs to this host. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use crate::{diff::Owner, layout::Output};

/// The lease and the outputs that identify this host's keys.
#[derive(Debug, Clone)]
pub(super) struct Ownership {
    /// This host's lease ID, or 0 if it uses no lease.
    pub(super) lease: i64,
    pub(super) outputs: Vec<Output>,
}

/// The facts besides the key and its lease that indicate ownership.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Evidence {
    /// This host writes the key's value, or wrote it earlier.
    pub(super) is_written: bool,
    /// The key is one of this host's desired keys.
    pub(super) is_desired: bool,
    /// The value holds the address of another machine.
    pub(super) points_elsewhere: bool,
}

impl Ownership {
    /// Returns whether a key is under the prefix of an output.
    pub(super) fn covers(&self, key: &str) -> bool {
        self.outputs.iter().any(|output| key.starts_with(output.prefix.as_str()))
    }

    /// Returns the owner of a key that is attached to `lease`, where 0 means no lease.
    ///
    /// * A key on this host's lease belongs to this host.
    /// * A key without a lease belongs to the host that its service ID names. With `-ttl 0`, it also
    ///   belongs to the host that writes its value.
    /// * A desired key on another lease belongs to this host if its ID or its value matches. A previous
    ///   registrator left it behind, and that lease may expire at any time.
    /// * Any other key is foreign.
    pub(super) fn of(&self, key: &str, lease: i64, evidence: Evidence) -> Owner {
        let Evidence { is_written, is_desired, points_elsewhere } = evidence;
        let named = || {
            // Hosts with the same name must not delete each other's keys when no lease distinguishes them.
            (is_desired || !points_elsewhere)
                && self
                    .outputs
                    .iter()
                    .any(|output| key.starts_with(output.prefix.as_str()) && output.names_host(key))
        };
        match (lease, self.lease) {
            (0, 0) if is_written || named() => Owner::Mine,
            (0, 0) => Owner::Foreign,
            (lease, mine) if lease == mine => Owner::Mine,
            (0, _) if named() => Owner::Left,
            (1.., _) if is_desired && (is_written || named()) => Owner::Left,
            _ => Owner::Foreign,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{Format, Prefix};

    #[test]
    fn lease_id_and_value_determine_the_owner_of_a_key() {
        let (named, other) = ("/registrator/web/host1:web:80", "/registrator/web/web-1");
        // Columns: this host's lease, the key, the key's lease, whether this host writes the value, whether
        // the key is desired, the expected owner, and the expected owner if the value is another machine's.
        for (mine, key, lease, is_written, is_desired, owner, elsewhere) in [
            (7, named, 7, false, false, Owner::Mine, Owner::Mine),
            (7, other, 7, false, false, Owner::Mine, Owner::Mine),
            (7, named, 0, false, false, Owner::Left, Owner::Foreign),
            (7, other, 0, true, true, Owner::Foreign, Owner::Foreign),
            (7, named, 8, true, false, Owner::Foreign, Owner::Foreign),
            (7, named, 8, false, true, Owner::Left, Owner::Left),
            (7, other, 8, true, true, Owner::Left, Owner::Left),
            (7, other, 8, false, true, Owner::Foreign, Owner::Foreign),
            (0, named, 0, false, false, Owner::Mine, Owner::Foreign),
            (0, other, 0, true, true, Owner::Mine, Owner::Mine),
            (0, other, 0, false, true, Owner::Foreign, Owner::Foreign),
            (0, named, 8, true, false, Owner::Foreign, Owner::Foreign),
            (0, named, 8, false, true, Owner::Left, Owner::Left),
        ] {
            let prefix = Prefix::new("registrator", true);
            let output = Output { format: Format::Plain, prefix, host: "host1".into(), ttl: 30 };
            let ownership = Ownership { lease: mine, outputs: vec![output] };
            for (points_elsewhere, owner) in [(false, owner), (true, elsewhere)] {
                let evidence = Evidence { is_written, is_desired, points_elsewhere };
                assert_eq!(
                    ownership.of(key, lease, evidence),
                    owner,
                    "{key} on {lease}, {mine} is ours, {evidence:?}"
                );
            }
        }
    }
}

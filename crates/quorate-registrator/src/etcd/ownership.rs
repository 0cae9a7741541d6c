//! Whose a key is.
//!
//! Pure.

use crate::{diff::Owner, layout::Output};

/// What tells the keys of this host.
#[derive(Debug, Clone)]
pub(super) struct Ownership {
    /// The lease of this host; 0 without one.
    pub(super) lease: i64,
    pub(super) outputs: Vec<Output>,
}

/// What else tells whose a key is.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Evidence {
    /// Its value is one that this host writes, or wrote.
    pub(super) is_written: bool,
    /// It should be there.
    pub(super) is_wanted: bool,
    /// Its value leads to another machine.
    pub(super) leads_elsewhere: bool,
}

impl Ownership {
    /// Whose a key on a lease is; 0 stands for none.
    ///
    /// A key without a lease belongs to the host that its ID names; with `-ttl 0` also to the one that writes its value. So
    /// does a wanted key on another lease, which may end any moment: the registrator before this one left it. Any other key
    /// is somebody else's.
    pub(super) fn of(&self, key: &str, lease: i64, evidence: Evidence) -> Owner {
        let Evidence { is_written, is_wanted, leads_elsewhere } = evidence;
        let named = || {
            // Machines of one name have to leave each other what no lease tells apart.
            (is_wanted || !leads_elsewhere)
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
            (1.., _) if is_wanted && (is_written || named()) => Owner::Left,
            _ => Owner::Foreign,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{Format, Prefix};

    #[test]
    fn lease_id_and_value_say_whose_a_key_is() {
        let (named, other) = ("/registrator/web/host1:web:80", "/registrator/web/web-1");
        // The lease of the host; a key, its lease, whether its value is written here and the key wanted; whose it is, and
        // whose if its value leads to another machine.
        for (mine, key, lease, is_written, is_wanted, owner, elsewhere) in [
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
            for (leads_elsewhere, owner) in [(false, owner), (true, elsewhere)] {
                let evidence = Evidence { is_written, is_wanted, leads_elsewhere };
                assert_eq!(
                    ownership.of(key, lease, evidence),
                    owner,
                    "{key} on {lease}, {mine} is ours, {evidence:?}"
                );
            }
        }
    }
}

//! What a spec may leave open, and a cluster keeps: its version of etcd, and how old revisions are forgotten.
//!
//! A new cluster gets what this Quorate takes for best. A cluster that is there keeps what its members have, so that neither a
//! line that is removed from a manifest nor a newer Quorate with other defaults changes it.

use quorate_plan::{EtcdOptions, join::Join, version::DEFAULT_VERSION};

use super::{EtcdClusterSpec, options::EtcdSpec};

/// How a new cluster forgets old revisions. Without that, a database that is written to all the time is full one day, however
/// little it holds; an hour is what etcd's own documentation shows.
const COMPACTION: (&str, &str) = ("periodic", "1h");

/// What the members of a cluster have of that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept {
    /// The version of etcd.
    pub version: String,
    /// `autoCompactionMode` and `autoCompactionRetention`; `None` where everything is kept.
    pub compaction: Option<(String, String)>,
}

impl Kept {
    /// That of a new cluster.
    pub fn of_new_cluster() -> Self {
        let (mode, retention) = COMPACTION;
        Self {
            version: DEFAULT_VERSION.to_owned(),
            compaction: Some((mode.to_owned(), retention.to_owned())),
        }
    }

    /// That of a cluster which others formed: nobody can read how its old members compact, so all history is kept.
    pub fn of_join(join: &Join) -> Self {
        Self { version: join.version.to_string(), compaction: None }
    }

    /// That of a cluster with this spec, in which nothing is left open.
    pub fn of_spec(spec: &EtcdClusterSpec) -> Self {
        let version = spec.version.as_deref().unwrap_or(DEFAULT_VERSION);
        let EtcdSpec(options) = spec.etcd.clone().unwrap_or_default();
        Self::of_members(version, &options)
    }

    /// That of members which are made for a version, with such options.
    pub fn of_members(version: impl ToString, options: &EtcdOptions) -> Self {
        let compaction = options.auto_compaction_mode.clone().zip(options.auto_compaction_retention.clone());
        Self { version: version.to_string(), compaction }
    }
}

impl EtcdClusterSpec {
    /// The same spec with nothing left open.
    pub fn completed(&self, kept: Kept) -> Self {
        let mut spec = self.clone();
        spec.version.get_or_insert(kept.version);
        if let Some((mode, retention)) = kept.compaction {
            let EtcdSpec(etcd) = spec.etcd.get_or_insert_default();
            // With one of the two, the spec is refused, and says why.
            if etcd.auto_compaction_mode.is_none() && etcd.auto_compaction_retention.is_none() {
                etcd.auto_compaction_mode = Some(mode);
                etcd.auto_compaction_retention = Some(retention);
            }
        }
        spec
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compacting(mode: &str, retention: &str) -> EtcdOptions {
        EtcdOptions {
            auto_compaction_mode: Some(mode.into()),
            auto_compaction_retention: Some(retention.into()),
            ..EtcdOptions::default()
        }
    }

    #[test]
    fn what_the_spec_leaves_open_is_what_the_members_have() {
        let open = EtcdClusterSpec::new(3);
        let completed = |kept| {
            let spec = open.completed(kept);
            (spec.version.unwrap(), spec.etcd.map(|EtcdSpec(etcd)| etcd))
        };
        let new = (DEFAULT_VERSION.to_owned(), Some(compacting("periodic", "1h")));
        assert_eq!(completed(Kept::of_new_cluster()), new);
        let plain = Kept::of_members("3.5.35", &EtcdOptions::default());
        assert_eq!(
            completed(plain),
            ("3.5.35".to_owned(), None),
            "nothing is switched on in a cluster that is there"
        );
        let by_revision = compacting("revision", "1000");
        assert_eq!(
            completed(Kept::of_members("3.7.3", &by_revision)),
            ("3.7.3".to_owned(), Some(by_revision))
        );
    }

    #[test]
    fn what_the_spec_says_counts() {
        let mut spec = EtcdClusterSpec::new(3);
        spec.version = Some("3.7.3".into());
        for etcd in [
            compacting("periodic", "0"),
            EtcdOptions { auto_compaction_mode: Some("periodic".into()), ..EtcdOptions::default() },
        ] {
            spec.etcd = Some(EtcdSpec(etcd));
            assert_eq!(spec.completed(Kept::of_new_cluster()), spec);
        }
    }
}

//! Defaults that a cluster keeps for its lifetime: the etcd version and the auto-compaction settings.
//!
//! If the spec leaves these fields unset, a new cluster gets the defaults of this release. An existing
//! cluster keeps the values of its members, so that neither removing a field from the manifest nor upgrading
//! to a Quorate release with other defaults changes the cluster. Until a rolling update has reached every member, those
//! are the values from before the update, so that reverting the edit that first set a field reverts the update.

use quorate_plan::{
    ConfigurationRecord, EtcdOptions, EtcdVersion,
    join::Join,
    version::{DEFAULT_VERSION, default_among},
};

use super::{EtcdClusterSpec, options::EtcdSpec};

/// The auto-compaction mode and retention of a new cluster. Without compaction, a database under constant
/// writes eventually reaches its quota, however few keys it holds. etcd's documentation uses one hour.
const COMPACTION: (&str, &str) = ("periodic", "1h");

/// The values to use for the version and the auto-compaction fields when the spec leaves them unset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PinnedDefaults {
    /// The etcd version.
    pub version: String,
    /// `autoCompactionMode` and `autoCompactionRetention`, or `None` if auto-compaction is not configured.
    pub compaction: Option<(String, String)>,
}

impl PinnedDefaults {
    /// Returns the defaults for a new cluster.
    pub fn for_new_cluster() -> Self {
        let (mode, retention) = COMPACTION;
        Self {
            version: DEFAULT_VERSION.to_owned(),
            compaction: Some((mode.to_owned(), retention.to_owned())),
        }
    }

    /// Returns the values for a migrated cluster. The compaction settings of the source members cannot be
    /// read, so all history is kept.
    pub fn from_join(join: &Join) -> Self {
        Self { version: join.version.to_string(), compaction: None }
    }

    /// Returns the values of a spec that has already been completed.
    pub fn from_spec(spec: &EtcdClusterSpec) -> Self {
        let version = spec.version.as_deref().unwrap_or(DEFAULT_VERSION);
        let EtcdSpec(options) = spec.etcd.clone().unwrap_or_default();
        Self::from_members(version, &options)
    }

    /// Returns the values of members that were created with the given version and options.
    pub fn from_members(version: impl ToString, options: &EtcdOptions) -> Self {
        let compaction = options
            .auto_compaction_mode
            .clone()
            .zip(options.auto_compaction_retention.clone());
        Self { version: version.to_string(), compaction }
    }
}

/// Returns the defaults for a new cluster that can only run the `offered` versions of etcd.
pub fn defaults_among(offered: impl IntoIterator<Item = EtcdVersion>) -> PinnedDefaults {
    let mut defaults = PinnedDefaults::for_new_cluster();
    if let Some(version) = default_among(offered) {
        defaults.version = version.to_string();
    }
    defaults
}

/// Returns the values of the known-good configuration, if any of the `members` still has them. The record alone is not
/// enough: it changes only after the last member serves again, and etcd may have converted its data by then.
pub fn known_good_defaults(
    record: &ConfigurationRecord,
    members: impl IntoIterator<Item = PinnedDefaults>,
) -> Option<PinnedDefaults> {
    let known_good = record.known_good.as_ref()?;
    let defaults = PinnedDefaults::from_members(known_good.version, &known_good.options);
    members.into_iter().find(|member| *member == defaults)
}

impl EtcdClusterSpec {
    /// Returns a copy of the spec with the unset version and auto-compaction fields filled in from `pinned`.
    pub fn completed(&self, pinned: PinnedDefaults) -> Self {
        let mut spec = self.clone();
        spec.version.get_or_insert(pinned.version);

        if let Some((mode, retention)) = pinned.compaction {
            let EtcdSpec(etcd) = spec.etcd.get_or_insert_default();
            // If only one of the two fields is set, leave the other unset so that validation reports it.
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
    fn unset_fields_keep_the_values_of_the_members() {
        let open = EtcdClusterSpec::new(3);
        let completed = |pinned| {
            let spec = open.completed(pinned);
            (spec.version.unwrap(), spec.etcd.map(|EtcdSpec(etcd)| etcd))
        };
        let new = (DEFAULT_VERSION.to_owned(), Some(compacting("periodic", "1h")));
        assert_eq!(completed(PinnedDefaults::for_new_cluster()), new);
        let plain = PinnedDefaults::from_members("3.5.35", &EtcdOptions::default());
        assert_eq!(
            completed(plain),
            ("3.5.35".to_owned(), None),
            "compaction is not enabled in an existing cluster"
        );
        let by_revision = compacting("revision", "1000");
        assert_eq!(
            completed(PinnedDefaults::from_members("3.7.3", &by_revision)),
            ("3.7.3".to_owned(), Some(by_revision))
        );
    }

    #[test]
    fn the_known_good_values_last_until_no_member_has_them() {
        let options = EtcdOptions::default();
        let old = PinnedDefaults::from_members("3.6.18", &options);
        let upgraded = PinnedDefaults::from_members("3.7.5", &options);
        let compacted = PinnedDefaults::from_members("3.6.18", &compacting("revision", "1000"));
        let known_good =
            quorate_plan::Configuration { version: "3.6.18".parse().unwrap(), options, pod: None };
        let record = ConfigurationRecord { known_good: Some(Box::new(known_good)), ..Default::default() };

        for new in [upgraded, compacted] {
            assert_eq!(known_good_defaults(&record, [new.clone(), old.clone()]), Some(old.clone()));
            assert_eq!(known_good_defaults(&record, [new.clone(), new]), None);
        }
        assert_eq!(known_good_defaults(&ConfigurationRecord::default(), [old]), None);
    }

    #[test]
    fn fields_set_in_the_spec_take_precedence() {
        let mut spec = EtcdClusterSpec::new(3);
        spec.version = Some("3.7.3".into());
        for etcd in [
            compacting("periodic", "0"),
            EtcdOptions { auto_compaction_mode: Some("periodic".into()), ..EtcdOptions::default() },
        ] {
            spec.etcd = Some(EtcdSpec(etcd));
            assert_eq!(spec.completed(PinnedDefaults::for_new_cluster()), spec);
        }
    }
}

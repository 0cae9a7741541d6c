//! The format in which options are stored with a member: in its EtcdMember, its `member.yaml` and the
//! configuration of its guard.
//!
//! This format differs from `spec.etcd` and must stay stable. Options that do not survive a round trip look
//! like a changed member template, which restarts the members.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::EtcdOptions;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    /// The fields that are stored in the same form as in the manifest.
    #[serde(flatten, with = "EtcdOptions")]
    options: EtcdOptions,
    /// `autoCompactionMode` and `autoCompactionRetention`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    auto_compaction: Option<AutoCompaction>,
    /// `initialCorruptionCheck: false`. True is the default, and is stored as unset.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    no_initial_check: bool,
}

#[derive(Serialize, Deserialize)]
struct AutoCompaction {
    mode: String,
    retention: String,
}

impl Serialize for EtcdOptions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut options = self.clone();
        let mode = options.auto_compaction_mode.take();
        let retention = options.auto_compaction_retention.take();
        let auto_compaction = mode.zip(retention).map(|(mode, retention)| AutoCompaction { mode, retention });
        let no_initial_check = options.initial_corruption_check.take() == Some(false);

        Stored { options, auto_compaction, no_initial_check }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EtcdOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Stored { mut options, auto_compaction, no_initial_check } = Stored::deserialize(deserializer)?;

        if let Some(AutoCompaction { mode, retention }) = auto_compaction {
            options.auto_compaction_mode = Some(mode);
            options.auto_compaction_retention = Some(retention);
        }
        if no_initial_check {
            options.initial_corruption_check = Some(false);
        }

        Ok(options)
    }
}

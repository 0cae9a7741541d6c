//! How options are stored with a member: in its EtcdMember, in its `member.yaml` and in what its guard is told.
//!
//! It differs from how a person writes them in `spec.etcd`, and it has to stay: what is read otherwise than it was written
//! compares as another recipe, and members are restarted for that.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::EtcdOptions;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    /// All fields that are stored as they are written.
    #[serde(flatten, with = "EtcdOptions")]
    options: EtcdOptions,
    /// `autoCompactionMode` and `autoCompactionRetention`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    auto_compaction: Option<AutoCompaction>,
    /// `initialCorruptionCheck: false`; true is stored as if it were absent, since it means the same.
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
        let compaction = (options.auto_compaction_mode.take(), options.auto_compaction_retention.take());
        let auto_compaction = match compaction {
            (Some(mode), Some(retention)) => Some(AutoCompaction { mode, retention }),
            _ => None,
        };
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

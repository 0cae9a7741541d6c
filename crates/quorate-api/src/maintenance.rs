//! `spec.maintenance`: automatic database maintenance.

use kube::KubeSchema;
use quorate_plan::maintenance::Maintenance;
use serde::{Deserialize, Serialize};

use super::rules;

/// Automatic database maintenance. Each task is Automatic (the default) or Never.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceSpec {
    /// Controls defragmentation: Automatic (the default) or Never. With Automatic, a member is defragmented
    /// when its database file is at least 100 MB and at least 45% of the file is unused. Members are
    /// defragmented one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::MAINTENANCE_MODES))]
    pub defragment: Option<String>,
    /// Limits routine defragmentation to the hour that follows each scheduled time, such as "0 3 * * *". The
    /// syntax is that of spec.backup.schedule. A member whose database file has reached 90% of the quota does not
    /// wait. If unset, members are defragmented at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::SCHEDULE_LENGTH))]
    #[x_kube(validation = rules::schedule())]
    pub defragment_schedule: Option<String>,
    /// Controls recovery from the NOSPACE alarm: Automatic (the default) or Never. With Automatic, Quorate
    /// compacts the history beyond autoCompactionRetention, defragments the members and disarms the alarm.
    /// Keys are never deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::MAINTENANCE_MODES))]
    pub make_space: Option<String>,
    /// Controls the replacement of corrupt members: Automatic (the default) or Never. With Automatic, a
    /// member whose data differs from the data of a quorum is replaced, and its data is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::MAINTENANCE_MODES))]
    pub replace_corrupt: Option<String>,
}

impl From<MaintenanceSpec> for Maintenance {
    fn from(spec: MaintenanceSpec) -> Self {
        let is_enabled = |mode: Option<String>| mode.as_deref() != Some("Never");
        Self {
            defragment: is_enabled(spec.defragment),
            defragment_schedule: spec.defragment_schedule,
            make_space: is_enabled(spec.make_space),
            replace_corrupt: is_enabled(spec.replace_corrupt),
        }
    }
}

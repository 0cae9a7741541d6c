//! `spec.maintenance`: what is done for the database without a person.

use kube::KubeSchema;
use quorate_plan::maintenance::Maintenance;
use serde::{Deserialize, Serialize};

use super::rules;

/// The care of the database. Each part is Automatic (when absent) or Never.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceSpec {
    /// Automatic or Never: a member is defragmented once its file has 100 MB, of which 45 % are free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::MAINTENANCE_MODES))]
    pub defragment: Option<String>,
    /// Automatic or Never: under the alarm NOSPACE, history beyond autoCompactionRetention is compacted, members are
    /// defragmented, and the alarm is disarmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::MAINTENANCE_MODES))]
    pub make_space: Option<String>,
    /// Automatic or Never: a member whose data differs from that of a quorum is replaced, and its data deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::MAINTENANCE_MODES))]
    pub replace_corrupt: Option<String>,
}

impl From<MaintenanceSpec> for Maintenance {
    fn from(spec: MaintenanceSpec) -> Self {
        let [defragment, make_space, replace_corrupt] =
            [spec.defragment, spec.make_space, spec.replace_corrupt]
                .map(|mode| mode.as_deref() != Some("Never"));
        Self { defragment, make_space, replace_corrupt }
    }
}

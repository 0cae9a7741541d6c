//! The progress of a request to replace a cluster's data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::named::named_enum;

named_enum! {
    /// The phase of a request to replace a cluster's data.
    pub enum RestorePhase {
        /// The new data has not taken over yet.
        InProgress,
        /// The restore cannot succeed. The request is withdrawn next, unless the previous members are gone.
        Refused,
        /// The operator has removed the request, and the cluster is unchanged.
        Withdrawn,
        /// A user has removed the request.
        Canceled,
        /// The cluster has the new data.
        Completed,
    }
}

/// The progress of a request to replace a cluster's data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreStatus {
    /// When the request was made, which identifies the request.
    pub asked: String,
    /// The cluster ID before the restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// `InProgress` or `Refused` while the request exists, and then `Completed`, `Withdrawn` (by the operator) or
    /// `Canceled` (by a user).
    pub phase: String,
    /// Why the request was refused or withdrawn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl RestoreStatus {
    /// Returns the progress of a request that exists.
    pub fn requested(asked: &str, replaces: Option<String>, refusal: Option<String>) -> Self {
        let phase = if refusal.is_some() {
            RestorePhase::Refused
        } else {
            RestorePhase::InProgress
        };
        Self { asked: asked.to_owned(), replaces, phase: phase.to_string(), message: refusal }
    }

    /// Returns the result of this request once it is gone. `cluster_id` is the current ID, and `withdrawal` is the
    /// reason that the operator has recorded, if any.
    pub fn ended(self, cluster_id: Option<&str>, withdrawal: Option<&String>) -> Self {
        if self.has_ended() {
            return self;
        }

        let has_new_data = cluster_id != self.replaces.as_deref();
        let (phase, message) = if has_new_data {
            (RestorePhase::Completed, None)
        } else if let Some(reason) = withdrawal {
            (RestorePhase::Withdrawn, Some(reason.clone()))
        } else {
            (RestorePhase::Canceled, None)
        };
        Self { phase: phase.to_string(), message, ..self }
    }

    /// Returns the phase. A phase that only a later release knows counts as progress.
    pub fn phase(&self) -> RestorePhase {
        RestorePhase::from_name(&self.phase).unwrap_or(RestorePhase::InProgress)
    }

    /// Returns whether the phase is final.
    pub fn has_ended(&self) -> bool {
        !matches!(self.phase(), RestorePhase::InProgress | RestorePhase::Refused)
    }
}

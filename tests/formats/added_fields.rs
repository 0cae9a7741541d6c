//! The fields that e2e7a12 stores under `added`, beside the spec: `drainPolicy`, `certificate`, `caBundle`, `drill` and
//! `extraBackups`. Its cluster directory has all of them, and its hosts all but the two for TLS. Both have the edit of
//! [`rejection`].

use std::{fs, path::Path};

use quorate_plan::status::{ClusterStatus, ConditionType};

use crate::{backups::manifests, rejection};

/// `extraBackups.afterRevisions` in the fixtures.
pub const AFTER_REVISIONS: usize = 30;

/// Returns whether all members serve, and the status reports both the rejected edit and `drainPolicy`.
pub fn are_reported(status: &ClusterStatus) -> bool {
    let Some(applied) = status.get(ConditionType::SpecApplied) else {
        return false;
    };

    let expected = [rejection::ERROR, "spec.drainPolicy is not applied"];
    status.ready_members == 3 && expected.iter().all(|text| applied.message.contains(text))
}

/// Returns whether a backup store has a verified extra backup.
pub fn has_extra_backup(store: &Path) -> bool {
    manifests(store).iter().any(|file| {
        let manifest = fs::read_to_string(file).unwrap();
        manifest.contains("expires") && manifest.contains("verified")
    })
}

//! The fields that are stored under `added`, beside the spec, since e2e7a12: `drainPolicy`, `certificate`, `caBundle`, `drill`
//! and `extraBackups`. The cluster directories have all of them, and the hosts all but the two for TLS. Both have the edit of
//! [`rejection`].

use std::{collections::BTreeSet, fs, path::Path};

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

/// Returns the manifests of the verified extra backups in a store.
pub fn extra_backups(store: &Path) -> BTreeSet<String> {
    let mut found = manifests(store);
    found.retain(|file| {
        let manifest = fs::read_to_string(file).unwrap();
        manifest.contains("expires") && manifest.contains("verified")
    });
    found
}

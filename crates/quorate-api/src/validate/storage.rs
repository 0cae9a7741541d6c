//! Validation of `spec.storage`.

use std::cmp::Ordering;

use super::{Problems, rules};
use crate::{Quantity, storage::Storage};

const FIELD: &str = "spec.storage";
const PVC: &str = "spec.storage.volumeClaimTemplate.spec";

pub(super) fn check(storage: &Storage, problems: &mut Problems) {
    if storage.volume_claim_template.is_some() == storage.empty_dir.is_some() {
        problems.add(FIELD, "set exactly one of volumeClaimTemplate and emptyDir");
    }
    problems.one_of(
        format!("{FIELD}.resizePolicy"),
        storage.resize_policy.as_deref(),
        &rules::RESIZE_POLICIES,
        "resize policy",
    );
    if let Some(template) = &storage.volume_claim_template {
        let pvc = &template.spec;
        if let Some(class) = &pvc.storage_class_name
            && !is_class(class)
        {
            problems.add(
                format!("{PVC}.storageClassName"),
                format!(
                    "{class:?} is not a valid StorageClass name: use lowercase letters, digits, dashes and \
                     dots"
                ),
            );
        }
        if pvc.access_modes.len() > rules::ACCESS_MODES.len() {
            problems.add(
                format!("{PVC}.accessModes"),
                format!("at most {} access modes are allowed", rules::ACCESS_MODES.len()),
            );
        }
        for mode in pvc.access_modes.iter().filter(|mode| !rules::ACCESS_MODES.contains(&mode.as_str())) {
            problems.add(
                format!("{PVC}.accessModes"),
                format!(
                    "{mode:?} is not allowed because the volume must be writable: use {}",
                    rules::or(&rules::ACCESS_MODES)
                ),
            );
        }
        check_size(&format!("{PVC}.resources.requests.storage"), &pvc.resources.requests.storage, problems);
    }
    if let Some(dir) = &storage.empty_dir {
        if let Some(medium) = &dir.medium
            && !matches!(medium.as_str(), "" | "Memory")
        {
            problems.add(
                format!("{FIELD}.emptyDir.medium"),
                format!(
                    "{medium:?} is not a valid medium: use Memory, or omit medium to use the node's disk"
                ),
            );
        }
        if let Some(limit) = &dir.size_limit {
            check_size(&format!("{FIELD}.emptyDir.sizeLimit"), limit, problems);
        }
    }
}

pub(super) fn check_update(old: Option<&Storage>, new: Option<&Storage>, problems: &mut Problems) {
    let (old, new) = match (old, new) {
        (None, None) => return,
        (Some(old), Some(new)) => (old, new),
        (_, new) => {
            let (done, undo) = if new.is_some() {
                ("added", "remove it")
            } else {
                ("removed", "restore the previous value")
            };
            problems.add(
                FIELD,
                format!(
                    "storage cannot be {done} after creation, because it holds the members' data; {undo} or \
                     create a new cluster"
                ),
            );
            return;
        }
    };
    if old.empty_dir.is_some() != new.empty_dir.is_some() {
        problems.add(
            FIELD,
            "cannot switch between volumeClaimTemplate and emptyDir after creation; restore the previous \
             value or create a new cluster",
        );
    }
    if let (Some(old), Some(new)) = (&old.volume_claim_template, &new.volume_claim_template) {
        let (old, new) = (&old.spec.resources.requests.storage, &new.spec.resources.requests.storage);
        if new.compare(old) == Some(Ordering::Less) {
            problems.add(
                format!("{PVC}.resources.requests.storage"),
                format!("a volume cannot shrink from {old} to {new}; keep {old} or use a larger size"),
            );
        }
    }
}

fn check_size(field: &str, size: &Quantity, problems: &mut Problems) {
    if !size.parse().is_some_and(|amount| amount.is_positive()) {
        problems
            .add(field, format!("{:?} is not a valid size: use a positive quantity such as 10Gi", size.0));
    }
}

/// Returns whether `name` is empty or a DNS subdomain, as Kubernetes requires of a StorageClass name.
fn is_class(name: &str) -> bool {
    let succeeds = |part: &str| !part.is_empty() && !part.starts_with('-') && !part.ends_with('-');
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let label = |part: &str| succeeds(part) && part.chars().all(allowed);
    name.is_empty() || name.len() <= rules::NAME_LENGTH && name.split('.').all(label)
}

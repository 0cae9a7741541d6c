//! Validation of `spec.storage`.

use std::cmp::Ordering;

use super::{Problems, rules};
use crate::{
    Quantity,
    storage::{ClaimSpec, EmptyDir, Storage},
};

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
        check_pvc(&template.spec, problems);
    }
    if let Some(dir) = &storage.empty_dir {
        check_empty_dir(dir, problems);
    }
}

fn check_pvc(pvc: &ClaimSpec, problems: &mut Problems) {
    if let Some(class) = &pvc.storage_class_name
        && !is_class(class)
    {
        problems.add(
            format!("{PVC}.storageClassName"),
            format!(
                "{class:?} is not a valid StorageClass name: use lowercase letters, digits, dashes and dots"
            ),
        );
    }

    if pvc.access_modes.len() > rules::ACCESS_MODES.len() {
        problems.add(
            format!("{PVC}.accessModes"),
            format!("at most {} access modes are allowed", rules::ACCESS_MODES.len()),
        );
    }
    for mode in pvc
        .access_modes
        .iter()
        .filter(|mode| !rules::ACCESS_MODES.contains(&mode.as_str()))
    {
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

fn check_empty_dir(dir: &EmptyDir, problems: &mut Problems) {
    if let Some(medium) = &dir.medium
        && !matches!(medium.as_str(), "" | "Memory")
    {
        problems.add(
            format!("{FIELD}.emptyDir.medium"),
            format!("{medium:?} is not a valid medium: use Memory, or omit medium to use the node's disk"),
        );
    }

    if let Some(limit) = &dir.size_limit {
        check_size(&format!("{FIELD}.emptyDir.sizeLimit"), limit, problems);
    }
}

pub(super) fn check_update(old: Option<&Storage>, new: Option<&Storage>, problems: &mut Problems) {
    let has_empty_dir =
        |storage: Option<&Storage>| storage.is_some_and(|storage| storage.empty_dir.is_some());
    if has_empty_dir(old) != has_empty_dir(new) {
        problems.add(FIELD, rules::STORAGE_KIND_IS_FIXED);
    }

    if let Some(from) = Storage::volume_size(old)
        && let Some(to) = Storage::volume_size(new)
        && to.compare(&from) == Some(Ordering::Less)
        && !new.is_some_and(Storage::replaces)
    {
        problems.add(
            format!("{PVC}.resources.requests.storage"),
            format!(
                "a volume cannot shrink in place from {from} to {to}; keep {from}, or set {FIELD}.resizePolicy to \
                 Replace"
            ),
        );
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
    name.is_empty() || (name.len() <= rules::NAME_LENGTH && name.split('.').all(is_label))
}

fn is_label(label: &str) -> bool {
    let has_valid_characters = label.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
    has_valid_characters && !label.is_empty() && !label.starts_with('-') && !label.ends_with('-')
}

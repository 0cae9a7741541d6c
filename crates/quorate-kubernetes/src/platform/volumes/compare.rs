//! Compares a member's storage with the spec, and determines how to fix a difference.

use std::cmp::Ordering;

use quorate_api::{ClaimSpec, Quantity, Storage};

use crate::{cache::cached::PvcView, render::DEFAULT_MODE};

/// The change that makes a member's storage match the spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VolumeChange {
    /// The storage already matches the spec.
    Unchanged,
    /// Raise the PVC's request, if its StorageClass allows volume expansion.
    Expand {
        /// The size that the PVC requests.
        has: String,
        /// The size in the spec.
        wanted: Quantity,
    },
    /// Lower the PVC's request to this size. The volume never reached the requested size, and the spec no
    /// longer asks for it.
    LowerRequest(Quantity),
    /// Replace the volume. The string describes the difference.
    Replace(String),
}

/// Compares a member's storage with the spec. A field that the spec omits matches any value.
///
/// A PVC is compared directly. An emptyDir is compared through `created`, the storage spec at the time when the
/// member was created.
pub(crate) fn required_change(
    created: Option<&Storage>,
    pvc: Option<&PvcView>,
    desired: Option<&Storage>,
) -> VolumeChange {
    let Some(desired) = desired else {
        return VolumeChange::Unchanged;
    };
    if let Some(template) = &desired.volume_claim_template {
        return pvc.map_or(VolumeChange::Unchanged, |pvc| compare_pvc(pvc, &template.spec));
    }

    let created = created.and_then(|created| created.empty_dir.as_ref());
    match (created, &desired.empty_dir) {
        (Some(created), Some(desired)) if created != desired => {
            VolumeChange::Replace("its emptyDir volume does not match spec.storage.emptyDir".into())
        }
        _ => VolumeChange::Unchanged,
    }
}

/// Returns the replacement that shrinks a volume, if the spec allows it and has dropped below `satisfied`, the
/// largest size that it has asked of this volume.
pub(crate) fn shrink_by_replacement(
    pvc: &PvcView,
    satisfied: &Quantity,
    desired: &Storage,
) -> Option<VolumeChange> {
    let size = smaller_size(pvc, desired)?;
    if !desired.replaces() || !is_less(&size, satisfied) {
        return None;
    }

    Some(VolumeChange::Replace(format!(
        "its volume has {}, but the spec requests {size}",
        pvc.requested.as_ref()?
    )))
}

/// Returns the size in the spec if the PVC requests more.
pub(crate) fn smaller_size(pvc: &PvcView, desired: &Storage) -> Option<Quantity> {
    let requested = Quantity(pvc.requested.clone()?);
    Storage::volume_size(Some(desired)).filter(|size| is_less(size, &requested))
}

/// Returns whether a volume has reached the `desired` size, and has not been known to satisfy that size before.
pub(crate) fn is_new_maximum(pvc: &PvcView, satisfied: Option<Quantity>, desired: &Quantity) -> bool {
    let has_reached_size = pvc
        .capacity
        .clone()
        .is_some_and(|capacity| !is_less(&Quantity(capacity), desired));
    has_reached_size && satisfied.is_none_or(|satisfied| is_less(&satisfied, desired))
}

/// Returns whether two storage specs describe different volumes. Ignores the state of existing volumes.
pub(crate) fn volume_spec_differs(created: Option<&Storage>, desired: Option<&Storage>) -> bool {
    let volume = |storage: &Storage| (storage.volume_claim_template.clone(), storage.empty_dir.clone());
    created.map(volume) != desired.map(volume)
}

fn compare_pvc(pvc: &PvcView, desired: &ClaimSpec) -> VolumeChange {
    let class = pvc.class.as_deref().unwrap_or_default();
    if let Some(other) = desired.storage_class_name.as_deref()
        && other != class
    {
        return VolumeChange::Replace(format!(
            "its PVC has StorageClass {class:?}, but the spec requests {other:?}"
        ));
    }

    let default = [DEFAULT_MODE.to_owned()];
    let modes = if desired.access_modes.is_empty() {
        &default[..]
    } else {
        &desired.access_modes
    };
    let has_same_modes = modes.iter().all(|mode| pvc.access_modes.contains(mode))
        && pvc.access_modes.iter().all(|mode| modes.contains(mode));
    if !has_same_modes {
        let current = pvc.access_modes.join(", ");
        let modes = modes.join(", ");
        return VolumeChange::Replace(format!(
            "its PVC has access modes {current}, but the spec requests {modes}"
        ));
    }

    let size = &desired.resources.requests.storage;
    let Some(requested) = pvc.requested.clone().map(Quantity) else {
        return VolumeChange::Unchanged;
    };
    match requested.compare(size) {
        Some(Ordering::Less) => VolumeChange::Expand { has: requested.0, wanted: size.clone() },
        Some(Ordering::Greater) if pvc.requested_by_operator => {
            lowered_request(pvc, &requested, size).map_or(VolumeChange::Unchanged, VolumeChange::LowerRequest)
        }
        _ => VolumeChange::Unchanged,
    }
}

/// Returns a smaller request for a PVC whose volume never reached the requested size.
///
/// Kubernetes accepts a lowered request only if it exceeds the current capacity. If the spec asks for no more
/// than that capacity, the volume therefore grows by the smallest step that its StorageClass supports.
fn lowered_request(pvc: &PvcView, requested: &Quantity, desired: &Quantity) -> Option<Quantity> {
    let capacity = Quantity(pvc.capacity.clone()?);
    let minimum = if is_less(&capacity, desired) {
        desired.clone()
    } else {
        capacity.above()?
    };
    is_less(&minimum, requested).then_some(minimum)
}

fn is_less(size: &Quantity, other: &Quantity) -> bool {
    size.compare(other) == Some(Ordering::Less)
}

/// Returns a message if a volume is smaller than both its PVC's request and the spec. The expansion is either
/// in progress or has failed.
pub(crate) fn pending_expansion(pvc: &PvcView, desired: Option<&Storage>) -> Option<String> {
    let requested = Quantity(pvc.requested.clone()?);
    let capacity = Quantity(pvc.capacity.clone()?);
    let desired = desired.and_then(|storage| storage.volume_claim_template.as_ref());

    let satisfies_spec =
        desired.is_some_and(|desired| !is_less(&capacity, &desired.spec.resources.requests.storage));
    if satisfies_spec || !is_less(&capacity, &requested) {
        return None;
    }

    Some(format!(
        "PVC {} requests {requested}, but its capacity is still {capacity}; if the expansion does not finish, \
         check `kubectl describe pvc`",
        pvc.identity.name
    ))
}

#[cfg(test)]
mod tests {
    use quorate_util::yaml;

    use super::*;

    fn storage(text: &str) -> Storage {
        yaml::from_str(text).unwrap()
    }

    fn template(fields: &str, size: &str) -> Storage {
        storage(&format!(
            "{{volumeClaimTemplate: {{spec: {{{fields}resources: {{requests: {{storage: {size}}}}}}}}}}}"
        ))
    }

    /// Returns a 1 GiB PVC with the StorageClass `standard` and the default access mode.
    fn pvc() -> PvcView {
        PvcView {
            class: Some("standard".into()),
            access_modes: vec!["ReadWriteOnce".into()],
            requested: Some("1Gi".into()),
            ..PvcView::default()
        }
    }

    #[test]
    fn a_pvc_is_compared_only_with_the_fields_that_the_spec_sets() {
        let larger =
            |desired: &str| VolumeChange::Expand { has: "1Gi".into(), wanted: Quantity(desired.into()) };
        let another = |text: &str| VolumeChange::Replace(text.into());
        let table = [
            ("", "1Gi", VolumeChange::Unchanged),
            ("", "1024Mi", VolumeChange::Unchanged),
            // A cluster that was restored over larger volumes.
            ("", "500Mi", VolumeChange::Unchanged),
            ("", "2Gi", larger("2Gi")),
            ("storageClassName: standard, ", "2Gi", larger("2Gi")),
            ("storageClassName: standard, accessModes: [ReadWriteOnce], ", "1Gi", VolumeChange::Unchanged),
            (
                "storageClassName: fast, ",
                "2Gi",
                another("its PVC has StorageClass \"standard\", but the spec requests \"fast\""),
            ),
            (
                "storageClassName: \"\", ",
                "1Gi",
                another("its PVC has StorageClass \"standard\", but the spec requests \"\""),
            ),
            (
                "accessModes: [ReadWriteOncePod], ",
                "1Gi",
                another("its PVC has access modes ReadWriteOnce, but the spec requests ReadWriteOncePod"),
            ),
        ];
        for (fields, size, expected) in table {
            let desired = template(fields, size);
            assert_eq!(required_change(None, Some(&pvc()), Some(&desired)), expected, "{fields}{size}");
        }
        let desired = template("storageClassName: fast, ", "2Gi");
        assert_eq!(
            required_change(None, None, Some(&desired)),
            VolumeChange::Unchanged,
            "a missing PVC does not count as too small"
        );
        assert_eq!(
            required_change(None, Some(&pvc()), None),
            VolumeChange::Unchanged,
            "the spec has no storage"
        );
    }

    #[test]
    fn a_request_that_was_never_reached_is_lowered_as_far_as_kubernetes_allows() {
        let fits = |by_operator, requested: &str, has: Option<&str>, desired: &str| {
            let pvc = PvcView {
                requested: Some(requested.into()),
                requested_by_operator: by_operator,
                capacity: has.map(str::to_owned),
                ..pvc()
            };
            required_change(None, Some(&pvc), Some(&template("", desired)))
        };
        let lower = |size: &str| VolumeChange::LowerRequest(Quantity(size.into()));
        assert_eq!(fits(true, "100Gi", Some("1Gi"), "2Gi"), lower("2Gi"));
        assert_eq!(fits(true, "100Gi", Some("1Gi"), "1Gi"), lower("1073741825"));
        assert_eq!(fits(true, "100Gi", Some("2Gi"), "1Gi"), lower("2147483649"), "the driver rounded up");
        assert_eq!(fits(true, "1073741825", Some("1Gi"), "1Gi"), VolumeChange::Unchanged, "once is enough");
        assert_eq!(fits(true, "2Gi", Some("2Gi"), "1Gi"), VolumeChange::Unchanged, "it did grow");
        assert_eq!(
            fits(true, "2Gi", None, "1Gi"),
            VolumeChange::Unchanged,
            "an unbound PVC cannot be changed"
        );
        assert_eq!(
            fits(false, "2Gi", Some("1Gi"), "1Gi"),
            VolumeChange::Unchanged,
            "a user raised the request"
        );
    }

    #[test]
    fn a_volume_shrinks_only_on_request() {
        let shrinks = |satisfied: &str, desired: &str, policy: &str| {
            let desired = Storage { resize_policy: Some(policy.into()), ..template("", desired) };
            shrink_by_replacement(&pvc(), &Quantity(satisfied.into()), &desired)
        };
        let replace = VolumeChange::Replace("its volume has 1Gi, but the spec requests 500Mi".into());
        assert_eq!(shrinks("1Gi", "500Mi", "Replace"), Some(replace));
        assert_eq!(shrinks("1Gi", "500Mi", "Expand"), None);
        assert_eq!(shrinks("1Gi", "1Gi", "Replace"), None);
        assert_eq!(shrinks("500Mi", "500Mi", "Replace"), None, "it was adopted or expanded manually");
    }

    #[test]
    fn an_empty_dir_is_compared_with_its_original_spec() {
        let (old, new) = (storage("{emptyDir: {}}"), storage("{emptyDir: {sizeLimit: 1Gi}}"));
        assert_eq!(required_change(Some(&old), None, Some(&old)), VolumeChange::Unchanged);
        assert!(matches!(required_change(Some(&old), None, Some(&new)), VolumeChange::Replace(_)));
    }

    #[test]
    fn the_resize_policy_is_not_part_of_the_volume() {
        let old = storage("{emptyDir: {}}");
        let new = storage("{emptyDir: {}, resizePolicy: Replace}");
        assert!(!volume_spec_differs(Some(&old), Some(&new)));
        assert!(volume_spec_differs(Some(&template("", "1Gi")), Some(&template("", "2Gi"))));
        assert!(volume_spec_differs(None, Some(&old)));
        assert!(!volume_spec_differs(None, None));
    }

    #[test]
    fn a_volume_that_is_smaller_than_its_pvc_is_still_expanding() {
        let sized = |requested: &str, has: Option<&str>| {
            let pvc = PvcView {
                requested: Some(requested.into()),
                capacity: has.map(str::to_owned),
                ..PvcView::default()
            };
            assert_eq!(pending_expansion(&pvc, Some(&template("", "1Gi"))), None, "the spec wants no more");
            pending_expansion(&pvc, Some(&template("", requested)))
        };
        assert!(
            sized("2Gi", Some("1Gi"))
                .unwrap()
                .contains("requests 2Gi, but its capacity is still 1Gi")
        );
        assert_eq!(sized("1Gi", Some("10Gi")), None, "an existing volume may be larger");
        assert_eq!(sized("1Gi", None), None, "it is not bound yet");
    }
}

//! Compares a member's storage with the spec, and determines how to fix a difference.

use std::cmp::Ordering;

use quorate_api::{ClaimSpec, Quantity, Storage};

use crate::{cache::cached::PvcView, render::DEFAULT_MODE};

/// The change that makes a member's storage match the spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fit {
    /// The storage already matches the spec.
    Fits,
    /// Raise the PVC's request, if its StorageClass allows volume expansion.
    Larger {
        /// The size that the PVC requests.
        has: String,
        /// The size in the spec.
        wanted: Quantity,
    },
    /// Lower the PVC's request to this size. The volume never reached the requested size, and the spec no
    /// longer asks for it.
    Lower(Quantity),
    /// Replace the volume. The string describes the difference.
    Replace(String),
}

/// Compares a member's storage with the spec. A field that the spec omits matches any value.
///
/// A PVC is compared directly. An emptyDir is compared through `made`, the storage spec at the time when the
/// member was created.
pub fn fit(made: Option<&Storage>, claim: Option<&PvcView>, wanted: Option<&Storage>) -> Fit {
    let Some(wanted) = wanted else { return Fit::Fits };
    if let Some(template) = &wanted.volume_claim_template {
        return claim.map_or(Fit::Fits, |claim| pvc_fit(claim, &template.spec));
    }
    let made = made.and_then(|made| made.empty_dir.as_ref());
    match (made, &wanted.empty_dir) {
        (Some(made), Some(wanted)) if made != wanted => {
            Fit::Replace("its emptyDir volume does not match spec.storage.emptyDir".into())
        }
        _ => Fit::Fits,
    }
}

/// Returns whether two storage specs describe different volumes. Ignores the state of existing volumes.
pub fn volume_spec_differs(made: Option<&Storage>, wanted: Option<&Storage>) -> bool {
    let volume = |storage: &Storage| (storage.volume_claim_template.clone(), storage.empty_dir.clone());
    made.map(volume) != wanted.map(volume)
}

fn pvc_fit(claim: &PvcView, wanted: &ClaimSpec) -> Fit {
    let class = claim.class.as_deref().unwrap_or_default();
    if let Some(other) = wanted.storage_class_name.as_deref().filter(|wanted| *wanted != class) {
        return Fit::Replace(format!("its PVC has StorageClass {class:?}, but the spec requests {other:?}"));
    }
    let default = [DEFAULT_MODE.to_owned()];
    let modes = if wanted.access_modes.is_empty() { &default[..] } else { &wanted.access_modes };
    let same = modes.iter().all(|mode| claim.access_modes.contains(mode))
        && claim.access_modes.iter().all(|mode| modes.contains(mode));
    if !same {
        let has = claim.access_modes.join(", ");
        let modes = modes.join(", ");
        return Fit::Replace(format!("its PVC has access modes {has}, but the spec requests {modes}"));
    }
    let size = &wanted.resources.requests.storage;
    let Some(asked) = claim.requested.clone().map(Quantity) else { return Fit::Fits };
    match asked.compare(size) {
        Some(Ordering::Less) => Fit::Larger { has: asked.0, wanted: size.clone() },
        Some(Ordering::Greater) if claim.requested_by_operator => {
            lower(claim, &asked, size).map_or(Fit::Fits, Fit::Lower)
        }
        _ => Fit::Fits,
    }
}

/// Returns a smaller request for a PVC whose volume never reached the requested size.
///
/// Kubernetes accepts a lowered request only if it exceeds the current capacity. If the spec asks for no more
/// than that capacity, the volume therefore grows by the smallest step that its StorageClass supports.
fn lower(claim: &PvcView, asked: &Quantity, wanted: &Quantity) -> Option<Quantity> {
    let has = Quantity(claim.capacity.clone()?);
    let least = if is_less(&has, wanted) { wanted.clone() } else { has.above()? };
    is_less(&least, asked).then_some(least)
}

fn is_less(size: &Quantity, other: &Quantity) -> bool {
    size.compare(other) == Some(Ordering::Less)
}

/// Returns a message if a volume is smaller than both its PVC's request and the spec. The expansion is either
/// in progress or has failed.
pub fn growing(claim: &PvcView, wanted: Option<&Storage>) -> Option<String> {
    let (asked, has) = (Quantity(claim.requested.clone()?), Quantity(claim.capacity.clone()?));
    let wanted = wanted.and_then(|storage| storage.volume_claim_template.as_ref());
    let enough = wanted.is_some_and(|wanted| !is_less(&has, &wanted.spec.resources.requests.storage));
    (is_less(&has, &asked) && !enough).then(|| {
        format!(
            "PVC {} requests {asked}, but its capacity is still {has}; if the expansion does not finish, \
             check `kubectl describe pvc`",
            claim.identity.name
        )
    })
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
        let larger = |wanted: &str| Fit::Larger { has: "1Gi".into(), wanted: Quantity(wanted.into()) };
        let another = |text: &str| Fit::Replace(text.into());
        let table = [
            ("", "1Gi", Fit::Fits),
            ("", "1024Mi", Fit::Fits),
            // A cluster that was restored over larger volumes.
            ("", "500Mi", Fit::Fits),
            ("", "2Gi", larger("2Gi")),
            ("storageClassName: standard, ", "2Gi", larger("2Gi")),
            ("storageClassName: standard, accessModes: [ReadWriteOnce], ", "1Gi", Fit::Fits),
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
            let wanted = template(fields, size);
            assert_eq!(fit(None, Some(&pvc()), Some(&wanted)), expected, "{fields}{size}");
        }
        let wanted = template("storageClassName: fast, ", "2Gi");
        assert_eq!(fit(None, None, Some(&wanted)), Fit::Fits, "a missing PVC does not count as too small");
        assert_eq!(fit(None, Some(&pvc()), None), Fit::Fits, "the spec has no storage");
    }

    #[test]
    fn a_request_that_was_never_reached_is_lowered_as_far_as_kubernetes_allows() {
        let fits = |by_operator, asked: &str, has: Option<&str>, wanted: &str| {
            let claim = PvcView {
                requested: Some(asked.into()),
                requested_by_operator: by_operator,
                capacity: has.map(str::to_owned),
                ..pvc()
            };
            fit(None, Some(&claim), Some(&template("", wanted)))
        };
        let lower = |size: &str| Fit::Lower(Quantity(size.into()));
        assert_eq!(fits(true, "100Gi", Some("1Gi"), "2Gi"), lower("2Gi"));
        assert_eq!(fits(true, "100Gi", Some("1Gi"), "1Gi"), lower("1073741825"));
        assert_eq!(fits(true, "100Gi", Some("2Gi"), "1Gi"), lower("2147483649"), "the driver rounded up");
        assert_eq!(fits(true, "1073741825", Some("1Gi"), "1Gi"), Fit::Fits, "once is enough");
        assert_eq!(fits(true, "2Gi", Some("2Gi"), "1Gi"), Fit::Fits, "it did grow");
        assert_eq!(fits(true, "2Gi", None, "1Gi"), Fit::Fits, "an unbound PVC cannot be changed");
        assert_eq!(fits(false, "2Gi", Some("1Gi"), "1Gi"), Fit::Fits, "a user raised the request");
    }

    #[test]
    fn an_empty_dir_is_compared_with_its_original_spec() {
        let (old, new) = (storage("{emptyDir: {}}"), storage("{emptyDir: {sizeLimit: 1Gi}}"));
        assert_eq!(fit(Some(&old), None, Some(&old)), Fit::Fits);
        assert!(matches!(fit(Some(&old), None, Some(&new)), Fit::Replace(_)));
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
    fn a_volume_that_is_smaller_than_its_claim_is_still_growing() {
        let sized = |asked: &str, has: Option<&str>| {
            let claim = PvcView {
                requested: Some(asked.into()),
                capacity: has.map(str::to_owned),
                ..PvcView::default()
            };
            assert_eq!(growing(&claim, Some(&template("", "1Gi"))), None, "the spec wants no more");
            growing(&claim, Some(&template("", asked)))
        };
        assert!(sized("2Gi", Some("1Gi")).unwrap().contains("requests 2Gi, but its capacity is still 1Gi"));
        assert_eq!(sized("1Gi", Some("10Gi")), None, "an existing volume may be larger");
        assert_eq!(sized("1Gi", None), None, "it is not bound yet");
    }
}

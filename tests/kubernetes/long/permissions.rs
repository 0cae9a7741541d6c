//! Further cases of [`crate::permissions`].

use quorate_test::tag;

use crate::permissions::{Permission, Requests, granted, requests};

/// This holds only after the other tests of the suite `kubernetes` have run on the same cluster.
#[tag(soak, audit_log)]
#[test]
fn every_permission_that_is_granted_is_used() {
    let Requests { own_namespace, other_namespaces: elsewhere, .. } = requests();
    assert!(
        granted("Role").is_subset(&own_namespace),
        "the Role grants more than was used: {own_namespace:#?}"
    );
    // The OwnerReferencesPermissionEnforcement admission plugin checks these for `blockOwnerDeletion` and for
    // adopting an object, which does not appear as a request in the audit log.
    let queried = |(_, resource, verb): &&Permission| {
        let adopted =
            ["services", "secrets", "certificates", "poddisruptionbudgets"].contains(&resource.as_str());
        resource.ends_with("/finalizers") || (adopted && verb == "delete")
    };
    let all = granted("ClusterRole");
    let unused: Vec<_> = all.difference(&elsewhere).filter(|permission| !queried(permission)).collect();
    assert!(unused.is_empty(), "granted and never used in any test: {unused:#?}");
}

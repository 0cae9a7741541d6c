//! Finds permissions that the operator does not need.
//!
//! The test runs the common operations itself, and looks for their requests in the audit log. Each other permission
//! names the test that fails without it.

use std::fs;

use quorate_test::{
    kubernetes::{PVC, namespace::TestNamespace, pressure::with_resources},
    tag, tree,
    users::user,
};

use super::{Permission, granted, requests};
use crate::migration::adoption::until;

/// Permissions for a situation that the common operations do not cause.
struct RareUse {
    group: &'static str,
    resource: &'static str,
    verbs: &'static [&'static str],
    /// The file in `tests/kubernetes`, and the test in it that causes the situation.
    test: (&'static str, &'static str),
}

const RARE_USES: [RareUse; 9] = [
    RareUse {
        group: "",
        resource: "configmaps",
        verbs: &["get"],
        test: (
            "updates/preparation.rs",
            "an_update_waits_for_its_secrets_its_configmaps_admission_and_quota",
        ),
    },
    RareUse {
        group: "",
        resource: "events",
        verbs: &["list"],
        test: ("cloud/disks.rs", "a_disk_that_is_intact_is_never_given_up"),
    },
    RareUse {
        group: "",
        resource: "nodes",
        verbs: &["list"],
        test: ("nodes/mod.rs", "a_lost_majority_is_distinguished_from_a_partitioned_operator"),
    },
    RareUse {
        group: "",
        resource: "persistentvolumes",
        verbs: &["get"],
        test: ("members/storage.rs", "a_member_on_a_permanently_lost_node_is_replaced"),
    },
    RareUse {
        group: "cert-manager.io",
        resource: "certificates",
        verbs: &["get", "create", "patch"],
        test: ("tls/cert_manager/mod.rs", "certificates_are_renewed_and_follow_two_renewals_of_the_ca"),
    },
    RareUse {
        group: "cert-manager.io",
        resource: "certificates/status",
        verbs: &["patch"],
        test: ("tls/cert_manager/mod.rs", "certificates_that_would_outlive_their_ca_are_renewed_early"),
    },
    RareUse {
        group: "events.k8s.io",
        resource: "events",
        verbs: &["patch"],
        test: ("lease.rs", "events_are_published_and_repetitions_become_a_series"),
    },
    RareUse {
        group: "quorate.dev",
        resource: "etcdbackups",
        verbs: &["delete"],
        test: ("backups/mod.rs", "a_backup_is_verified_and_bootstraps_another_cluster"),
    },
    RareUse {
        group: "storage.k8s.io",
        resource: "storageclasses",
        verbs: &["get"],
        test: ("members/scaling.rs", "pvcs_are_expanded_in_place_if_the_storage_class_allows_it"),
    },
];

impl RareUse {
    fn permissions(&self) -> impl Iterator<Item = Permission> {
        self.verbs
            .iter()
            .map(|verb| (self.group.to_owned(), self.resource.to_owned(), (*verb).to_owned()))
    }

    fn assert_test_exists(&self) {
        let (file, name) = self.test;
        let source = fs::read_to_string(tree::path("tests/kubernetes").join(file)).expect(file);
        assert!(source.contains(&format!("fn {name}(")), "{file} has no test {name}");
    }
}

/// The OwnerReferencesPermissionEnforcement admission plugin checks these for `blockOwnerDeletion` and for adopting an
/// object, which does not appear as a request in the audit log.
fn is_for_admission((_, resource, verb): &Permission) -> bool {
    let can_be_adopted =
        ["services", "secrets", "certificates", "poddisruptionbudgets"].contains(&resource.as_str());
    resource.ends_with("/finalizers") || (can_be_adopted && verb == "delete")
}

/// Creates a cluster with TLS, a user and scheduled backups, changes its Pods and PVCs in place, and replaces a member.
fn run_common_operations(namespace: &TestNamespace) {
    let kubectl = &namespace.kubectl;
    let spec = "size: 3\ntls: {}\nauth: {mode: Enabled}\nbackup: {store: {claimName: backups}, schedule: '* * * * *'}";
    let billing = user("billing", "{prefix: /billing/, may: Read}");
    kubectl.must(&["apply", "--filename", "-"], &format!("{PVC}{billing}"));
    namespace.apply("demo", &format!("{spec}\n{}", with_resources("limits: {memory: 512Mi}")));
    namespace.wait("demo", "a scheduled backup", |status| status.is("Ready") && status.backup.is_some());

    let reason = ["get", "etcduser/billing", "--output=jsonpath={.status.conditions[*].reason}"];
    until("the user is granted access", || kubectl.must(&reason, ""), |reason| reason == "Granted");

    let larger = with_resources("limits: {memory: 768Mi}");
    namespace.apply("demo", &format!("{spec}\ndeletionPolicy: Delete\n{larger}"));
    namespace.wait_applied();

    let member = namespace.follower();
    namespace.quorate(&["replace", &member, "--wait"]);
    until("the member's PVC is deleted", || namespace.pvcs(), |pvcs| !pvcs.contains(&member));
}

#[tag(soak, audit_log)]
#[test]
fn every_permission_that_is_granted_is_needed() {
    let mut unexplained = granted("ClusterRole");
    unexplained.retain(|permission| !is_for_admission(permission));
    for rare in &RARE_USES {
        rare.assert_test_exists();
        for permission in rare.permissions() {
            assert!(unexplained.remove(&permission), "{permission:?} is listed, but not granted");
        }
    }

    let namespace = TestNamespace::new("quorate-permissions");
    run_common_operations(&namespace);
    let used = requests();

    let mut unused = Vec::from_iter(granted("Role").difference(&used.own_namespace).cloned());
    unused.extend(unexplained.difference(&used.other_namespaces).cloned());
    assert!(
        unused.is_empty(),
        "these permissions were not used; remove them, or name the test that needs them in RARE_USES: {unused:#?}"
    );
}

//! Validates the [added fields](crate::added). The CEL rules for the API server are attributes of their structs.

use super::{Problem, Problems};
use crate::{EtcdClusterSpec, added, rules};

/// Returns the problems with the added fields of an EtcdCluster. `_spec` holds its released fields.
pub fn check_cluster(_spec: &EtcdClusterSpec, added: &added::ClusterSpec) -> Vec<Problem> {
    let mut problems = Problems::default();
    problems.one_of(
        "spec.drainPolicy",
        added.drain_policy.as_deref(),
        &rules::DRAIN_POLICIES,
        "drain policy",
    );
    if added.test_only.as_deref() == Some("invalid") {
        problems.add("spec.testOnly", "the tests reserve this value for a refusal");
    }
    problems.0
}

/// Returns the problems with the added fields of a manifest, in local mode and on hosts. `_accepted` holds the fields
/// that a formed cluster has, for rules about changes.
pub fn check_manifest(
    spec: &EtcdClusterSpec,
    added: &added::Manifest,
    _accepted: Option<&added::Manifest>,
) -> Vec<Problem> {
    check_cluster(spec, &added.spec)
}

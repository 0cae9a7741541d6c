//! Validates the [added fields](crate::added). The CEL rules for the API server are attributes of their structs.

use quorate_plan::Side;

use super::{Problem, Problems};
use crate::{
    EtcdClusterSpec, Tls,
    added::{self, certificates},
    rules,
};

/// Returns the problems with the added fields of an EtcdCluster. `spec` holds its released fields.
pub fn check_cluster(spec: &EtcdClusterSpec, added: &added::ClusterSpec) -> Vec<Problem> {
    let mut problems = Problems::default();
    problems.one_of(
        "spec.drainPolicy",
        added.drain_policy.as_deref(),
        &rules::DRAIN_POLICIES,
        "drain policy",
    );
    check_extra_backups(&added.backup.extra_backups, &mut problems);
    for side in Side::ALL {
        check_tls(side, Tls::side(spec.tls.as_ref(), side).mode, added.tls.side(side), &mut problems);
    }

    if added.test_only.as_deref() == Some("invalid") {
        problems.add("spec.testOnly", "the tests reserve this value for a refusal");
    }

    problems.0
}

fn check_tls(side: Side, mode: Option<&str>, tls: &added::SideTls, problems: &mut Problems) {
    let field = |name: &str| format!("spec.tls.{side}.{name}");
    if tls.ca_bundle.is_some() && !matches!(mode, Some("Secret" | "CertManager")) {
        problems.add(field("caBundle"), certificates::NEEDS_EXTERNAL_MODE);
    }

    let Some(options) = &tls.certificate else {
        return;
    };
    if mode != Some("CertManager") {
        problems.add(field("certificate"), certificates::NEEDS_CERT_MANAGER);
    }
    problems.one_of(
        field("certificate.keyType"),
        options.key_type.as_deref(),
        &certificates::KEY_TYPES,
        "key type",
    );

    for (name, text) in
        [("certificate.duration", &options.duration), ("certificate.renewBefore", &options.renew_before)]
    {
        if text.as_deref().is_some_and(|text| !certificates::is_duration(text)) {
            problems.add(field(name), certificates::DURATION_FORMAT);
        }
    }
}

fn check_extra_backups(spec: &added::ExtraBackupsSpec, problems: &mut Problems) {
    let field = |name: &str| format!("spec.backup.extraBackups.{name}");
    problems.one_of(field("mode"), spec.mode.as_deref(), &rules::MAINTENANCE_MODES, "mode");

    for (name, limit) in [("afterRevisions", spec.after_revisions), ("afterBytes", spec.after_bytes)] {
        if limit.is_some_and(|limit| limit <= 0) {
            problems.add(field(name), added::extra_backups::POSITIVE);
        }
    }

    for (name, period) in [("minInterval", &spec.min_interval), ("keep", &spec.keep)] {
        if period.as_deref().is_some_and(|text| rules::parse_window(text).is_none()) {
            problems.add(field(name), rules::WINDOW_FORMAT);
        }
    }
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

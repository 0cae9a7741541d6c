//! Validates a manifest as an update of the accepted spec, and converts that spec to the desired state.

use quorate_api::{
    EtcdClusterSpec, PinnedDefaults, Tls, defaults_among,
    manifest::Manifest,
    permissions,
    validate::{self, Problem},
};
use quorate_member as member;
use quorate_plan::{
    Desired, ProblemKind, SecurityRecord, Sides, Transport,
    certificates::Source,
    security::{Listeners, tls_source},
};

use super::state::RecordFile;

/// Converts the spec in a cluster record to the desired state, given the transports of the existing members.
pub(crate) fn effective_spec(
    record: &RecordFile,
    members: &[Transport],
    security: SecurityRecord,
) -> Result<Desired, String> {
    let mut desired = validate::check(&record.name, &record.spec)
        .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))?;

    desired.tls = tls_sources(record, members, security);

    // A restore creates the seed member before the first reconcile pass.
    desired.restores = false;
    let users = record.users.iter().map(|(name, access)| (name.clone(), permissions(access)));
    desired.users = Some(users.collect());

    if let Some(join) = record.record.open_join() {
        desired.hold_for(join);
    }
    desired.report(ProblemKind::Unfit, member::incompatibilities(&desired.options, desired.version));
    Ok(desired)
}

/// Returns where the peer and client certificates come from.
pub(crate) fn tls_sources(
    record: &RecordFile,
    members: &[Transport],
    security: SecurityRecord,
) -> Sides<Source> {
    Sides::each(|side| {
        let listeners = Listeners {
            is_formed: record.record.cluster_id.is_some(),
            members: members.iter().map(|transport| transport.get(side).listen).collect(),
            volumes: Vec::new(),
            was_plaintext: *security.plaintext.get(side),
        };

        // Only Kubernetes has Secrets to take certificates from.
        let requested = Tls::requested_source(record.spec.tls.as_ref(), side)
            .filter(|requested| *requested != Source::Given);
        tls_source(requested, &listeners)
    })
}

/// Validates a manifest as an update of the last accepted spec, and returns the spec to accept.
///
/// Until the cluster has formed, any change is allowed, because the update rules only protect data. After
/// that, fields that the manifest omits get the values in `kept`, because the accepted ones may not have reached the
/// members. Without `kept`, they keep their accepted values.
///
/// # Errors
/// Returns all problems with the manifest and with the change.
pub(crate) fn follow(
    record: &RecordFile,
    manifest: &Manifest,
    kept: Option<PinnedDefaults>,
) -> Result<EtcdClusterSpec, Vec<Problem>> {
    let has_formed = record.record.cluster_id.is_some();
    let pinned = if has_formed {
        kept.unwrap_or_else(|| PinnedDefaults::from_spec(&record.spec))
    } else {
        // The version was chosen among the available binaries when the record was created.
        defaults_among(record.spec.version.iter().flat_map(|version| version.parse()))
    };
    let spec = manifest.spec.completed(pinned);

    let last = has_formed.then_some(&record.spec);
    let mut problems = validate::check_update(&record.name, last, &manifest.name, &spec);
    if let Err(more) = validate::check(&manifest.name, &spec) {
        problems.extend(more);
    }

    if problems.is_empty() { Ok(spec) } else { Err(problems) }
}

#[cfg(test)]
mod tests {
    use quorate_api::manifest;
    use quorate_plan::{ClusterId, Record, version::DEFAULT_VERSION};

    use super::*;

    #[test]
    fn an_omitted_version_keeps_the_accepted_version() {
        let mut spec = EtcdClusterSpec::new(3);
        spec.version = Some("3.5.35".into());
        let record = |formed: bool| RecordFile {
            name: "demo".into(),
            uid: "1".into(),
            generation: 1,
            spec: spec.clone(),
            users: [].into(),
            restored: None,
            record: Record { cluster_id: formed.then_some(ClusterId(1)), ..Record::default() },
            lineage: None,
            configurations: Default::default(),
        };
        for (formed, version, expected) in [
            (true, "", "3.5.35"),
            (true, ", version: null", "3.5.35"),
            (true, ", version: 3.6.14", "3.6.14"),
            (false, "", DEFAULT_VERSION),
        ] {
            let text = format!(
                "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {{size: 3{version}}}"
            );
            let followed = follow(&record(formed), &manifest::read(&text).unwrap(), None).unwrap();
            assert_eq!(followed.version.as_deref(), Some(expected), "{version:?}");
        }
    }
}

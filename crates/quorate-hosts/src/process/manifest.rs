//! From the manifest in a folder to the spec in force: accepted when it is valid and may follow the last one.

use quorate_api::{
    EtcdClusterSpec, Kept, Tls,
    manifest::{self, Manifest},
    permissions,
    validate::{self, Problem},
};
use quorate_member as member;
use quorate_plan::{Desired, Sides, Transport, certificates::Source};
use quorate_util::files::{self, FileError};

use super::{
    applied::not_applied, binaries::Binaries, folder::Folder, observe::readable_members, requests,
    state::RecordFile,
};

/// What the manifest says, beside what is in force.
#[derive(Debug)]
pub(super) struct Accepted {
    /// Why the manifest is not accepted.
    pub(super) problems: Vec<String>,
    /// The record to write, when the manifest brought a new spec.
    pub(super) renewed: Option<RecordFile>,
}

/// Reads the manifest. An invalid edit changes nothing: the last accepted spec stays in force, and the reasons are
/// handed on for the condition `SpecApplied`.
pub(super) fn accept(folder: &Folder, record: &RecordFile) -> Result<Accepted, FileError> {
    let (problems, renewed) = match files::read(&folder.manifest()) {
        Ok(None) => (vec!["cluster.yaml is gone; the last accepted spec stays in force".to_owned()], None),
        Ok(Some(text)) => judge(&text, record),
        Err(FileError::Content { source, .. }) => (vec![format!("cluster.yaml: {source}")], None),
        Err(error) => return Err(error),
    };
    Ok(Accepted { problems, renewed })
}

/// The spec of a record in the words of the plan, with the problems of the manifest.
pub(super) fn desired(
    folder: &Folder,
    record: &RecordFile,
    binaries: &Binaries,
    problems: Vec<String>,
) -> Result<Desired, FileError> {
    let spec = &record.spec;
    let members: Vec<_> = readable_members(folder)?.into_iter().map(|(_, file)| file.transport).collect();
    let mut desired = in_force(record, &members).map_err(|why| FileError::Invalid(folder.record(), why))?;
    desired.not_applied = problems;
    desired.rotate = requests::rotation_requested(folder);
    desired.join_request = files::read_yaml(&folder.join_request()).ok().flatten();
    // A command that only looks knows no programs.
    if binaries.lacks(desired.version) && record.record.cluster_id.is_some() {
        desired.unfit.push(binaries.missing(desired.version));
    }
    desired.not_applied.extend(desired.unfit.iter().cloned());
    desired.not_applied.extend(not_applied(spec, &folder.members(), "on one machine"));
    Ok(desired)
}

/// The spec of a record in the words of the plan, for members that are reached so.
pub(crate) fn in_force(record: &RecordFile, members: &[Transport]) -> Result<Desired, String> {
    let mut desired = validate::check(&record.name, &record.spec)
        .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))?;
    desired.tls = Sides::each(|side| {
        let listen: Vec<_> = members.iter().map(|transport| transport.get(side).listen).collect();
        // There are no Secrets to take certificates from.
        let asked = Tls::asked(record.spec.tls.as_ref(), side).filter(|asked| *asked != Source::Given);
        Source::of(asked, record.record.cluster_id.is_some(), &listen, &[])
    });
    // The first member is made before any pass.
    desired.restores = false;
    desired.users =
        Some(record.users.iter().map(|(name, access)| (name.clone(), permissions(access))).collect());
    if let Some(join) = record.record.open_join() {
        desired.hold_for(join);
    }
    desired.unfit = member::unfit(&desired.options, desired.version);
    Ok(desired)
}

fn judge(text: &str, record: &RecordFile) -> (Vec<String>, Option<RecordFile>) {
    let manifest = match manifest::read(text) {
        Ok(manifest) => manifest,
        Err(error) => return (vec![format!("cluster.yaml: {error}")], None),
    };
    match follow(record, &manifest) {
        Err(problems) => (problems.iter().map(ToString::to_string).collect(), None),
        Ok(spec) if spec == record.spec && manifest.users == record.users => (Vec::new(), None),
        Ok(spec) => (
            Vec::new(),
            Some(RecordFile {
                spec,
                users: manifest.users,
                generation: record.generation + 1,
                ..record.clone()
            }),
        ),
    }
}

/// Judges whether a manifest may follow the spec that was accepted last in a folder, and gives what is accepted.
///
/// Until the cluster formed, nothing that was asked for before binds: every rule of change speaks of data, and there is
/// none. After that, what a manifest leaves open is as it was accepted.
///
/// # Errors
/// All problems of the manifest and of the change.
pub fn follow(record: &RecordFile, manifest: &Manifest) -> Result<EtcdClusterSpec, Vec<Problem>> {
    let formed = record.record.cluster_id.is_some();
    let kept = if formed { Kept::of_spec(&record.spec) } else { Kept::of_new_cluster() };
    let spec = manifest.spec.completed(kept);
    let last = formed.then_some(&record.spec);
    let mut problems = validate::check_update(&record.name, last, &manifest.name, &spec);
    if let Err(more) = validate::check(&manifest.name, &spec) {
        problems.extend(more);
    }
    if problems.is_empty() { Ok(spec) } else { Err(problems) }
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterId, Record, version::DEFAULT_VERSION};

    use super::*;

    #[test]
    fn a_version_that_nobody_asked_for_is_that_of_the_first_day() {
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
            let followed = follow(&record(formed), &manifest::read(&text).unwrap()).unwrap();
            assert_eq!(followed.version.as_deref(), Some(expected), "{version:?}");
        }
    }
}

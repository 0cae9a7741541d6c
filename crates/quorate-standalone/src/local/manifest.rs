//! Derives the effective spec from the manifest. A manifest is accepted if it is valid and is an allowed
//! change from the last accepted spec.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_api::{
    EtcdClusterSpec, EtcdUserSpec, PinnedDefaults, known_good_defaults,
    manifest::{self, Manifest, ManifestError},
    validate::Problem,
};
use quorate_pki::Password;
use quorate_plan::{Desired, ProblemKind, SecurityRecord};
use quorate_util::files::{self, FileError};

use crate::supervisor::{
    applied::not_applied,
    binaries::Binaries,
    cluster_dir::ClusterDir,
    logins::Logins,
    observe::readable_members,
    requests,
    spec::{effective_spec, follow},
    state::RecordFile,
    tls,
};

/// The result of checking the manifest against the last accepted spec.
#[derive(Debug, Default)]
pub(super) struct Accepted {
    /// The reasons why the manifest was rejected, or why the passwords of some users were.
    pub(super) problems: Vec<String>,
    /// The cluster record to write, if the manifest has a new spec or new users.
    pub(super) renewed: Option<RecordFile>,
    /// The logins of the users, unless the manifest was rejected.
    pub(super) logins: Option<Logins<Password>>,
    /// Why nothing may be written to a backup store: the rejected manifest asks for other encryption than the
    /// accepted spec.
    pub(super) stops_backups: Option<String>,
}

/// A manifest and the complete specs of its users.
#[derive(Debug)]
struct Parsed {
    manifest: Manifest,
    users: BTreeMap<String, EtcdUserSpec>,
}

/// The last manifest that was parsed, with its text. Every reconcile pass checks the manifest, and parsing a
/// thousand users takes longer than the rest of a pass.
#[derive(Debug, Default)]
pub(super) struct ParseCache(Mutex<Option<(String, Arc<Parsed>)>>);

impl ParseCache {
    fn parse(&self, text: &str) -> Result<Arc<Parsed>, ManifestError> {
        let mut last = self.0.lock();
        if let Some((cached_text, parsed)) = &*last
            && cached_text == text
        {
            return Ok(Arc::clone(parsed));
        }

        let manifest = manifest::read(text)?;
        let users = manifest::read_users(text, &manifest.name)?;
        let parsed = Arc::new(Parsed { manifest, users });
        *last = Some((text.to_owned(), Arc::clone(&parsed)));
        Ok(parsed)
    }
}

/// Reads and checks the manifest. An invalid edit changes nothing: the last accepted spec stays in effect,
/// and the problems are reported in the `SpecApplied` condition.
pub(super) fn accept(dir: &ClusterDir, record: &RecordFile, cache: &ParseCache) -> Accepted {
    let path = dir.manifest();
    let (text, problems) = match files::read(&path) {
        Ok(Some(text)) => match check_manifest(&text, record, kept_defaults(dir, record), cache) {
            Ok(accepted) => return accepted,
            Err(problems) => (text, problems),
        },
        Ok(None) => {
            (String::new(), vec!["cluster.yaml is missing; the last accepted spec stays in effect".into()])
        }
        Err(FileError::Content { source, .. }) => {
            #[expect(clippy::disallowed_methods, reason = "the manifest is rejected either way")]
            let text = String::from_utf8_lossy(&std::fs::read(&path).unwrap_or_default()).into_owned();
            (text, vec![format!("cluster.yaml: {source}")])
        }
        Err(error) => (String::new(), vec![error.to_string()]),
    };

    let stops_backups = requests_other_encryption(&text, &record.spec, cache).then(|| {
        format!(
            "backups are stopped until the encryption in cluster.yaml can be applied: {}",
            problems.join("; ")
        )
    });
    Accepted { problems, renewed: None, logins: None, stops_backups }
}

/// Returns whether a rejected manifest asks for encryption that `accepted` does not provide. If the text cannot be
/// parsed, any mention of encryption counts, unless backups are encrypted already.
fn requests_other_encryption(text: &str, accepted: &EtcdClusterSpec, cache: &ParseCache) -> bool {
    if let Ok(parsed) = cache.parse(text) {
        let requested = recipients(&parsed.manifest.spec);
        return requested.is_some() && requested != recipients(accepted);
    }

    let text = text.to_ascii_lowercase();
    let mentions_encryption = ["encrypt", "recipient", "age1"].iter().any(|fragment| text.contains(fragment));
    mentions_encryption && recipients(accepted).is_none()
}

fn recipients(spec: &EtcdClusterSpec) -> Option<&[String]> {
    spec.backup.as_ref()?.recipients()
}

/// Returns the cluster record with the manifest's spec, which `up` may not have accepted yet, or else why no backup
/// may be written.
pub(super) fn for_backups(dir: &ClusterDir, record: RecordFile) -> Result<RecordFile, String> {
    let Accepted { renewed, stops_backups, .. } = accept(dir, &record, &ParseCache::default());
    if let Some(reason) = stops_backups {
        return Err(reason);
    }
    Ok(renewed.unwrap_or(record))
}

/// Returns the desired state of a local cluster, including the problems of its manifest.
#[expect(clippy::disallowed_methods, reason = "an unreadable request causes no step")]
pub(super) fn desired(
    dir: &ClusterDir,
    record: &RecordFile,
    security: SecurityRecord,
    binaries: &Binaries,
    problems: Vec<String>,
) -> Result<Desired, FileError> {
    let spec = &record.spec;
    let members: Vec<_> = readable_members(dir)?.into_iter().map(|(_, file)| file.transport).collect();
    let mut desired = effective_spec(record, &members, security)
        .map_err(|error| FileError::Invalid(dir.record(), error))?;
    desired.report(ProblemKind::NotApplied, problems);

    match Logins::read(dir) {
        Ok(logins) => logins.mark(&mut desired.users, tls::read_password(dir)?.as_ref()),
        Err(error) => {
            // The users in etcd stay as they are.
            desired.users = None;
            desired.report(ProblemKind::NotApplied, [error.to_string()]);
        }
    }

    desired.rotate = requests::rotation_requested(dir);
    desired.join_request = files::read_yaml(&dir.join_request()).ok().flatten();

    // A read-only command has no binaries, so it never reports a missing one.
    if binaries.lacks(desired.version) && record.record.cluster_id.is_some() {
        desired.report(ProblemKind::Unfit, [binaries.missing(desired.version)]);
    }
    desired.report(ProblemKind::Invalid, not_applied(spec, &dir.members(), "in local mode"));

    Ok(desired)
}

fn check_manifest(
    text: &str,
    record: &RecordFile,
    kept: Option<PinnedDefaults>,
    cache: &ParseCache,
) -> Result<Accepted, Vec<String>> {
    let parsed = cache.parse(text).map_err(|error| vec![format!("cluster.yaml: {error}")])?;
    let Parsed { manifest, users } = &*parsed;
    let spec = follow(record, manifest, kept)
        .map_err(|problems| Vec::from_iter(problems.iter().map(ToString::to_string)))?;

    let has_changed = spec != record.spec || manifest.users != record.users;
    let renewed = has_changed.then(|| {
        let users = manifest.users.clone();
        let generation = record.generation + 1;
        RecordFile { spec, users, generation, ..record.clone() }
    });

    let (logins, unreadable) = Logins::from_users(users);
    let problems = unreadable.iter().map(|reason| format!("cluster.yaml: {reason}")).collect();
    Ok(Accepted { problems, renewed, logins: Some(logins), stops_backups: None })
}

/// Stores the accepted logins, and returns whether they have changed.
#[expect(clippy::disallowed_methods, reason = "an unreadable file is written again")]
pub(super) fn store_logins(dir: &ClusterDir, logins: &Logins<Password>) -> Result<bool, FileError> {
    let admin = if logins.has_passwords() {
        Some(tls::ensure_password(dir)?)
    } else {
        None
    };

    let sealed = logins.sealed(admin.as_ref());
    if Logins::read(dir).is_ok_and(|stored| stored == sealed) {
        return Ok(false);
    }

    files::write_yaml(&dir.logins(), &sealed)?;
    Ok(true)
}

/// Validates a manifest as an update of the local cluster in `dir`, and returns the spec to accept. Omitted fields keep
/// the values that the members have.
///
/// # Errors
/// Returns all problems with the manifest and with the change.
pub fn follow_in(
    dir: &ClusterDir,
    record: &RecordFile,
    manifest: &Manifest,
) -> Result<EtcdClusterSpec, Vec<Problem>> {
    follow(record, manifest, kept_defaults(dir, record))
}

/// Returns the [`known_good_defaults`] of a local cluster.
#[expect(clippy::disallowed_methods, reason = "omitted fields then keep their accepted values")]
fn kept_defaults(dir: &ClusterDir, record: &RecordFile) -> Option<PinnedDefaults> {
    let members = readable_members(dir).ok()?;
    let started = members.iter().map(|(_, file)| file).filter(|file| file.started);
    known_good_defaults(
        &record.configurations,
        started.map(|file| PinnedDefaults::from_members(file.version, &file.options)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_user(fields: &str) -> String {
        format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {{size: 3}}\n---\n\
             apiVersion: quorate.dev/v1alpha1\nkind: EtcdUser\nmetadata: {{name: app}}\n\
             spec: {{cluster: demo, access: [{{prefix: /app/, may: Read}}], {fields}}}"
        )
    }

    #[test]
    fn a_manifest_is_parsed_again_only_after_an_edit() {
        let (cache, text) = (ParseCache::default(), with_user(""));
        let first = cache.parse(&text).unwrap();
        assert!(Arc::ptr_eq(&first, &cache.parse(&text).unwrap()));
        assert!(cache.parse(&with_user("typo: 1")).is_err());
        assert_eq!(cache.parse(&text.replace("size: 3", "size: 5")).unwrap().manifest.spec.size, 5);
    }

    #[test]
    fn a_password_file_is_read_again_although_the_manifest_is_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("password");
        let (cache, text) =
            (ParseCache::default(), with_user(&format!("password: {{file: {}}}", file.display())));
        let record = RecordFile::new(&manifest::read(&text).unwrap(), PinnedDefaults::for_new_cluster());
        let logins = |password: &str| {
            std::fs::write(&file, password).unwrap();
            check_manifest(&text, &record, None, &cache).unwrap().logins.unwrap()
        };
        assert_eq!(logins("first"), logins("first"));
        assert_ne!(logins("first"), logins("second"));
    }

    #[test]
    fn an_unreadable_password_does_not_reject_the_rest_of_the_manifest() {
        let text = with_user("password: {file: /missing}");
        let record = RecordFile::new(&manifest::read(&text).unwrap(), PinnedDefaults::for_new_cluster());
        let accepted =
            check_manifest(&text.replace("size: 3", "size: 5"), &record, None, &ParseCache::default())
                .unwrap();
        assert_eq!(accepted.renewed.unwrap().spec.size, 5);
        assert!(
            accepted.problems.concat().contains("/missing is missing or empty"),
            "{:?}",
            accepted.problems
        );
        let admin = Password::generate();
        assert_eq!(accepted.logins.unwrap().sealed(Some(&admin)).own_password("app", Some(&admin)), None);
    }

    #[test]
    fn a_rejected_manifest_stops_backups_only_if_it_asks_for_other_encryption() {
        let text = |fields: &str| {
            let backup = format!("backup: {{schedule: '@daily', store: {{url: /b}}, {fields}}}");
            with_user("").replace("size: 3", &format!("size: 4, {backup}"))
        };
        let (old, new) = ("encryption: {recipients: [age1old]}", "encryption: {recipients: [age1new]}");
        for (accepted, rejected, stops) in [
            ("", "", false),
            ("", "typo: 1", false),
            ("", new, true),
            ("", "encrytion: {recipients: [age1new]}", true),
            ("", "encryption: {recipients: [", true),
            (old, old, false),
            (old, new, true),
            (old, "", false),
            (old, "encryption: {recipients: [", false),
        ] {
            let spec = manifest::read(&text(accepted)).unwrap().spec;
            let found = requests_other_encryption(&text(rejected), &spec, &ParseCache::default());
            assert_eq!(found, stops, "{accepted:?} → {rejected:?}");
        }
    }
}

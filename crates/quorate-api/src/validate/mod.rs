//! Validates an EtcdCluster without an API server. Accepts and rejects the same specs as the CRD's CEL rules.

mod backup;
mod common_metadata;
mod etcd;
mod pods;
mod storage;
mod tls;

use std::fmt;

pub use self::backup::{check_backup, check_source, sample_key_warning};

use quorate_plan::{
    CLUSTER_NAME_LIMIT, ClusterSize, Desired, EtcdOptions, EtcdVersion, ProblemKind, Side, Sides,
    SpecProblem,
    advisories::ADVISORIES,
    certificates::Source,
    security::{Listeners, tls_source},
    version::{self, DEFAULT_VERSION},
};
use quorate_util::cron;

use super::{EtcdClusterSpec, MaintenanceSpec, Storage, Tls, join, rules, user_rules};

/// A validation error in a spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The field, such as `spec.size`.
    pub field: String,
    /// What is wrong and how to fix it.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}

/// Collects problems.
#[derive(Default)]
struct Problems(Vec<Problem>);

impl Problems {
    fn add(&mut self, field: impl Into<String>, message: impl fmt::Display) {
        self.0.push(Problem { field: field.into(), message: message.to_string() });
    }

    /// Returns the value of `result`, or records its error as a problem and returns `None`.
    fn take<T, E: fmt::Display>(&mut self, field: &str, result: Result<T, E>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.add(field, error);
                None
            }
        }
    }

    /// Checks that an optional value is one of `words`. `description` names the setting in the message.
    fn one_of(&mut self, field: impl Into<String>, value: Option<&str>, words: &[&str], description: &str) {
        if let Some(value) = value
            && !words.contains(&value)
        {
            self.add(field, format!("{value:?} is not a valid {description}: use {}", rules::or(words)));
        }
    }
}

/// Validates the name and spec of a cluster, and converts the spec to the planner's desired state.
///
/// In the result, `problems` lacks whatever depends on the platform. `tls` has the
/// values for a new cluster: for an existing cluster, the platform resolves the modes that the spec leaves
/// unset.
///
/// # Errors
/// Returns all problems, not only the first.
pub fn check(name: &str, spec: &EtcdClusterSpec) -> Result<Desired, Vec<Problem>> {
    let mut problems = Problems::default();
    check_name(name, &mut problems);
    let size = problems.take("spec.size", ClusterSize::new(spec.size));
    let version = check_version(spec.version.as_deref().unwrap_or(DEFAULT_VERSION), &mut problems);

    let mut options = EtcdOptions::default();
    if let Some(etcd) = &spec.etcd {
        options = etcd::check(etcd, &mut problems);
        if let Some(version) = version {
            etcd::check_version(etcd, version, &mut problems);
        }
    }

    check_sections(spec, &mut problems);

    let auth = check_auth(spec, &mut problems);
    let server_only = check_server_only(spec, auth, &mut problems);
    let warnings = [sample_key_warning(spec.backup.as_ref()), etcd::log_level_warning(&options)];
    let warnings = warnings
        .into_iter()
        .flatten()
        .map(|message| SpecProblem { kind: ProblemKind::Warning, message });

    match (size, version) {
        (Some(size), Some(version)) if problems.0.is_empty() => Ok(Desired {
            size,
            version,
            options,
            tls: Sides::each(|side| {
                tls_source(Tls::requested_source(spec.tls.as_ref(), side), &Listeners::default())
            }),
            awaited_credentials: None,
            former: Default::default(),
            ca_changes: Default::default(),
            client_plaintext: Tls::client_plaintext(spec.tls.as_ref()),
            server_only,
            rotation_window: Tls::rotation_window(spec.tls.as_ref()),
            rotate: None,
            token: spec.token().map(str::to_owned),
            paused: spec.paused,
            asleep: spec.asleep,
            maintenance: spec.maintenance.clone().unwrap_or_default().into(),
            auth,
            users: None,
            user_uids: Default::default(),
            replaces_misplaced: spec.storage.as_ref().is_some_and(Storage::replaces),
            adopt: spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt),
            restores: spec.source().is_some(),
            joins: spec.join().is_some(),
            join_request: None,
            problems: warnings.chain(unusable_defragment_schedule(spec)).collect(),
            pod: None,
        }),
        _ => Err(problems.0),
    }
}

/// Runs the checks that only report problems, and return no value.
fn check_sections(spec: &EtcdClusterSpec, problems: &mut Problems) {
    if let Some(storage) = &spec.storage {
        storage::check(storage, problems);
    }
    if let Some(tls) = &spec.tls {
        tls::check(tls, problems);
    }
    if let Some(token) = spec.token() {
        check_token(token, problems);
    }
    if let Some(source) = spec.source() {
        backup::check(source, problems);
    }
    if let Some(policy) = &spec.backup {
        backup::check_policy(policy, problems);
    }
    if let Some(metadata) = &spec.common_metadata {
        common_metadata::check(metadata, problems);
    }

    problems.one_of("spec.drainPolicy", spec.drain_policy.as_deref(), &rules::DRAIN_POLICIES, "drain policy");
    pods::check(spec, problems);
    check_join(spec, problems);
    check_maintenance(spec, problems);
}

/// Validates an update, and returns an empty list if the update is allowed.
///
/// Checks immutable fields, restricted transitions, and values that an existing cluster may keep but that
/// cannot be newly set. For a new cluster, `old` is `None` and only the last of these checks applies.
///
/// The new spec must also pass [`check`], which this function does not call.
pub fn check_update(
    old_name: &str,
    old: Option<&EtcdClusterSpec>,
    new_name: &str,
    new: &EtcdClusterSpec,
) -> Vec<Problem> {
    let mut problems = Problems::default();
    if old_name != new_name {
        problems.add(
            "metadata.name",
            format!(
                "{old_name} cannot be renamed to {new_name} because member names contain the cluster name; \
                 create a new cluster"
            ),
        );
    }

    let version = |spec: &EtcdClusterSpec| spec.version.as_ref()?.parse::<EtcdVersion>().ok();
    let old_version = old.and_then(version);
    let new_version = version(new);
    if new_version != old_version
        && let Some(reason) = new_version.and_then(EtcdVersion::never_ready)
    {
        problems.add("spec.version", reason);
    }

    if let Some(options) = &new.etcd {
        etcd::check_update(old.and_then(|old| old.etcd.as_ref()), options, &mut problems);
    }

    let Some(old) = old else {
        return problems.0;
    };
    if let Some((from, to)) = old_version.zip(new_version) {
        problems.take("spec.version", version::transition(from, to));
    }
    storage::check_update(old.storage.as_ref(), new.storage.as_ref(), &mut problems);
    tls::check_update(old.tls.as_ref(), new.tls.as_ref(), &mut problems);

    if old.token() != new.token() {
        let fix = match old.token() {
            Some(token) => format!("restore {token:?}"),
            None => "remove it".into(),
        };
        problems.add(
            "spec.bootstrap.token",
            format!(
                "the token cannot be changed, added or removed after creation; {fix} or create a new cluster"
            ),
        );
    }

    problems.0
}

fn check_join(spec: &EtcdClusterSpec, problems: &mut Problems) {
    let Some((bootstrap, source)) = spec.bootstrap.as_ref().zip(spec.join()) else {
        return;
    };

    if bootstrap.adopt || bootstrap.from.is_some() {
        problems.add("spec.bootstrap", join::EXCLUSIVE_BOOTSTRAP);
    }

    let has_valid_endpoints = (1..=9).contains(&source.endpoints.len())
        && source.endpoints.iter().all(|url| join::is_client_url(url));
    if !has_valid_endpoints {
        problems.add("spec.bootstrap.join.endpoints", join::INVALID_ENDPOINTS);
    }

    for (field, location) in [("tls", &source.tls), ("login", &source.login)] {
        if let Some(location) = location
            && location.secret_name.is_some() == location.folder.is_some()
        {
            problems.add(format!("spec.bootstrap.join.{field}"), join::SECRET_OR_DIR);
        }
    }
}

fn check_maintenance(spec: &EtcdClusterSpec, problems: &mut Problems) {
    let MaintenanceSpec { defragment, defragment_schedule, make_space, replace_corrupt } =
        spec.maintenance.clone().unwrap_or_default();
    for (field, mode) in
        [("defragment", defragment), ("makeSpace", make_space), ("replaceCorrupt", replace_corrupt)]
    {
        problems.one_of(
            format!("spec.maintenance.{field}"),
            mode.as_deref(),
            &rules::MAINTENANCE_MODES,
            "maintenance mode",
        );
    }

    if let Some(schedule) = &defragment_schedule {
        backup::check_schedule("spec.maintenance.defragmentSchedule", schedule, problems);
    }

    if spec.asleep && spec.storage.as_ref().is_some_and(|storage| storage.empty_dir.is_some()) {
        problems.add("spec.asleep", rules::SLEEP_LOSES_DATA);
    }
}

/// Reports a schedule that is well formed but never due, which no CEL rule can detect.
fn unusable_defragment_schedule(spec: &EtcdClusterSpec) -> Option<SpecProblem> {
    let reason = cron::check(spec.maintenance.as_ref()?.defragment_schedule.as_ref()?).err()?;
    let message = format!(
        "spec.maintenance.defragmentSchedule is never due, so members are defragmented only near the quota: {reason}"
    );
    Some(SpecProblem { kind: ProblemKind::Invalid, message })
}

fn check_auth(spec: &EtcdClusterSpec, problems: &mut Problems) -> Option<bool> {
    let auth = spec.auth.as_ref()?;
    problems.one_of("spec.auth.mode", auth.mode.as_deref(), &user_rules::MODES, "authentication mode");
    auth.is_enabled()
}

fn check_server_only(spec: &EtcdClusterSpec, auth: Option<bool>, problems: &mut Problems) -> bool {
    let server_only = Tls::server_only(spec.tls.as_ref());
    let is_tls_disabled = Tls::requested_source(spec.tls.as_ref(), Side::Client) == Some(Source::None);
    if server_only && (auth != Some(true) || is_tls_disabled) {
        problems.add("spec.tls.client.serverOnly", user_rules::SERVER_ONLY);
    }
    server_only
}

fn check_name(name: &str, problems: &mut Problems) {
    let is_well_formed = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
        && !name.ends_with('-');
    if !is_well_formed {
        problems.add(
            "metadata.name",
            format!(
                "{name:?} is not a valid cluster name, which is used in host names: use lowercase letters, \
                 digits and dashes, begin with a letter and end with a letter or digit"
            ),
        );
    }

    if name.len() > CLUSTER_NAME_LIMIT {
        problems.add(
            "metadata.name",
            format!(
                "{name:?} has {} characters; a cluster name must be at most {CLUSTER_NAME_LIMIT} characters, \
                 because member names add a suffix",
                name.len()
            ),
        );
    }
}

fn check_version(version: &str, problems: &mut Problems) -> Option<EtcdVersion> {
    if version.len() > rules::VERSION_LENGTH {
        problems.add(
            "spec.version",
            format!("a version must be at most {} characters, like 3.6.18", rules::VERSION_LENGTH),
        );
        return None;
    }

    if let Some(message) = missing_patch(version) {
        problems.add("spec.version", message);
        return None;
    }

    problems.take("spec.version", version.parse())
}

/// Describes a supported minor version such as `3.6`, and advises its first release without a known vulnerability.
pub(crate) fn missing_patch(text: &str) -> Option<String> {
    let fixes = ADVISORIES.iter().flat_map(|advisory| advisory.fixed);
    let release = fixes.filter(|release| release.minor().to_string() == text).max()?;
    Some(format!("{text} has no patch number: use a full version such as {release}, without a leading v"))
}

fn check_token(token: &str, problems: &mut Problems) {
    let has_valid_characters =
        token.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'));
    if token.is_empty() || token.len() > rules::TOKEN_LENGTH || !has_valid_characters {
        problems.add(
            "spec.bootstrap.token",
            format!(
                "{token:?} is not valid: a token must be 1 to {} letters, digits, dots, underscores or \
                 dashes, such as prod-1",
                rules::TOKEN_LENGTH
            ),
        );
    }
}

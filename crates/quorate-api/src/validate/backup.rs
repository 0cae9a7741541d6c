//! Validation of `spec.backup` and `spec.bootstrap.from`.

use jiff::Timestamp;

use super::{Problem, Problems};
use crate::{BackupPolicy, BackupSource, BackupStore, rules};

const ROOT: &str = "spec.bootstrap.from";

pub(super) fn check_policy(policy: &BackupPolicy, problems: &mut Problems) {
    check_store("spec.backup", &policy.store, problems);
    let allowed = |c: char| c.is_ascii_alphanumeric() || "*,/?#-".contains(c);
    let schedule = &policy.schedule;
    let fields: Vec<_> = schedule.split(' ').filter(|field| !field.is_empty()).collect();
    let trimmed = !schedule.starts_with(' ') && !schedule.ends_with(' ');
    if schedule.len() > rules::SCHEDULE_LENGTH
        || fields.len() != 5
        || !trimmed
        || !fields.iter().all(|field| field.chars().all(allowed))
    {
        problems.add(
            "spec.backup.schedule",
            format!(
                "{schedule:?} is not a cron schedule: use five fields (minute, hour, day of month, month and \
                 day of week), such as 0 3 * * *"
            ),
        );
    }
    if let Some(keep) = policy.keep.as_deref().filter(|keep| !is_retention(keep)) {
        problems.add(
            "spec.backup.keep",
            format!("{keep:?} is not a retention period: use a number of hours or days, such as 36h or 14d"),
        );
    }
}

fn is_retention(text: &str) -> bool {
    let number = text.strip_suffix(['h', 'd']).unwrap_or_default();
    (1..=5).contains(&number.len()) && !number.starts_with('0') && number.chars().all(|c| c.is_ascii_digit())
}

pub(super) fn check(source: &BackupSource, problems: &mut Problems) {
    check_store(ROOT, &source.store, problems);
    if let Some(name) = source.cluster.as_deref().filter(|name| !is_cluster_reference(name)) {
        problems.add(
            format!("{ROOT}.cluster"),
            format!(
                "{name:?} is not a cluster reference: use NAMESPACE/NAME, with _ as the namespace in local \
                 mode"
            ),
        );
    }
    if let Some(at) = source.at.as_deref().filter(|at| !is_restore_point(at)) {
        problems.add(
            format!("{ROOT}.at"),
            format!(
                "{at:?} is not a point in time: use a revision, or a time with a time zone such as \
                 2026-12-19T10:04:59Z"
            ),
        );
    }
}

fn is_restore_point(at: &str) -> bool {
    let revision = at.chars().all(|c| c.is_ascii_digit()) && at.parse::<i64>().is_ok();
    at.len() <= rules::TIME_LENGTH && (revision || at.parse::<Timestamp>().is_ok())
}

/// Validates a backup source that is not part of a spec. Problems are reported under `spec.bootstrap.from`.
pub fn check_source(source: &BackupSource) -> Vec<Problem> {
    let mut problems = Problems::default();
    check(source, &mut problems);
    problems.0
}

fn check_store(root: &str, store: &BackupStore, problems: &mut Problems) {
    if store.url.is_some() == store.claim_name.is_some() {
        problems
            .add(format!("{root}.store"), "set exactly one of url (an object store) and claimName (a PVC)");
    }
    if let Some(url) = store.url.as_deref().filter(|url| !is_store(url)) {
        problems.add(
            format!("{root}.store.url"),
            format!(
                "{url:?} is not a backup store URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
                 az://CONTAINER/PREFIX or file:///DIRECTORY"
            ),
        );
    }
    for (field, name) in [("claimName", &store.claim_name), ("secretName", &store.secret_name)] {
        if name.as_ref().is_some_and(|name| name.is_empty() || name.len() > rules::NAME_LENGTH) {
            problems.add(
                format!("{root}.store.{field}"),
                format!("a name must be 1 to {} characters", rules::NAME_LENGTH),
            );
        }
    }
}

fn is_store(url: &str) -> bool {
    let rest = ["s3://", "gs://", "az://", "file:///"].iter().find_map(|scheme| url.strip_prefix(scheme));
    url.len() <= rules::URL_LENGTH
        && !url.contains(' ')
        && rest.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/'))
}

fn is_cluster_reference(name: &str) -> bool {
    let mut parts = name.split('/');
    name.len() <= rules::NAME_LENGTH
        && !name.contains(' ')
        && parts.clone().count() == 2
        && parts.all(|part| !part.is_empty())
}

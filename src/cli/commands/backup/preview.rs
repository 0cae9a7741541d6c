//! What `quorate restore --dry-run` prints for a whole cluster. On Kubernetes, a Pod that has the store does the work.

use quorate_api::{BackupSource, EtcdClusterSpec};
use quorate_backup::{
    Origin, RestoreError, dry_run,
    pod::{self, credentials::select_in_pod},
};
use quorate_member::guard::is_refusal;
use quorate_plan::{ClusterId, EtcdVersion};
use serde::{Deserialize, Serialize};

use super::restore::{print_notes, request};
use crate::cli::ui::exit::CommandError;

/// The subcommand of `quorate backup` that the Pod runs.
pub(crate) const VERB: &str = "preview";

/// The restore to check. A Pod receives this as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Query {
    pub source: BackupSource,
    /// The cluster's name in the store.
    #[serde(rename = "own")]
    pub own_cluster: String,
    pub version: Option<EtcdVersion>,
    /// `spec.etcd.quotaBackendBytes`, or 0 for the default.
    pub quota: Option<i64>,
    /// The cluster's ID, and the highest revision that it was observed at.
    pub current: (Option<ClusterId>, Option<i64>),
}

/// Runs `quorate backup preview`.
pub(crate) async fn in_pod(query: &str) -> Result<(), CommandError> {
    let Query { source, own_cluster, version, quota, current } = serde_json::from_str(query)?;
    let (source, selection) = request(&source, &own_cluster, version, current)?;
    let origin = select_in_pod(&source, &selection).await.map_err(|error| as_in_guard(&error))?;
    let origin = origin.ok_or_else(|| CommandError::failed("no backups found"))?;

    let keys = pod::identities().map_err(|error| as_in_guard(&error))?;
    let origin = origin
        .unlock(keys)
        .await
        .map_err(|error| as_in_guard(&RestoreError::from(error)))?;

    let notes = Box::pin(check(origin, quota, current))
        .await
        .map_err(|error| as_in_guard(&error))?;
    print_notes(&notes)
}

/// Checks `origin`, and prints what a restore would do to the cluster with this ID and revision.
pub(crate) async fn run(
    origin: Origin,
    spec: &EtcdClusterSpec,
    current: (Option<ClusterId>, Option<i64>),
) -> Result<(), CommandError> {
    print_notes(&Box::pin(check(origin, quota(spec), current)).await?)
}

/// Returns the quota that the restored data must fit, which is 0 for etcd's default.
fn quota(spec: &EtcdClusterSpec) -> Option<i64> {
    Some(
        spec.etcd
            .as_ref()
            .and_then(|etcd| etcd.0.quota_backend_bytes)
            .unwrap_or_default(),
    )
}

/// Gives an error the exit code of the real restore, in which the guard decides what is refused.
pub(super) fn as_in_guard(error: &(dyn std::error::Error + 'static)) -> CommandError {
    if is_refusal(error) {
        CommandError::refused(&[error])
    } else {
        CommandError::failed(error)
    }
}

/// Checks `origin`, and returns the labels and texts of the preview.
async fn check(
    mut origin: Origin,
    quota: Option<i64>,
    (id, seen): (Option<ClusterId>, Option<i64>),
) -> Result<Vec<(String, String)>, RestoreError> {
    let unread = dry_run(&mut origin, quota).await?;

    let branch = if let Origin::Backup(_, found, _) = &origin {
        Some(found.branch)
    } else {
        None
    };
    let revision = branch.map_or("unknown until the data is loaded".to_owned(), |branch| {
        format!("{} on timeline {}", branch.revision, branch.timeline)
    });

    let mut lost = match branch.filter(|branch| Some(branch.timeline.cluster_id) == id) {
        Some(branch) => format!("every write after revision {}", branch.revision),
        None if id.is_none() => "nothing, because the cluster has not formed yet".to_owned(),
        None => "all current data that is not in this backup".to_owned(),
    };
    if let Some(seen) = seen {
        lost += &format!("; the cluster was last seen at revision {seen}");
    }

    let mut unchecked: String = unread.iter().map(|part| format!("{part}, ")).collect();
    unchecked += "the free disk space, and whether etcd accepts the data";
    if branch.is_some() {
        unchecked += "; `quorate backup verify` makes a test restore";
    }

    let mut notes =
        vec![("backup".into(), origin.to_string()), ("revision".into(), revision), ("lost".into(), lost)];
    if let Some((restored, next)) = origin.missed_user_change().await? {
        let text = format!(
            "as of {restored:.0}; users, roles or passwords changed before the next backup at {next:.0}, and the change \
             log does not record them"
        );
        notes.push(("users".into(), text));
    }
    notes.push(("unchecked".into(), unchecked));
    Ok(notes)
}

//! The secrets of a cluster that its encrypted backups use or carry.

use quorate_backup::{ClusterCredentials, Encoding, Protection};
use quorate_plan::status::ClusterStatus;

use crate::{access::ClusterAccess, error::HostsError, supervisor::state::RecordFile};

/// Access to a cluster for writing its backups.
pub trait BackupAccess: ClusterAccess {
    /// Returns how the accepted spec requires backups and the change log to be written.
    fn protection(&self) -> impl Future<Output = Result<Protection, HostsError>>;

    /// Returns the status that the reconciler has published, if there is one.
    fn published_status(&self) -> impl Future<Output = Result<Option<ClusterStatus>, HostsError>>;
}

/// Returns the protection that the spec in `record` requires. Calls `credentials` only if backups include them.
pub(crate) fn protection(
    record: &RecordFile,
    secret: String,
    credentials: impl FnOnce() -> Result<ClusterCredentials, HostsError>,
) -> Result<Protection, HostsError> {
    let Some(policy) = &record.spec.backup else {
        return Ok(Protection { secret, ..Protection::default() });
    };

    let encoding = Encoding::new(policy.compresses(), policy.recipients())
        .map_err(|error| HostsError::Refused(error.to_string()))?;
    let credentials = if policy.includes_credentials() {
        Some(credentials()?)
    } else {
        None
    };
    Ok(Protection { encoding, secret, key: None, credentials })
}

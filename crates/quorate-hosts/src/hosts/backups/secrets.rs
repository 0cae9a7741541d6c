//! The secrets of a cluster that its encrypted backups use or carry.

use quorate_backup::{ClusterCredentials, Encoding, Protection};
use quorate_plan::{Side, Sides};

use crate::{
    hosts::{HostsError, access::ClusterAccess, admin::Admin, stored_state::Replica},
    process::{cluster_dir::ClusterDir, manifest, state::RecordFile, tls::read_password},
};

/// Access to a cluster for writing its backups.
pub trait BackupAccess: ClusterAccess {
    /// Returns how the accepted spec requires backups and the change log to be written.
    fn protection(&self) -> impl Future<Output = Result<Protection, HostsError>>;
}

impl BackupAccess for ClusterDir {
    async fn protection(&self) -> Result<Protection, HostsError> {
        let record =
            manifest::for_backups(self, self.read_stored_record().await?).map_err(HostsError::Refused)?;

        protection(&record, record.uid.clone(), || {
            let read = |side| ClusterCredentials::read_authorities(&self.authorities(side));
            let authorities = Sides { peer: read(Side::Peer)?, client: read(Side::Client)? };
            Ok(ClusterCredentials { authorities, password: read_password(self)? })
        })
    }
}

impl BackupAccess for Admin {
    async fn protection(&self) -> Result<Protection, HostsError> {
        replica_protection(&self.survey().await?.replica)
    }
}

/// Returns the protection of a cluster on hosts.
pub(in crate::hosts) fn replica_protection(replica: &Replica) -> Result<Protection, HostsError> {
    let state = &replica.register;

    // The UID alone would not do, because it is in etcd and so in every unencrypted backup. With a rotated password,
    // the cluster would no longer recognize its timeline.
    let original = replica.original_password().map_or("", |password| password.reveal());
    let secret = [state.cluster.uid.as_str(), original].concat();

    protection(&state.cluster, secret, || {
        // A restored cluster would take the user's own CA for one that issues certificates only to administrators.
        let authorities = Sides::each(|side| {
            if state.trusts_own_ca(side) {
                Default::default()
            } else {
                replica.entries(side)
            }
        });
        Ok(ClusterCredentials { authorities, password: replica.password.clone() })
    })
}

fn protection(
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
    Ok(Protection { encoding, secret, credentials })
}

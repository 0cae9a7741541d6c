//! Reads the credentials that go with restored data.
//!
//! They come from the newest backup of the history, whatever the target is. Those of an earlier backup may have been
//! revoked since.

use serde::{Deserialize, Serialize};

use super::{find::FoundBackup, origin::Origin};
use crate::{
    format::layout::Owner,
    inheritance::{DataSource, Original},
    store::{Store, StoreError, protection::ClusterCredentials},
};

/// What the source of a restore has to pass on to a new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SourceCredentials {
    /// The restore is optional, and the store has nothing of the cluster.
    NoData,
    /// The source is a snapshot or a data directory.
    Snapshot,
    /// The source is a backup.
    Backup {
        /// The cluster that took the backup, as `NAMESPACE/NAME` or `NAME`.
        owner: String,
        /// See [`Original::is_own`].
        is_own: bool,
        /// See [`Original::is_locked`].
        is_locked: bool,
        /// Empty if the backup includes none.
        credentials: Box<ClusterCredentials>,
    },
}

impl SourceCredentials {
    /// Returns the fact for [`decide`](crate::inheritance::decide).
    pub fn data_source(&self) -> DataSource {
        match self {
            Self::NoData => DataSource::Empty,
            Self::Snapshot => DataSource::Snapshot,
            Self::Backup { owner, is_own, is_locked, credentials } => DataSource::Backup(Original {
                owner: Owner::named(owner),
                is_own: *is_own,
                uid: credentials.cluster_uid.clone(),
                credentials: credentials.fingerprints(),
                is_locked: *is_locked,
            }),
        }
    }

    /// Returns all credentials in the backup. Only [`decide`](crate::inheritance::decide) tells which a cluster may use.
    pub fn credentials(&self) -> ClusterCredentials {
        match self {
            Self::Backup { credentials, .. } => ClusterCredentials::clone(credentials),
            Self::NoData | Self::Snapshot => ClusterCredentials::default(),
        }
    }
}

impl Origin {
    /// Reads the credentials that go with this data.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub async fn credentials(&self) -> Result<SourceCredentials, StoreError> {
        match self {
            Self::Backup(store, found, _) => Box::pin(read_newest(store, found)).await,
            Self::File(_) | Self::Object(..) | Self::DataDir(_) | Self::Survivor(..) => {
                Ok(SourceCredentials::Snapshot)
            }
        }
    }
}

async fn read_newest(store: &Store, found: &FoundBackup) -> Result<SourceCredentials, StoreError> {
    let mut newest = (found.location.cluster_id, ClusterCredentials::default(), false);

    for (location, manifest) in found.newest_backups(store).await? {
        let (credentials, is_locked) = match store.secrets(&location).await {
            Ok(secrets) => (secrets.credentials.unwrap_or_default(), false),
            // The key may be lost, which is a reason to restore an earlier backup.
            Err(error) if error.needs_key() => {
                let has_credentials = manifest.access.is_some_and(|access| access.authorities.is_some());
                (ClusterCredentials::default(), has_credentials)
            }
            Err(error) if error.is_unusable_object() || store.is_deleted(&location).await => continue,
            Err(error) => return Err(error),
        };

        newest = (location.cluster_id, credentials, is_locked);
        break;
    }

    let (cluster_id, credentials, is_locked) = newest;
    Ok(SourceCredentials::Backup {
        owner: found.location.owner.to_string(),
        is_own: found.replaces() == Some(cluster_id),
        is_locked,
        credentials: Box::new(credentials),
    })
}

//! Reads the credentials that go with restored data.
//!
//! They come from the newest backup of the history, whatever the target is. Those of an earlier backup may have been
//! revoked since. Only a CA that was lost at that time comes from an earlier backup, because a loss revokes nothing.

use std::{collections::BTreeMap, slice};

use quorate_plan::{ClusterId, Side};
use serde::{Deserialize, Serialize};

use super::{find::FoundBackup, origin::Origin};
use crate::{
    format::layout::{BackupLocation, Manifest, Owner},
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
    let backups = found.newest_backups(store).await?;
    let mut backups = backups.iter();

    let Contents { cluster_id, mut credentials, is_locked } = read_next(store, &mut backups)
        .await?
        .unwrap_or_else(|| Contents::none(&found.location));

    for side in Side::ALL {
        if credentials.has_lost_ca(side) {
            *credentials.authorities.get_mut(side) = before_loss(store, backups.clone(), side).await?;
        }
    }

    Ok(SourceCredentials::Backup {
        owner: found.location.owner.to_string(),
        is_own: found.replaces() == Some(cluster_id),
        is_locked,
        credentials: Box::new(credentials),
    })
}

/// The backups that have not been read yet, newest first.
type Backups<'a> = slice::Iter<'a, (BackupLocation, Manifest)>;

/// What one backup offers.
struct Contents {
    cluster_id: ClusterId,
    credentials: ClusterCredentials,
    is_locked: bool,
}

impl Contents {
    fn none(location: &BackupLocation) -> Self {
        Self { cluster_id: location.cluster_id, credentials: ClusterCredentials::default(), is_locked: false }
    }
}

/// Reads the next backup that is not damaged or deleted.
async fn read_next(store: &Store, backups: &mut Backups<'_>) -> Result<Option<Contents>, StoreError> {
    for (location, manifest) in backups {
        let mut contents = Contents::none(location);
        match store.secrets(location).await {
            Ok(secrets) => contents.credentials = secrets.credentials.unwrap_or_default(),
            // The key may be lost, which is a reason to restore an earlier backup.
            Err(error) if error.needs_key() => {
                contents.is_locked =
                    manifest.access.as_ref().is_some_and(|access| access.authorities.is_some());
            }
            Err(error) if error.is_unusable_object() || store.is_deleted(location).await => continue,
            Err(error) => return Err(error),
        }
        return Ok(Some(contents));
    }
    Ok(None)
}

/// Returns the CAs in the last backup before their loss. If that has none, an earlier CA may have been revoked.
async fn before_loss(
    store: &Store,
    mut backups: Backups<'_>,
    side: Side,
) -> Result<BTreeMap<String, String>, StoreError> {
    while let Some(Contents { credentials, .. }) = read_next(store, &mut backups).await? {
        if !credentials.has_lost_ca(side) {
            return Ok(credentials.authorities.get(side).clone());
        }
    }
    Ok(BTreeMap::new())
}

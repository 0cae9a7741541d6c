//! Tells the backup store that a restore has begun a new timeline.
//!
//! Without this, the store would learn of a restore only from the next backup, and until then a second restore would
//! bring back what the first one undid. The command announces a restore as soon as the cluster has switched to the new
//! data. Each check of the store repeats that, in case the command was interrupted or the store was down.

use jiff::Timestamp;
use quorate_plan::ClusterId;

use crate::{
    format::layout::{Owner, owner_directory},
    store::{Store, StoreError},
    timeline::{Intent, Provenance, Timeline, new_header},
};

/// Writes the header of a restored cluster's timeline, if that cluster succeeds a history in this store.
///
/// # Errors
/// Returns an error if the store cannot be read or written.
pub async fn announce(
    store: &Store,
    owner: &Owner,
    cluster_id: ClusterId,
    provenance: Provenance,
) -> Result<(), StoreError> {
    if !provenance.is_successor() {
        return Ok(());
    }

    if store.has_cluster(owner, cluster_id).await? {
        return Ok(());
    }

    let mut existing = timeline_ends(store, owner).await?;
    // The first backup may just have begun.
    existing.retain(|timeline| timeline.id.cluster_id != cluster_id);
    let header = new_header(&existing, cluster_id.into(), provenance, Timestamp::now());
    if let Some(declaration) = &header.declaration
        && declaration.intent == Intent::Independent
    {
        return Ok(());
    }

    let directory = format!("{}/{cluster_id}", owner_directory(store.prefix(), owner));
    store.begin_timeline(&directory, &header).await
}

/// Returns the warning for a restore that could not be announced.
pub fn unannounced(reason: &str) -> String {
    format!(
        "cannot record this restore in the backup store, which still offers the previous data as the latest; \
         take a backup to that store: {reason}"
    )
}

/// Loads the end of each timeline of a cluster name.
pub(crate) async fn timeline_ends(store: &Store, owner: &Owner) -> Result<Vec<Timeline>, StoreError> {
    let mut timelines = Vec::new();
    for directory in store.timelines_of(owner).await? {
        timelines.push(store.timeline_end(directory).await?);
    }
    Ok(timelines)
}

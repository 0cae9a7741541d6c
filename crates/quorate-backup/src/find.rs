//! Selects the backup to restore.

use serde::{Deserialize, Serialize};

use super::{
    layout::{ChoiceError, Manifest, Owner, Place, Until, choose},
    log::{Chain, Gap, chain},
    store::{Store, StoreError},
};

/// Specifies the backup that a cluster is restored from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    /// The cluster that is being restored, as `NAMESPACE/NAME`.
    pub own: String,
    /// The URL of the backup store, or the path of a snapshot or data directory.
    pub url: String,
    /// The cluster whose backup to restore, if the user named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The recovery target. If absent, everything that was recorded is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Until>,
    /// The highest known revision of the data that the restore replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<i64>,
}

/// An error selecting a backup.
#[derive(Debug, thiserror::Error)]
pub enum FindError {
    /// The backup store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The backup store at this URL has no suitable backup.
    #[error("{0}: {1}")]
    Choice(String, #[source] ChoiceError),
}

/// A backup that can be restored.
#[derive(Debug, Clone)]
pub struct Found {
    /// The location of the backup.
    pub place: Place,
    /// The backup's manifest.
    pub manifest: Manifest,
    /// The highest revision in the cluster's newest backup, which clients may have seen.
    pub newest: Option<i64>,
    /// The change log segments between the backup and the recovery target.
    pub chain: Chain,
    /// Warnings about data that the restore will not include, one sentence each.
    pub missing: Vec<String>,
}

/// Finds the newest backup that is not later than the recovery target and has not failed verification.
///
/// # Errors
/// Returns an error if the backup store cannot be read or has no such backup.
pub async fn find(store: &Store, source: &Source) -> Result<Found, FindError> {
    let none = |error| FindError::Choice(source.url.clone(), error);
    let mut places = store.list().await?;
    let named = source.cluster.as_deref().map(Owner::named);
    let owner = choose(&places, named, Owner::named(&source.own)).map_err(none)?;
    places.retain(|place| place.owner == owner);
    let newest = match places.last() {
        // A damaged newest manifest must not prevent a restore to an earlier target.
        Some(place) => store.manifest(place).await.ok().map(|manifest| manifest.highest_revision),
        None => None,
    };
    let later = |revision, time| source.at.is_some_and(|until| until.is_before(revision, time));
    let mut missing = Vec::new();
    for place in places.into_iter().rev().filter(|place| !later(0, place.time)) {
        let manifest = store.manifest(&place).await?;
        if later(manifest.highest_revision, place.time) {
            continue;
        }
        if manifest.bad {
            missing.push(format!("skipped the backup of {:.3} because it failed verification", place.time));
            continue;
        }
        // If the user names a backup by its exact time or location, restore it without replaying the log.
        let named = source.at.map_or(store.prefix() == place.folder, |at| at == Until::Time(place.time));
        let until = if named { Some(Until::Revision(manifest.revision)) } else { source.at };
        let chain = chain(store.log(place.life(), manifest.revision).await?, manifest.revision, until);
        missing.extend(gap_warning(&chain, &manifest, until));
        return Ok(Found { place, manifest, newest, chain, missing });
    }
    Err(none(source.at.map_or(ChoiceError::Bad, ChoiceError::Later)))
}

/// Returns a warning if the change log does not reach the recovery target.
fn gap_warning(chain: &Chain, backup: &Manifest, until: Option<Until>) -> Option<String> {
    let (revision, time) =
        chain.segments.last().map_or((backup.revision, backup.time), |last| (last.last, last.time));
    match chain.gap? {
        Gap::Until(next, time) => Some(format!(
            "the change log has a gap between revisions {revision} and {next} (recorded at or before \
             {time:.3})"
        )),
        Gap::End => until.map(|_| format!("no changes were recorded after revision {revision} ({time:.3})")),
    }
}

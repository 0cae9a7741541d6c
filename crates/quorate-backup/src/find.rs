//! Finding the backup that is to be restored.

use serde::{Deserialize, Serialize};

use super::{
    layout::{ChoiceError, Manifest, Owner, Place, Until, choose},
    log::{Chain, Gap, chain},
    store::{Store, StoreError},
};

/// Which backup a cluster is to begin with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    /// The cluster that begins with it, as `NAMESPACE/NAME`.
    pub own: String,
    /// Where it is kept.
    pub url: String,
    /// Whose it is, if a person said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Up to when the data comes back, as far as it was recorded; all of it when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Until>,
    /// The highest revision that is known of the data that it replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<i64>,
}

/// Why there is no backup to restore.
#[derive(Debug, thiserror::Error)]
pub enum FindError {
    /// The store does not say.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// None can be chosen.
    #[error("{0}: {1}")]
    Choice(String, #[source] ChoiceError),
}

/// A backup that can be restored.
#[derive(Debug, Clone)]
pub struct Found {
    /// Where it lies.
    pub place: Place,
    /// What is known of it.
    pub manifest: Manifest,
    /// The revision of the newest backup of the same cluster: clients may have seen it.
    pub newest: Option<i64>,
    /// What was recorded between the backup and the moment that was asked for.
    pub chain: Chain,
    /// What a person may expect and does not get, a sentence each.
    pub missing: Vec<String>,
}

/// Finds the newest backup that has nothing after the moment, and that no verification found bad.
///
/// # Errors
/// When the store can't be read, or has no such backup.
pub async fn find(store: &Store, source: &Source) -> Result<Found, FindError> {
    let none = |error| FindError::Choice(source.url.clone(), error);
    let mut places = store.list().await?;
    let named = source.cluster.as_deref().map(Owner::named);
    let owner = choose(&places, named, Owner::named(&source.own)).map_err(none)?;
    places.retain(|place| place.owner == owner);
    let newest = match places.last() {
        // That it is damaged is no reason against an older one.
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
            missing
                .push(format!("the backup of {:.3} failed its verification and is passed over", place.time));
            continue;
        }
        // Who names a backup by its time or its place means that backup, and not what happened since.
        let named = source.at.map_or(store.prefix() == place.folder, |at| at == Until::Time(place.time));
        let until = if named { Some(Until::Revision(manifest.revision)) } else { source.at };
        let chain = chain(store.log(place.life(), manifest.revision).await?, manifest.revision, until);
        missing.extend(unreached(&chain, &manifest, until));
        return Ok(Found { place, manifest, newest, chain, missing });
    }
    Err(none(source.at.map_or(ChoiceError::Bad, ChoiceError::Later)))
}

/// What is not known of the time before the moment that was asked for.
fn unreached(chain: &Chain, backup: &Manifest, until: Option<Until>) -> Option<String> {
    let (revision, time) =
        chain.segments.last().map_or((backup.revision, backup.time), |last| (last.last, last.time));
    match chain.gap? {
        Gap::Until(next, time) => Some(format!(
            "what happened between revision {revision} and {next}, which is of {time:.3} or before, was not recorded"
        )),
        Gap::End => {
            until.map(|_| format!("nothing was recorded after revision {revision}, which is of {time:.3}"))
        }
    }
}

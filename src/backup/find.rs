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
    pub newest: i64,
    /// Up to when the data comes back.
    pub until: Option<Until>,
    /// What was recorded between the backup and then.
    pub chain: Chain,
}

impl Found {
    /// What is not known of the time before the moment that was asked for.
    pub fn missing(&self) -> Option<String> {
        let last = self.chain.segments.last();
        let revision = last.map_or(self.manifest.revision, |last| last.last);
        match (self.chain.gap?, last) {
            (Gap::Until(next, time), _) => Some(format!(
                "what happened between revision {revision} and {next}, which is of {time:.0} or before, was not recorded"
            )),
            (Gap::End, Some(last)) if self.until.is_some() => {
                Some(format!("nothing was recorded after revision {revision}, which is of {:.0}", last.time))
            }
            (Gap::End, _) => None,
        }
    }
}

/// Finds the backup. Where nobody said whose, it is that of the cluster that begins with it, or of the only one that the store
/// knows.
///
/// # Errors
/// When the store can't be read, or has no such backup.
pub async fn find(store: &Store, source: &Source) -> Result<Found, FindError> {
    let mut places = store.list().await?;
    if let Some(named) = source.cluster.as_deref().map(Owner::named) {
        places.retain(|place| place.owner == named);
    }
    let missing = |error| FindError::Choice(source.url.clone(), error);
    let newest = choose(&places, &Owner::named(&source.own), None).map_err(missing)?;
    let newest = (newest.clone(), store.manifest(newest).await?);
    places.retain(|place| place.owner == newest.0.owner);
    let newest_revision = newest.1.revision;
    let (place, manifest) = match source.at {
        None => newest,
        Some(Until::Time(time)) => {
            let place = choose(&places, &newest.0.owner, Some(time)).map_err(missing)?;
            (place.clone(), store.manifest(place).await?)
        }
        Some(Until::Revision(revision)) => {
            let found = store.newest_up_to(&places, revision).await?;
            found.ok_or_else(|| missing(ChoiceError::After(revision)))?
        }
    };
    let chain = chain(store.log(place.life(), manifest.revision).await?, manifest.revision, source.at);
    Ok(Found { place, manifest, newest: newest_revision, until: source.at, chain })
}

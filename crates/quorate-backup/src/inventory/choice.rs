//! Settles which history of a cluster name a restore uses, without restoring anything.

use quorate_plan::ClusterId;

use super::announce::timeline_ends;
use crate::{
    format::layout::Owner,
    store::{Store, StoreError},
    timeline::{Intent, TimelineId, competitors},
};

/// The reason why a timeline was not chosen.
#[derive(Debug, thiserror::Error)]
pub enum ChooseError {
    /// The store cannot be read or changed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store has no backup of the timeline.
    #[error(
        "timeline {0} has no usable backup; take one with `quorate backup`, or see `quorate backup list`"
    )]
    NotFound(TimelineId),
    /// The timeline began as a drill.
    #[error(
        "timeline {0} is a drill; to keep its cluster as production, restore it in place with --supersede"
    )]
    Drill(TimelineId),
}

/// Returns the newest timeline of a cluster ID.
///
/// # Errors
/// Returns an error if the store cannot be listed.
pub async fn newest_timeline(
    store: &Store,
    owner: &Owner,
    cluster_id: ClusterId,
) -> Result<Option<TimelineId>, StoreError> {
    let directories = store.timelines_of(owner).await?;
    Ok(directories
        .into_iter()
        .map(|(id, _)| id)
        .rfind(|id| id.cluster_id == cluster_id))
}

/// Makes a restore use the timeline `id`, by turning its competitors into drills. Unlike a superseded timeline, a drill
/// does not count again when its cluster keeps writing. Returns the descriptions of the competitors.
///
/// # Errors
/// Returns an error if the timeline cannot be chosen. After an interruption, a restore is still refused as ambiguous.
pub async fn choose_timeline(
    store: &Store,
    owner: &Owner,
    id: TimelineId,
) -> Result<Vec<String>, ChooseError> {
    let mut timelines = timeline_ends(store, owner).await?;
    let chosen = timelines
        .iter_mut()
        .find(|timeline| timeline.id == id && timeline.usable().next().is_some())
        .ok_or(ChooseError::NotFound(id))?;

    // An earlier choice may have gone against this timeline.
    store.set_aside(&chosen.directory, false).await?;
    *chosen = store.timeline_end((id, chosen.directory.clone())).await?;
    if chosen.intent() == Some(Intent::Drill) {
        return Err(ChooseError::Drill(id));
    }

    let competitors = competitors(timelines, id);
    // The last competitors count only once the first ones are drills.
    for competitor in competitors.iter().rev() {
        store.set_aside(&competitor.directory, true).await?;
    }

    Ok(competitors
        .iter()
        .map(|competitor| format!("{} ({})", competitor.id, competitor.declared_origin()))
        .collect())
}

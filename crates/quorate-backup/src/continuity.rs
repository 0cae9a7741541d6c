//! Determines which timeline a running cluster is on, by comparing its recent revisions with the store's.
//!
//! The cluster ID does not tell, because it survives a rollback or a copy of the data directories.

use quorate_etcd::Failure;
use quorate_plan::ClusterId;

use crate::{
    history::HistoryReader,
    layout::Owner,
    log::{Digests, SegmentName, digests},
    retry::retry_on_timeout,
    store::{Store, StoreError},
    timeline::{Branch, Lineage, Point, StoredTimeline, Timeline, TimelineId, is_superseded},
};

/// How many revisions are compared at once. One equal revision proves little, since clients repeat writes.
const WINDOW: usize = 256;
/// How many segments and backups are read at most to fill a window.
const SOURCES: usize = 8;

/// How a cluster relates to the timelines in the store.
#[derive(Debug)]
pub(crate) enum Position {
    /// The cluster has the history that the store has of this timeline, whose two newest backups are loaded.
    On(StoredTimeline),
    /// The end of this timeline has been compacted in the cluster, so the histories cannot be compared. No change
    /// can connect to that end any more, so it is safe to continue with a new backup.
    After(StoredTimeline),
    /// The cluster's history differs from the store's or was superseded, and needs this new timeline.
    Branched(TimelineId, Lineage),
    /// The store has no timeline of this cluster ID.
    New(ClusterId),
}

enum Verdict {
    Same,
    Unknown,
    /// The histories differ after this revision, which is 0 if no shared revision was found.
    Differs(i64),
}

/// Finds the timeline that a member's history continues.
pub(crate) async fn locate<E: From<Failure> + From<StoreError>>(
    store: &Store,
    owner: &Owner,
    history: &mut HistoryReader<'_>,
) -> Result<Position, E> {
    let member = history.member;
    let (cluster_id, _) = retry_on_timeout(|| member.revision()).await?;
    let all = store.timelines_of(owner).await?;
    let owned = || all.iter().rev().filter(|(id, _)| id.cluster_id == cluster_id);
    let Some(&(newest, _)) = owned().next() else {
        return Ok(Position::New(cluster_id));
    };
    let mut others = Vec::new();
    for directory in all.iter().filter(|(id, _)| id.cluster_id != cluster_id) {
        others.push(store.timeline(directory.clone(), 0).await?);
    }
    let mut parent = Branch { timeline: newest, revision: 0 };
    for directory in owned() {
        let mut timeline = store.timeline(directory.clone(), 2).await?;
        let oldest = timeline.usable().next();
        let after =
            oldest.map(|(backup, manifest)| Point { revision: manifest.revision, time: backup.place.time });
        store.load_log(&mut timeline, after, None).await?;
        // A cluster that was declared to have ended is back, as after a restore was undone. A new timeline records that.
        let is_revived = is_superseded(&others, &timeline);
        match compare::<E>(store, &timeline, history).await? {
            Verdict::Same if is_revived => {
                let end = timeline.ranges().pop().map_or(0, |range| range.until.revision);
                parent = Branch { timeline: timeline.id, revision: end };
                break;
            }
            Verdict::Same => return Ok(Position::On(timeline)),
            Verdict::Unknown if timeline.id == newest && !is_revived => return Ok(Position::After(timeline)),
            Verdict::Differs(revision) if revision > parent.revision => {
                parent = Branch { timeline: timeline.id, revision };
            }
            Verdict::Unknown | Verdict::Differs(_) => {}
        }
    }
    let next = TimelineId { number: newest.number.saturating_add(1), ..newest };
    Ok(Position::Branched(next, Lineage { parent: Some(parent), replaces: Some(newest) }))
}

enum Source<'t> {
    Backup(&'t Digests),
    Segment(&'t SegmentName),
}

/// Compares the end of a timeline with a member's history. If they differ, goes back until they agree.
async fn compare<E: From<Failure> + From<StoreError>>(
    store: &Store,
    timeline: &Timeline,
    history: &mut HistoryReader<'_>,
) -> Result<Verdict, E> {
    let member = history.member;
    // Read after the store was listed, so that a concurrent recorder cannot be ahead of this revision.
    let (_, current) = retry_on_timeout(|| member.revision()).await?;
    let backups = timeline
        .usable()
        .map(|(backup, manifest)| (manifest.revision, Source::Backup(&backup.recent)));
    let segments = timeline.log.segments.iter().map(|name| (name.last, Source::Segment(name)));
    let mut sources: Vec<_> = backups.chain(segments).collect();
    sources.sort_by_key(|(last, _)| *last);
    let Some(end) = sources.last().map(|(last, _)| *last) else {
        return Ok(Verdict::Unknown);
    };
    // A backup of format 1 has no digests.
    let mut comparable = sources
        .iter()
        .any(|(last, source)| *last == end && !matches!(source, Source::Backup(recent) if recent.is_empty()));
    let mut differs = (current < end).then_some(current + 1);
    sources.retain(|(_, source)| !matches!(source, Source::Segment(name) if name.first > current + 1));
    let (mut stored, mut actual) = (Digests::new(), Digests::new());
    while !sources.is_empty() {
        let mut window = Digests::new();
        for _ in 0..SOURCES {
            let digests = match sources.pop() {
                Some((_, Source::Backup(recent))) => recent.clone(),
                Some((_, Source::Segment(name))) => match store.segment_outline(name).await {
                    Ok(stored) => stored.digests,
                    Err(error) if error.is_unusable_object() => {
                        // Only a new backup gets past such a segment.
                        comparable &=
                            timeline.base_point(None).is_some_and(|base| base.revision >= name.last);
                        continue;
                    }
                    Err(error) => return Err(error.into()),
                },
                None => break,
            };
            // Two clusters that wrote to the same timeline contradict each other.
            differs = differs.into_iter().chain(digests::first_difference(&window, &digests)).min();
            window.extend(digests);
            if window.len() >= WINDOW {
                break;
            }
        }
        window.retain(|revision, _| *revision <= current);
        let (Some(&first), Some(&last)) = (window.keys().next(), window.keys().next_back()) else {
            continue;
        };
        let found = history.digests(first, last).await?;
        let (difference, compacted) =
            (digests::first_difference(&window, &found), !found.contains_key(&first));
        differs = differs.into_iter().chain(difference).min();
        stored.extend(window);
        actual.extend(found);
        if difference.is_none() || compacted {
            break;
        }
    }
    let shared = |before| {
        actual
            .range(..before)
            .map(|(revision, _)| *revision)
            .rfind(|item| stored.contains_key(item))
    };
    Ok(match differs {
        Some(revision) => Verdict::Differs(shared(revision).unwrap_or(0)),
        None if comparable && actual.contains_key(&stored.keys().next_back().copied().unwrap_or(end)) => {
            Verdict::Same
        }
        None => Verdict::Unknown,
    })
}

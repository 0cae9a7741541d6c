//! Determines which timeline a running cluster is on, by comparing its recent revisions with the store's.
//!
//! The cluster ID does not tell, because it survives a rollback or a copy of the data directories.

use quorate_etcd::Failure;
use quorate_plan::ClusterId;

use crate::{
    etcd::retry::retry_on_timeout,
    format::layout::Owner,
    history::{Baseline, HistoryReader},
    log::{Digests, SegmentName, digests},
    store::{Store, StoreError},
    timeline::{Branch, Lineage, Point, Timeline, TimelineId, is_superseded},
};

/// How many revisions are compared at once. One equal revision proves little, since clients repeat writes.
const WINDOW: usize = 256;
/// How many segments and backups are read at most to fill a window.
const SOURCES: usize = 8;

/// How a cluster relates to the timelines in the store.
#[derive(Debug)]
pub(crate) enum Position {
    /// The cluster has the history that the store has of this timeline, whose two newest backups are loaded.
    On(Timeline),
    /// The end of this timeline has been compacted in the cluster, so the histories cannot be compared. No change
    /// can connect to that end any more, so it is safe to continue with a new backup.
    After(Timeline),
    /// The cluster's history differs from the store's or was superseded, and needs this new timeline.
    Branched(TimelineId, Lineage),
    /// The store has no timeline of this cluster ID.
    New(ClusterId),
}

enum Comparison {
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
    let directories = store.timelines_of(owner).await?;
    let own: Vec<_> = directories.iter().filter(|(id, _)| id.cluster_id == cluster_id).collect();
    let Some(&&(newest, _)) = own.last() else {
        return Ok(Position::New(cluster_id));
    };

    let mut others = Vec::new();
    for directory in directories.iter().filter(|(id, _)| id.cluster_id != cluster_id) {
        others.push(store.timeline(directory.clone(), 0).await?);
    }

    let mut parent = Branch { timeline: newest, revision: 0 };
    for directory in own.into_iter().rev() {
        let mut timeline = store.timeline(directory.clone(), 2).await?;
        let oldest = timeline.usable().next();
        let after = oldest
            .map(|(backup, manifest)| Point { revision: manifest.revision, time: backup.location.time });
        store.load_log(&mut timeline, after, None).await?;

        if timeline.id == newest
            && let Some(baseline) = baseline(&timeline)
        {
            history.advance_baseline(baseline);
        }

        // A cluster that was declared to have ended is back, as after a restore was undone. A new timeline records that.
        let is_revived = is_superseded(&others, &timeline);
        match compare::<E>(store, &timeline, history).await? {
            Comparison::Same if is_revived => {
                let end = timeline.ranges().pop().map_or(0, |range| range.until.revision);
                parent = Branch { timeline: timeline.id, revision: end };
                break;
            }
            Comparison::Same => return Ok(Position::On(timeline)),
            Comparison::Unknown if timeline.id == newest && !is_revived => {
                return Ok(Position::After(timeline));
            }
            Comparison::Differs(revision) if revision > parent.revision => {
                parent = Branch { timeline: timeline.id, revision };
            }
            Comparison::Unknown | Comparison::Differs(_) => {}
        }
    }

    let next = TimelineId { number: newest.number.saturating_add(1), ..newest };
    Ok(Position::Branched(next, Lineage { parent: Some(parent), replaces: Some(newest) }))
}

fn baseline(timeline: &Timeline) -> Option<Baseline> {
    let (backup, _) = timeline.usable().next_back()?;
    Some(Baseline { revision: timeline.highest_revision()?, bytes: backup.plain_size })
}

enum Source<'t> {
    Backup(&'t Digests),
    Segment(&'t SegmentName),
}

impl Source<'_> {
    /// A backup of format 1 has no digests.
    fn has_digests(&self) -> bool {
        !matches!(self, Self::Backup(recent) if recent.is_empty())
    }
}

/// Returns the backups and segments of a timeline with their last revisions, oldest first.
fn sources(timeline: &Timeline) -> Vec<(i64, Source<'_>)> {
    let backups = timeline
        .usable()
        .map(|(backup, manifest)| (manifest.revision, Source::Backup(&backup.recent)));
    let segments = timeline.log.segments.iter().map(|name| (name.last, Source::Segment(name)));

    let mut sources: Vec<_> = backups.chain(segments).collect();
    sources.sort_by_key(|(last, _)| *last);
    sources
}

/// Compares the end of a timeline with a member's history. If they differ, goes back until they agree.
async fn compare<E: From<Failure> + From<StoreError>>(
    store: &Store,
    timeline: &Timeline,
    history: &mut HistoryReader<'_>,
) -> Result<Comparison, E> {
    let member = history.member;
    // Read after the store was listed, so that a concurrent recorder cannot be ahead of this revision.
    let (_, current) = retry_on_timeout(|| member.revision()).await?;
    let mut sources = sources(timeline);
    let Some(&(end, _)) = sources.last() else {
        return Ok(Comparison::Unknown);
    };

    let mut is_comparable = sources.iter().any(|(last, source)| *last == end && source.has_digests());
    let mut divergence = (current < end).then_some(current + 1);
    sources.retain(|(_, source)| !matches!(source, Source::Segment(name) if name.first > current + 1));

    let mut stored = Digests::new();
    let mut actual = Digests::new();
    while !sources.is_empty() {
        let Window { digests: mut window, conflict, needs_backup } =
            read_window(store, timeline, &mut sources).await?;
        divergence = earliest(divergence, conflict);
        if needs_backup {
            is_comparable = false;
        }

        window.retain(|revision, _| *revision <= current);
        let (Some(&first), Some(&last)) = (window.keys().next(), window.keys().next_back()) else {
            continue;
        };

        let live = history.digests(first, last).await?;
        let difference = digests::first_difference(&window, &live);
        let is_compacted = !live.contains_key(&first);

        divergence = earliest(divergence, difference);
        stored.extend(window);
        actual.extend(live);
        if difference.is_none() || is_compacted {
            break;
        }
    }

    if let Some(divergence) = divergence {
        let last_shared = actual
            .range(..divergence)
            .map(|(revision, _)| *revision)
            .rfind(|revision| stored.contains_key(revision));
        return Ok(Comparison::Differs(last_shared.unwrap_or(0)));
    }

    let last_stored = stored.keys().next_back().copied().unwrap_or(end);
    if is_comparable && actual.contains_key(&last_stored) {
        Ok(Comparison::Same)
    } else {
        Ok(Comparison::Unknown)
    }
}

/// The stored revisions that are compared at once.
#[derive(Default)]
struct Window {
    digests: Digests,
    /// The first revision at which the sources contradict each other, because two clusters wrote to the timeline.
    conflict: Option<i64>,
    /// Whether a segment is unusable, and only a new backup gets past it.
    needs_backup: bool,
}

/// Fills a window from the newest sources, and removes those from `sources`.
async fn read_window(
    store: &Store,
    timeline: &Timeline,
    sources: &mut Vec<(i64, Source<'_>)>,
) -> Result<Window, StoreError> {
    let mut window = Window::default();
    for _ in 0..SOURCES {
        let digests = match sources.pop() {
            Some((_, Source::Backup(recent))) => recent.clone(),
            Some((_, Source::Segment(name))) => match store.segment_outline(name).await {
                Ok(stored) => stored.digests,
                Err(error) if error.is_unusable_object() => {
                    window.needs_backup |=
                        timeline.base_point(None).is_none_or(|base| base.revision < name.last);
                    continue;
                }
                Err(error) => return Err(error),
            },
            None => break,
        };

        window.conflict = earliest(window.conflict, digests::first_difference(&window.digests, &digests));
        window.digests.extend(digests);
        if window.digests.len() >= WINDOW {
            break;
        }
    }

    Ok(window)
}

fn earliest(a: Option<i64>, b: Option<i64>) -> Option<i64> {
    a.into_iter().chain(b).min()
}

//! How timelines relate to each other. Only recorded facts count, and never a clock.

use jiff::Timestamp;

use super::{
    Declaration, Header, Intent, Lineage, Provenance, StoredHeader, StoredTimeline, Superseded, TimelineId,
};

pub(super) fn get(timelines: &[StoredTimeline], id: TimelineId) -> Option<&StoredTimeline> {
    timelines.iter().find(|timeline| timeline.id == id)
}

/// Returns `head` and the timelines before it: first those that its cluster was on, then those that its data
/// came from.
pub(super) fn ancestry<'t>(
    timelines: &'t [StoredTimeline],
    head: &'t StoredTimeline,
) -> Vec<&'t StoredTimeline> {
    ancestry_until(timelines, head, |_| false)
}

fn ancestry_until<'t>(
    timelines: &'t [StoredTimeline],
    head: &'t StoredTimeline,
    is_last: impl Fn(&StoredTimeline) -> bool,
) -> Vec<&'t StoredTimeline> {
    let (mut line, mut pending) = (Vec::<&StoredTimeline>::new(), vec![head]);
    while let Some(timeline) = pending.pop() {
        if line.iter().all(|seen| seen.id != timeline.id) {
            line.push(timeline);
            let Lineage { parent, replaces } = timeline.lineage();
            let before = parent.map(|parent| parent.timeline).into_iter().chain(replaces);
            pending.extend(before.filter(|_| !is_last(timeline)).filter_map(|id| get(timelines, id)));
        }
    }
    line
}

pub(super) fn descends_from(timelines: &[StoredTimeline], head: &StoredTimeline, id: TimelineId) -> bool {
    ancestry(timelines, head).iter().any(|ancestor| ancestor.id == id)
}

/// Returns the IDs of the timelines that `head` does not descend from.
pub fn unrelated(timelines: &[StoredTimeline], head: &StoredTimeline) -> Vec<String> {
    let others = timelines.iter().filter(|timeline| !descends_from(timelines, head, timeline.id));
    others.map(|timeline| timeline.id.to_string()).collect()
}

fn stands_alone(timeline: &StoredTimeline) -> bool {
    timeline.intent().is_some_and(Intent::stands_alone)
}

/// Returns the header of the new timeline `id`, given the existing timelines with the ends of their logs.
pub(crate) fn new_header(
    existing: &[StoredTimeline],
    id: TimelineId,
    Provenance { mut lineage, intent }: Provenance,
    started: Timestamp,
) -> StoredHeader {
    // A restore knows only the ID of the cluster that it replaces, and not that cluster's last timeline.
    let former_id = lineage.replaces.map(|former| former.cluster_id);
    let is_former = |timeline: &&StoredTimeline| Some(timeline.id.cluster_id) == former_id;
    let former = existing.iter().filter(is_former).max_by_key(|timeline| timeline.id);
    lineage.replaces = former.map(|former| former.id).or(lineage.replaces);
    let is_copy = |step: &&StoredTimeline| stands_alone(step) && step.lineage().parent.is_some();
    // A restore along the original's own history says nothing about other histories. Any other has chosen among them.
    let has_chosen = intent == Some(Intent::Successor)
        && lineage.parent.and_then(|parent| get(existing, parent.timeline)).is_some_and(|parent| {
            former.is_none_or(|former| {
                !descends_from(existing, former, parent.id) || ancestry(existing, former).iter().any(is_copy)
            })
        });
    let is_rollback = former_id == Some(id.cluster_id);
    let declare = |intent| {
        let ended =
            existing.iter().filter(|timeline| has_chosen || (is_former(timeline) && intent != Intent::Drill));
        let mut supersedes = Vec::from_iter(ended.map(|timeline| Superseded {
            timeline: timeline.id,
            revision: timeline.highest_revision().unwrap_or_default(),
            stopped: is_former(&timeline) && !is_rollback,
        }));
        let intent = match intent {
            Intent::Drill => Intent::Drill,
            _ if is_rollback && former.and_then(StoredTimeline::intent) == Some(Intent::Drill) => {
                Intent::Drill
            }
            _ if supersedes.is_empty() => Intent::Independent,
            _ => Intent::Successor,
        };
        // Earlier declarations are repeated, so that they outlast the deletion of the timeline that made them.
        let earlier = former.and_then(|former| former.declaration.as_ref()).filter(|_| !has_chosen);
        let earlier = earlier.into_iter().flat_map(|declaration| &declaration.supersedes);
        supersedes
            .extend(earlier.filter(|ended| get(existing, ended.timeline).is_some_and(|t| !is_former(&t))));
        Declaration { intent, supersedes }
    };
    let intent = intent.or((lineage == Lineage::default()).then_some(Intent::Independent));
    StoredHeader { header: Header { started, lineage }, declaration: intent.map(declare) }
}

/// Returns whether another timeline has declared the end of this one, and nothing was written to it since.
pub fn is_superseded(timelines: &[StoredTimeline], timeline: &StoredTimeline) -> bool {
    let declarations = timelines.iter().filter_map(|other| other.declaration.as_ref());
    declarations.flat_map(|declaration| &declaration.supersedes).any(|ended| {
        let highest = || match ended.stopped {
            true => timeline.usable().map(|(_, manifest)| manifest.revision).max(),
            false => timeline.highest_revision(),
        };
        ended.timeline == timeline.id && highest() <= Some(ended.revision)
    })
}

/// Returns whether a timeline can be meant by a user who has not named it.
pub(super) fn is_current(timelines: &[StoredTimeline], timeline: &StoredTimeline) -> bool {
    timeline.intent() != Some(Intent::Drill) && !is_superseded(timelines, timeline)
}

/// Returns whether the user of the cluster on the timeline `own` could mean another history: that of a lost cluster
/// whose name it has taken, or the later writes of the cluster that it is a copy of.
pub(super) fn has_rival(timelines: &[StoredTimeline], own: &StoredTimeline) -> bool {
    // An ancestor that has not ended is another cluster.
    let line = Vec::from_iter(
        ancestry_until(timelines, own, stands_alone)
            .into_iter()
            .filter(|step| step.id == own.id || !is_current(timelines, step)),
    );
    let is_offshoot = |other| line.iter().any(|step| descends_from(timelines, other, step.id));
    let is_contained = |other: &StoredTimeline| {
        let mut branches = ancestry(timelines, own).into_iter().filter_map(|step| step.lineage().parent);
        branches
            .any(|branch| branch.timeline == other.id && other.highest_revision() <= Some(branch.revision))
    };
    line.iter().any(|step| stands_alone(step))
        && timelines
            .iter()
            .any(|other| is_current(timelines, other) && !is_offshoot(other) && !is_contained(other))
}

//! How timelines relate to each other. Only recorded facts count, and never a clock.

use jiff::Timestamp;

use super::{Declaration, Header, Intent, Lineage, Provenance, Superseded, Timeline, TimelineId};

pub(super) fn get(timelines: &[Timeline], id: TimelineId) -> Option<&Timeline> {
    timelines.iter().find(|timeline| timeline.id == id)
}

/// Returns `head` and the timelines before it: first those that its cluster was on, then those that its data
/// came from.
pub(crate) fn ancestry<'t>(timelines: &'t [Timeline], head: &'t Timeline) -> Vec<&'t Timeline> {
    ancestry_until(timelines, head, |_| false)
}

fn ancestry_until<'t>(
    timelines: &'t [Timeline],
    head: &'t Timeline,
    is_last: impl Fn(&Timeline) -> bool,
) -> Vec<&'t Timeline> {
    let mut ancestors = Vec::<&Timeline>::new();
    let mut pending = vec![head];
    while let Some(timeline) = pending.pop() {
        if ancestors.iter().any(|ancestor| ancestor.id == timeline.id) {
            continue;
        }

        ancestors.push(timeline);
        if !is_last(timeline) {
            let Lineage { parent, replaces } = timeline.lineage();
            pending.extend(parent.and_then(|parent| get(timelines, parent.timeline)));
            pending.extend(replaces.and_then(|id| get(timelines, id)));
        }
    }

    ancestors
}

pub(super) fn descends_from(timelines: &[Timeline], head: &Timeline, id: TimelineId) -> bool {
    ancestry(timelines, head).iter().any(|ancestor| ancestor.id == id)
}

/// Returns the IDs of the timelines that `head` does not descend from.
pub(crate) fn unrelated(timelines: &[Timeline], head: &Timeline) -> Vec<String> {
    let others = timelines.iter().filter(|timeline| !descends_from(timelines, head, timeline.id));
    others.map(|timeline| timeline.id.to_string()).collect()
}

fn stands_alone(timeline: &Timeline) -> bool {
    timeline.intent().is_some_and(Intent::stands_alone)
}

fn is_drill(timeline: &Timeline) -> bool {
    timeline.intent() == Some(Intent::Drill)
}

/// How a new timeline came about, which decides the histories that it ends.
enum Succession {
    /// A trial restore, which ends no history but that of an earlier try.
    Drill,
    /// A successor that was restored with `--supersede`, or from another history than its own. The user has chosen
    /// among all histories, so all of them end.
    Choice,
    /// A cluster got other data in place. Its own history ends, which says nothing about other histories.
    Replacement,
    /// A cluster that replaces none in the store, and ends no history.
    Newcomer,
}

impl Succession {
    /// `former` is the last timeline of the replaced cluster, and `parent` the timeline that the data came from.
    fn new(
        existing: &[Timeline],
        intent: Intent,
        supersede: bool,
        former: Option<&Timeline>,
        parent: Option<&Timeline>,
    ) -> Self {
        match (intent, former, parent) {
            (Intent::Drill, ..) => Self::Drill,
            (_, Some(_), _) if supersede => Self::Choice,
            (_, Some(former), _) if is_drill(former) => Self::Drill,
            (Intent::Successor, None, Some(_)) => Self::Choice,
            (Intent::Successor, Some(former), Some(parent)) if !is_own_past(existing, former, parent) => {
                Self::Choice
            }
            (_, Some(_), _) => Self::Replacement,
            (_, None, _) => Self::Newcomer,
        }
    }
}

/// Returns whether `head` descends from `past` and is the original cluster, not a copy.
fn is_own_past(timelines: &[Timeline], head: &Timeline, past: &Timeline) -> bool {
    let is_copy = ancestry(timelines, head)
        .iter()
        .any(|step| stands_alone(step) && step.lineage().parent.is_some());
    !is_copy && descends_from(timelines, head, past.id)
}

/// Returns the header of the new timeline `id`, given the existing timelines with the ends of their logs.
pub(crate) fn new_header(
    existing: &[Timeline],
    id: TimelineId,
    Provenance { mut lineage, mut intent, supersede }: Provenance,
    started: Timestamp,
) -> Header {
    if let Some(replaced) = &mut lineage.replaces {
        // A restore knows only the ID of the cluster that it replaces, and not that cluster's last timeline.
        let ids = existing.iter().map(|timeline| timeline.id);
        *replaced = ids.filter(|id| id.cluster_id == replaced.cluster_id).max().unwrap_or(*replaced);
    }

    if lineage == Lineage::default() {
        intent.get_or_insert(Intent::Independent);
    }

    let declaration = intent.map(|intent| declare(existing, id, lineage, intent, supersede));
    Header { started, lineage, declaration }
}

/// Returns the intent of the new timeline `id`, and the histories that it ends.
fn declare(
    existing: &[Timeline],
    id: TimelineId,
    lineage: Lineage,
    intent: Intent,
    supersede: bool,
) -> Declaration {
    let former = lineage.replaces.and_then(|id| get(existing, id));
    let parent = lineage.parent.and_then(|branch| get(existing, branch.timeline));
    let is_former = |other: TimelineId| former.is_some_and(|former| former.id.cluster_id == other.cluster_id);
    let is_rollback = is_former(id);

    let all = existing.iter().map(|timeline| Superseded {
        timeline: timeline.id,
        revision: timeline.highest_revision().unwrap_or_default(),
        stopped: is_former(timeline.id) && !is_rollback,
    });
    let own = all.clone().filter(|ended| is_former(ended.timeline));
    // Earlier declarations are repeated, so that they outlast the deletion of the timeline that made them.
    let earlier = former
        .and_then(|former| former.declaration.as_ref())
        .into_iter()
        .flat_map(|declaration| declaration.supersedes.iter().copied())
        .filter(|ended| !is_former(ended.timeline) && get(existing, ended.timeline).is_some());

    let (intent, supersedes) = match Succession::new(existing, intent, supersede, former, parent) {
        Succession::Drill if former.is_some_and(is_drill) => (Intent::Drill, own.chain(earlier).collect()),
        Succession::Drill => (Intent::Drill, earlier.collect()),
        Succession::Choice => (Intent::Successor, all.collect()),
        Succession::Replacement => (Intent::Successor, own.chain(earlier).collect()),
        Succession::Newcomer => (Intent::Independent, Vec::new()),
    };
    Declaration { intent, supersedes }
}

/// Returns the timelines that have to become drills, so that a restore uses the timeline `chosen`.
pub(crate) fn competitors(mut timelines: Vec<Timeline>, chosen: TimelineId) -> Vec<Timeline> {
    let mut competitors = Vec::new();
    // The declarations of a competitor end with it, so the timelines that it has superseded count again.
    while let Some(index) = timelines.iter().position(|other| is_competitor(&timelines, other, chosen))
        && let Some(competitor) = timelines.get_mut(index)
    {
        competitors.push(competitor.clone());
        competitor.set_aside();
    }

    competitors
}

fn is_competitor(timelines: &[Timeline], other: &Timeline, chosen: TimelineId) -> bool {
    if other.id == chosen {
        return false;
    }

    is_current(timelines, other) || declared_ends(other).any(|ended| ended.timeline == chosen)
}

fn declared_ends(timeline: &Timeline) -> impl Iterator<Item = &Superseded> {
    timeline.declaration.iter().flat_map(|declaration| &declaration.supersedes)
}

/// Returns whether another timeline has declared the end of this one, and nothing was written to it since.
pub fn is_superseded(timelines: &[Timeline], timeline: &Timeline) -> bool {
    timelines
        .iter()
        .flat_map(declared_ends)
        .any(|ended| ended.timeline == timeline.id && !has_continued(timeline, ended))
}

/// Returns whether a timeline was written to after its declared end.
fn has_continued(timeline: &Timeline, ended: &Superseded) -> bool {
    let highest = if ended.stopped {
        // Only a backup counts, because the recorder may still have uploaded its buffer.
        timeline.usable().map(|(_, manifest)| manifest.revision).max()
    } else {
        timeline.highest_revision()
    };
    highest > Some(ended.revision)
}

/// Returns whether a timeline can be meant by a user who has not named it.
pub(super) fn is_current(timelines: &[Timeline], timeline: &Timeline) -> bool {
    !is_drill(timeline) && !is_superseded(timelines, timeline)
}

/// Returns whether the user of the cluster on the timeline `own` could mean another history: that of a lost cluster
/// whose name it has taken, or the later writes of the cluster that it is a copy of.
pub(super) fn has_competitor(timelines: &[Timeline], own: &Timeline) -> bool {
    // An ancestor that has not ended is another cluster.
    let mut own_past = ancestry_until(timelines, own, stands_alone);
    own_past.retain(|step| step.id == own.id || !is_current(timelines, step));
    if !own_past.iter().any(|step| stands_alone(step)) {
        return false;
    }

    timelines.iter().filter(|other| is_current(timelines, other)).any(|other| {
        let is_offshoot = own_past.iter().any(|step| descends_from(timelines, other, step.id));
        !is_offshoot && !contains_all_of(timelines, own, other)
    })
}

/// Returns whether the ancestry of `own` branched off `other` after its last stored revision.
fn contains_all_of(timelines: &[Timeline], own: &Timeline, other: &Timeline) -> bool {
    ancestry(timelines, own)
        .into_iter()
        .filter_map(|step| step.lineage().parent)
        .any(|branch| branch.timeline == other.id && other.highest_revision() <= Some(branch.revision))
}

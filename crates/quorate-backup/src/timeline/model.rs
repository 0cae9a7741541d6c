//! Checks [`select`] against a model of clusters that are written to, copied, rolled back, lost and recreated.
//!
//! The model knows what each cluster really held. A restore must produce exactly that, or refuse.

use std::{borrow::Cow, collections::BTreeMap};

use fastrand::Rng;
use jiff::Timestamp;
use quorate_plan::ClusterId;

use super::{
    Backup, Branch, Intent, Lineage, Provenance, Refusal, Selection, Timeline, TimelineId, competitors,
    new_header, route, select,
};
use crate::{
    format::layout::{BackupLocation, Manifest, Owner, RecoveryTarget},
    log::{Mark, Revision, SegmentName},
};

const SEEDS: u64 = 400;
const STEPS: usize = 60;
/// The revisions that a restore skips.
const BUMP: i64 = 1_000_000;

/// A database, as the identities of the writes in it.
type Data = Vec<u64>;

/// A directory with a cluster in it. Its data can be replaced, but users think of it as one cluster.
#[derive(Clone)]
struct Cluster {
    id: ClusterId,
    provenance: Provenance,
    /// The timeline that the store has of the current data.
    timeline: Option<TimelineId>,
    /// The last revision that a rolled back cluster shares with that timeline.
    rolled_back: Option<i64>,
    /// The time and the data of each revision since the cluster ID began.
    revisions: BTreeMap<i64, (i64, Data)>,
    /// What the cluster held at each time, across restores and rollbacks.
    past: BTreeMap<i64, Data>,
    /// The last revision in the change log, while the recorder is running.
    recorded: Option<i64>,
    /// Whether this is the cluster that a restore after a loss is meant to bring back.
    production: bool,
    /// Whether the cluster was declared to be a drill.
    drill: bool,
}

impl Cluster {
    fn current(&self) -> (i64, &Data) {
        self.revisions
            .last_key_value()
            .map(|(revision, (_, data))| (*revision, data))
            .unwrap()
    }
}

#[derive(Default)]
struct Model {
    seed: u64,
    random: Rng,
    now: i64,
    continuous: bool,
    clusters: Vec<Cluster>,
    /// The production cluster, while it is lost and nobody has decided what replaces it.
    lost: Option<Cluster>,
    timelines: Vec<Timeline>,
    /// Whether a cluster has written to the store without declaring its purpose.
    undeclared: bool,
    snapshots: BTreeMap<String, Data>,
    /// The revisions of each segment, with their writes.
    segments: BTreeMap<String, Vec<(Revision, u64)>>,
    outcomes: BTreeMap<&'static str, u32>,
}

fn time(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

impl Model {
    fn below(&mut self, limit: usize) -> usize {
        self.random.usize(..limit)
    }

    fn tick(&mut self) -> i64 {
        self.now += 1;
        self.now
    }

    fn create(&mut self, data: Data, revision: i64, provenance: Provenance, production: bool) -> Cluster {
        let now = self.tick();
        let (past, revisions) = ([(now, data.clone())].into(), [(revision, (now, data))].into());
        let id = ClusterId(self.random.u64(..));
        Cluster {
            id,
            provenance,
            timeline: None,
            rolled_back: None,
            revisions,
            past,
            recorded: None,
            production,
            drill: provenance.intent == Some(Intent::Drill),
        }
    }

    fn timeline(&mut self, id: TimelineId) -> &mut Timeline {
        self.timelines.iter_mut().find(|timeline| timeline.id == id).unwrap()
    }

    /// Writes the header of a timeline, unless it exists.
    fn begin(&mut self, id: TimelineId, provenance: Provenance) -> TimelineId {
        if self.timelines.iter().all(|timeline| timeline.id != id) {
            let header = new_header(&self.timelines, id, provenance, time(self.now));
            self.timelines.push(Timeline::new(id, format!("_/demo/{id}"), Some(header)));
        }
        id
    }

    /// Restores a trial cluster from the start of a timeline, with or without `--drill`.
    fn trial(&mut self, of: &Cluster) -> Option<Cluster> {
        let first = self.timeline(of.timeline?).usable().next()?.1.revision;
        let named = Selection { timeline: of.timeline, ..Selection::default() };
        let (data, parent) = self.restore(Some(RecoveryTarget::Revision(first)), &named).ok()?;
        let intent = (self.below(2) == 0).then_some(Intent::Drill);
        self.undeclared |= intent.is_none();
        let mut trial = self.create(
            data,
            self.now * BUMP,
            Provenance::for_restore(Some(parent), None).declaring(intent),
            false,
        );
        self.back_up(&mut trial);
        Some(trial)
    }

    fn back_up(&mut self, cluster: &mut Cluster) {
        let (started, (revision, data)) = (time(self.tick()), cluster.current());
        let data = data.clone();
        let id = match (cluster.timeline, cluster.rolled_back.take()) {
            (None, _) => self.begin(cluster.id.into(), cluster.provenance),
            (Some(id), None) => id,
            (Some(id), Some(revision)) => {
                let lineage = Lineage { parent: Some(Branch { timeline: id, revision }), replaces: Some(id) };
                self.begin(
                    TimelineId { number: id.number + 1, ..id },
                    Provenance::from(lineage).declaring(Some(Intent::Independent)),
                )
            }
        };
        let location = BackupLocation::on_timeline("", Owner::named("demo"), id, started);
        let manifest = serde_json::json!({
            "format": 2, "time": started, "sha256": "", "size": 1, "revision": revision, "highestRevision": revision,
            "etcdVersion": "3.6.16", "clusterId": cluster.id,
        });
        let manifest: Manifest = serde_json::from_value(manifest).unwrap();
        self.snapshots.insert(location.dir.clone(), data);
        self.timeline(id).backups.push(Backup::new(location, Ok(manifest)));
        cluster.timeline = Some(id);
    }

    /// Writes the new revisions, or a mark, as the recorder does every ten seconds.
    fn record(&mut self, cluster: &mut Cluster) {
        if cluster.recorded.is_none() {
            self.back_up(cluster);
        }
        let (id, (last, _)) = (cluster.timeline.unwrap(), cluster.current());
        let first = cluster.recorded.replace(last).unwrap_or(last) + 1;
        let mark = Mark { revision: last, time: time(self.tick()) };
        if first > last {
            return self.timeline(id).log.marks.push(mark);
        }
        let entry = |(revision, (second, data)): (&i64, &(i64, Data))| {
            (
                Revision { revision: *revision, time: second * 1000, changes: Vec::new(), late: false },
                data[data.len() - 1],
            )
        };
        let entries = cluster.revisions.range(first..).map(entry).collect();
        let timeline_dir = self.timeline(id).directory.clone();
        let name = SegmentName { timeline_dir, first, last, time: time(cluster.revisions[&last].0) };
        self.segments.insert(name.key(), entries);
        self.timeline(id).log.segments.push(name);
    }

    /// Runs the selection, and replays its result.
    fn restore(&self, at: Option<RecoveryTarget>, selection: &Selection) -> Result<(Data, Branch), Refusal> {
        let mut timelines = Cow::from(&self.timelines);
        if let Some(RecoveryTarget::Time(time)) = at {
            let id = route(&timelines, at, selection)?.0.id;
            let timeline = timelines.to_mut().iter_mut().find(|timeline| timeline.id == id).unwrap();
            let entries = timeline
                .segments_at(time)
                .into_iter()
                .flat_map(|name| &self.segments[&name.key()]);
            timeline.outline = entries.map(|(one, _)| one.clone()).collect();
        }
        let choice = select(&timelines, at, selection)?;
        let (mut data, mut revision) =
            (self.snapshots[&choice.backup.location.dir].clone(), choice.manifest.revision);
        for (entry, write) in choice.segments.iter().flat_map(|name| &self.segments[&name.key()]) {
            if (revision + 1..=choice.end.revision).contains(&entry.revision) {
                assert_eq!(entry.revision, revision + 1, "the log has a hole");
                data.push(*write);
                revision += 1;
            }
        }
        assert_eq!(revision, choice.end.revision);
        Ok((data, Branch { timeline: choice.timeline.id, revision }))
    }

    fn count(&mut self, outcome: &'static str) {
        *self.outcomes.entry(outcome).or_default() += 1;
    }

    /// Checks restores in place, to a random time and a random revision of the cluster's past and to the end.
    fn check(&mut self, cluster: &Cluster) {
        let Some(timeline) = cluster.timeline.filter(|_| cluster.rolled_back.is_none()) else {
            return;
        };
        let selection = Selection { replaces: Some(cluster.id), ..Selection::default() };
        let start = *cluster.past.keys().next().unwrap();
        let second =
            start + i64::try_from(self.below(usize::try_from(self.now + 2 - start).unwrap())).unwrap();
        // Before its first backup, a copy has only the history of the cluster that it was copied from.
        let own_from = self
            .timelines
            .iter()
            .filter(|candidate| candidate.id.cluster_id == cluster.id)
            .map(|timeline| timeline.started())
            .min()
            .unwrap();
        if cluster.production || time(second) >= own_from {
            match self.restore(Some(RecoveryTarget::Time(time(second))), &selection) {
                Ok((data, _)) => {
                    assert_eq!(
                        &data,
                        cluster.past.range(..=second).next_back().unwrap().1,
                        "seed {}, time {second}",
                        self.seed
                    );
                    self.count("time");
                }
                Err(_) => self.count("time refused"),
            }
        }
        let position = self.below(cluster.revisions.len());
        let (revision, (_, expected)) = cluster.revisions.iter().nth(position).unwrap();
        match self.restore(Some(RecoveryTarget::Revision(*revision)), &selection) {
            Ok((data, _)) => {
                assert_eq!(&data, expected, "seed {}, revision {revision}", self.seed);
                self.count("revision");
            }
            Err(_) => self.count("revision refused"),
        }
        assert!(
            self.restore(Some(RecoveryTarget::Revision(cluster.current().0 + 1)), &selection)
                .is_err(),
            "beyond the end"
        );
        let timeline = self.timeline(timeline).clone();
        let intact = timeline.backups.iter().all(|backup| backup.checked().is_ok());
        match self.restore(None, &selection) {
            Ok((data, Branch { revision, .. })) => {
                assert_eq!(data, cluster.revisions[&revision].1);
                let newest = &self.snapshots[&timeline.backups.last().unwrap().location.dir];
                assert!(
                    data.len() >= newest.len() && Some(revision) >= cluster.recorded,
                    "older data than stored"
                );
                self.count("latest");
            }
            Err(Refusal::Ambiguous(_)) if !cluster.production || self.undeclared => self.count("own refused"),
            Err(refusal) => assert!(!intact, "seed {}: an intact history was refused: {refusal}", self.seed),
        }
    }

    /// Restores production into a new cluster, as after a disaster. A refusal is answered by naming the timeline.
    fn recreate(&mut self, lost: &Cluster) -> Option<Cluster> {
        let named = Selection { timeline: lost.timeline, ..Selection::default() };
        let expected = self.restore(None, &named).ok()?;
        match self.restore(None, &Selection::default()) {
            Ok(found) => {
                assert_eq!(found, expected, "seed {}: another timeline was restored", self.seed);
                self.count("disaster");
            }
            Err(refusal) => {
                assert!(self.undeclared, "seed {}: {refusal}", self.seed);
                self.count("disaster refused");
            }
        }
        let (data, parent) = expected;
        let successor = Provenance::for_restore(Some(parent), None).declaring(Some(Intent::Successor));
        Some(self.create(data, self.now * BUMP, successor, true))
    }

    fn step(&mut self) {
        if let Some(lost) = self.lost.take() {
            // The manifest may first be applied without its restore, and the empty cluster be deleted again.
            if self.below(3) == 0 {
                // A client has already written its heartbeat.
                let mut empty = self.create(vec![0], 2, Provenance::default(), false);
                self.undeclared = true;
                self.back_up(&mut empty);
                let in_place = Selection { replaces: Some(empty.id), ..Selection::default() };
                assert!(
                    matches!(self.restore(None, &in_place), Err(Refusal::Ambiguous(_))),
                    "seed {}",
                    self.seed
                );
            }
            // No time that passes makes a trial the successor.
            if self.below(3) == 0 {
                self.now += 1_000_000;
                self.trial(&lost);
            }
            let Some(mut cluster) = self.recreate(&lost) else {
                return;
            };
            self.back_up(&mut cluster);
            self.clusters.push(cluster);
        }
        if self.clusters.is_empty() {
            return;
        }
        let position = self.below(self.clusters.len());
        let mut cluster = self.clusters.swap_remove(position);
        let selection = Selection { replaces: Some(cluster.id), ..Selection::default() };
        let is_stored = cluster.timeline.is_some() && cluster.rolled_back.is_none();
        match self.below(24) {
            0..=2 => self.back_up(&mut cluster),
            // The recorder is down until the changes have been compacted.
            3 => cluster.recorded = None,
            4 if is_stored => {
                let backups = &mut self.timeline(cluster.timeline.unwrap()).backups;
                backups.last_mut().unwrap().manifest = Err("damaged".into());
                cluster.recorded = None;
            }
            // A drill, which leaves production running.
            5 if is_stored && cluster.production => {
                let trial = self.trial(&cluster);
                self.clusters.extend(trial);
            }
            6 if is_stored => {
                let mut selection = selection;
                // The second try in a copy names the timeline that the first one came from.
                if !cluster.production && self.below(2) == 0 {
                    selection.timeline = cluster.provenance.lineage.parent.map(|parent| parent.timeline);
                }
                let position = self.below(cluster.revisions.len());
                let at = cluster.revisions.keys().nth(position).copied().map(RecoveryTarget::Revision);
                let at = at.filter(|_| selection.timeline.is_none());
                if let Ok((data, parent)) = self.restore(at, &selection) {
                    let intent = Intent::in_place_after(cluster.provenance.intent);
                    self.undeclared |= !cluster.production && !cluster.drill;
                    let provenance =
                        Provenance::for_restore(Some(parent), Some(cluster.id)).declaring(Some(intent));
                    let mut restored =
                        self.create(data.clone(), self.now * BUMP, provenance, cluster.production);
                    restored.drill = cluster.drill;
                    self.begin(restored.id.into(), provenance);
                    if let Ok((latest, _)) =
                        self.restore(None, &Selection { replaces: Some(restored.id), ..Selection::default() })
                    {
                        assert_eq!(latest, data, "seed {}: the restore was undone", self.seed);
                    }
                    restored.past.append(&mut cluster.past);
                    cluster = restored;
                }
            }
            7 if is_stored => {
                let position = self.below(cluster.revisions.len());
                let revision = *cluster.revisions.keys().nth(position).unwrap();
                cluster.revisions.retain(|retained, _| *retained <= revision);
                let data = cluster.current().1.clone();
                cluster.past.insert(self.tick(), data);
                (cluster.rolled_back, cluster.recorded) = (Some(revision), None);
            }
            // `quorate backup choose` holds even against copies that keep writing.
            9 if is_stored && cluster.production && self.below(3) == 0 => {
                for competitor in competitors(self.timelines.clone(), cluster.timeline.unwrap()) {
                    self.timelines
                        .iter_mut()
                        .find(|timeline| timeline.id == competitor.id)
                        .unwrap()
                        .set_aside();
                }
                self.clusters.iter_mut().for_each(|copy| copy.drill = true);
                self.undeclared = false;
            }
            8 if is_stored => {
                self.lost = cluster.production.then_some(cluster).or(self.lost.take());
                return;
            }
            _ => {
                let (revision, data) = cluster.current();
                let data = [data.clone(), vec![self.random.u64(..)]].concat();
                let now = self.tick();
                cluster.past.insert(now, data.clone());
                cluster.revisions.insert(revision + 1, (now, data));
            }
        }
        self.clusters.push(cluster);
    }

    /// Lets ten seconds pass, in which each recorder writes once.
    fn pass_time(&mut self) {
        for mut cluster in std::mem::take(&mut self.clusters) {
            if self.continuous {
                self.record(&mut cluster);
            }
            self.check(&cluster);
            self.clusters.push(cluster);
        }
        self.now += 6;
    }
}

#[test]
fn a_restore_returns_what_the_cluster_held_or_refuses() {
    let mut outcomes = BTreeMap::new();
    for seed in 0..SEEDS {
        let mut model = Model {
            seed,
            random: Rng::with_seed(seed),
            continuous: seed % 4 != 0,
            outcomes,
            ..Model::default()
        };
        let first = model.create(Vec::new(), 1, Provenance::default(), true);
        model.clusters.push(first);
        for step in 0..STEPS {
            model.step();
            if step % 2 == 1 {
                model.pass_time();
            }
        }
        outcomes = model.outcomes;
    }
    for outcome in ["time", "revision", "disaster"] {
        let refused = format!("{outcome} refused");
        assert!(outcomes[outcome] > 100 && outcomes[&*refused] > 100, "the model is one-sided: {outcomes:?}");
    }
    assert!(outcomes["latest"] > 100 && outcomes["own refused"] > 10, "{outcomes:?}");
}

//! Models the snapshots for minor version changes. They are stored in the cluster's directory in local mode,
//! and on the volume of the member that took them on Kubernetes.

use quorate_plan::{MemberName, Snapshot, SnapshotState, version::Minor};

use crate::{
    effects::StepResult,
    model::{Model, at},
};

pub struct SavedSnapshot {
    to: Minor,
    /// The member that takes the snapshot.
    by: u32,
    state: SaveState,
}

enum SaveState {
    Running { until: i64, fails: bool },
    Taken { at: i64 },
    Failed { at: i64 },
}

impl Model {
    pub fn begin_snapshot(&mut self, name: &MemberName, to: Minor) -> StepResult {
        let Some(by) = self.index(name).map(|index| self.members[index].uid) else {
            return Err("no such member");
        };
        let on_volumes = self.snapshots_on_volumes;
        let same = |one: &SavedSnapshot| one.to == to && (!on_volumes || one.by == by);
        let runs = |one: &SavedSnapshot| matches!(one.state, SaveState::Running { .. });
        if self.snapshots.iter().any(|snapshot| same(snapshot) && runs(snapshot)) {
            return Ok(());
        }
        self.snapshots.retain(|snapshot| !same(snapshot));
        let until = self.now + self.rng.between(100, 4000);
        let narrow = self
            .members
            .iter()
            .any(|member| member.uid == by && member.storage != self.storage);
        let fails = (self.faulty && self.rng.per_mille(150)) || (self.full && on_volumes && narrow);
        self.snapshots
            .push(SavedSnapshot { to, by, state: SaveState::Running { until, fails } });
        self.coverage.hit("snapshot: begun");
        self.lost("snapshot: answer lost")
    }

    /// Finishes running snapshots, and drops snapshots whose volume is gone.
    pub fn keep_snapshots(&mut self) {
        let (now, members) = (self.now, &self.members);
        if self.snapshots_on_volumes {
            let present =
                |one: &SavedSnapshot| members.iter().any(|member| member.uid == one.by && member.has_data);
            let before = self.snapshots.len();
            self.snapshots.retain(present);
            if self.snapshots.len() < before {
                self.coverage.hit("snapshot: lost with its member");
            }
        }
        for snapshot in &mut self.snapshots {
            let SaveState::Running { until, fails } = snapshot.state else {
                continue;
            };
            let serves = members.iter().any(|member| member.uid == snapshot.by && member.joined);
            if !serves || (fails && now >= until) {
                snapshot.state = SaveState::Failed { at: now };
                self.coverage.hit("snapshot: failed");
            } else if now >= until {
                snapshot.state = SaveState::Taken { at: now };
                self.coverage.hit("snapshot: taken");
            }
        }
    }

    /// Makes the operator exit. In local mode it takes the snapshots itself, so unfinished snapshots are
    /// lost.
    pub fn stop_operator(&mut self) {
        self.comparisons.stop_operator();
        self.attempts = None;
        if !self.snapshots_on_volumes {
            let before = self.snapshots.len();
            self.snapshots
                .retain(|snapshot| matches!(snapshot.state, SaveState::Taken { .. }));
            if self.snapshots.len() < before {
                self.coverage.hit("snapshot: lost with the operator");
            }
        }
    }

    /// Ages the snapshots by a day, as if an upgrade were resumed the next day.
    pub fn age_snapshots(&mut self) {
        for snapshot in &mut self.snapshots {
            if let SaveState::Taken { at } = &mut snapshot.state {
                *at -= 24 * 3_600_000;
                self.coverage.hit("snapshot: grew old");
            }
        }
    }

    /// Returns the snapshots that the planner observes: one for each version, preferring a complete snapshot.
    pub fn observed_snapshots(&self) -> Vec<Snapshot> {
        let rank = |one: &&SavedSnapshot| match one.state {
            SaveState::Taken { at } => (0, -at),
            SaveState::Running { .. } => (1, 0),
            SaveState::Failed { at } => (2, -at),
        };
        let observed = |one: &SavedSnapshot| match one.state {
            SaveState::Taken { at: when } => SnapshotState::Taken { at: at(when) },
            SaveState::Running { .. } => SnapshotState::Running,
            SaveState::Failed { at: when } => {
                SnapshotState::Failed { at: at(when), reason: "it was cut off".into() }
            }
        };
        let best = |to| self.snapshots.iter().filter(|snapshot| snapshot.to == to).min_by_key(rank);
        Minor::ALL
            .into_iter()
            .filter_map(|to| Some(Snapshot { to, state: observed(best(to)?) }))
            .collect()
    }

    /// Returns whether a complete snapshot from the last hour exists.
    pub fn has_recent_snapshot(&self, to: Minor) -> bool {
        let fresh =
            |one: &SavedSnapshot| matches!(one.state, SaveState::Taken { at } if self.now - at < 3_600_000);
        self.snapshots.iter().any(|snapshot| snapshot.to == to && fresh(snapshot))
    }
}

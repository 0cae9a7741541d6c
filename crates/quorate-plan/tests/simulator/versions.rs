//! Models etcd minor versions: the cluster version, storage versions, raft snapshots, and which binary can
//! start on which data.
//!
//! The leader compares the versions of all members every few seconds. The cluster version rises when all
//! members support a newer version, and drops when a downgrade is enabled. Each member's storage version
//! follows it. Measured on 3.5.35, 3.6.16 and 3.7.3.

use quorate_plan::version::Minor;

use crate::{
    effects::StepResult,
    etcd::Etcd,
    model::{Model, SimMember},
};

/// The panic message of a 3.7 process that reads raft entries written by 3.5.
pub const OLD_ENTRIES: &str =
    "panic: unmarshal should never fail (proto: cannot parse invalid wire-format data)";

/// The default number of entries between raft snapshots.
const SNAPSHOT_COUNT: u64 = 10_000;
/// The number of entries that are kept before the last raft snapshot, for slow followers.
const CATCH_UP_ENTRIES: u64 = 5_000;

/// The cluster-wide version state.
#[derive(Default)]
pub struct Versions {
    /// The cluster version. `None` until the first version is decided.
    pub cluster: Option<Minor>,
    /// The index of the entry that set the cluster version.
    moved: u64,
    /// The target version of the enabled downgrade.
    pub downgrade: Option<Minor>,
    /// When the leader next compares the members' versions.
    next_check_at: i64,
    /// The entries in the encoding of 3.5, by term and index.
    old_entries: Vec<(u64, u64)>,
}

/// The version state of a member's data and process.
#[derive(Clone, Default)]
pub struct VersionState {
    /// The cluster version that the member has applied.
    pub cluster: Option<Minor>,
    /// The storage version of the database.
    pub storage: Option<Minor>,
    /// The index of the last raft snapshot.
    snapshot_index: u64,
    /// The first entry that the process can send to other members.
    first: u64,
    /// Whether the member has taken a raft snapshot under 3.6 or later since it last ran 3.5.
    pub has_3_6_snapshot: bool,
    /// The number of raft snapshots that the process has taken.
    pub snapshots: u64,
    /// Whether the process has published its name to the cluster.
    published: bool,
}

impl VersionState {
    /// Returns the oldest minor version that can open the data.
    pub fn written_by(&self) -> Option<Minor> {
        self.cluster.max(self.storage)
    }

    /// Resets the state of the process when it exits.
    pub fn exit(&mut self) {
        self.snapshots = 0;
        self.published = false;
    }

    /// Initializes the state of the process when it starts.
    pub fn begin(&mut self, minor: Minor) {
        self.first = self.snapshot_index;
        self.storage.get_or_insert(Minor::V3_5);
        self.has_3_6_snapshot &= minor >= Minor::V3_6;
    }

    fn take_raft_snapshot(&mut self, index: u64, minor: Minor) {
        self.snapshot_index = index;
        self.snapshots += 1;
        // Even the first snapshot drops the first entry (measured: from then on, a joining member is sent a
        // snapshot).
        self.first = self.first.max(index.saturating_sub(CATCH_UP_ENTRIES)).max(1);
        self.has_3_6_snapshot |= minor >= Minor::V3_6;
    }

    /// Installs the leader's raft snapshot if a log of `entries` entries is too short to catch up otherwise,
    /// and returns whether it did. The leader has applied the entries up to `commit`.
    pub fn receive(&mut self, entries: u64, leader: &Self, commit: u64) -> bool {
        let takes = entries < leader.first && self.snapshot_index < leader.first;
        if takes {
            let (snapshots, published) = (self.snapshots + 1, self.published);
            *self = Self { snapshot_index: commit, first: commit, snapshots, published, ..leader.clone() };
        }
        takes
    }
}

fn previous_minor(minor: Minor) -> Option<Minor> {
    Minor::ALL.into_iter().rev().find(|item| *item < minor)
}

impl SimMember {
    pub fn minor(&self) -> Minor {
        self.version.minor()
    }
}

impl Model {
    /// Returns the error with which a member's etcd version fails on its data, if any.
    pub fn startup_error(&self, member: &SimMember) -> Option<&'static str> {
        let minor = member.minor();
        let VersionState { cluster, storage, snapshot_index: snapped, .. } = member.form;
        let fresh = !member.has_data;
        let agreed = self.etcd.as_ref().and_then(|etcd| etcd.versions.cluster);
        if fresh {
            return (agreed > Some(minor)).then_some("incompatible with current running cluster");
        }
        if cluster > Some(minor) {
            return Some("invalid downgrade; server version is lower than determined cluster version");
        }
        if storage > Some(minor) {
            return Some("Failed to validate schema: version is not supported");
        }
        let old = |entry: &&(u64, u64)| entry.1 > snapped && member.log.term_at(entry.1) == Some(entry.0);
        let replays = || {
            self.etcd
                .iter()
                .flat_map(|etcd| &etcd.versions.old_entries)
                .any(|item| old(&item))
        };
        (minor == Minor::V3_7 && replays()).then_some(OLD_ENTRIES)
    }

    /// Advances the version state of the leader and its followers, if the leader is serving.
    pub fn follow_versions(&mut self, etcd: &mut Etcd) {
        let Some(at) = etcd.serving(&self.members).map(|leader| leader.uid) else {
            return;
        };
        let Some(at) = self.members.iter().position(|member| member.uid == at) else {
            return;
        };
        let near = |member: &SimMember| {
            member.joined && etcd.linked(&self.members[at], member) && etcd.entry(member.uid).is_some()
        };
        let near: Vec<bool> = self.members.iter().map(near).collect();
        if self.now >= etcd.versions.next_check_at {
            etcd.versions.next_check_at = self.now + self.rng.between(1000, 4000);
            let all = near.iter().filter(|near| **near).count() == etcd.entries.len();
            let minors = self
                .members
                .iter()
                .zip(&near)
                .filter(|(_, near)| **near)
                .map(|(member, _)| member.minor());
            if let Some((lowest, highest)) = minors.clone().min().zip(minors.max()).filter(|_| all) {
                self.compare(etcd, at, lowest, highest);
            }
        }
        for (index, near) in near.into_iter().enumerate() {
            if near {
                self.follow(etcd, at, index);
            }
        }
    }

    /// Updates the cluster version once the leader knows the versions of all members.
    fn compare(&mut self, etcd: &mut Etcd, leader: usize, lowest: Minor, highest: Minor) {
        let now = etcd.versions.cluster;
        let next = match (now, etcd.versions.downgrade) {
            (None, _) => Some(lowest),
            (Some(now), Some(to)) => {
                Some(to).filter(|to| previous_minor(now) == Some(*to) && previous_minor(lowest) == Some(*to))
            }
            (Some(now), None) => Some(lowest).filter(|lowest| *lowest > now),
        };
        if let Some(next) = next {
            self.coverage.hit(if now > Some(next) {
                "cluster version: down"
            } else {
                "cluster version: up"
            });
            etcd.versions.cluster = Some(next);
            let log = &mut self.members[leader].log;
            log.append(etcd.term, 1);
            etcd.versions.moved = log.len();
            self.trace_event(|| format!("etcd: the cluster version is {next}"));
        } else if etcd.versions.downgrade == Some(lowest) && lowest == highest {
            etcd.versions.downgrade = None;
            self.coverage.hit("downgrade: ended by itself");
            self.trace_event(|| format!("etcd: the downgrade to {lowest} has ended"));
        }
    }

    /// Advances the version state of a member that is connected to the leader.
    fn follow(&mut self, etcd: &mut Etcd, leader: usize, index: usize) {
        let member = &mut self.members[index];
        let minor = member.minor();
        if member.served && !member.form.published {
            member.form.published = true;
            if minor == Minor::V3_5 {
                let log = &mut self.members[leader].log;
                log.append(etcd.term, 1);
                etcd.versions.old_entries.push((etcd.term, log.len()));
            }
        }
        let member = &mut self.members[index];
        let commit = member.commit;
        if commit >= etcd.versions.moved && member.form.cluster != etcd.versions.cluster {
            if member.form.cluster > etcd.versions.cluster && minor >= Minor::V3_6 {
                member.form.take_raft_snapshot(commit, minor);
                self.coverage.hit("raft snapshot: forced by a downgrade");
            }
            member.form.cluster = etcd.versions.cluster;
        }
        let every = member.options.snapshot_count.map_or(SNAPSHOT_COUNT, |count| count as u64);
        if commit >= member.form.snapshot_index + every {
            member.form.take_raft_snapshot(commit, minor);
            self.coverage.hit("raft snapshot");
        }
        if minor >= Minor::V3_6 && member.form.storage != member.form.cluster && self.rng.per_mille(300) {
            member.form.storage = member.form.cluster.or(member.form.storage);
        }
    }

    pub fn advance_log(&mut self) -> StepResult {
        let etcd = self.etcd.as_ref().ok_or("request timed out")?;
        let leader = etcd.serving(&self.members).ok_or("request timed out")?.uid;
        self.members
            .iter_mut()
            .find(|member| member.uid == leader)
            .unwrap()
            .log
            .append(etcd.term, 500);
        self.coverage.hit("log advanced");
        Ok(())
    }

    pub fn enable_downgrade(&mut self, to: Minor) -> StepResult {
        let Some(etcd) = self.etcd.as_mut().filter(|etcd| etcd.serving(&self.members).is_some()) else {
            return Err("request timed out");
        };
        match (etcd.versions.downgrade, etcd.versions.cluster) {
            // "cluster has a downgrade job in progress" counts as success, because an earlier response may
            // have been lost.
            (Some(_), _) => return Ok(()),
            (None, Some(cluster)) if previous_minor(cluster) == Some(to) => {
                etcd.versions.downgrade = Some(to)
            }
            _ => {
                self.coverage.hit("downgrade: refused");
                return Err("invalid downgrade target version");
            }
        }
        self.coverage.hit("downgrade: enabled");
        self.lost_with_chance(300, "downgrade: answer lost")
    }

    pub fn cancel_downgrade(&mut self) -> StepResult {
        let Some(etcd) = self.etcd.as_mut().filter(|etcd| etcd.serving(&self.members).is_some()) else {
            return Err("request timed out");
        };
        etcd.versions.downgrade = None;
        self.coverage.hit("downgrade: given up");
        self.lost_with_chance(300, "downgrade: answer lost")
    }
}

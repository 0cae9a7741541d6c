//! Injects faults, spec edits and requests.

use quorate_plan::{
    Decision, EtcdVersion, Side, WaitingOn,
    version::{Minor, TransitionError, transition},
};

use crate::{
    etcd::{Entry, Etcd, UNMANAGED_PEER_URL},
    invariants,
    model::{
        Model, SimMember, State, at, bad_options, edited_version, good_options, id_of, random_size,
        random_source, version,
    },
    versions::OLD_ENTRIES,
};

/// After this many failed members in a row, the next attempt is 20 minutes away.
const LONG_BACKOFF_ATTEMPTS: u32 = 6;

impl Model {
    /// Injects one random fault, edit or request.
    pub fn fault(&mut self) {
        self.renewal_blocked.authorities = self.now;
        let chosen = self.rng.below(if self.supervised { 130 } else { 122 });
        let Some(index) = (!self.members.is_empty()).then(|| self.rng.below(self.members.len())) else {
            return;
        };
        let name = self.members[index].name.clone();
        match chosen {
            0..24 => self.kill(index),
            24..36 => self.empty(index),
            36..40 => {
                self.kill(index);
                self.empty(index);
            }
            40..44 => self.damage(index),
            44..56 => self.partition(),
            56..64 => {
                self.coverage.hit("fault: start blocked");
                self.members[index].blocked ^= true;
                self.kill(index);
                self.trace_event(|| format!("fault: the port of {name} is taken or freed"));
            }
            64..66 => {
                // Many members fail at once, as in a machine failure. Half of the time they also lose their
                // data.
                let emptied = self.rng.per_mille(500);
                for index in 0..self.members.len() {
                    if self.rng.per_mille(700) {
                        self.kill(index);
                    }
                    if emptied && self.rng.per_mille(700) {
                        self.empty(index);
                    }
                }
            }
            66..68 => self.desired.paused ^= true,
            68..69 => self.vanish(index),
            69..74 => {
                self.desired.size = random_size(&mut self.rng);
                self.coverage.hit("spec: size");
                let size = self.desired.size;
                self.trace_event(|| format!("edit: size {size}"));
            }
            74..76 => {
                self.edit_version();
            }
            76..79 => {
                let bad = self.rng.per_mille(300);
                let number = self.rng.below(3) as i64;
                self.desired.options = if bad { bad_options() } else { good_options(number) };
                self.coverage.hit(if bad { "spec: bad options" } else { "spec: options" });
                self.trace_event(|| format!("edit: {} options", if bad { "bad" } else { "good" }));
            }
            79..82 => {
                let everyone = self.rng.per_mille(400);
                for (position, member) in self.members.iter_mut().enumerate() {
                    if everyone || position == index {
                        member.restart_requested = Some(self.now);
                    }
                }
                self.coverage.hit("request: restart");
                self.trace_event(|| format!("edit: restart {name}"));
            }
            82..88 => {
                let everyone = self.rng.per_mille(200);
                for (position, member) in self.members.iter_mut().enumerate() {
                    member.replace_requested |= everyone || position == index;
                }
                self.coverage.hit("request: replace");
                self.trace_event(|| format!("edit: replace {name}"));
            }
            88..90 => {
                self.differ(index);
            }
            90..93 => {
                self.members[index].slow ^= true;
            }
            93..95 => {
                self.storage += 1;
                self.desired.replaces_misplaced = self.rng.per_mille(700);
                self.coverage.hit("spec: storage");
                self.trace_event(|| "edit: storage".into());
            }
            95..103 => {
                let side = if self.rng.per_mille(500) {
                    Side::Peer
                } else {
                    Side::Client
                };
                let source = random_source(&mut self.rng);
                *self.desired.tls.get_mut(side) = source;
                self.desired.client_plaintext = self.rng.per_mille(200);
                self.coverage.hit("spec: TLS");
                self.trace_event(|| format!("edit: {side} TLS {source:?}"));
            }
            103..110 => {
                self.desired.rotate = Some(at(self.now));
                self.coverage.hit("request: rotation");
                self.trace_event(|| "edit: rotate".into());
            }
            110..113 => {
                let side = if self.rng.per_mille(500) {
                    Side::Peer
                } else {
                    Side::Client
                };
                let problem = &mut self.certificates.get_mut(side).problem;
                *problem = problem.is_none().then(|| "a Secret is missing".to_owned());
                self.coverage.hit("fault: certificates missing");
                self.trace_event(|| format!("fault: the {side} certificates go missing or come back"));
            }
            113..117 => self.edit_version(),
            117..119 => self.add_unmanaged_learner(),
            122..125 => self.edit_template(),
            125..128 => self.break_sidecar(index),
            128 => self.damage_record(),
            129 => self.cut_off(),
            _ => {
                self.stop_operator();
                let down = self.rng.between(1000, 20_000);
                self.down_until = self.now + down;
                self.trace_event(|| format!("fault: no operator for {down} ms"));
            }
        }
        if self.desired.paused {
            self.coverage.hit("spec: paused");
        }
    }

    /// Adds a learner manually, without starting it.
    fn add_unmanaged_learner(&mut self) {
        let (uid, formed) = (self.next_uid, self.formed.is_some());
        let free = |etcd: &&mut Etcd| formed && etcd.learners() == 0 && etcd.serving(&self.members).is_some();
        let Some(etcd) = self.etcd.as_mut().filter(free) else {
            return;
        };
        self.next_uid += 1;
        etcd.entries.push(Entry {
            id: id_of(uid),
            uid,
            url: UNMANAGED_PEER_URL.into(),
            name: String::new(),
            learner: true,
        });
        self.coverage.hit("fault: learner added manually");
        self.trace_event(|| "fault: a learner is added manually".into());
    }

    fn edit_version(&mut self) {
        if self.rng.per_mille(300) {
            self.age_snapshots();
        }
        // Sometimes the edit reverts the spec to the version of an existing member.
        let back = self.rng.per_mille(250);
        let to = if back {
            self.oldest().unwrap_or(self.desired.version)
        } else {
            edited_version(&mut self.rng)
        };
        self.desired.version = to;
        self.coverage.hit(if self.refused().is_some() {
            "spec: version, refused"
        } else {
            "spec: version"
        });
        self.trace_event(|| format!("edit: version {to}"));
    }

    /// Reverts the spec, as an administrator would, if 3.7 crashes on 3.5 entries that were written after the
    /// raft snapshots.
    pub fn revert_spec(&mut self) {
        let exited =
            |member: &SimMember| matches!(member.process, State::Exited { log_line: OLD_ENTRIES, .. });
        if self.desired.version.minor() == Minor::V3_7 && self.members.iter().any(exited) {
            self.desired.version = version("3.6.16");
            self.trace_event(|| "edit: version 3.6.16, since 3.7 does not start".into());
        }
    }

    /// Follows the advice to request a replacement, if the delay before the next attempt is longer than a run.
    pub fn end_long_backoff(&mut self, decision: &Decision) {
        let is_long = self
            .attempts
            .as_ref()
            .is_some_and(|attempts| attempts.count >= LONG_BACKOFF_ATTEMPTS);
        if !is_long || decision.waiting_on() != Some(WaitingOn::Backoff) {
            return;
        }

        if let Some(index) = self.advised_replacement(decision.reason()) {
            self.members[index].replace_requested = true;
            self.trace_event(|| "edit: replace the member that is kept for inspection".into());
        }
    }

    /// Returns the index of the member that `advice` tells the administrator to replace.
    pub fn advised_replacement(&self, advice: &str) -> Option<usize> {
        self.members
            .iter()
            .position(|member| advice.contains(&format!("`quorate replace {}`", member.name)))
    }

    /// Returns the oldest version among the members.
    fn oldest(&self) -> Option<EtcdVersion> {
        self.members
            .iter()
            .filter(|member| member.admission.is_some())
            .map(|member| member.version)
            .min()
    }

    /// Returns why the members cannot move to the version in the spec.
    fn refused(&self) -> Option<TransitionError> {
        let admitted = self.members.iter().filter(|member| member.admission.is_some());
        admitted
            .map(|member| member.version)
            .find_map(|from| transition(from, self.desired.version).err())
    }

    fn kill(&mut self, index: usize) {
        let now = self.now;
        let member = &mut self.members[index];
        if !member.running() {
            return;
        }
        if member.started && !member.has_data && !member.joined {
            self.coverage.hit("fault: kill between mark and data");
        }
        member.exit(now, "signal: killed");
        let name = member.name.clone();
        self.coverage.hit("fault: kill");
        self.trace_event(|| format!("fault: {name} is killed"));
    }

    /// Empties a member's data directory. Most seeds keep the data of a majority intact.
    pub fn empty(&mut self, index: usize) {
        if !self.members[index].has_data || self.must_keep_data(index) {
            return;
        }
        let member = &mut self.members[index];
        member.has_data = false;
        let running = member.running();
        if !running {
            member.forget();
        }
        let name = member.name.clone();
        self.coverage.hit(if running {
            "fault: emptied, running"
        } else {
            "fault: emptied, stopped"
        });
        self.trace_event(|| format!("fault: the data directory of {name} is emptied"));
    }

    fn damage(&mut self, index: usize) {
        if !self.members[index].has_data || self.must_keep_data(index) {
            return;
        }
        self.kill(index);
        self.members[index].corrupt = true;
        self.coverage.hit("fault: damaged data");
        let name = self.members[index].name.clone();
        self.trace_event(|| format!("fault: the files of {name} are damaged"));
    }

    /// Deletes a member entirely, as after a disk failure or the manual deletion of its directory.
    fn vanish(&mut self, index: usize) {
        if self.must_keep_data(index) {
            return;
        }
        let gone = self.members.remove(index);
        // Its successor continues to try the configuration that it got for failing with the other one.
        self.configurations.failed_newcomers += u32::from(gone.had_nothing_to_lose);
        self.coverage.hit("fault: nothing left of a member");
        self.trace_event(|| format!("fault: {} is deleted", gone.name));
    }

    /// Returns whether this member's data must be spared so that a majority keeps its data.
    fn must_keep_data(&mut self, index: usize) -> bool {
        if self.may_lose_majority {
            return false;
        }
        let before = std::mem::replace(&mut self.members[index].corrupt, true);
        let too_much = invariants::majority_lost(self);
        self.members[index].corrupt = before;
        too_much
    }

    fn partition(&mut self) {
        let now = self.now;
        let alone = self.rng.per_mille(600).then(|| self.rng.below(self.members.len()));
        for index in 0..self.members.len() {
            let away = alone.map_or_else(|| self.rng.per_mille(500), |alone| alone == index);
            let group = if away { 1 + self.rng.below(2) as u8 } else { 0 };
            self.join(index, group, now);
        }
        self.heal_at = Some(now + self.rng.between(500, 15_000));
        self.coverage.hit("fault: partition");
        let groups: Vec<_> = self
            .members
            .iter()
            .map(|member| format!("{}:{}", member.name, member.group))
            .collect();
        self.trace_event(|| format!("fault: partition {}", groups.join(" ")));
    }

    fn join(&mut self, index: usize, group: u8, now: i64) {
        let member = &mut self.members[index];
        if member.group != group {
            member.group = group;
            member.linked = now;
        }
    }

    /// Ends the partitions and machine failures whose time is up, and randomly restores a damaged record.
    pub fn heal(&mut self) {
        self.return_machines();
        if self.record.cluster_id != self.formed && self.rng.per_mille(100) {
            self.record.cluster_id = self.formed;
        }
        if self.heal_at.is_some_and(|when| when <= self.now) {
            self.heal_at = None;
            for index in 0..self.members.len() {
                self.join(index, 0, self.now);
            }
            self.trace_event(|| "the partition ends".into());
        }
    }

    /// Stops injecting faults. Lost data stays lost, and everything else is repaired.
    pub fn clear_faults(&mut self) {
        self.faulty = false;
        self.desired.paused = false;
        self.cut_off_until = 0;
        if let Some(etcd) = &mut self.etcd {
            etcd.entries.retain(|entry| entry.url != UNMANAGED_PEER_URL);
        }
        self.agree();
        self.fix_pods();
        self.clear_certificate_faults();
        // An administrator who sees a snapshot fail for lack of space has the volumes replaced.
        self.desired.replaces_misplaced |= self.full;
        if self.desired.options == bad_options() {
            self.desired.options = good_options(0);
        }
        // An administrator fixes a rejected version, and sometimes reverts a change that has just started.
        let started = self.etcd.as_ref().is_some_and(|etcd| etcd.versions.downgrade.is_some());
        if self.refused().is_some() || (started && self.rng.per_mille(500)) {
            self.desired.version = self.oldest().unwrap_or(self.desired.version);
            self.coverage.hit("spec: version put back");
        }
        self.heal_at = Some(self.now);
        self.heal();
        for member in &mut self.members {
            member.blocked = false;
            member.slow = false;
        }
        self.trace_event(|| "faults stop".into());
    }
}

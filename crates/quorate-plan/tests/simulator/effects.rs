//! Executes steps, on the platform or through etcd requests whose responses may be lost.

use std::cmp::Ordering;

use quorate_plan::{ClusterState, Deferral, MemberConfig, MemberName, Sides, Step, Transport};

use crate::{
    configuration::parse_pod,
    etcd::{Change, Etcd, Pending},
    expiry::Expiry,
    invariants::Violation,
    log::Log,
    model::{Model, SimMember, State, id_of},
    pods::Pod,
    versions::VersionState,
};

/// The result that the reconciler sees. An error does not reveal whether the step took effect.
pub type StepResult = Result<(), &'static str>;

impl Model {
    pub fn execute(&mut self, step: &Step) -> Result<StepResult, Violation> {
        if self.faulty && self.rng.per_mille(8) {
            self.coverage.hit("platform call failed");
            return Ok(Err("the call failed and had no effect"));
        }
        let now = self.now;
        match step {
            Step::Reserve { name, serial, config: template, predecessor, .. } => {
                let predecessor = predecessor.as_ref().and_then(|name| self.index(name));
                self.predecessor_node = predecessor.map(|index| self.members[index].node.clone());
                self.record.serial = *serial;
                if self.faulty && self.rng.per_mille(20) {
                    self.coverage.hit("serial given out, place not made");
                    return Ok(Err("the operator exited after recording the serial"));
                }
                self.coverage.hit("reserve");
                self.reserve(name, template);
                Ok(Ok(()))
            }
            Step::RecordFormed { cluster_id } => {
                self.record.cluster_id = Some(*cluster_id);
                self.formed = Some(*cluster_id);
                self.coverage.hit("bootstrap");
                Ok(Ok(()))
            }
            Step::Discard { name } => {
                self.coverage.hit("discard");
                if self.record.cluster_id.is_none() {
                    self.coverage.hit("bootstrap started over");
                }
                if let Some(member) = self.index(name).map(|index| &self.members[index]) {
                    let has_failed = member.had_nothing_to_lose || self.has_nothing_to_lose(member);
                    self.configurations.failed_newcomers += u32::from(has_failed && member.healthy_at == 0);
                    self.environment.release_nodes(member.uid);
                }
                self.members.retain(|member| member.name != *name);
                Ok(Ok(()))
            }
            Step::Adopt { name, .. } => panic!("cannot adopt {name} without the observation"),
            Step::WithdrawRestore(_) => panic!("{step:?}: only restore.rs makes requests"),
            Step::Admit { name, admission } => {
                self.coverage.hit("admit");
                let Some(index) = self.index(name) else {
                    return Ok(Err("no such member"));
                };
                self.members[index].admission = Some(admission.clone());
                if self.supervised {
                    self.members[index].created = now;
                }
                let formed = self.etcd.as_ref().is_some_and(|etcd| etcd.token == admission.token);
                if admission.state == ClusterState::New && !formed {
                    self.etcd = Some(Etcd::new(admission, &self.members, now));
                }
                Ok(Ok(()))
            }
            Step::Start { name, .. } => Ok(self.start(name)),
            Step::Stop { name } => {
                let Some(index) = self.index(name) else {
                    return Ok(Err("no such member"));
                };
                self.coverage.hit("restart on request");
                self.members[index].stop_process(now, 0, "");
                self.members[index].pod = self.create_pod(self.members[index].pod.template, false);
                Ok(Ok(()))
            }
            Step::Recreate { name, config: template } => {
                let Some(index) = self.index(name) else {
                    return Ok(Err("no such member"));
                };
                let (from, to) = (self.members[index].version, template.version);
                let had_nothing_to_lose = self.has_nothing_to_lose(&self.members[index]);
                let pod = self.build_pod(self.members[index].uid, template, false);
                let member = &mut self.members[index];
                member.had_nothing_to_lose = had_nothing_to_lose;
                member.stop_process(now, 0, "");
                member.pod = pod;
                if self.supervised && !member.started {
                    member.process = State::NotStarted;
                }
                member.version = template.version;
                let moves = member.transport != template.transport;
                member.options = template.options.clone();
                if let Some(access) = &mut self.access {
                    access.take_server_only(member);
                }
                member.transport = template.transport.clone();
                member.draining = member.draining.or(Some(now));
                self.coverage.hit(match (from.minor().cmp(&to.minor()), from != to, moves) {
                    (Ordering::Less, ..) => "roll: minor up",
                    (Ordering::Greater, ..) => "roll: minor down",
                    (_, true, _) => "roll: version",
                    (_, _, true) => "roll: transport",
                    _ => "roll: options",
                });
                Ok(Ok(()))
            }
            Step::Try { .. } => Ok(Ok(())),
            Step::Auth(change) => Ok(self.change_auth(change)),
            Step::UpdateInPlace { name } => Ok(self.update_in_place(name)),
            Step::Reconnect { name, .. } => Ok(self.reconnect(name)),
            Step::Snapshot { name, to } => Ok(self.begin_snapshot(name, *to)),
            Step::EnableDowngrade { to } => Ok(self.enable_downgrade(*to)),
            Step::AdvanceLog => Ok(self.advance_log()),
            Step::CancelDowngrade => Ok(self.cancel_downgrade()),
            Step::Defragment { .. }
            | Step::Compact { .. }
            | Step::DisarmNospace
            | Step::RecordJoin(_)
            | Step::Retire { .. }
            | Step::ReleaseClaim => {
                panic!("{step:?}: the model has no maintenance or migrations")
            }
            Step::Drain { name } => {
                self.coverage.hit("drain");
                Ok(self.set_draining(name, Some(now)))
            }
            Step::Undrain { name } => {
                self.coverage.hit("undrain");
                Ok(self.set_draining(name, None))
            }
            Step::AddAuthority { side } => Ok(self.add_authority(*side)),
            Step::UseAuthority { side, id } => Ok(self.use_authority(*side, id)),
            Step::DropAuthority { side, id } => Ok(self.drop_authority(*side, id)),
            Step::UpdatePeerUrl { id, peer_url, .. } => {
                let change = Change::Update { id: *id, url: peer_url.clone() };
                self.change(change, "update of a peer URL", "update of a peer URL: answer lost")
            }
            Step::AddLearner { peer_url, .. } => {
                let Some(member) = self.members.iter().find(|member| member.is_at(peer_url)) else {
                    return Ok(Err("no such place"));
                };
                let change = Change::Add { uid: member.uid, url: peer_url.clone() };
                self.change(change, "add", "add: answer lost")
            }
            Step::Promote { id, .. } => self.change(Change::Promote(*id), "promote", "promote: answer lost"),
            Step::Remove { id, .. } => self.change(Change::Remove(*id), "remove", "remove: answer lost"),
            Step::MoveLeader { from, to, .. } => self.move_leader(from.0, to.0),
        }
    }

    pub fn build_pod(&mut self, uid: u32, config: &MemberConfig, fresh: bool) -> Pod {
        let (template, setting) = parse_pod(config.pod());
        let current = self.member_by_uid(uid).map(|member| self.in_place.setting(member));
        if setting != current.unwrap_or_default() {
            self.in_place.set(uid, setting, self.now);
        }

        self.create_pod(template, fresh)
    }

    fn reserve(&mut self, name: &MemberName, template: &MemberConfig) {
        let uid = self.next_uid;
        self.next_uid += 1;
        self.names.insert(name.clone());
        let node = self.schedule();
        let pod = self.build_pod(uid, template, true);
        let follows_failure = self.has_newcomer_failed();
        self.configurations.failed_newcomers = self.configurations.failed_newcomers.saturating_sub(1);
        self.members.push(SimMember {
            uid,
            name: name.clone(),
            created: self.now,
            version: template.version,
            options: template.options.clone(),
            storage: self.storage,
            transport: template.transport.clone(),
            started_with: Transport::default(),
            leaf: Sides::default(),
            expiry: Expiry::default(),
            node,
            predecessor_node: self.predecessor_node.clone(),
            pod,
            admission: None,
            draining: None,
            returned: None,
            restart_requested: None,
            replace_requested: false,
            process: State::NotStarted,
            started: false,
            has_data: false,
            corrupt: false,
            blocked: false,
            amnesia: false,
            joined: false,
            boot_at: 0,
            exits: 0,
            served: false,
            linked: 0,
            group: 0,
            slow: self.faulty && self.rng.per_mille(100),
            log: Log::default(),
            commit: 0,
            form: VersionState::default(),
            healthy_at: 0,
            had_nothing_to_lose: follows_failure,
            last_report: None,
        });
    }

    fn start(&mut self, name: &MemberName) -> StepResult {
        self.index(name).map_or(Err("no such member"), |index| self.begin(index))
    }

    /// Starts a member's process, for either the operator or the platform.
    pub fn begin(&mut self, index: usize) -> StepResult {
        if self.machines.is_off(&self.members[index]) {
            return Err("its machine is off");
        }
        if self.unready(&self.members[index]).is_some() {
            return Err("its Pod is not ready");
        }
        if self.faulty && self.rng.per_mille(5) {
            // The data disappears after the observation, so only the guard can notice.
            self.empty(index);
        }
        let (now, guard) = (self.now, self.guard);
        let boot_at = now + self.rng.between(50, 500);
        self.renew_leaf(index);
        let lacks = self.lacks_certificates(&self.members[index].transport, index);
        let error = self.start_error(&self.members[index]);
        let member = &mut self.members[index];
        if member.admission.is_none() || member.running() {
            return Err("it may not start");
        }
        if lacks {
            member.process = State::Blocked { at: now };
            self.coverage.hit("start: refused, no certificate");
            return Err("its certificate is missing");
        }
        if let Some(error) = error.or(member.blocked.then_some("its port is taken")) {
            member.process = State::Blocked { at: now };
            return Err(error);
        }
        if member.started && !member.has_data {
            if guard {
                member.exit(now, "its data directory is empty, so it is not started");
                self.coverage.hit("start: refused, directory emptied");
                return Err("its data directory is empty");
            }
            member.amnesia = true;
            member.has_data = true;
        }
        member.started = true;
        member.started_with = member.transport.clone();
        member.process = State::Running { since: now };
        member.boot_at = boot_at;
        self.coverage.hit("start");
        Ok(())
    }

    fn set_draining(&mut self, name: &MemberName, since: Option<i64>) -> StepResult {
        let Some(index) = self.index(name) else {
            return Err("no such member");
        };
        let now = self.now;
        let member = &mut self.members[index];
        member.draining = since;
        if since.is_none() {
            member.returned = Some(now);
        }
        Ok(())
    }

    fn change(
        &mut self,
        change: Change,
        done: &'static str,
        lost: &'static str,
    ) -> Result<StepResult, Violation> {
        let Some(mut etcd) = self.etcd.take() else {
            return Ok(Err("nobody answers"));
        };
        let result = self.propose(&mut etcd, change, done, lost);
        self.etcd = Some(etcd);
        if result == Err("request timed out") {
            let timeout = self.rng.between(500, 3000);
            self.pass_time(timeout)?;
        }
        Ok(result)
    }

    fn propose(
        &mut self,
        etcd: &mut Etcd,
        change: Change,
        done: &'static str,
        lost: &'static str,
    ) -> StepResult {
        // A leader that has just lost its quorum still accepts requests.
        let known = etcd
            .leader
            .and_then(|leader| self.member_by_uid(leader))
            .filter(|leader| leader.joined);
        let Some(leader) = known else {
            return Err("request timed out");
        };
        let uid = leader.uid;
        if let Change::Remove(id) = &change
            && !etcd.entries.iter().any(|entry| entry.id == *id)
        {
            return Ok(());
        }
        if let Some(refusal) = etcd.refuses(&change, leader, &self.members, self.now) {
            if refusal == "unhealthy cluster" && matches!(change, Change::Add { .. }) {
                self.coverage.hit("add: refused, unhealthy cluster");
            }
            return Err(refusal);
        }
        if let Some(inactive) = self.inactive.filter(|inactive| *inactive != uid && etcd.voter(*inactive))
            && matches!(change, Change::Add { .. })
        {
            let active = etcd.entries.iter().filter(|entry| entry.uid != inactive);
            self.deferral =
                Some(Deferral { by: id_of(uid), active_peers: active.map(|entry| entry.id).collect() });
            return Err("unhealthy cluster");
        }
        if etcd.pending.is_some() {
            return Err("request timed out");
        }
        let index = {
            let Some(leader) = self.members.iter_mut().find(|member| member.uid == uid) else {
                return Err("nobody answers");
            };
            leader.log.append(etcd.term, 1);
            leader.log.len()
        };
        etcd.pending = Some(Pending { change, term: etcd.term, index });
        if self.faulty && self.rng.per_mille(60) {
            // The leader is partitioned with the entry in its log. The entry commits after the partition
            // heals, or never.
            let now = self.now;
            for member in self.members.iter_mut().filter(|member| member.uid == uid) {
                member.group = 7;
                member.linked = now;
            }
            self.heal_at = Some(now + self.rng.between(100, 2500));
            self.trace_event(|| "fault: the leader is partitioned during a request".into());
        }
        self.replicate(etcd, 200);
        if etcd.pending.is_some() {
            self.coverage.hit("call: commits late");
            return Err("request timed out");
        }
        self.coverage.hit(done);
        if self.faulty && self.rng.per_mille(80) {
            self.coverage.hit(lost);
            return Err("request timed out");
        }
        Ok(())
    }

    fn move_leader(&mut self, from: u64, to: u64) -> Result<StepResult, Violation> {
        let Some(mut etcd) = self.etcd.take() else {
            return Ok(Err("nobody answers"));
        };
        let leader = etcd.active_leader(&self.members).filter(|leader| id_of(leader.uid).0 == from);
        let reached = leader.and_then(|leader| {
            let target = |member: &&SimMember| member.joined && id_of(member.uid).0 == to;
            let target = self.members.iter().find(target).filter(|member| etcd.linked(leader, member))?;
            Some((target.uid, leader.log.clone()))
        });
        let stuck = self.faulty && self.rng.per_mille(50);
        let target = reached.filter(|_| !stuck).and_then(|(uid, log)| {
            let member = self.members.iter_mut().find(|member| member.uid == uid)?;
            member.log.follow(&log, u64::MAX / 2);
            Some(uid)
        });
        let result = match target.filter(|target| etcd.voter(*target)) {
            Some(target) => self.set_leader(&mut etcd, target).map(|()| true),
            None => Ok(false),
        };
        if result.is_ok() && target.is_some() {
            self.replicate(&mut etcd, 100);
        }
        self.etcd = Some(etcd);
        if result? {
            self.coverage.hit("leader moved");
            return Ok(Ok(()));
        }
        self.coverage.hit("leader move: no answer");
        self.pass_time(2000)?;
        Ok(Err("no answer within 2 s"))
    }
}

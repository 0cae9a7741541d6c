//! A model of etcd: leadership, log replication and membership changes.
//!
//! There is one cluster at a time, and all members share its applied member list. An election is won by a
//! member whose log is at least as recent as those of a quorum, so an acknowledged write can be lost only if
//! a voter forgets its log.
//!
//! Raft allows one uncommitted membership change, which commits later or never. etcd rejects changes until
//! connections are 5 s old (`--strict-reconfig-check`), allows one learner, rejects duplicate peer URLs, and
//! promotes a learner that has 90% of the log. It validates a change again when it applies it. A removed member
//! exits on its own. A member's client port stays closed until it has seen a leader.

use quorate_plan::{ClusterId, ClusterState, MemberId, Report, quorum, version::Minor};

use crate::{
    certificates::can_connect,
    invariants::Violation,
    model::{Model, SimMember, id_of},
    versions::{OLD_ENTRIES, Versions},
};

/// The peer URL of a manually added member.
pub const UNMANAGED_PEER_URL: &str = "http://10.0.0.9:2380";

pub struct Entry {
    pub id: MemberId,
    pub uid: u32,
    pub url: String,
    pub name: String,
    pub learner: bool,
}

#[derive(Clone, Debug)]
pub enum Change {
    Add { uid: u32, url: String },
    Promote(MemberId),
    Remove(MemberId),
    Update { id: MemberId, url: String },
}

/// A membership change that is in the leader's log but not committed. Raft allows only one.
pub struct Pending {
    pub change: Change,
    pub term: u64,
    pub index: u64,
}

pub struct Etcd {
    pub token: String,
    pub cluster_id: ClusterId,
    pub entries: Vec<Entry>,
    pub leader: Option<u32>,
    pub leader_since: i64,
    pub term: u64,
    pub term_start: u64,
    pub elect_at: i64,
    pub quorum_lost: Option<i64>,
    pub pending: Option<Pending>,
    /// The index up to which entries were acknowledged to clients.
    pub acked: u64,
    pub versions: Versions,
    /// The current time, for checking certificate expiry.
    pub now: i64,
}

impl Etcd {
    /// Returns the cluster that members with the state `new` form.
    pub fn new(admission: &quorate_plan::Admission, members: &[SimMember], now: i64) -> Self {
        let entries = admission
            .initial_cluster
            .iter()
            .filter_map(|peer| {
                let member = members.iter().find(|member| member.is_at(&peer.url))?;
                Some(Entry {
                    id: id_of(member.uid),
                    uid: member.uid,
                    url: peer.url.clone(),
                    name: peer.name.clone(),
                    learner: false,
                })
            })
            .collect();
        let hash = admission
            .token
            .bytes()
            .fold(7u64, |hash, byte| hash * 31 % 0xffff_fffb + u64::from(byte));
        Self {
            token: admission.token.clone(),
            cluster_id: ClusterId(hash),
            entries,
            leader: None,
            leader_since: 0,
            term: 1,
            term_start: 0,
            elect_at: now + 300,
            quorum_lost: None,
            pending: None,
            acked: 0,
            versions: Versions::default(),
            now,
        }
    }

    pub fn entry(&self, uid: u32) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.uid == uid)
    }

    pub fn voter(&self, uid: u32) -> bool {
        self.entry(uid).is_some_and(|entry| !entry.learner)
    }

    pub fn voters(&self) -> usize {
        self.entries.iter().filter(|entry| !entry.learner).count()
    }

    pub fn learners(&self) -> usize {
        self.entries.len() - self.voters()
    }

    fn up<'a>(&'a self, members: &'a [SimMember]) -> impl Iterator<Item = &'a SimMember> {
        members.iter().filter(|member| member.joined && self.voter(member.uid))
    }

    /// Returns the leader, if it has a quorum.
    pub fn active_leader<'a>(&self, members: &'a [SimMember]) -> Option<&'a SimMember> {
        let leader = members.iter().find(|member| Some(member.uid) == self.leader && member.joined)?;
        let reached = self.up(members).filter(|member| self.linked(leader, member)).count();
        (reached >= quorum(self.voters())).then_some(leader)
    }

    /// Returns the leader, if it can serve linearizable reads.
    pub fn serving<'a>(&self, members: &'a [SimMember]) -> Option<&'a SimMember> {
        self.active_leader(members).filter(|leader| leader.commit >= self.term_start)
    }

    /// Returns the result of a voter's `/readyz` check.
    pub fn ready(&self, member: &SimMember, members: &[SimMember]) -> bool {
        self.serving(members).is_some_and(|leader| self.follows(member, leader))
    }

    pub fn follows(&self, member: &SimMember, leader: &SimMember) -> bool {
        let votes = member.joined && self.voter(member.uid) && member.commit >= self.term_start;
        votes && self.linked(leader, member)
    }

    /// Returns whether a voter is serving and has its data.
    pub fn healthy(&self, member: &SimMember, members: &[SimMember]) -> bool {
        !member.lost() && self.ready(member, members)
    }

    /// Returns each member's response to Status. Unlisted members return none, because a leftover process of
    /// another attempt would report another cluster.
    pub fn reports(&self, members: &[SimMember]) -> Vec<Option<Report>> {
        // Find the leader only once. Finding it for each member would dominate the cost of a pass.
        let leader = self.active_leader(members);
        let listed = |member: &&SimMember| self.entry(member.uid).is_some();
        members
            .iter()
            .map(|member| Some(member).filter(listed).and_then(|item| self.report(item, leader)))
            .collect()
    }

    /// Returns a member's response to Status, or `None` until it has seen a leader.
    fn report(&self, member: &SimMember, leader: Option<&SimMember>) -> Option<Report> {
        let serving = leader.filter(|leader| leader.commit >= self.term_start);
        let leader = leader.filter(|leader| self.linked(leader, member));
        let newer = member.minor() >= Minor::V3_6;
        (member.joined && member.served).then(|| Report {
            id: id_of(member.uid),
            cluster_id: self.cluster_id,
            leader: leader.map(|leader| id_of(leader.uid)),
            term: self.term,
            learner: !self.voter(member.uid),
            raft_index: member.commit,
            applied_index: member.commit,
            db_size: 0,
            db_size_in_use: 0,
            version: member.version.to_string(),
            storage: member.form.storage.filter(|_| newer),
            downgrade: self.versions.downgrade.filter(|_| newer),
            cluster_version: member.form.cluster,
            raft_snapshots: Some(member.form.snapshots),
            revision: 0,
            alarms: Vec::new(),
            ready: serving.is_some_and(|leader| self.follows(member, leader)),
        })
    }

    /// Returns whether two processes can exchange messages.
    pub fn linked(&self, member: &SimMember, other: &SimMember) -> bool {
        member.group == other.group && can_connect(self, member, other)
    }

    /// Returns whether a committed change passes etcd's `ValidateConfigurationChange`. The member list may have changed
    /// since the request. A change of an unknown member, or the promotion of a voter, has no effect in any case.
    fn is_valid(&self, change: &Change) -> bool {
        match change {
            Change::Add { uid, url } => {
                self.learners() == 0
                    && self.entries.iter().all(|entry| entry.uid != *uid && entry.url != *url)
            }
            Change::Update { id, url } => {
                self.entries.iter().all(|entry| entry.id == *id || entry.url != *url)
            }
            Change::Promote(_) | Change::Remove(_) => true,
        }
    }

    fn apply(&mut self, change: Change) {
        if !self.is_valid(&change) {
            return;
        }

        match change {
            Change::Add { uid, url } => {
                self.entries
                    .push(Entry { id: id_of(uid), uid, url, name: String::new(), learner: true });
            }
            Change::Promote(id) => {
                self.entries
                    .iter_mut()
                    .filter(|entry| entry.id == id)
                    .for_each(|entry| entry.learner = false);
            }
            Change::Remove(id) => self.entries.retain(|entry| entry.id != id),
            Change::Update { id, url } => {
                self.entries
                    .iter_mut()
                    .filter(|entry| entry.id == id)
                    .for_each(|entry| entry.url.clone_from(&url));
            }
        }
    }
}

impl Model {
    /// Advances the simulated time, and etcd with it.
    pub fn pass_time(&mut self, milliseconds: i64) -> Result<(), Violation> {
        let mut left = milliseconds;
        while left > 0 {
            let slice = left.min(700);
            left -= slice;
            self.now += slice;
            if let Some(etcd) = &mut self.etcd {
                etcd.now = self.now;
            }
            self.apply_lasting_fault();
            self.apply_environment();
            self.supervise();
            self.boot();
            self.apply_lasting_fault();
            self.apply_settings();
            self.keep_snapshots();
            if let Some(mut etcd) = self.etcd.take() {
                let result = self.tick_etcd(&mut etcd, slice);
                self.etcd = Some(etcd);
                result?;
            }
            self.record_availability(slice);
        }
        Ok(())
    }

    /// Lets newly started processes open their data, or discover the cluster from their peers.
    fn boot(&mut self) {
        let now = self.now;
        for index in 0..self.members.len() {
            let member = &self.members[index];
            if !member.running() || member.joined || now < member.boot_at {
                continue;
            }
            if !self.environment.can_run_options(&member.options) {
                self.members[index].exit(now, "flag provided but not defined: -no-such-flag");
                self.coverage.hit("roll: ended for a bad flag");
                continue;
            }
            if member.corrupt {
                self.members[index].exit(now, "wal: crc mismatch");
                continue;
            }
            if !member.has_data && !member.amnesia {
                let admission = member.admission.clone();
                let fits = admission.is_some_and(|admission| match admission.state {
                    ClusterState::New => true,
                    ClusterState::Existing => self.confirmed_by_a_peer(index, &admission.initial_cluster),
                });
                if !fits {
                    self.members[index].exit(now, "discovery failed: error validating peerURLs");
                    continue;
                }
            }
            if let Some(log_line) = self.startup_error(&self.members[index]) {
                self.members[index].exit(now, log_line);
                self.coverage.hit(if log_line == OLD_ENTRIES {
                    "start: old raft entries"
                } else {
                    "start: refused, version"
                });
                continue;
            }
            let member = &mut self.members[index];
            member.form.begin(member.version.minor());
            member.has_data = true;
            member.joined = true;
            member.linked = member.linked.max(now);
        }
    }

    /// Returns whether a reachable peer has the member list that this member was configured with.
    fn confirmed_by_a_peer(&self, index: usize, reported: &[quorate_plan::Peer]) -> bool {
        let member = &self.members[index];
        let Some(etcd) = &self.etcd else {
            return false;
        };
        let peer =
            |other: &SimMember| other.joined && etcd.linked(member, other) && etcd.entry(other.uid).is_some();
        reported.len() == etcd.entries.len()
            && etcd
                .entries
                .iter()
                .all(|entry| reported.iter().any(|peer| peer.url == entry.url))
            && self.members.iter().any(peer)
    }

    fn tick_etcd(&mut self, etcd: &mut Etcd, slice: i64) -> Result<(), Violation> {
        self.stop_removed(etcd);
        self.lead(etcd)?;
        self.write(etcd);
        self.replicate(etcd, slice);
        self.follow_versions(etcd);
        self.record_health(etcd);
        self.record_blocked_renewals(etcd);
        Ok(())
    }

    /// Makes removed members exit once they learn of their removal. Their exit code does not show the cause.
    fn stop_removed(&mut self, etcd: &Etcd) {
        let Some(group) = etcd.active_leader(&self.members).map(|leader| leader.group) else {
            return;
        };
        let now = self.now;
        for index in 0..self.members.len() {
            let member = &mut self.members[index];
            if member.joined && member.group == group && etcd.entry(member.uid).is_none() {
                member.exit(now, "the member has been permanently removed from the cluster");
                self.coverage.hit("removed member ended by itself");
            }
        }
    }

    fn lead(&mut self, etcd: &mut Etcd) -> Result<(), Violation> {
        if let Some(leader) = etcd.leader {
            let present =
                etcd.voter(leader) && self.members.iter().any(|member| member.uid == leader && member.joined);
            if present && etcd.active_leader(&self.members).is_some() {
                etcd.quorum_lost = None;
                return Ok(());
            }
            // A leader that lost its quorum notices after an election timeout.
            let since = *etcd.quorum_lost.get_or_insert(self.now);
            if present && self.now - since < 1000 {
                return Ok(());
            }
            etcd.leader = None;
            etcd.elect_at = self.now + self.rng.between(100, 2500);
            if present {
                self.coverage.hit("quorum lost");
            }
        }
        if self.now < etcd.elect_at {
            return Ok(());
        }
        let needed = quorum(etcd.voters());
        let mut fit = Vec::new();
        for candidate in etcd.up(&self.members) {
            let peers = || etcd.up(&self.members).filter(|peer| etcd.linked(peer, candidate));
            if peers().filter(|peer| peer.log.rank() <= candidate.log.rank()).count() >= needed {
                fit.push(candidate.uid);
            }
        }
        if fit.is_empty() {
            return Ok(());
        }
        let elected = fit[self.rng.below(fit.len())];
        self.set_leader(etcd, elected)
    }

    pub fn set_leader(&mut self, etcd: &mut Etcd, elected: u32) -> Result<(), Violation> {
        let now = self.now;
        etcd.term += 1;
        etcd.leader = Some(elected);
        etcd.leader_since = now;
        etcd.quorum_lost = None;
        self.coverage.hit("election");
        let Some(leader) = self.members.iter_mut().find(|member| member.uid == elected) else {
            return Ok(());
        };
        let held = leader.log.len();
        leader.log.append(etcd.term, 1);
        etcd.term_start = leader.log.len();
        let name = leader.name.clone();
        let is_kept = |pending: &Pending| leader.log.term_at(pending.index) == Some(pending.term);
        if etcd.pending.as_ref().is_some_and(|pending| !is_kept(pending)) {
            etcd.pending = None;
            self.coverage.hit("call: never commits");
        }
        self.trace_event(|| format!("etcd: {name} leads in term {} with {held} entries", etcd.term));
        if held < etcd.acked {
            return Err(Violation::new(
                "acknowledged write lost",
                format!("{name} leads with {held} entries, and {} were acknowledged", etcd.acked),
            ));
        }
        Ok(())
    }

    fn write(&mut self, etcd: &Etcd) {
        let most = if self.quiet { 10 } else { 900 };
        let entries = if self.formed.is_some() {
            self.rng.below(most) as u64
        } else {
            1
        };
        let Some(leader) = etcd.active_leader(&self.members).map(|leader| leader.uid) else {
            return;
        };
        if let Some(member) = self.members.iter_mut().find(|member| member.uid == leader) {
            member.log.append(etcd.term, entries);
        }
    }

    /// Replicates the leader's log to the reachable members, and commits and applies the entries that a
    /// quorum has.
    pub fn replicate(&mut self, etcd: &mut Etcd, slice: i64) {
        let Some(at) = self
            .members
            .iter()
            .position(|member| Some(member.uid) == etcd.leader && member.joined)
        else {
            return;
        };
        let leader = &self.members[at];
        let reached: Vec<bool> = self
            .members
            .iter()
            .map(|member| member.joined && etcd.linked(leader, member))
            .collect();
        let (log, form, applied) = (leader.log.clone(), leader.form.clone(), leader.commit);
        let mut matched = Vec::new();
        for (index, member) in self.members.iter_mut().enumerate() {
            if !reached[index] || !member.joined {
                continue;
            }
            let Some(entry) = etcd.entries.iter_mut().find(|entry| entry.uid == member.uid) else {
                continue;
            };
            if index != at {
                // The leader remembers this member's progress, and expects it to still have those entries.
                if member.amnesia
                    && etcd.leader_since < member.linked
                    && member.log.len() == 0
                    && log.len() > 1
                {
                    member.exit(self.now, "panic: tocommit(41) is out of range [lastIndex(0)]");
                    continue;
                }
                if member.form.receive(member.log.len(), &form, applied) {
                    self.coverage.hit("raft snapshot: received");
                }
                let rate = if member.slow { 2 } else { 40 };
                member.log.follow(&log, (slice * rate) as u64);
            }
            if entry.name.is_empty() && member.log.len() * 2 > log.len() {
                entry.name.clone_from(&member.name.0);
            }
            if !entry.learner {
                matched.push(member.log.len());
            }
        }
        matched.sort_unstable_by(|a, b| b.cmp(a));
        let needed = quorum(etcd.voters());
        let commit = matched.get(needed - 1).copied().unwrap_or_default();
        if commit < etcd.term_start {
            return;
        }
        for (member, _) in self
            .members
            .iter_mut()
            .zip(reached)
            .filter(|(member, reached)| *reached && member.joined)
        {
            if etcd.entry(member.uid).is_some() {
                member.commit = member.commit.max(commit.min(member.log.len()));
                member.served = true;
            }
        }
        if self.formed.is_some() && commit > etcd.acked {
            etcd.acked = commit;
            self.coverage.hit("write acknowledged");
        }
        if let Some(pending) = etcd.pending.take_if(|pending| pending.index <= commit) {
            self.trace_event(|| format!("etcd: committed {:?}", pending.change));
            etcd.apply(pending.change);
            if etcd.leader.is_some_and(|leader| !etcd.voter(leader)) {
                etcd.leader = None;
                etcd.elect_at = self.now + self.rng.between(1000, 1700);
            }
        }
    }

    /// Records when each member was last healthy, because the operator acts on a slightly stale observation.
    pub fn record_health(&mut self, etcd: &Etcd) {
        // Find the leader only once. This function dominates the run time of a seed.
        let leader = etcd.serving(&self.members);
        let ready = |member: &SimMember| leader.is_some_and(|leader| etcd.follows(member, leader));
        let healthy: Vec<bool> = self.members.iter().map(|member| !member.lost() && ready(member)).collect();
        for (member, healthy) in self.members.iter_mut().zip(healthy) {
            if healthy {
                member.healthy_at = self.now;
            }
        }
    }
}

#[test]
fn a_late_change_is_validated_against_the_current_members() {
    let admission = quorate_plan::Admission {
        state: ClusterState::New,
        initial_cluster: Vec::new(),
        token: String::new(),
        id: None,
    };
    let mut etcd = Etcd::new(&admission, &[], 0);
    let add = |uid, url: &str| Change::Add { uid, url: url.into() };

    for (change, urls) in [
        (add(1, "a"), "a"),
        // A second learner.
        (add(2, "b"), "a"),
        (Change::Promote(id_of(1)), "a"),
        // A member or a URL that exists.
        (add(1, "b"), "a"),
        (add(2, "a"), "a"),
        (add(2, "b"), "ab"),
        (Change::Update { id: id_of(2), url: "a".into() }, "ab"),
        (Change::Update { id: id_of(2), url: "c".into() }, "ac"),
    ] {
        etcd.apply(change.clone());
        assert_eq!(String::from_iter(etcd.entries.iter().map(|entry| &*entry.url)), urls, "{change:?}");
    }
}

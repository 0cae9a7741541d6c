//! Matches the entries of etcd's member list with the members on the platform. Most rules work on this view.

use jiff::Timestamp;

use super::{
    divergence::{Divergence, Outcome},
    evidence,
    name::{MemberId, MemberName},
    quorum::quorum,
    world::{Member, MemberListEntry, Membership, Report, SourceMember, World},
};

/// etcd's member list, with each entry matched to its member on the platform.
pub(super) struct View<'a> {
    pub(super) world: &'a World,
    pub(super) now: Timestamp,
    pub(super) voters: Vec<ListedMember<'a>>,
    pub(super) learners: Vec<ListedMember<'a>>,
}

/// An entry of etcd's member list, and the member behind it.
#[derive(Clone, Copy)]
pub(super) struct ListedMember<'a> {
    pub(super) listed: &'a MemberListEntry,
    /// The member on the platform, or `None` if there is none for this entry.
    pub(super) member: Option<&'a Member>,
    /// Whether the member was added outside Quorate: it does not exist on the platform, and Quorate assigned
    /// neither its name nor a peer URL.
    pub(super) unmanaged: bool,
    /// The source member that responded for this entry during a migration.
    pub(super) source_member: Option<&'a SourceMember>,
}

impl<'a> View<'a> {
    pub(super) fn new(world: &'a World, list: &'a [MemberListEntry], now: Timestamp) -> Self {
        let entries = list.iter().map(|listed| ListedMember::new(world, listed));
        let (learners, voters) = entries.partition(|entry| entry.listed.learner);
        Self { world, now, voters, learners }
    }

    /// Returns the members on the platform that are not in etcd's member list.
    pub(super) fn unlisted(&self) -> impl Iterator<Item = &'a Member> {
        self.world
            .members
            .iter()
            .filter(|member| !self.listed_members().any(|entry| entry.is(&member.name)))
    }

    pub(super) fn listed_members(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        self.voters.iter().chain(&self.learners)
    }

    /// Returns the voters that Quorate manages. Unmanaged voters count toward the quorum too.
    pub(super) fn managed_voters(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        self.voters.iter().filter(|entry| !entry.unmanaged)
    }

    /// Returns the members that were added outside Quorate.
    pub(super) fn unmanaged(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        self.listed_members().filter(|entry| entry.unmanaged)
    }

    /// Returns the source members of a migration in progress.
    pub(super) fn source_members(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        let is_migrating = self.world.record.open_join().is_some();
        self.listed_members().filter(move |entry| is_migrating && entry.unmanaged)
    }

    /// Returns the voters that are serving and have their data.
    pub(super) fn healthy(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        self.voters.iter().filter(|entry| entry.is_healthy(self.world))
    }

    /// Returns the voters that Quorate manages and that are not healthy.
    pub(super) fn unhealthy_managed(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        self.managed_voters().filter(|entry| !entry.is_healthy(self.world))
    }

    /// The quorum check for a step that takes one voter down.
    pub(super) fn may_lose(&self, leaving: &ListedMember<'_>) -> Result<(), String> {
        // Abandoning a migration can leave a single source member. Both voters then vote for the last removal.
        if self.voters.len() == 2 && self.healthy().count() == 2 && self.world.desired_size() == 0 {
            return Ok(());
        }

        self.may_lose_all(|entry| entry.listed.id == leaving.listed.id)
    }

    /// The quorum check that guards every disruption. Succeeds if the healthy voters that stay form a quorum of
    /// both the current and the resulting membership. The error names the unhealthy voters.
    ///
    /// These are its callers:
    ///
    /// * `changes/departure.rs`: every restart, update, defragmentation and removal of a voter; `scale`,
    ///   `restart`, `replace` and `host remove` only store a request.
    /// * `changes/moves.rs`: the start of a planned move.
    /// * `rules/recreate.rs`: the update of a stopped voter.
    /// * `rules/in_place.rs`: new labels, or less CPU or memory, for a healthy voter.
    /// * `rules/join.rs`: the removal of a source member.
    /// * In `quorate-standalone`, `hosts/platform/commit.rs`: requests that drain or drop a host, or change its
    ///   address.
    /// * In `quorate-standalone`, `hosts/admin/uninstall.rs`: `quorate host uninstall --wipe`.
    pub(super) fn may_lose_all(&self, is_leaving: impl Fn(&ListedMember<'_>) -> bool) -> Result<(), String> {
        let staying = self.voters.iter().filter(|entry| !is_leaving(entry));
        let (healthy, unhealthy): (Vec<_>, Vec<_>) =
            staying.partition(|entry| entry.is_dependable(self.world));
        let remaining = healthy.len();

        // The smaller membership never has a larger quorum, so checking the current membership is enough.
        let needed = quorum(self.voters.len());
        if remaining >= needed {
            return Ok(());
        }

        let names: Vec<_> = unhealthy.into_iter().map(ListedMember::label).collect();
        let detail = if names.is_empty() {
            String::new()
        } else {
            format!("; unhealthy: {}", names.join(", "))
        };
        Err(format!(
            "only {remaining} of {} voters would remain healthy, and quorum needs {needed}{detail}",
            self.voters.len()
        ))
    }

    /// Returns whether too few voters have their data to form a quorum.
    pub(super) fn majority_data_lost(&self) -> bool {
        let intact = self.voters.iter().filter(|entry| entry.data_loss_evidence().is_none()).count();
        intact < quorum(self.voters.len())
    }

    /// Returns whether the members were found to have different data.
    pub(super) fn data_differs(&self) -> bool {
        matches!(self.world.divergence, Some(Divergence { outcome: Outcome::Differ(_), .. }))
    }

    /// Returns the leader from the report with the highest term. Reports without a leader are skipped,
    /// because a partitioned voter reports no leader in the same term.
    pub(super) fn leader(&self) -> Option<MemberId> {
        self.voters
            .iter()
            .filter_map(ListedMember::report)
            .filter_map(|report| report.leader.map(|leader| (report.term, leader)))
            .max_by_key(|(term, _)| *term)
            .map(|(_, leader)| leader)
    }
}

impl<'a> ListedMember<'a> {
    fn new(world: &'a World, listed: &'a MemberListEntry) -> Self {
        let member = member_for(world, listed);
        let unmanaged = is_unmanaged(world, listed);
        let source_member = if unmanaged {
            source_member_for(world, listed)
        } else {
            None
        };

        Self { listed, member, unmanaged, source_member }
    }

    /// Returns the status that the member reported in this pass.
    pub(super) fn report(&self) -> Option<&'a Report> {
        match self.member {
            Some(member) => member.report.as_ref(),
            None => self.source_member?.report.as_ref(),
        }
    }

    /// Returns whether this entry belongs to the member `name`.
    pub(super) fn is(&self, name: &MemberName) -> bool {
        self.member.is_some_and(|member| member.name == *name)
    }

    /// Returns the member's name for messages, or its ID if it has no name yet.
    pub(super) fn label(&self) -> String {
        match self.member {
            Some(member) => member.name.0.clone(),
            None if !self.listed.name.is_empty() => self.listed.name.clone(),
            None => format!("member {}", self.listed.id),
        }
    }

    /// Returns whether the member is drained. Rules finish with a drained member before they start on
    /// another.
    pub(super) fn is_drained(&self) -> bool {
        self.member.is_some_and(|member| member.draining.is_some())
    }

    /// Returns whether the member serves linearizable reads as a voter, with the expected member ID and
    /// cluster ID.
    pub(super) fn is_serving(&self, world: &World) -> bool {
        let Some(report) = self.report() else {
            return false;
        };

        let is_running = self.member.is_none_or(Member::running);
        let has_expected_ids =
            report.id == self.listed.id && world.record.cluster_id == Some(report.cluster_id);
        is_running && report.ready && has_expected_ids
    }

    /// Returns whether the member is serving and has its data.
    pub(super) fn is_healthy(&self, world: &World) -> bool {
        self.is_serving(world) && self.data_loss_evidence().is_none()
    }

    /// Returns whether the member is healthy and can be expected to stay so.
    fn is_dependable(&self, world: &World) -> bool {
        self.is_healthy(world) && self.member.is_none_or(|member| world.lost_node(member).is_none())
    }

    /// Returns whether the member keeps failing etcd's initial corruption check, and may be replaced if the
    /// other voters agree on their data.
    pub(super) fn awaits_comparison(&self, world: &World) -> bool {
        let crash_log = self.member.and_then(Member::crash_loop_log);
        world.may_outvote() && crash_log.is_some_and(evidence::reports_divergence)
    }

    /// Describes a member that was added outside Quorate, and what to do about it.
    pub(super) fn unmanaged_message(&self) -> String {
        let MemberListEntry { id, peer_urls, .. } = self.listed;
        format!(
            "{} at {} was added manually, so Quorate neither starts nor removes it; run it yourself, or \
             remove it with `etcdctl member remove {id}` and add members through spec.size",
            self.label(),
            peer_urls.join(", ")
        )
    }

    /// Returns the evidence that the member's data is lost, if there is any.
    pub(super) fn data_loss_evidence(&self) -> Option<String> {
        match self.member {
            Some(member) => member.data_loss_evidence(),
            None if self.unmanaged => None,
            None => Some("the member no longer exists".into()),
        }
    }
}

/// Returns the confirmed member list of a cluster that has formed.
pub(super) fn confirmed_view(world: &World, now: Timestamp) -> Option<View<'_>> {
    let Membership::Known(list) = &world.membership else {
        return None;
    };

    let has_formed = world.record.cluster_id.is_some();
    has_formed.then(|| View::new(world, list, now))
}

/// Returns whether Quorate created an entry, judging by its name or, if it never started, by its peer URL.
fn is_managed(world: &World, listed: &MemberListEntry) -> bool {
    listed.is_named_for(&world.cluster)
        || (listed.name.is_empty() && listed.peer_urls.iter().any(|url| world.record.newest.contains(url)))
}

/// Returns the platform member for an entry. It is matched by its recorded ID, else by name once it has
/// started, else by peer URL.
pub(super) fn member_for<'a>(world: &'a World, listed: &MemberListEntry) -> Option<&'a Member> {
    let members = &world.members;
    let by_id = members.iter().find(|member| {
        member
            .admission
            .as_ref()
            .is_some_and(|admission| admission.id == Some(listed.id))
    });
    if by_id.is_some() {
        return by_id;
    }

    if listed.name.is_empty() {
        members.iter().find(|member| member.is_at(&listed.peer_urls))
    } else {
        members.iter().find(|member| member.name.0 == listed.name)
    }
}

fn source_member_for<'a>(world: &'a World, listed: &MemberListEntry) -> Option<&'a SourceMember> {
    world
        .source_members
        .iter()
        .find(|member| member.report.as_ref().is_some_and(|report| report.id == listed.id))
}

impl World {
    /// Returns the desired number of members that Quorate manages. It differs from `spec.size` only because
    /// of a migration.
    pub(super) fn desired_size(&self) -> usize {
        let size = self.desired.size.get();
        let Some(join) = self.record.join() else {
            return size;
        };

        let source_voters = match &self.membership {
            Membership::Known(list) => list
                .iter()
                .filter(|member| !member.learner && is_unmanaged(self, member))
                .count(),
            Membership::Unknown { .. } => join.endpoints.len(),
        };

        join.desired_size(size, source_voters, self.desired.join_request)
    }
}

fn is_unmanaged(world: &World, listed: &MemberListEntry) -> bool {
    member_for(world, listed).is_none() && !is_managed(world, listed)
}

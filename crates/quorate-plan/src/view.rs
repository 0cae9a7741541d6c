//! etcd's member list and the members that exist, joined: what every rule looks at.

use jiff::Timestamp;

use super::{
    divergence::{Divergence, Outcome},
    evidence,
    name::{MemberId, MemberName},
    quorum::quorum,
    world::{Incarnation, Listed, Membership, OldMember, Report, World},
};

/// A confirmed member list beside the incarnations that stand behind its entries.
pub(super) struct View<'a> {
    pub(super) world: &'a World,
    pub(super) now: Timestamp,
    pub(super) voters: Vec<Seat<'a>>,
    pub(super) learners: Vec<Seat<'a>>,
}

/// One entry of the member list, and who sits there.
#[derive(Clone, Copy)]
pub(super) struct Seat<'a> {
    pub(super) listed: &'a Listed,
    /// `None` when nothing exists any more (or yet) for this entry.
    pub(super) incarnation: Option<&'a Incarnation>,
    /// Whether a person added it beside Quorate: nothing exists for it, and neither its name nor a peer URL is of Quorate's making.
    pub(super) by_hand: bool,
    /// Who answered for it, of the members of a cluster that is being joined.
    pub(super) old: Option<&'a OldMember>,
}

impl<'a> View<'a> {
    pub(super) fn new(world: &'a World, list: &'a [Listed], now: Timestamp) -> Self {
        let seats = list.iter().map(|listed| {
            let incarnation = sitting(world, listed);
            let by_hand = is_by_hand(world, listed);
            let old = world
                .old
                .iter()
                .find(|one| by_hand && one.report.as_ref().is_some_and(|report| report.id == listed.id));
            Seat { listed, incarnation, by_hand, old }
        });
        let (learners, voters) = seats.partition(|seat| seat.listed.learner);
        Self { world, now, voters, learners }
    }

    /// Incarnations that stand behind no entry of the list.
    pub(super) fn unlisted(&self) -> impl Iterator<Item = &'a Incarnation> {
        self.world.incarnations.iter().filter(|one| !self.seats().any(|seat| seat.is(&one.name)))
    }

    pub(super) fn seats(&self) -> impl Iterator<Item = &Seat<'a>> {
        self.voters.iter().chain(&self.learners)
    }

    /// The voters that Quorate looks after. All count for the quorum.
    pub(super) fn own_voters(&self) -> impl Iterator<Item = &Seat<'a>> {
        self.voters.iter().filter(|seat| !seat.by_hand)
    }

    /// The members that a person added beside Quorate.
    pub(super) fn by_hand(&self) -> impl Iterator<Item = &Seat<'a>> {
        self.seats().filter(|seat| seat.by_hand)
    }

    /// The same while the cluster is being joined.
    pub(super) fn old(&self) -> impl Iterator<Item = &Seat<'a>> {
        self.by_hand().filter(|_| self.world.record.open_join().is_some())
    }

    /// The voters that serve now and whose data is there.
    pub(super) fn healthy(&self) -> impl Iterator<Item = &Seat<'a>> {
        self.voters.iter().filter(|seat| seat.healthy(self.world))
    }

    /// The one disruption gate: would the voters that are up now still be a quorum, of the old and of the new
    /// membership, if this member went away? The refusal says who is missing.
    pub(super) fn may_lose(&self, leaving: &Seat<'_>) -> Result<(), String> {
        let left = self.healthy().filter(|seat| seat.listed.id != leaving.listed.id).count();
        // The quorum of the smaller membership is never larger, so the old one decides.
        let needed = quorum(self.voters.len());
        // The way back to a single old member: both vote for the removal.
        let last = self.voters.len() == 2 && self.healthy().count() == 2 && self.world.wanted() == 0;
        if left >= needed || last {
            return Ok(());
        }
        Err(format!(
            "{left} healthy voters would be left of {}, and a quorum is {needed}{}",
            self.voters.len(),
            self.unhealthy_names(leaving.listed.id)
        ))
    }

    /// Whether the voters that have their data are no quorum any more.
    pub(super) fn majority_data_lost(&self) -> bool {
        let intact = self.voters.iter().filter(|seat| seat.data_fault().is_none()).count();
        intact < quorum(self.voters.len())
    }

    /// Whether the members were found to hold different data: then nobody knows whose is right.
    pub(super) fn data_differs(&self) -> bool {
        matches!(self.world.divergence, Some(Divergence { outcome: Outcome::Differ(_), .. }))
    }

    fn unhealthy_names(&self, except: MemberId) -> String {
        let names: Vec<_> = self
            .voters
            .iter()
            .filter(|seat| seat.listed.id != except && !seat.healthy(self.world))
            .map(|seat| seat.label())
            .collect();
        if names.is_empty() { String::new() } else { format!("; not healthy: {}", names.join(", ")) }
    }

    /// The leader, as the newest answer that knows one has it: a voter that is cut off knows none, in the same term.
    pub(super) fn leader(&self) -> Option<MemberId> {
        self.voters
            .iter()
            .filter_map(Seat::report)
            .filter_map(|report| report.leader.map(|leader| (report.term, leader)))
            .max_by_key(|(term, _)| *term)
            .map(|(_, leader)| leader)
    }
}

impl<'a> Seat<'a> {
    /// What it said of itself in this pass.
    pub(super) fn report(&self) -> Option<&'a Report> {
        self.incarnation.map_or(self.old.and_then(|one| one.report.as_ref()), |one| one.report.as_ref())
    }

    /// Whether this is the seat of the incarnation of that name.
    pub(super) fn is(&self, name: &MemberName) -> bool {
        self.incarnation.is_some_and(|one| one.name == *name)
    }

    /// How people call it: by its name, or by its ID when it has none yet.
    pub(super) fn label(&self) -> String {
        match self.incarnation {
            Some(one) => one.name.0.clone(),
            None if !self.listed.name.is_empty() => self.listed.name.clone(),
            None => format!("member {}", self.listed.id),
        }
    }

    /// Whether clients were told to leave it: whatever takes one voter down goes on with that one before another is begun.
    pub(super) fn begun(&self) -> bool {
        self.incarnation.is_some_and(|one| one.draining.is_some())
    }

    /// Whether it answers as the member it is, as a voter, with linearizable reads.
    pub(super) fn serving(&self, world: &World) -> bool {
        self.incarnation.is_none_or(Incarnation::running)
            && self.report().is_some_and(|report| {
                report.ready
                    && report.id == self.listed.id
                    && world.record.cluster_id == Some(report.cluster_id)
            })
    }

    /// Whether it serves and its data is where it should be.
    pub(super) fn healthy(&self, world: &World) -> bool {
        self.serving(world) && self.data_fault().is_none()
    }

    /// Whether it does not start because its data differs from a peer's, and the spec leaves the verdict to the others.
    pub(super) fn awaits_verdict(&self, world: &World) -> bool {
        world.may_outvote()
            && self.incarnation.and_then(Incarnation::keeps_ending).is_some_and(evidence::of_a_difference)
    }

    /// What a member that a person added is, and what to do with it.
    pub(super) fn words_by_hand(&self) -> String {
        let Listed { id, peer_urls, .. } = self.listed;
        format!(
            "{} at {} was added by hand, so it is neither started nor removed here: run it yourself, or take it out with \
             `etcdctl member remove {id}`; more members come by spec.size",
            self.label(),
            peer_urls.join(", ")
        )
    }

    /// Why its data counts as lost; `None` while there is no evidence.
    pub(super) fn data_fault(&self) -> Option<String> {
        match self.incarnation {
            Some(one) => one.data_fault(),
            None if self.by_hand => None,
            None => Some("nothing of it exists any more".into()),
        }
    }
}

/// Whether an entry is of Quorate's making: by its name, or as long as it never started by its peer URL.
fn is_own(world: &World, listed: &Listed) -> bool {
    listed.is_named_for(&world.cluster)
        || (listed.name.is_empty() && listed.peer_urls.iter().any(|url| world.record.newest.contains(url)))
}

/// The incarnation behind an entry: by ID where it is recorded, by name once it started, by peer URL before.
pub(super) fn sitting<'a>(world: &'a World, listed: &Listed) -> Option<&'a Incarnation> {
    let recorded =
        |one: &&Incarnation| one.admission.as_ref().and_then(|a| a.id).is_some_and(|id| id == listed.id);
    let named = |one: &&Incarnation| !listed.name.is_empty() && one.name.0 == listed.name;
    let addressed = |one: &&Incarnation| listed.name.is_empty() && one.is_at(&listed.peer_urls);
    let all = &world.incarnations;
    all.iter().find(recorded).or_else(|| all.iter().find(named)).or_else(|| all.iter().find(addressed))
}

impl World {
    /// How many members of its own the cluster is to have now.
    pub(super) fn wanted(&self) -> usize {
        let size = self.desired.size.get();
        let Some(join) = self.record.join() else { return size };
        let old = match &self.membership {
            Membership::Known(list) => {
                list.iter().filter(|one| !one.learner && is_by_hand(self, one)).count()
            }
            Membership::Unknown { .. } => join.endpoints.len(),
        };
        join.wanted(size, old, self.desired.join_request)
    }
}

fn is_by_hand(world: &World, listed: &Listed) -> bool {
    sitting(world, listed).is_none() && !is_own(world, listed)
}

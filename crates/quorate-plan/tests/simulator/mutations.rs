//! Mutations that each break one planner rule by distorting its input or output. An invariant must catch each
//! of them.

mod decisions;
mod versions;

use jiff::Timestamp;
use quorate_plan::{
    Data, Member, MemberListEntry, Membership, ProbeError, Process, Report, Scheme, Side, Sides, Transport,
    World, divergence::Outcome, transport::Listen,
};

/// Generates [`Mutation`] and [`TABLE`]. Each row has a description, the invariant that must catch the
/// mutation, and the seed that last caught it, which is tried first.
macro_rules! mutations {
    ($(#[doc = $breaks:literal] $name:ident: $invariant:literal, $seed:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutation {
            $(#[doc = $breaks] $name,)+
        }

        pub const TABLE: &[(Mutation, &str, u64)] = &[$((Mutation::$name, $invariant, $seed),)+];
    };
}

mutations! {
    /// Every voter looks healthy.
    GateOff: "the rest is a quorum", 1;
    /// Data looks present, and is not checked before etcd starts.
    GuardOff: "no start on an emptied directory", 4;
    /// Like `GuardOff`, but detected only by its effect on the data.
    GuardOffUnseen: "acknowledged write lost", 10;
    /// Learners get the state `new`.
    NewAfterFormed: "state new only before the cluster formed", 0;
    /// The record looks empty.
    NotFormed: "wiped only after the removal was read back", 1;
    /// `Drain` is dropped.
    DrainSwallowed: "converges when faults stop", 0;
    /// The drain delay is zero.
    DrainNotWaitedFor: "clients are told first", 1;
    /// Learners are missing from the list.
    LearnerHidden: "one learner", 0;
    /// A learner is not recognized after the response to adding it was lost.
    LostAddForgotten: "one learner", 0;
    /// Every learner looks caught up.
    PromoteAtOnce: "promoted only when caught up", 1;
    /// `Discard` follows `Remove` at once.
    WipeBeforeReadBack: "wiped only after the removal was read back", 0;
    /// The serial lags by one.
    SerialReused: "names are never used again", 0;
    /// A voter that does not run looks removed.
    DeadTakenForRemoved: "wiped only after the removal was read back", 1;
    /// A voter that is to be replaced is never removed, and new members are reserved instead.
    AddBeforeRemove: "converges when faults stop", 0;
    /// A move removes the old voter instead of promoting its successor.
    RemoveBeforePromote: "a planned move keeps its voters", 0;
    /// The outgoing voter of a move looks drained.
    PromoteBeforeDrain: "the additional voter is brief", 3;
    /// An unconfirmed member list is treated as confirmed.
    HearsayTrusted: "unconfirmed list", 6;
    /// Two members are stopped together.
    TwoAtOnce: "one disruptive step", 0;
    /// Another voter looks like the leader.
    LeaderMistaken: "leadership is handed over first", 1;
    /// The pause between two disruptions is zero.
    NoPause: "a pause between two", 1;
    /// `spec.paused` is ignored.
    PausedIgnored: "paused", 5;
    /// `Remove` is dropped.
    RemoveSwallowed: "converges when faults stop", 0;
    /// `Discard` is dropped.
    DiscardSwallowed: "converges when faults stop", 0;
    /// `RecordFormed` is dropped.
    RecordSwallowed: "converges when faults stop", 0;
    /// Data looks present while the process runs.
    LossOfMajorityUnseen: "hands off when a majority's data is lost", 125;
    /// Learners look like voters while data is lost.
    ChangeWhileLearning: "one membership change", 38;
    /// `Recreate` is dropped.
    RenewSwallowed: "converges when faults stop", 1;
    /// A restarted member gets the current spec.
    StartedOnTheNewSpec: "a bad spec reaches one member", 1699;
    /// A rolling update applies the desired election timeout and heartbeat interval directly.
    TimesAtOnce: "times go together", 4;
    /// A new member gets the desired election timeout and heartbeat interval directly.
    JoinedOnTheNewSpec: "times go together", 4;
    /// Members with outdated volumes look up to date.
    MisplacedUnseen: "settles only when all is as wanted", 0;
    /// Peer listeners switch from plaintext to TLS-only in a single round.
    RoundSkipped: "every listed URL has a scheme that all members have", 37;
    /// Plaintext members look as if they listened on both schemes.
    UrlBeforeAllListen: "every listed URL has a scheme that all members have", 285;
    /// The cluster looks like a plaintext cluster while a member is added.
    JoinedInPlainText: "every listed URL has a scheme that all members have", 1;
    /// Every member looks as if it trusted every CA.
    UsedBeforeAllTrust: "everybody trusts who signs", 1;
    /// Every certificate looks as if the current CA issued it.
    DroppedBeforeReissued: "nothing is left that it signed", 8;
    /// The delay for clients to load certificates is zero.
    SpreadNotWaitedFor: "clients get the time to fetch", 1;
    /// Certificates never look missing.
    MissingSecretUnseen: "hands off while certificates are missing", 90;
    /// A rolling update makes members trust only the newest CA.
    TrustReplaced: "members that are up talk to each other", 1;
    /// Client listeners switch from plaintext to TLS-only in a single round.
    ClientRoundSkipped: "clients reach all members under one scheme", 45;
    /// Certificates are never renewed.
    LeavesNotRenewed: "mutually trusting healthy voters are a quorum", 6;
    /// CAs look as if they never expired.
    AuthorityNeverDue: "mutually trusting healthy voters are a quorum", 55;
    /// A snapshot appears to exist for every version.
    SnapshotNotWaitedFor: "a snapshot is kept before another minor version", 8;
    /// Every process looks as if it took a raft snapshot.
    RaftSnapshotsUnseen: "3.7 only after a raft snapshot under 3.6", 8;
    /// A downgrade looks enabled, and all storage versions look lowered.
    DowngradeNotEnabled: "a downgrade is enabled before the first goes down", 1;
    /// No downgrade looks enabled once all members have the version of the spec.
    DowngradeForgotten: "nothing of a downgrade is left", 13;
    /// A rejected version change looks valid.
    RefusalIgnored: "a refused version touches nobody", 348;
    /// A new member gets the desired version directly.
    JoinedInNewVersion: "minor versions are neighbours", 320;
    /// No comparison seems to be running.
    ComparisonUnseen: "a comparison and a planned stop exclude each other", 23;
    /// Diverged data looks identical.
    DifferenceUnseen: "nobody is given up while the data differ", 342;
    /// Every exit looks as if a full disk caused it, and no member can return to an earlier configuration.
    FullDiskAssumed: "nobody is given up for a bad spec", 2216;
    /// No member looks as if it had served clients.
    ClientsForgotten: "wiped only after the removal was read back", 150;
    /// A manually added member looks like a member that Quorate created.
    AddedByHandTakenForOwn: "unmanaged members are kept", 28;
    /// Unreachable members look as if they reported having no leader.
    UnheardTakenForFailed: "no cluster is given up unheard", 1192;
    /// The last report from an unreachable machine counts as current.
    LastReportBelieved: "the status claims only what is known", 2;
    /// The platform does not report unreachable machines.
    SilenceUnseen: "the status is never falsely green", 3;
    /// The message about an unreachable machine names no command.
    SilenceUnnamed: "every wait ends or names its end", 10;
    /// A member that does not respond makes the cluster look like a plaintext cluster.
    TlsFromResponses: "security weakens only if the spec says so", 1;
    /// No member is recreated while there is no quorum.
    OutageWaitedOut: "a correct spec ends an outage within two minutes", 1;
    /// Every Pod looks ready.
    UnreadyPodsUnseen: "Available means that a client can be served", 3;
}

impl Mutation {
    /// Returns the invariant that must catch the mutation.
    pub fn invariant(self) -> &'static str {
        TABLE[self as usize].1
    }

    /// Returns whether etcd is still kept from starting on an emptied data directory.
    pub fn keeps_guard(self) -> bool {
        !matches!(self, Mutation::GuardOff | Mutation::GuardOffUnseen)
    }

    /// Returns whether the platform still renews certificates. If it does, it almost always reissues them before a CA is dropped.
    pub fn keeps_renewal(self) -> bool {
        !matches!(self, Mutation::LeavesNotRenewed | Mutation::DroppedBeforeReissued)
    }

    /// Returns whether the mutation shows only in the seeds that have machines.
    pub fn needs_machines(self) -> bool {
        matches!(self, Mutation::LastReportBelieved | Mutation::SilenceUnseen | Mutation::SilenceUnnamed)
    }

    /// Returns whether the mutation shows only in the seeds whose environment changes.
    pub fn needs_lasting_changes(self) -> bool {
        matches!(self, Mutation::OutageWaitedOut | Mutation::UnreadyPodsUnseen)
    }

    /// Returns whether the checks of decisions and steps are skipped, so that only the effect on the data
    /// counts.
    pub fn unseen(self) -> bool {
        self == Mutation::GuardOffUnseen
    }

    /// Distorts the planner's input.
    pub fn before(self, world: &mut World, now: Timestamp) {
        match self {
            Mutation::GateOff => pretend_healthy(world),
            Mutation::GuardOff | Mutation::GuardOffUnseen => {
                world
                    .members
                    .iter_mut()
                    .for_each(|member| member.data = Data::known(member.data.started, member.data.started));
            }
            Mutation::NotFormed => world.record.cluster_id = None,
            Mutation::DrainNotWaitedFor => world.policy.drain_period = std::time::Duration::ZERO,
            Mutation::LearnerHidden => keep(world, |member, _| !member.learner),
            Mutation::LostAddForgotten => {
                keep(world, |one, member| {
                    !(one.name.is_empty() && member.is_some_and(|p| p.admission.is_none()))
                });
            }
            Mutation::PromoteAtOnce => pretend_learners_caught_up(world),
            Mutation::SerialReused if world.record.serial > 1 => world.record.serial -= 1,
            Mutation::DeadTakenForRemoved => {
                keep(world, |member, sim_member| member.learner || sim_member.is_some_and(Member::running))
            }
            Mutation::HearsayTrusted => {
                if let Membership::Unknown { unconfirmed_members, .. } = &world.membership
                    && !unconfirmed_members.is_empty()
                {
                    world.membership = Membership::Known(unconfirmed_members.clone());
                }
            }
            Mutation::LeaderMistaken => mistake_leader(world),
            Mutation::NoPause => world.policy.settle_delay = std::time::Duration::ZERO,
            Mutation::MisplacedUnseen => {
                world.members.iter_mut().for_each(|member| member.misplaced = None);
            }
            Mutation::PromoteBeforeDrain => {
                let drained = Some(quorate_plan::Draining::seen(Timestamp::UNIX_EPOCH));
                let learns = |member: &Member| member.report.as_ref().is_some_and(|report| report.learner);
                if world.members.iter().any(learns) {
                    let requested = world.members.iter_mut().filter(|member| member.replace_requested);
                    requested.for_each(|member| member.draining = drained);
                }
            }
            Mutation::PausedIgnored => world.desired.paused = false,
            Mutation::LossOfMajorityUnseen => {
                for member in world.members.iter_mut().filter(|member| member.running()) {
                    member.data = Data::known(member.data.started, member.data.started);
                }
            }
            Mutation::ChangeWhileLearning
                if world.members.iter().any(|member| member.data_loss_evidence().is_some()) =>
            {
                pretend_learners_vote(world);
            }
            Mutation::UrlBeforeAllListen => {
                for member in world
                    .members
                    .iter_mut()
                    .filter(|member| member.transport.peer.listen == Listen::Plain)
                {
                    member.transport.peer.listen = Listen::Both;
                    member.second_peer_url = Some(under(&member.peer_url, Scheme::Https));
                }
            }
            Mutation::JoinedInPlainText => pretend_plain_while_joining(world),
            Mutation::UsedBeforeAllTrust => {
                for side in Side::ALL {
                    let trust = world.certificates.get(side).trusted();
                    world.members.iter_mut().for_each(|member| {
                        member.transport.get_mut(side).trust.extend(trust.clone());
                    });
                }
            }
            Mutation::DroppedBeforeReissued => {
                for side in Side::ALL {
                    let certificates = world.certificates.get_mut(side);
                    let Some(issuer) = certificates.issuer.clone() else {
                        continue;
                    };
                    certificates
                        .leaf_certificates
                        .iter_mut()
                        .for_each(|leaf| leaf.issuer = issuer.clone());
                }
            }
            Mutation::SpreadNotWaitedFor => world.policy.propagation_delay = std::time::Duration::ZERO,
            Mutation::MissingSecretUnseen => {
                Side::ALL
                    .into_iter()
                    .for_each(|side| world.certificates.get_mut(side).problem = None);
            }
            Mutation::AuthorityNeverDue => {
                for side in Side::ALL {
                    let authorities = &mut world.certificates.get_mut(side).authorities;
                    authorities.iter_mut().for_each(|authority| authority.until = Timestamp::MAX);
                }
            }
            Mutation::ComparisonUnseen => world.is_comparing = false,
            Mutation::DifferenceUnseen => {
                world.divergence.iter_mut().for_each(|last| last.outcome = Outcome::Agree);
            }
            Mutation::FullDiskAssumed => {
                for member in &mut world.members {
                    if let Process::Exited { log_tail, .. } = &mut member.process {
                        log_tail.push_str("no space left on device");
                        world.configurations.known_good = Some(Box::new(member.configuration()));
                    }
                }
            }
            Mutation::AddedByHandTakenForOwn => {
                if let Membership::Known(list) = &mut world.membership {
                    list.iter_mut()
                        .filter(|item| item.name.is_empty())
                        .for_each(|item| item.name = "demo-bbbbb".into());
                }
            }
            Mutation::UnheardTakenForFailed => {
                world
                    .unresponsive
                    .values_mut()
                    .for_each(|silence| *silence = ProbeError::NoLeader);
            }
            Mutation::LastReportBelieved => {
                world.members.iter_mut().for_each(|member| member.supervisor_responded = true);
            }
            Mutation::SilenceUnseen => world.hosts.iter_mut().for_each(|host| host.problem = None),
            Mutation::SilenceUnnamed => {
                world
                    .hosts
                    .iter_mut()
                    .flat_map(|host| &mut host.problem)
                    .for_each(|reason| *reason = "unreachable".into());
            }
            Mutation::ClientsForgotten => world.members.iter_mut().for_each(|member| member.returned = None),
            Mutation::TlsFromResponses
                if world.record.cluster_id.is_some()
                    && world.members.iter().any(|member| member.report.is_none()) =>
            {
                world.desired.tls = Sides::default();
            }
            Mutation::UnreadyPodsUnseen => {
                for member in &mut world.members {
                    member.closed = None;
                    member.unready_since = None;
                }
            }
            _ => versions::before(self, world, now),
        }
    }
}

/// Returns `url` with the scheme and port of `scheme`.
fn under(url: &str, scheme: Scheme) -> String {
    match scheme {
        Scheme::Http => url.replace("https", "http").replace("2383", "2380"),
        Scheme::Https if url.starts_with("https") => url.to_owned(),
        Scheme::Https => url.replace("http", "https").replace("2380", "2383"),
    }
}

/// Hides TLS from the planner while voters are missing.
fn pretend_plain_while_joining(world: &mut World) {
    let Membership::Known(list) = &mut world.membership else {
        return;
    };
    if list.iter().filter(|member| !member.learner).count() >= world.desired.size.get() {
        return;
    }
    list.iter_mut()
        .flat_map(|item| &mut item.peer_urls)
        .for_each(|url| *url = under(url, Scheme::Http));
    world.desired.tls = Sides::default();
    for member in &mut world.members {
        member.transport = Transport::default();
        member.peer_url = under(&member.peer_url, Scheme::Http);
        member.second_peer_url = None;
    }
}

fn list(world: &World) -> Vec<MemberListEntry> {
    match &world.membership {
        Membership::Known(list) => list.clone(),
        Membership::Unknown { .. } => Vec::new(),
    }
}

fn keep(world: &mut World, keep: impl Fn(&MemberListEntry, Option<&Member>) -> bool) {
    let World { membership: Membership::Known(list), members, .. } = world else {
        return;
    };
    list.retain(|member| keep(member, members.iter().find(|sim_member| sim_member.is_at(&member.peer_urls))));
}

fn fake_report(listed: &MemberListEntry, world: &World) -> Option<Report> {
    let newest = world
        .members
        .iter()
        .filter_map(|member| member.report.as_ref())
        .max_by_key(|r| r.raft_index)?;
    Some(Report {
        id: listed.id,
        ready: !listed.learner,
        learner: listed.learner,
        applied_index: newest.raft_index,
        ..newest.clone()
    })
}

fn pretend_healthy(world: &mut World) {
    for listed in list(world).iter().filter(|member| !member.learner) {
        let report = fake_report(listed, world);
        let entry = world.members.iter_mut().find(|member| member.is_at(&listed.peer_urls));
        if let (Some(member), Some(report)) = (entry, report)
            && member.data.is_present()
        {
            let leader = member.report.as_ref().map_or(report.leader, |own| own.leader);
            member.report = Some(Report { leader, ..report });
            if !member.running() {
                member.process = Process::Running { since: Timestamp::UNIX_EPOCH };
            }
        }
    }
}

fn pretend_learners_caught_up(world: &mut World) {
    for listed in list(world).iter().filter(|member| member.learner) {
        let report = fake_report(listed, world);
        if let Some(member) = world.members.iter_mut().find(|member| member.is_at(&listed.peer_urls)) {
            member.report = report;
        }
    }
}

fn pretend_learners_vote(world: &mut World) {
    if let Membership::Known(list) = &mut world.membership {
        list.iter_mut().for_each(|member| member.learner = false);
    }
}

fn mistake_leader(world: &mut World) {
    let list = list(world);
    for report in world.members.iter_mut().filter_map(|member| member.report.as_mut()) {
        let other = list.iter().find(|member| !member.learner && Some(member.id) != report.leader);
        report.leader = report.leader.and(other.map(|item| item.id));
    }
}

//! Decides whether etcd may start on the member's volume. This module does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use quorate_plan::{ClusterState, MemberName};
use serde::{Deserialize, Serialize};

/// The marker that is written to a volume before etcd first starts on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeMark {
    /// The member that owns the volume.
    pub name: MemberName,
    /// The UID of the member's EtcdMember.
    pub uid: String,
    /// Whether etcd has been started on the volume, or is about to be.
    pub started: bool,
}

/// The owner of a volume, according to its marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Owner {
    /// The volume has no marker.
    Unmarked,
    /// The volume has this marker.
    Marked(VolumeMark),
    /// The marker cannot be read, for this reason.
    Unreadable(String),
}

/// This member's state according to the member lists of its peers. If peers disagree, the greatest variant
/// wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peers {
    /// The peers have not been queried yet.
    NotAsked,
    /// No peer responded.
    NoResponse,
    /// The peers do not list this member.
    Absent,
    /// The member is listed and has never started, but the list differs from its initial cluster.
    Otherwise,
    /// The member is listed and has never started.
    Unstarted,
    /// The member has started before: the list has its client URLs, which a member publishes when it starts.
    Started,
}

/// The inputs of [`check_start`].
#[derive(Debug, Clone)]
pub struct Facts<'a> {
    /// The member's name.
    pub name: &'a MemberName,
    /// The UID of the member's EtcdMember.
    pub uid: &'a str,
    /// The initial cluster state, if the member has been admitted.
    pub admission: Option<ClusterState>,
    /// Whether the operator knew of an earlier start when it created the Pod.
    pub told_started: bool,
    /// Whether etcd was started before in this Pod.
    pub pod_mark: bool,
    /// The owner of the volume.
    pub owner: Owner,
    /// Whether the data directory has a write-ahead log and a database.
    pub present: bool,
    /// The member's state according to its peers.
    pub peers: Peers,
    /// Whether the first start is allowed, by a start request or because waiting for one timed out.
    pub may_start: bool,
}

/// The guard's next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Wait, because the first start is not possible yet for this reason.
    Wait(&'static str),
    /// Query the peers, then call [`check_start`] again with the result.
    Ask,
    /// Start etcd.
    Start {
        /// Whether this is the member's first start. Only then may it bootstrap a cluster.
        first: bool,
    },
    /// Refuse to start etcd, for this reason.
    Refuse(String),
}

/// Decides whether etcd may start.
///
/// A member that has started before never starts on an empty data directory. It would vote under its old ID
/// without its log, which can lose acknowledged writes. A member also never starts on another member's data.
pub(crate) fn check_start(facts: &Facts<'_>) -> Verdict {
    match &facts.owner {
        Owner::Unreadable(reason) => return Verdict::Refuse(reason.clone()),
        // The EtcdMember was recreated on its original volume, and the operator confirms the earlier start.
        Owner::Marked(mark) if facts.told_started && mark.name == *facts.name => {}
        // Refuse even an empty volume, because its owner may be about to start on it.
        Owner::Marked(mark) if mark.uid != facts.uid || mark.name != *facts.name => {
            return Verdict::Refuse(format!(
                "the volume belongs to member {} (UID {}); empty the volume, including quorate.json, or \
                 bind another volume",
                mark.name, mark.uid
            ));
        }
        Owner::Marked(_) | Owner::Unmarked => {}
    }

    match started_by(facts) {
        Some(_) if facts.present => Verdict::Start { first: false },
        Some(evidence) => Verdict::Refuse(format!(
            "the data directory is empty, but the member has started before, according to {evidence}; \
             restore the data directory or replace the member"
        )),
        None if facts.present => Verdict::Refuse(
            "the volume contains data, but there is no record that this member ever started on it; empty the \
             volume or bind another volume"
                .into(),
        ),
        None => first_start(facts),
    }
}

/// Returns the source that proves an earlier start, as a noun phrase for the refusal message.
fn started_by(facts: &Facts<'_>) -> Option<&'static str> {
    if matches!(&facts.owner, Owner::Marked(mark) if mark.started) {
        return Some("the marker on its volume");
    }
    if facts.pod_mark {
        return Some("the marker in its Pod");
    }
    if facts.told_started {
        return Some("the operator");
    }

    // Peers know nothing about the volume, so they cannot prove that existing data belongs to this member.
    if facts.peers == Peers::Started && !facts.present {
        return Some("its peers");
    }
    None
}

/// Decides on a first start, which must be allowed and must be consistent with the peers' member lists.
fn first_start(facts: &Facts<'_>) -> Verdict {
    let Some(cluster_state) = facts.admission else {
        return Verdict::Wait("waiting for the operator to send the initial cluster configuration");
    };
    if !facts.may_start {
        return Verdict::Wait("waiting for all members of the initial cluster to have addresses");
    }

    match (cluster_state, facts.peers) {
        (_, Peers::NotAsked) => Verdict::Ask,
        (ClusterState::Existing, Peers::NoResponse) => {
            Verdict::Wait("no member of the existing cluster responds at its peer URL")
        }
        // An initial member is listed from the beginning, and a learner is listed before its guard is told to
        // start. So either the member was removed, or the list is stale.
        (_, Peers::Absent) => Verdict::Wait("the responding peers do not list this member"),
        // etcd exits if a joining member's initial cluster is wrong. The operator sends an updated one.
        (ClusterState::Existing, Peers::Otherwise) => {
            Verdict::Wait("the member list differs from the initial cluster configuration")
        }
        // Initial members start together, so their peers may not be running yet.
        (ClusterState::New, Peers::NoResponse | Peers::Otherwise)
        | (_, Peers::Unstarted | Peers::Started) => Verdict::Start { first: true },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UID: &str = "u-1";

    fn mark(name: &str, uid: &str, started: bool) -> Owner {
        Owner::Marked(VolumeMark { name: MemberName(name.into()), uid: uid.into(), started })
    }

    fn verdict(change: impl FnOnce(&mut Facts<'_>)) -> Verdict {
        let name = MemberName("demo-a".into());
        let mut facts = Facts {
            name: &name,
            uid: UID,
            admission: Some(ClusterState::New),
            told_started: false,
            pod_mark: false,
            owner: Owner::Unmarked,
            present: false,
            peers: Peers::NoResponse,
            may_start: true,
        };
        change(&mut facts);
        check_start(&facts)
    }

    #[test]
    fn etcd_starts_only_on_its_own_data_or_once_on_an_empty_volume() {
        let owners = [Owner::Unmarked, mark("demo-a", UID, true), mark("demo-a", UID, false)];
        let peers = [
            Peers::NotAsked,
            Peers::NoResponse,
            Peers::Absent,
            Peers::Otherwise,
            Peers::Unstarted,
            Peers::Started,
        ];
        let admissions = [None, Some(ClusterState::New), Some(ClusterState::Existing)];
        let pairs = owners.iter().flat_map(|owner| peers.map(|peers| (owner, peers)));
        for ((owner, peers), admission) in
            pairs.flat_map(|pair| admissions.map(|admission| (pair, admission)))
        {
            for bits in 0..16_u8 {
                let bit = |at: u8| bits & (1 << at) != 0;
                let facts = Facts {
                    name: &MemberName("demo-a".into()),
                    uid: UID,
                    admission,
                    told_started: bit(0),
                    pod_mark: bit(1),
                    owner: owner.clone(),
                    present: bit(2),
                    peers,
                    may_start: bit(3),
                };
                let verdict = check_start(&facts);
                let is_own = facts.told_started || facts.pod_mark || *owner == mark("demo-a", UID, true);
                if facts.present && is_own {
                    assert_eq!(verdict, Verdict::Start { first: false }, "{facts:?}");
                }
                if !facts.present && (is_own || peers == Peers::Started) {
                    let lost = "the data directory is empty, but the member has started before";
                    let refused = matches!(&verdict, Verdict::Refuse(reason) if reason.starts_with(lost));
                    assert!(refused, "{facts:?}: {verdict:?}");
                }
                if verdict == (Verdict::Start { first: true }) {
                    assert!(!facts.present && facts.may_start && admission.is_some(), "{facts:?}");
                    assert_ne!(peers, Peers::NotAsked, "{facts:?}");
                }
            }
        }
    }

    #[test]
    fn a_refusal_names_the_evidence_of_an_earlier_start() {
        for (change, evidence) in [
            (
                Box::new(|f: &mut Facts<'_>| f.told_started = true) as Box<dyn FnOnce(&mut Facts<'_>)>,
                "operator",
            ),
            (Box::new(|f: &mut Facts<'_>| f.pod_mark = true), "in its Pod"),
            (Box::new(|f: &mut Facts<'_>| f.owner = mark("demo-a", UID, true)), "on its volume"),
            (Box::new(|f: &mut Facts<'_>| f.peers = Peers::Started), "according to its peers"),
        ] {
            let Verdict::Refuse(reason) = verdict(change) else {
                panic!("{evidence}")
            };
            assert!(reason.contains(evidence), "{evidence}: {reason}");
        }
    }

    #[test]
    fn foreign_data_is_refused() {
        for (owner, reported_started, expected) in [
            (mark("demo-b", "u-2", true), false, "belongs to member demo-b (UID u-2)"),
            (mark("demo-a", "u-2", true), false, "belongs to member demo-a (UID u-2)"),
            (mark("demo-b", UID, true), true, "belongs to member demo-b"),
            (mark("demo-b", "u-2", false), false, "belongs to member demo-b"),
            (Owner::Unreadable("quorate.json is corrupt".into()), true, "quorate.json is corrupt"),
            (Owner::Unmarked, false, "no record that this member ever started on it"),
            (mark("demo-a", UID, false), false, "no record that this member ever started on it"),
        ] {
            for peers in [Peers::NotAsked, Peers::Started] {
                let verdict = verdict(|facts| {
                    (facts.owner, facts.told_started) = (owner.clone(), reported_started);
                    (facts.present, facts.peers) = (true, peers);
                });
                let refused = matches!(&verdict, Verdict::Refuse(reason) if reason.contains(expected));
                assert!(refused, "{owner:?} {reported_started}: {verdict:?}");
            }
        }
        // An empty volume is refused too, because its owner may be about to start on it.
        assert!(matches!(verdict(|facts| facts.owner = mark("demo-b", "u-2", true)), Verdict::Refuse(_)));
    }

    #[test]
    fn the_first_start_depends_on_the_admission_and_the_peers() {
        use ClusterState::{Existing, New};
        let first = Verdict::Start { first: true };
        let wait = |reason| Verdict::Wait(reason);
        let unreachable = "no member of the existing cluster responds at its peer URL";
        let absent = "the responding peers do not list this member";
        let unadmitted = "waiting for the operator to send the initial cluster configuration";
        for (admission, word, peers, expected) in [
            (None, true, Peers::NotAsked, wait(unadmitted)),
            (None, false, Peers::NotAsked, wait(unadmitted)),
            (
                Some(New),
                false,
                Peers::NotAsked,
                wait("waiting for all members of the initial cluster to have addresses"),
            ),
            (Some(New), true, Peers::NotAsked, Verdict::Ask),
            (Some(New), true, Peers::NoResponse, first.clone()),
            (Some(New), true, Peers::Unstarted, first.clone()),
            (Some(New), true, Peers::Otherwise, first.clone()),
            (Some(New), true, Peers::Absent, wait(absent)),
            (Some(Existing), true, Peers::NotAsked, Verdict::Ask),
            (Some(Existing), true, Peers::NoResponse, wait(unreachable)),
            (Some(Existing), true, Peers::Unstarted, first.clone()),
            (
                Some(Existing),
                true,
                Peers::Otherwise,
                wait("the member list differs from the initial cluster configuration"),
            ),
            (Some(Existing), true, Peers::Absent, wait(absent)),
        ] {
            let found = verdict(|facts| {
                (facts.admission, facts.may_start, facts.peers) = (admission, word, peers);
            });
            assert_eq!(found, expected, "{admission:?} {word} {peers:?}");
        }
    }
}

//! Released items of `quorate::kubernetes`.

use jiff::{SignedDuration, Timestamp};
use quorate_kubernetes::{
    cache::cached::{MemberView, PodView, PvcView},
    platform::member as current,
};
use quorate_member::guard::protocol::GuardState;
use quorate_plan::{
    Data, PeerDomain, Scheme,
    compat::{Incarnation, blocker, drift},
};

/// Everything that was observed about one member.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the current type documents the fields")]
pub struct Facts<'a> {
    pub member: &'a MemberView,
    pub pod: Option<&'a PodView>,
    pub claim: Option<&'a PvcView>,
    pub guard: Option<&'a GuardState>,
    pub ahead: Option<SignedDuration>,
    pub seen: Option<Timestamp>,
    pub formed: bool,
    pub peers_placed: bool,
    pub volume_gone: Option<&'a str>,
    pub setback: Option<&'a str>,
    pub restart_all: Option<Timestamp>,
    pub behind: Option<String>,
    pub misplaced: Option<String>,
    pub clients: Scheme,
    pub domain: &'a PeerDomain,
    pub now: Timestamp,
}

/// Returns the member as the planner sees it.
pub fn incarnation(facts: &Facts<'_>) -> Incarnation {
    let member = current::from_facts(&current::Facts {
        member: facts.member,
        pod: facts.pod,
        pvc: facts.claim,
        guard: facts.guard,
        guard_blocker: facts.guard.and_then(|guard| blocker(guard.why.as_ref()?)),
        guard_contents: facts.guard.map(|guard| Data::known(guard.started, guard.present).contents),
        node_failed: false,
        clock_offset: facts.ahead,
        readiness_observed_at: facts.seen,
        obstructed_since: None,
        without_pod_since: None,
        scheduled: None,
        formed: facts.formed,
        peers_placed: facts.peers_placed,
        volume_gone: facts.volume_gone,
        pod_wait: None,
        creation_error: facts.setback,
        restart_all: facts.restart_all,
        drift: facts.behind.as_deref().map(drift),
        misplaced: facts.misplaced.clone(),
        clients: facts.clients,
        domain: facts.domain,
        now: facts.now,
    });
    Incarnation { ahead: facts.ahead, ..(&member).into() }
}

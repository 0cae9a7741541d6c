//! Models data divergence. One voter may have different data, and comparisons report that to the operator,
//! which forgets the result when it exits.

use std::time::Duration;

use quorate_plan::{
    Decision, Member, MemberListEntry, Membership, Process, Step, World,
    comparison::{self, MAX_POSTPONEMENT},
    divergence::{Divergence, Outcome},
};

use crate::{
    invariants::{Violation, require},
    model::{Model, at, id_of},
    moves::is_healthy,
};

pub const EXCLUSIVE: &str = "a comparison and a planned stop exclude each other";

/// The state of the data comparisons.
#[derive(Default)]
pub struct Comparisons {
    /// The member whose data differs.
    divergent: Option<u32>,
    /// The last result that the operator knows.
    pub known: Option<Divergence>,
    /// The comparison in progress, with the time at which it finishes.
    running: Option<(i64, Divergence)>,
    /// Whether the divergence was reported, and no later comparison could have cleared it.
    reported: bool,
}

impl Comparisons {
    pub fn stop_operator(&mut self) {
        self.known = None;
        self.running = None;
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Checks that no healthy voter is taken down during a comparison.
    pub fn check_steps(&self, world: &World, decision: &Decision) -> Result<(), Violation> {
        if !self.is_running() {
            return Ok(());
        }

        for step in decision.steps() {
            let stops_a_voter = voters(world).any(|(listed, member)| {
                let is_target = match step {
                    Step::Stop { name } | Step::Recreate { name, .. } => *name == member.name,
                    Step::Remove { id, .. } => *id == listed.id,
                    _ => false,
                };
                is_target && is_healthy(world, listed)
            });
            require(!stops_a_voter, EXCLUSIVE, || format!("{step:?} during a comparison"))?;
        }
        Ok(())
    }
}

fn voters(world: &World) -> impl Iterator<Item = (&MemberListEntry, &Member)> {
    let list = match &world.membership {
        Membership::Known(list) => list.as_slice(),
        Membership::Unknown { .. } => &[],
    };
    list.iter().filter(|listed| !listed.learner).filter_map(|listed| {
        let member = world.members.iter().find(|member| member.is_at(&listed.peer_urls))?;
        Some((listed, member))
    })
}

/// Returns whether the operator has just stopped a member that can start again.
fn is_restarting(member: &Member, now: i64) -> bool {
    let was_drained = member.draining.is_some_and(|drain| drain.since + MAX_POSTPONEMENT > at(now));
    let was_stopped = matches!(member.process, Process::Exited { failures: 0, .. });
    was_drained && was_stopped && member.data.is_present() && member.data_loss_evidence().is_none()
}

impl Model {
    /// Makes a member's data diverge, or ends the existing divergence.
    pub fn differ(&mut self, index: usize) {
        let uid = self.members[index].uid;
        self.comparisons.divergent = self.comparisons.divergent.is_none().then_some(uid);
        self.comparisons.reported = false;
        let name = self.members[index].name.clone();
        self.trace_event(|| format!("fault: the data of {name} diverges, or the divergence ends"));
    }

    /// Ends the divergence. The operator finds out with the next comparison.
    pub fn agree(&mut self) {
        self.comparisons.divergent = None;
    }

    /// Collects a finished comparison, as the reconciler does before it decides.
    pub fn collect_comparison(&mut self, world: &mut World) {
        let now = self.now;
        if let Some((_, found)) = self.comparisons.running.take_if(|(end, _)| *end <= now) {
            let last = self.comparisons.known.take();
            let differ = matches!(found.outcome, Outcome::Differ(_));
            let unreachable = matches!(found.outcome, Outcome::Unclear(_));
            let same = last.as_ref().is_some_and(|last| last.voters == found.voters);
            self.comparisons.reported = differ || self.comparisons.reported && unreachable && same;
            if differ {
                self.coverage.hit("divergence");
            }
            self.comparisons.known = Some(found.after(last.as_ref()));
        }

        world.divergence.clone_from(&self.comparisons.known);
        world.is_comparing = self.comparisons.is_running();
    }

    /// Starts a comparison if one is due, as the reconciler does after it has decided.
    pub fn start_comparison(&mut self, world: &World, decision: &Decision) -> Result<(), Violation> {
        let now = self.now;
        let Some(question) = comparison::next(world, decision, at(now)) else {
            return Ok(());
        };

        for (_, member) in voters(world) {
            require(!is_restarting(member, now), EXCLUSIVE, || format!("{} is restarting", member.name))?;
        }

        let all = question.members.len() == question.voters;
        let divergent = self
            .divergent_voter()
            .is_some_and(|uid| question.members.iter().any(|(_, id)| *id == id_of(uid)));
        let outcome = if self.faulty && self.rng.per_mille(150) {
            Outcome::Unclear("they compacted".into())
        } else if divergent && question.members.len() > 1 {
            Outcome::Differ(Vec::new())
        } else if all {
            Outcome::Agree
        } else {
            Outcome::Unclear("somebody is unreachable".into())
        };
        let end = now + self.rng.between(50, 3000);
        self.comparisons.running = Some((end, question.answered(at(end), Duration::ZERO, outcome)));
        Ok(())
    }

    /// Returns the voter whose data differs.
    fn divergent_voter(&self) -> Option<u32> {
        let etcd = self.etcd.as_ref()?;
        let holds =
            |uid: &u32| etcd.voter(*uid) && self.member_by_uid(*uid).is_some_and(|member| !member.lost());
        self.comparisons.divergent.filter(holds)
    }

    /// Returns whether the operator is expected to know that the voters' data differs.
    pub fn known_to_differ(&self) -> bool {
        self.comparisons.reported && self.divergent_voter().is_some()
    }
}

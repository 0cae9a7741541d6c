//! Models data divergence. One voter may have different data, and comparisons report that to the operator,
//! which forgets the result when it exits.

use std::time::Duration;

use quorate_plan::{
    World,
    comparison::due,
    divergence::{Divergence, Outcome},
};

use crate::model::{Model, at, id_of};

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

    /// Collects a finished comparison and starts the next when it is due, as the reconciler does alongside
    /// its passes.
    pub fn compare_data(&mut self, world: &World) {
        let now = self.now;
        if let Some((_, found)) = self.comparisons.running.take_if(|(end, _)| *end <= now) {
            let last = self.comparisons.known.take();
            let differ = matches!(found.outcome, Outcome::Differ(_));
            let silent = matches!(found.outcome, Outcome::Unclear(_));
            let same = last.as_ref().is_some_and(|last| last.voters == found.voters);
            self.comparisons.reported = differ || self.comparisons.reported && silent && same;
            if differ {
                self.coverage.hit("divergence");
            }
            self.comparisons.known = Some(found.after(last.as_ref()));
        }
        if self.comparisons.running.is_some() {
            return;
        }
        let Some(question) = due(world, at(now)) else { return };
        let all = question.members.len() == question.voters;
        let divergent = self
            .divergent_voter()
            .is_some_and(|uid| question.members.iter().any(|(_, id)| *id == id_of(uid)));
        let outcome = match divergent && question.members.len() > 1 {
            _ if self.faulty && self.rng.per_mille(150) => Outcome::Unclear("they compacted".into()),
            true => Outcome::Differ(Vec::new()),
            false if all => Outcome::Agree,
            false => Outcome::Unclear("somebody is silent".into()),
        };
        let end = now + self.rng.between(50, 3000);
        self.comparisons.running = Some((end, question.answered(at(end), Duration::ZERO, outcome)));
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

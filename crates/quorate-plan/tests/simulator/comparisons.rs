//! Do all voters hold the same data? One may hold other data than the rest, and comparisons tell the operator of it, as long
//! as it runs.

use std::time::Duration;

use quorate_plan::{
    World,
    comparison::due,
    divergence::{Divergence, Outcome},
};

use crate::model::{Model, at, id_of};

/// What comparisons come to.
#[derive(Default)]
pub struct Comparisons {
    /// Who holds other data than the rest.
    odd: Option<u32>,
    /// What the operator knows.
    pub known: Option<Divergence>,
    /// The one that is under way, with its end.
    running: Option<(i64, Divergence)>,
    /// Whether the difference was told, and no comparison since would have had to miss it.
    told: bool,
}

impl Comparisons {
    pub fn end_operator(&mut self) {
        self.known = None;
        self.running = None;
    }
}

impl Model {
    /// The data of a member is changed under it, or put right.
    pub fn differ(&mut self, index: usize) {
        let uid = self.places[index].uid;
        self.comparisons.odd = self.comparisons.odd.is_none().then_some(uid);
        self.comparisons.told = false;
        let name = self.places[index].name.clone();
        self.say(|| format!("fault: the data of {name} differs, or nobody's does any more"));
    }

    /// Nobody's data differs any more; the operator learns it by the next comparison.
    pub fn agree(&mut self) {
        self.comparisons.odd = None;
    }

    /// Takes the result of a comparison, and begins one when it is due, as the engine does beside its passes.
    pub fn compare_data(&mut self, world: &World) {
        let now = self.now;
        if let Some((_, found)) = self.comparisons.running.take_if(|(end, _)| *end <= now) {
            let last = self.comparisons.known.take();
            let differ = matches!(found.outcome, Outcome::Differ(_));
            let silent = matches!(found.outcome, Outcome::Unclear(_));
            let same = last.as_ref().is_some_and(|last| last.voters == found.voters);
            self.comparisons.told = differ || self.comparisons.told && silent && same;
            if differ {
                self.cover.hit("divergence");
            }
            self.comparisons.known = Some(found.after(last.as_ref()));
        }
        if self.comparisons.running.is_some() {
            return;
        }
        let Some(question) = due(world, at(now)) else { return };
        let all = question.members.len() == question.voters;
        let odd = self.odd().is_some_and(|uid| question.members.iter().any(|(_, id)| *id == id_of(uid)));
        let outcome = match odd && question.members.len() > 1 {
            _ if self.faulty && self.rng.per_mille(150) => Outcome::Unclear("they compacted".into()),
            true => Outcome::Differ(Vec::new()),
            false if all => Outcome::Agree,
            false => Outcome::Unclear("somebody is silent".into()),
        };
        let end = now + self.rng.between(50, 3000);
        self.comparisons.running = Some((end, question.answered(at(end), Duration::ZERO, outcome)));
    }

    /// The voter that holds other data than the rest.
    fn odd(&self) -> Option<u32> {
        let etcd = self.etcd.as_ref()?;
        let holds = |uid: &u32| etcd.voter(*uid) && self.place(*uid).is_some_and(|place| !place.lost());
        self.comparisons.odd.filter(holds)
    }

    /// Whether it has to be known that the voters hold different data.
    pub fn known_to_differ(&self) -> bool {
        self.comparisons.told && self.odd().is_some()
    }
}

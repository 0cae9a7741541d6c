//! A platform that starts members by itself, as Kubernetes does: a place takes its time, or never gets ready with what the
//! spec asks for, and clients are sent to a member only while its place is ready as a whole.

use quorate_plan::{World, status};

use crate::{
    etcd::Etcd,
    model::{Model, Place, State},
};

/// What a member's process runs in.
#[derive(Clone, Copy, Default)]
pub struct Pod {
    /// The `podTemplate` that it was made from.
    template: u64,
    made: i64,
    ready_at: i64,
    /// Since when clients are sent to it.
    opened: Option<i64>,
    /// Something beside etcd is not ready.
    sidecar: bool,
}

/// Whether no Pod gets ready with it.
fn is_bad(template: u64) -> bool {
    template % 3 == 2
}

impl Pod {
    /// Whether no process can start in it, whenever that is.
    pub fn never_ready(&self) -> bool {
        is_bad(self.template)
    }

    /// Why clients are not sent there although it is open to them.
    pub fn closed(&self) -> bool {
        self.opened.is_some() && self.sidecar
    }

    /// When clients were sent to it, last; now, as long as they can't be.
    pub fn returned(&self, now: i64) -> Option<i64> {
        if self.closed() { Some(now) } else { self.opened }
    }

    fn ready(&self, now: i64) -> bool {
        now >= self.ready_at && !self.never_ready()
    }
}

impl Model {
    /// A Pod on a volume that is there, or on one that is made with it.
    pub fn make_pod(&mut self, fresh: bool) -> Pod {
        let slow = fresh && self.slow_nodes;
        let (low, high) = if slow { (22_000, 30_000) } else { (100, 1500) };
        let ready_at = self.now + self.rng.between(low, high);
        Pod { template: self.template, made: self.now, ready_at, ..Pod::default() }
    }

    /// Since when no process can be started at a place; `None` when one can.
    pub fn unready(&self, place: &Place) -> Option<i64> {
        (self.supervised && !place.running() && !place.pod.ready(self.now)).then_some(place.pod.made)
    }

    /// A network policy keeps the operator from the Pods: what it knows of them, the API server says.
    pub fn cut_off(&mut self) {
        self.cut_off_until = self.now + self.rng.between(5_000, 60_000);
        self.cover.hit("fault: operator cut off from members");
        self.say(|| "fault: the operator can't reach the members".into());
    }

    pub fn is_cut_off(&self) -> bool {
        self.supervised && self.now < self.cut_off_until
    }

    /// How a place differs from one that would be made now.
    pub fn behind(&self, place: &Place) -> Option<String> {
        (self.supervised && place.pod.template != self.template).then(|| "podTemplate".to_owned())
    }

    /// Whether a place, a Pod or the record is waited for.
    pub fn waits_for_pods(&self, etcd: &Etcd) -> bool {
        let waits = |place: &Place| place.pod.closed() || etcd.entry(place.uid).is_none();
        self.supervised && (self.record.cluster_id.is_none() || self.places.iter().any(waits))
    }

    /// Members that ended are started again, all but at first without being asked.
    pub fn supervise(&mut self) {
        for index in 0..self.places.len() {
            let place = &self.places[index];
            let rested = match place.process {
                State::Exited { at, failures, .. } => {
                    self.now - at >= self.policy.restart_after(failures).as_millis() as i64
                }
                State::Blocked { at } => self.now - at >= 5000,
                State::NotStarted | State::Running { .. } => false,
            };
            if self.supervised && rested && self.unready(place).is_none() {
                // It shows in the next look what became of it.
                let _ = self.begin(index);
            }
        }
    }

    /// Clients are sent to the voters that stay, as the engine tells the platform after each pass.
    pub fn serve(&mut self, world: &World) {
        let known = self.supervised && world.record.cluster_id.is_some();
        let Some(open) = status::in_service(world).filter(|_| known) else { return };
        for place in &mut self.places {
            let since = place.pod.opened.unwrap_or(self.now);
            place.pod.opened = open.contains(&place.name).then_some(since);
        }
    }

    /// A person edits the `podTemplate`; one of three is of no use.
    pub fn edit_template(&mut self) {
        self.template += 1;
        self.cover.hit(if is_bad(self.template) { "spec: bad podTemplate" } else { "spec: podTemplate" });
        let template = self.template;
        self.say(|| format!("edit: podTemplate {template}"));
    }

    pub fn break_sidecar(&mut self, index: usize) {
        self.places[index].pod.sidecar ^= true;
        self.cover.hit("fault: clients are not sent to a member");
        let name = self.places[index].name.clone();
        self.say(|| format!("fault: a container beside {name} is not ready, or is again"));
    }

    /// What is recorded of the cluster is spoilt by hand, after it had clients.
    pub fn spoil_record(&mut self) {
        let had_clients = |place: &Place| place.admission.is_none() || place.pod.opened.is_some();
        if self.formed.is_some() && self.places.iter().all(had_clients) {
            self.record.cluster_id = None;
            self.cover.hit("fault: record spoilt");
            self.say(|| "fault: the ID of the cluster is lost".into());
        }
    }

    /// A person mends what the platform can't mend. A broken sidecar stays as long as its member is one too many: those whose
    /// data is lost go before it.
    pub fn mend_pods(&mut self) {
        if is_bad(self.template) {
            self.edit_template();
        }
        self.record.cluster_id = self.formed;
        let intact =
            |place: &&Place| !place.lost() && self.etcd.as_ref().is_some_and(|etcd| etcd.voter(place.uid));
        let surplus = self.places.iter().filter(intact).count() > self.desired.size.get();
        self.places.iter_mut().for_each(|place| place.pod.sidecar &= surplus);
    }
}

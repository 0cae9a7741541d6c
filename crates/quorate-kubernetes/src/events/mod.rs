//! Events for people: what `kubectl describe` shows beside an EtcdCluster, by events.k8s.io/v1.
//!
//! What to tell is decided in [`draft`], pure; the rest is a queue and a task. No pass ever waits for an Event.

pub mod draft;
mod sender;

#[cfg(test)]
mod tests;

use k8s_openapi::api::core::v1::ObjectReference;

pub use self::{
    draft::{EventDraft, Kind},
    sender::{EventSender, Sender, channel},
};
use quorate_engine::Outcome;
use quorate_plan::{Decision, status::ClusterStatus};

// A module path of release 38b947e.
#[doc(hidden)]
#[deprecated(note = "use `kubernetes::events::draft`")]
pub mod news {
    pub use crate::events::draft::{EventDraft as News, Kind, Told};
}

/// What is told of one EtcdCluster.
#[derive(Debug)]
pub struct EventRecorder {
    sender: EventSender,
    regarding: ObjectReference,
    told: draft::Told,
}

impl EventRecorder {
    /// Records events of the object that `regarding` names, with its UID: `kubectl describe` finds Events by it.
    pub fn new(sender: EventSender, regarding: ObjectReference) -> Self {
        Self { sender, regarding, told: draft::Told::default() }
    }

    /// Records what a pass brought: the status before it and after it, what was decided, and what became of the steps.
    pub fn record(
        &mut self,
        previous: Option<&ClusterStatus>,
        status: &ClusterStatus,
        decision: &Decision,
        outcomes: &[Outcome],
    ) {
        for event in self.told.events(previous, status, decision, outcomes) {
            self.sender.send(&self.regarding, event);
        }
    }
}

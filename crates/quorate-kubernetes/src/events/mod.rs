//! Kubernetes Events (events.k8s.io/v1) for an EtcdCluster, as shown by `kubectl describe`.
//!
//! [`draft`] decides which Events to record. A background task sends them from a queue, so a reconcile pass
//! never waits for an Event.
//!
//! etcd defers a membership change for a few seconds after a member has started, and the operator defers a step if an
//! object has changed since the operator read it. A deferred step counts as failed only after 20 seconds.

pub(crate) mod draft;
mod sender;

#[cfg(test)]
mod tests;

use k8s_openapi::api::core::v1::ObjectReference;

pub(crate) use self::sender::EventSender;
pub use self::{
    draft::{EventDraft, Kind},
    sender::{Sender, channel},
};
use quorate_api::EtcdCluster;
use quorate_plan::status::ClusterStatus;
use quorate_reconciler::Pass;

/// Records the Events of one EtcdCluster.
#[derive(Debug)]
pub(crate) struct EventRecorder {
    sender: EventSender,
    regarding: ObjectReference,
    reported: draft::Reported,
}

impl EventRecorder {
    /// Creates a recorder for the object `regarding`. The reference must include the UID, which
    /// `kubectl describe` uses to find Events.
    pub(crate) fn new(sender: EventSender, regarding: ObjectReference) -> Self {
        Self { sender, regarding, reported: draft::Reported::default() }
    }

    /// Records the Events for one pass. `previous` is the status before it.
    pub(crate) fn record_pass(
        &mut self,
        cluster: Option<&EtcdCluster>,
        previous: Option<&ClusterStatus>,
        pass: &Pass,
    ) {
        for event in self.reported.drafts(previous, &pass.status, &pass.decision, &pass.outcomes) {
            self.sender.send(&self.regarding, cluster, event);
        }
    }
}

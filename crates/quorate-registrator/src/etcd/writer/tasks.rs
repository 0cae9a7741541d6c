//! The parts of the writer's work, and which of them are failing.

use std::collections::BTreeMap;

use crate::etcd::error::{CallError, Kind};

/// Work that runs between the passes over the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    ListLease,
    CheckMarker,
    ReadKeys,
    Scan,
    ReadLedger,
    TakeOver,
    WriteLedger,
    ListMembers,
}

impl Task {
    /// The tasks of a periodic check. A competitor writes its marker before its keys, so the marker is read after
    /// the lease's keys are listed and before they are judged.
    pub(super) const CHECK: [Task; 8] = [
        Task::ListLease,
        Task::CheckMarker,
        Task::ReadKeys,
        Task::Scan,
        Task::ReadLedger,
        Task::TakeOver,
        Task::WriteLedger,
        Task::ListMembers,
    ];
}

/// Something that can fail on its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    Keys,
    Renewal,
    Task(Task),
}

/// The last error of each kind of work that is failing.
#[derive(Default)]
pub(super) struct Failures(BTreeMap<Work, CallError>);

impl Failures {
    /// Records a result, and logs each cause once.
    pub(super) fn record(&mut self, work: Work, result: Result<(), CallError>) {
        match result {
            Ok(()) => {
                let was_failing = self.0.remove(&work).is_some();
                if was_failing && self.0.is_empty() {
                    tracing::info!("etcd calls succeed again");
                }
            }
            Err(error) => {
                // The next check moves to the other lease, so no permission is missing.
                let is_handled = work == Work::Renewal && error.kind == Kind::Denied;
                if !is_handled && !self.has_cause_of(&error) {
                    tracing::warn!("{error}");
                }
                self.0.insert(work, error);
            }
        }
    }

    fn has_cause_of(&self, error: &CallError) -> bool {
        self.0.values().any(|known| {
            let is_same_outage = error.kind.needs_connection() && known.message == error.message;
            known == error || is_same_outage
        })
    }

    pub(super) fn get(&self, work: Work) -> Option<&CallError> {
        self.0.get(&work)
    }

    /// Returns whether a call could not reach etcd.
    pub(super) fn is_outage(&self) -> bool {
        self.0.values().any(|error| error.kind.needs_connection())
    }

    /// Returns whether the keys in etcd may be wrong.
    pub(super) fn affect_keys(&self) -> bool {
        let essential = [Work::Keys, Work::Renewal, Work::Task(Task::Scan)];
        self.is_outage() || essential.iter().any(|work| self.0.contains_key(work))
    }
}

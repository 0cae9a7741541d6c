//! Collects the failures of the optional parts of `quorate up` or of an agent, for the cluster's status.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_plan::status::OptionalPart;

/// The current failure of each task of an optional part. Clones share their contents.
#[derive(Debug, Clone, Default)]
pub struct Failures(Arc<Mutex<BTreeMap<(OptionalPart, String), String>>>);

impl Failures {
    /// Records why a task fails, or with `None` that it works. Returns whether that is a change, which is worth a log
    /// line.
    pub fn set(&self, part: OptionalPart, task: &str, failure: Option<String>) -> bool {
        let key = (part, task.to_owned());
        let mut failures = self.0.lock();

        let before = match &failure {
            Some(reason) => failures.insert(key, reason.clone()),
            None => failures.remove(&key),
        };
        before != failure
    }

    pub(crate) fn all(&self) -> Vec<(OptionalPart, String)> {
        self.0
            .lock()
            .iter()
            .map(|((part, _), reason)| (*part, reason.clone()))
            .collect()
    }
}

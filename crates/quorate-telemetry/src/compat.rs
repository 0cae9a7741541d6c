//! Released methods that only the library still needs.

use std::time::Duration;

use quorate_plan::{compat::Desired, status::ClusterStatus};

use crate::metrics::Metrics;

impl Metrics {
    /// Records a reconcile pass.
    pub fn pass(&self, elapsed: Duration, desired: &Desired, status: &ClusterStatus) {
        self.record_pass(elapsed, &desired.into(), status);
    }
}

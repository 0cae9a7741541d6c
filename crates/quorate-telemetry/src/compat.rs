//! Released methods that only the library still needs.

use std::time::Duration;

use quorate_plan::{
    compat::{Desired, unnamed},
    status::ClusterStatus,
};

use crate::metrics::{Metrics, RecordPass};

impl Metrics {
    /// Records a reconcile pass.
    pub fn pass(&self, elapsed: Duration, desired: &Desired, status: &ClusterStatus) {
        self.record(elapsed, &desired.into(), status);
    }

    /// Records a reconcile pass, with the desired state of an observation.
    pub fn record_pass(&self, elapsed: Duration, desired: &unnamed::Desired, status: &ClusterStatus) {
        self.record(elapsed, &desired.into(), status);
    }
}

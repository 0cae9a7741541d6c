//! Metrics are registered where they are counted.

use prometheus_client::{
    metrics::histogram::{Histogram, exponential_buckets},
    registry::{Metric, Registry},
};

/// The names and values of so many labels.
pub(super) type Labels<const N: usize> = [(&'static str, &'static str); N];

/// Registers a metric, and gives it back to be counted into.
pub trait Register {
    /// One that begins at nothing.
    fn add<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        self.add_metric(name, help, M::default())
    }

    /// Durations from one millisecond on, in so many buckets, each twice as wide as the one before.
    fn add_durations(&mut self, name: &str, help: &str, buckets: u16) -> Histogram {
        self.add_metric(name, help, Histogram::new(exponential_buckets(0.001, 2.0, buckets)))
    }

    /// This one.
    fn add_metric<M: Metric + Clone>(&mut self, name: &str, help: &str, metric: M) -> M;
}

impl Register for Registry {
    fn add_metric<M: Metric + Clone>(&mut self, name: &str, help: &str, metric: M) -> M {
        self.register(name, help, metric.clone());
        metric
    }
}

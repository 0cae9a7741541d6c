//! Helpers that create and register a metric in one call.

use prometheus_client::{
    metrics::histogram::{Histogram, exponential_buckets},
    registry::{Metric, Registry},
};

/// A set of `N` label names and values.
pub(super) type Labels<const N: usize> = [(&'static str, &'static str); N];

/// Registers a metric and returns a handle for updating it.
pub trait Register {
    /// Registers a metric with its default value.
    fn add<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        self.add_metric(name, help, M::default())
    }

    /// Registers a histogram of durations. The first bucket ends at 1 ms, and each further bound doubles.
    fn add_durations(&mut self, name: &str, help: &str, buckets: u16) -> Histogram {
        self.add_metric(name, help, Histogram::new(exponential_buckets(0.001, 2.0, buckets)))
    }

    /// Registers the given metric.
    fn add_metric<M: Metric + Clone>(&mut self, name: &str, help: &str, metric: M) -> M;
}

impl Register for Registry {
    fn add_metric<M: Metric + Clone>(&mut self, name: &str, help: &str, metric: M) -> M {
        self.register(name, help, metric.clone());
        metric
    }
}

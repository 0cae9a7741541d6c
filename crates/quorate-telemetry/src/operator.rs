//! The metrics that only the Kubernetes operator exports.

use std::time::{Duration, Instant};

use prometheus_client::{
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

use super::register::{Labels, Register};

/// Returns a histogram with buckets from 1 ms to 16 s.
fn durations() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 15))
}

/// The operator's metrics. Clones share the same values.
#[derive(Debug, Clone)]
pub struct OperatorMetrics {
    leader: Gauge,
    reconciles: Family<Labels<2>, Counter>,
    queued: Family<Labels<1>, Gauge>,
    waits: Family<Labels<1>, Histogram, fn() -> Histogram>,
    calls: Family<[(&'static str, String); 3], Counter>,
    call_times: Family<Labels<1>, Histogram, fn() -> Histogram>,
    events: Family<Labels<1>, Counter>,
}

impl OperatorMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let waits = "Time that objects waited in the work queue after they were due";
        let calls = "Number of requests to the API server, by verb, resource and HTTP status";
        let events =
            "Number of Kubernetes Events, by result: sent, failed, or dropped because the queue was full";

        Self {
            leader: registry.add("leader", "1 if this replica is the leader, otherwise 0"),
            reconciles: registry.add("reconciles", "Number of reconcile passes, by controller and result"),
            queued: registry.add("queued", "Number of objects waiting to be reconciled"),
            waits: registry.add_metric("queue_wait_seconds", waits, Family::new_with_constructor(durations)),
            calls: registry.add("kubernetes_calls", calls),
            call_times: registry.add_metric(
                "kubernetes_call_duration_seconds",
                "Time until the API server's response headers arrive",
                Family::new_with_constructor(durations),
            ),
            events: registry.add("events", events),
        }
    }

    /// Records whether this replica is the leader.
    pub fn leader(&self, leads: bool) {
        self.leader.set(i64::from(leads));
    }

    /// Counts a reconcile pass of a controller. `result` is `done`, `failed` or another short, stable word.
    pub fn reconciled(&self, controller: &'static str, result: &'static str) {
        self.reconciles
            .get_or_create(&[("controller", controller), ("result", result)])
            .inc();
    }

    /// Counts an object as queued for a controller until the returned guard is dropped.
    pub fn waiting(&self, controller: &'static str) -> Waiting<'_> {
        self.queued.get_or_create(&[("controller", controller)]).inc();
        Waiting { metrics: self, controller, since: Instant::now() }
    }

    /// Records a request to the API server. `code` is the HTTP status, or a word if there was no response.
    pub fn called(&self, verb: &'static str, kind: String, code: String, elapsed: Duration) {
        self.calls
            .get_or_create(&[("verb", verb.to_owned()), ("kind", kind), ("code", code)])
            .inc();
        self.call_times.get_or_create(&[("verb", verb)]).observe(elapsed.as_secs_f64());
    }

    /// Counts a Kubernetes Event. `result` is `sent`, `failed` or `dropped`.
    pub fn event(&self, result: &'static str) {
        self.events.get_or_create(&[("result", result)]).inc();
    }
}

/// A guard for an object that is waiting to be reconciled. Dropping it records the wait time.
#[derive(Debug)]
pub struct Waiting<'a> {
    metrics: &'a OperatorMetrics,
    controller: &'static str,
    since: Instant,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let labels = [("controller", self.controller)];
        self.metrics.queued.get_or_create(&labels).dec();
        self.metrics
            .waits
            .get_or_create(&labels)
            .observe(self.since.elapsed().as_secs_f64());
    }
}

//! The metrics that only the operator on Kubernetes has.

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

/// From 1 ms to 16 s.
fn durations() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 15))
}

/// Metrics of the operator. A copy counts into the same.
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
    pub(super) fn registered(all: &mut Registry) -> Self {
        let waits = "How long objects waited for their pass after they were due";
        let calls = "Calls to the API server by verb, resource and HTTP status";
        let events = "Events for people: sent, failed, or dropped since too many waited";
        Self {
            leader: all.add("leader", "1 while this replica leads"),
            reconciles: all.add("reconciles", "Passes by controller and result"),
            queued: all.add("queued", "Objects that wait for a pass"),
            waits: all.add_metric("queue_wait_seconds", waits, Family::new_with_constructor(durations)),
            calls: all.add("kubernetes_calls", calls),
            call_times: all.add_metric(
                "kubernetes_call_duration_seconds",
                "Time to the head of the API server's answer",
                Family::new_with_constructor(durations),
            ),
            events: all.add("events", events),
        }
    }

    /// Whether this replica leads.
    pub fn leader(&self, leads: bool) {
        self.leader.set(i64::from(leads));
    }

    /// Counts a pass of a controller: `done`, `failed` or another short, stable word.
    pub fn reconciled(&self, controller: &'static str, result: &'static str) {
        self.reconciles.get_or_create(&[("controller", controller), ("result", result)]).inc();
    }

    /// Counts an object that waits for a pass of a controller, until the answer is dropped.
    pub fn waiting(&self, controller: &'static str) -> Waiting<'_> {
        self.queued.get_or_create(&[("controller", controller)]).inc();
        Waiting { metrics: self, controller, since: Instant::now() }
    }

    /// Counts a call to the API server. `code` is the HTTP status, or a word when there was no answer.
    pub fn called(&self, verb: &'static str, kind: String, code: String, took: Duration) {
        self.calls.get_or_create(&[("verb", verb.to_owned()), ("kind", kind), ("code", code)]).inc();
        self.call_times.get_or_create(&[("verb", verb)]).observe(took.as_secs_f64());
    }

    /// Counts an event for people: `sent`, `failed` or `dropped`.
    pub fn event(&self, result: &'static str) {
        self.events.get_or_create(&[("result", result)]).inc();
    }
}

/// An object that waits for its pass.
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
        self.metrics.waits.get_or_create(&labels).observe(self.since.elapsed().as_secs_f64());
    }
}

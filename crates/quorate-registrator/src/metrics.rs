//! What the registrator tells of itself in numbers, and whether it works.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use parking_lot::Mutex;
use prometheus_client::{
    encoding::text::encode,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};
use quorate_telemetry::{Register, http::Program};

/// The name of a label and its value.
type Label = [(&'static str, &'static str); 1];

/// All metrics. A copy counts into the same.
#[derive(Debug, Clone)]
pub struct Metrics {
    registry: Arc<Registry>,
    services: Family<Label, Gauge>,
    containers: Gauge,
    events: Counter,
    streams: Counter,
    passes: Family<Label, Counter>,
    pass_times: Histogram,
    writes: Family<Label, Counter>,
    docker_errors: Counter,
    etcd_errors: Family<Label, Counter>,
    lease: Gauge,
    lost_leases: Counter,
    full_pass: Gauge,
    in_step: Gauge,
    twins: Gauge,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Debug, Default)]
struct Seen {
    lease_until: Option<Instant>,
    full_pass: bool,
    pass_began: Option<Instant>,
    listening: bool,
    writing: bool,
}

/// A pass takes seconds at the most, even when the engine hangs; one that takes this long is stuck.
const PASS_TIMEOUT: Duration = Duration::from_secs(180);

impl Default for Metrics {
    fn default() -> Self {
        let mut all = Registry::with_prefix("registrator");
        Self {
            services: all.add("services", "Keys of this host by state"),
            containers: all.add("containers", "Containers that run"),
            events: all.add("events", "Events of the engine that were looked at"),
            streams: all.add("event_streams", "How often events were subscribed to"),
            passes: all.add("passes", "Passes by kind: events or full"),
            pass_times: all.add_durations("pass_duration_seconds", "Duration of a pass", 14),
            writes: all.add("writes", "Keys written and deleted"),
            docker_errors: all.add("docker_errors", "Questions that the engine did not answer"),
            etcd_errors: all.add("etcd_errors", "Calls to etcd that failed, by what it means"),
            lease: all.add("lease_ttl_seconds", "How long the lease lives without a sign"),
            lost_leases: all.add("leases_lost", "How often the lease was gone"),
            full_pass: all.add("last_full_pass_timestamp_seconds", "When everything was looked at last"),
            in_step: all.add("in_step", "1 while etcd holds every key as it should"),
            twins: all.add("twins", "1 while another registrator runs for this host"),
            seen: Arc::default(),
            registry: Arc::new(all),
        }
    }
}

impl Metrics {
    fn services(&self, state: &'static str, count: usize) {
        self.services.get_or_create(&[("state", state)]).set(whole(count));
    }

    /// How many keys are wanted by two services of this host, and how many names and IDs make none.
    pub fn decided(&self, containers: usize, duplicates: usize, refused: usize) {
        self.containers.set(whole(containers));
        self.services("duplicate", duplicates);
        self.services("refused", refused);
    }

    /// How many keys are in etcd as they should, and how many are somebody else's.
    pub fn written(&self, registered: usize, conflicts: usize) {
        self.services("registered", registered);
        self.services("conflict", conflicts);
    }

    /// Counts an event.
    pub fn heard(&self) {
        self.events.inc();
    }

    /// Whether events are heard.
    pub fn listening(&self, listening: bool) {
        if listening {
            self.streams.inc();
        }
        self.seen.lock().listening = listening;
    }

    /// A pass begins.
    pub fn pass_begins(&self) {
        self.seen.lock().pass_began = Some(Instant::now());
    }

    /// A pass has ended.
    pub fn passed(&self, full: bool) {
        let mut seen = self.seen.lock();
        if let Some(began) = seen.pass_began.take() {
            self.pass_times.observe(began.elapsed().as_secs_f64());
        }
        let kind = if full { "full" } else { "events" };
        self.passes.get_or_create(&[("kind", kind)]).inc();
        if full {
            seen.full_pass = true;
            self.full_pass.set(Timestamp::now().as_second());
        }
    }

    /// Counts keys that were written and deleted.
    pub fn wrote(&self, puts: usize, deletes: usize) {
        for (kind, number) in [("put", puts), ("delete", deletes)] {
            self.writes.get_or_create(&[("kind", kind)]).inc_by(number as u64);
        }
    }

    /// Whether all keys are in etcd as they should be.
    pub fn writing(&self, works: bool) {
        self.in_step.set(i64::from(works));
        self.seen.lock().writing = works;
    }

    /// Counts a question that the engine did not answer.
    pub fn docker_error(&self) {
        self.docker_errors.inc();
    }

    /// Counts a call to etcd that failed, by what that means.
    pub fn etcd_error(&self, kind: &'static str) {
        self.etcd_errors.get_or_create(&[("kind", kind)]).inc();
    }

    /// The lease was kept alive, for this many seconds.
    pub fn lease_ttl(&self, seconds: i64) {
        let time = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        self.seen.lock().lease_until = Instant::now().checked_add(time);
    }

    /// The lease was gone.
    pub fn lease_lost(&self) {
        self.lost_leases.inc();
        self.seen.lock().lease_until = None;
    }

    /// Whether another registrator runs for this host.
    pub fn twin(&self, is_there: bool) {
        self.twins.set(i64::from(is_there));
    }

    /// All of it in the text format of Prometheus.
    ///
    /// # Errors
    /// When a metric can't be written as text.
    pub fn render(&self) -> Result<String, fmt::Error> {
        let left = self.seen.lock().lease_until.map(|until| until.saturating_duration_since(Instant::now()));
        let left = left.map_or(0, |left| left.as_secs());
        self.lease.set(i64::try_from(left).unwrap_or(i64::MAX));
        let mut text = String::new();
        encode(&mut text, &self.registry)?;
        Ok(text)
    }
}

/// It works while passes come to an end. It does its part once etcd holds what it should: events are heard, everything was
/// looked at, and it was written.
impl Program for Metrics {
    fn metrics(&self) -> Result<String, fmt::Error> {
        self.render()
    }

    fn healthy(&self) -> Result<(), String> {
        match self.seen.lock().pass_began {
            Some(began) if began.elapsed() > PASS_TIMEOUT => {
                Err(format!("the pass that began {} s ago hangs", began.elapsed().as_secs()))
            }
            _ => Ok(()),
        }
    }

    fn ready(&self) -> Result<(), String> {
        let seen = self.seen.lock();
        match (seen.full_pass, seen.listening, seen.writing) {
            (false, ..) => Err("the containers were not looked at yet".into()),
            (_, false, _) => Err("the engine's events are not heard".into()),
            (.., false) => Err("not everything could be written to etcd yet".into()),
            _ => Ok(()),
        }
    }
}

fn whole(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

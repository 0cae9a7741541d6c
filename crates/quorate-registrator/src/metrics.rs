//! The registrator's Prometheus metrics, and its liveness and readiness checks.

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
use quorate_telemetry::{Register, http::Monitored};

use crate::serving::Reason;

/// The name of a label and its value.
type Label = [(&'static str, &'static str); 1];

/// The name of a container without keys, and the reason.
type UnregisteredLabels = [(&'static str, String); 2];

/// The registrator's metrics. Clones share the same values.
#[derive(Debug, Clone)]
pub struct Metrics {
    registry: Arc<Registry>,
    services: Family<Label, Gauge>,
    containers: Gauge,
    /// The lock keeps a scrape from seeing the series while they are replaced.
    unregistered: Arc<Mutex<Family<UnregisteredLabels, Gauge>>>,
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
    in_sync: Gauge,
    duplicates: Gauge,
    health: Arc<Mutex<Health>>,
}

#[derive(Debug, Default)]
struct Health {
    lease_until: Option<Instant>,
    full_pass: bool,
    pass_began: Option<Instant>,
    listening: bool,
    is_uncertain: bool,
    writing: bool,
}

/// The time after which a sync counts as stuck. A sync normally takes seconds, even if Docker hangs.
const SYNC_TIMEOUT: Duration = Duration::from_secs(180);

impl Default for Metrics {
    fn default() -> Self {
        let mut all = Registry::with_prefix("registrator");
        let help = "1 for each running container that lacks its keys, with the reason";
        let unregistered = all.add("unregistered_containers", help);

        Self {
            unregistered: Arc::new(Mutex::new(unregistered)),
            services: all.add("services", "Number of this host's service keys, by state"),
            containers: all.add("containers", "Number of containers that the registrator tracks"),
            events: all.add("events", "Container events received from Docker"),
            streams: all.add("event_streams", "Attempts to subscribe to Docker events"),
            passes: all.add("passes", "Container syncs, by kind: events or full"),
            pass_times: all.add_durations("pass_duration_seconds", "Duration of a container sync", 14),
            writes: all.add("writes", "Keys changed in etcd, by kind: put or delete"),
            docker_errors: all.add("docker_errors", "Failed Docker API requests"),
            etcd_errors: all.add("etcd_errors", "Failed etcd requests, by kind of error"),
            lease: all.add("lease_ttl_seconds", "Time until the lease expires unless it is renewed"),
            lost_leases: all.add("leases_lost", "Times that the lease expired or was revoked unexpectedly"),
            full_pass: all.add("last_full_pass_timestamp_seconds", "Unix time of the last full sync"),
            in_sync: all.add("in_step", "1 if this host's keys in etcd are in sync, otherwise 0"),
            duplicates: all.add("twins", "1 if another registrator is running for this host, otherwise 0"),
            health: Arc::default(),
            registry: Arc::new(all),
        }
    }
}

impl Metrics {
    fn services(&self, state: &'static str, count: usize) {
        self.services.get_or_create(&[("state", state)]).set(gauge_value(count));
    }

    /// Sets the numbers of tracked containers, duplicate keys and rejected keys.
    pub fn decided(&self, containers: usize, duplicates: usize, refused: usize) {
        self.containers.set(gauge_value(containers));
        self.services("duplicate", duplicates);
        self.services("refused", refused);
    }

    /// Sets the running containers that lack their keys, each with its name and the reason.
    pub fn unregistered<'a>(&self, containers: impl IntoIterator<Item = (&'a str, Reason)>) {
        let family = self.unregistered.lock();
        family.clear();

        for (name, reason) in containers {
            // The encoder escapes nothing. Docker and Podman allow no such character in a name.
            let name = name.replace(['"', '\\', '\n'], "_");
            family
                .get_or_create(&[("name", name), ("reason", reason.name().to_owned())])
                .set(1);
        }
    }

    /// Sets the numbers of registered keys and of keys that another writer owns.
    pub fn written(&self, registered: usize, conflicts: usize) {
        self.services("registered", registered);
        self.services("conflict", conflicts);
    }

    /// Counts an event.
    pub fn heard(&self) {
        self.events.inc();
    }

    /// Records whether the Docker event stream is connected.
    pub fn listening(&self, listening: bool) {
        if listening {
            self.streams.inc();
        }
        self.health.lock().listening = listening;
    }

    /// Records whether the state of a container is unknown, because a list or an inspection failed.
    pub(crate) fn set_uncertain(&self, is_uncertain: bool) {
        self.health.lock().is_uncertain = is_uncertain;
    }

    /// Records the start of a sync.
    pub fn pass_begins(&self) {
        self.health.lock().pass_began = Some(Instant::now());
    }

    /// Records the end of a sync. `full` is whether it listed all containers.
    pub fn passed(&self, full: bool) {
        let mut health = self.health.lock();
        if let Some(start) = health.pass_began.take() {
            self.pass_times.observe(start.elapsed().as_secs_f64());
        }

        let kind = if full { "full" } else { "events" };
        self.passes.get_or_create(&[("kind", kind)]).inc();

        if full {
            health.full_pass = true;
            self.full_pass.set(Timestamp::now().as_second());
        }
    }

    /// Counts keys that were written and deleted.
    pub fn wrote(&self, puts: usize, deletes: usize) {
        for (kind, number) in [("put", puts), ("delete", deletes)] {
            self.writes.get_or_create(&[("kind", kind)]).inc_by(number as u64);
        }
    }

    /// Records whether this host's keys in etcd are in sync.
    pub fn writing(&self, is_in_sync: bool) {
        self.in_sync.set(i64::from(is_in_sync));
        self.health.lock().writing = is_in_sync;
    }

    /// Counts a failed Docker API request.
    pub fn docker_error(&self) {
        self.docker_errors.inc();
    }

    /// Counts a failed etcd request.
    pub fn etcd_error(&self, kind: &'static str) {
        self.etcd_errors.get_or_create(&[("kind", kind)]).inc();
    }

    /// Records that the lease was renewed for `seconds`.
    pub fn lease_ttl(&self, seconds: i64) {
        let time = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        self.health.lock().lease_until = Instant::now().checked_add(time);
    }

    /// Records that the lease expired or was revoked.
    pub(crate) fn lease_lost(&self) {
        self.lost_leases.inc();
        self.health.lock().lease_until = None;
    }

    /// Records whether another registrator is running for this host.
    pub fn twin(&self, is_running: bool) {
        self.duplicates.set(i64::from(is_running));
    }

    /// Encodes all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// Returns an error if a metric cannot be encoded.
    pub fn render(&self) -> Result<String, fmt::Error> {
        let expiry = self.health.lock().lease_until;
        let seconds_left =
            expiry.map_or(0, |expiry| expiry.saturating_duration_since(Instant::now()).as_secs());
        self.lease.set(i64::try_from(seconds_left).unwrap_or(i64::MAX));

        let _unregistered = self.unregistered.lock();
        let mut text = String::new();
        encode(&mut text, &self.registry)?;
        Ok(text)
    }
}

/// The registrator is healthy unless a sync is stuck. It is ready once a full sync has finished, while the
/// event stream is connected, the state of every container is known, and the keys in etcd are in sync.
impl Monitored for Metrics {
    fn metrics(&self) -> Result<String, fmt::Error> {
        self.render()
    }

    fn healthy(&self) -> Result<(), String> {
        match self.health.lock().pass_began {
            Some(start) if start.elapsed() > SYNC_TIMEOUT => {
                Err(format!("the current sync has been stuck for {} s", start.elapsed().as_secs()))
            }
            _ => Ok(()),
        }
    }

    fn ready(&self) -> Result<(), String> {
        let health = self.health.lock();
        if !health.full_pass {
            return Err("the initial container sync has not finished".into());
        }
        if !health.listening {
            return Err("the Docker event stream is not connected".into());
        }
        if health.is_uncertain {
            return Err("Docker does not report the state of every container".into());
        }
        if !health.writing {
            return Err("the keys in etcd are not in sync".into());
        }

        Ok(())
    }
}

fn gauge_value(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

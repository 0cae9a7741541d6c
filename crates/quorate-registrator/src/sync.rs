//! The sync loop: inspects the containers that events name, and sends the desired keys to the writer.
//!
//! The first event is handled immediately, and events that arrive during a sync are batched into the next
//! sync. An event is only a hint, and the inspection is authoritative. A full sync lists all containers
//! periodically and after every resubscription, so a lost event only causes a delay.
//!
//! Docker stops answering before it stops its containers, so the events decide when an inspection is not
//! possible. A container without such an event keeps its keys, because it may outlive the daemon.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use quorate_telemetry::last_error::LastError;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

use super::{
    cli::Settings,
    container::{Container, printable, short},
    diff::Entries,
    docker::{ContainerEvent, Engine, EngineError, Listed},
    failed_inspections::FailedInspections,
    host,
    listen::Event,
    metrics::Metrics,
    tracked_containers::{ContainerUpdate, TrackedContainers},
};

/// The maximum number of concurrent inspections.
const MAX_CONCURRENT_INSPECTIONS: usize = 8;

/// The delay before a second full sync after subscribing to events. Docker may have answered the first list
/// request before it started to send events.
const SECOND_LIST_DELAY: Duration = Duration::from_millis(500);

/// How long after a container's stop timeout a Docker outage still counts as part of the same shutdown.
const SHUTDOWN_MARGIN_MS: u64 = 15_000;

/// How long the removal of a stopping container's keys may wait for Docker, whose reply may register the
/// container's replacement. The wait uses up the container's drain time.
const MAX_STOP_DELAY: Duration = Duration::from_secs(5);

/// The state of the sync loop.
pub(super) struct SyncLoop {
    containers: TrackedContainers,
    engine: Engine,
    metrics: Metrics,
    desired: watch::Sender<Option<Arc<Entries>>>,
    runs: watch::Sender<Vec<u64>>,
    started: Instant,
    events: mpsc::UnboundedReceiver<Event>,
    /// The events that were received for the next sync.
    backlog: Vec<Event>,
    /// When the received stop signals take effect even if Docker has not replied.
    stops_due: Option<Instant>,
    /// The containers to inspect in the next sync.
    marked: BTreeSet<String>,
    /// The exit codes from the events of the current sync, by container ID.
    exits: BTreeMap<String, i64>,
    /// The containers that received their stop signal, each with the time by which it should have exited.
    signaled: BTreeMap<String, u64>,
    /// Whether the last list request succeeded, and the event stream has not broken since.
    is_listed: bool,
    failed_inspections: FailedInspections,
    /// Whether the initial sync is complete. No desired keys are sent before that, because the writer would
    /// delete the keys of containers that have not been inspected yet.
    complete: bool,
    /// The fingerprint of each container in the previous list.
    fingerprints: BTreeMap<String, u64>,
    /// The duplicate keys that have already been logged.
    duplicates: Vec<String>,
    /// The error of the last list request, so that a repeated error is logged once.
    last_error: LastError,
    settings: Settings,
    /// Whether the registered address is assigned to this machine, which makes a change detectable. This is
    /// `false` behind NAT and with `-ip`.
    is_local: bool,
}

impl SyncLoop {
    pub(super) fn new(
        settings: Settings,
        engine: Engine,
        containers: TrackedContainers,
        metrics: Metrics,
        desired: watch::Sender<Option<Arc<Entries>>>,
        runs: watch::Sender<Vec<u64>>,
        events: mpsc::UnboundedReceiver<Event>,
    ) -> Self {
        Self {
            is_local: settings.rules.forced_ip().is_none() && host::is_local(containers.host()),
            containers,
            engine,
            metrics,
            desired,
            runs,
            started: Instant::now(),
            events,
            backlog: Vec::new(),
            stops_due: None,
            marked: BTreeSet::new(),
            exits: BTreeMap::new(),
            signaled: BTreeMap::new(),
            is_listed: false,
            failed_inspections: FailedInspections::default(),
            complete: false,
            fingerprints: BTreeMap::new(),
            duplicates: Vec::new(),
            last_error: LastError::default(),
            settings,
        }
    }

    /// Runs until the event channel is closed.
    pub(super) async fn run(mut self) {
        tracing::info!("Listening for Docker events ...");
        let mut full = Instant::now();
        let mut first = true;
        loop {
            let at = |millis| self.started + Duration::from_millis(millis);
            let planned = [self.containers.next_expiry().map(at), self.failed_inspections.due().map(at)];
            let next = planned.into_iter().flatten().fold(full, Instant::min);
            if self.backlog.is_empty() {
                self.stops_due = None;
                tokio::select! {
                    event = self.events.recv() => match event {
                        None => return,
                        Some(event) => self.receive(event),
                    },
                    () = sleep_until(next) => {}
                }
            }
            while let Ok(event) = self.events.try_recv() {
                self.receive(event);
            }
            let mut subscribed = false;
            for event in std::mem::take(&mut self.backlog) {
                subscribed |= self.handle_event(event);
            }
            if subscribed {
                full = Instant::now();
            }
            self.marked.extend(self.failed_inspections.take_due(self.now()));
            self.metrics.pass_begins();
            let list = Instant::now() >= full;
            let mut list_ok = true;
            if list {
                full = Instant::now()
                    + if subscribed {
                        SECOND_LIST_DELAY
                    } else {
                        self.settings.resync
                    };
                list_ok = self.list(first).await;
                first &= !list_ok;
                self.is_listed = list_ok;
            }
            let mut changed = self.containers.expire(self.now());
            if list_ok {
                changed |= self.inspect_marked().await;
                changed |= !first && self.complete_initial_sync();
                self.failed_inspections.plan(self.now());
            } else {
                // If listing fails, inspections would fail too, so skip them and list again soon.
                full = Instant::now() + Duration::from_secs(1);
            }
            changed |= self.apply_unconfirmed_exits(list_ok);
            self.metrics.uncertain(!self.is_listed || self.failed_inspections.len() > 0);
            let runs = self.containers.runs();
            self.runs.send_if_modified(|last| std::mem::replace(last, runs) != *last);
            let listed = list && list_ok;
            self.metrics.passed(listed);
            if changed || listed || self.stops_due.is_some() {
                self.publish();
            }
        }
    }

    /// Keeps an event for the next sync, because a reply that is on its way may be older than the event.
    fn receive(&mut self, event: Event) {
        if self.settings.on_stop && matches!(event, Event::Container(ContainerEvent::Signal(..))) {
            self.stops_due.get_or_insert(Instant::now() + MAX_STOP_DELAY);
        }
        self.backlog.push(event);
    }

    /// Awaits Docker's reply, and applies the stop signals that cannot wait for it any longer.
    async fn await_reply<T>(&mut self, mut request: impl Future<Output = T> + Unpin) -> T {
        loop {
            let due = self.stops_due;
            tokio::select! {
                reply = &mut request => return reply,
                Some(event) = self.events.recv() => self.receive(event),
                () = sleep_until(due.unwrap_or(self.started)), if due.is_some() => {
                    let now = self.now();
                    for event in &self.backlog {
                        if let Event::Container(ContainerEvent::Signal(id, signal)) = event {
                            self.containers.asked_to_stop(id, *signal, now);
                        }
                    }
                    self.stops_due = None;
                    self.publish();
                }
            }
        }
    }

    /// Applies the exits that no inspection has confirmed or disproved. Returns whether keys may have changed.
    fn apply_unconfirmed_exits(&mut self, is_responding: bool) -> bool {
        let now = self.now();
        self.signaled
            .retain(|id, deadline| *deadline > now && self.containers.container(id).is_some());
        if !is_responding {
            // A daemon that shuts down may exit before it has sent the last `die` events.
            for id in std::mem::take(&mut self.signaled).into_keys() {
                self.exits.entry(id).or_insert(0);
            }
        }
        let mut changed = false;
        for (id, code) in std::mem::take(&mut self.exits) {
            changed |= self.containers.exited(&id, code, now);
        }
        changed
    }

    /// Completes the initial sync once enough containers have been inspected. Returns whether this call
    /// completed it.
    fn complete_initial_sync(&mut self) -> bool {
        if self.complete || !self.failed_inspections.is_enough(self.containers.counts().0) {
            return false;
        }
        self.complete = true;
        let count = self.failed_inspections.len();
        if count > 0 {
            tracing::warn!(
                containers = count,
                "some containers cannot be inspected and stay unregistered until a retry succeeds"
            );
        }
        true
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Handles an event. Returns whether a full sync is needed.
    fn handle_event(&mut self, event: Event) -> bool {
        match event {
            Event::Subscribed => return true,
            Event::Disconnected => {
                // A restart of a container does not always change its entry in the list.
                self.fingerprints.clear();
                self.is_listed = false;
            }
            Event::Container(ContainerEvent::Exited(id, code)) => {
                self.exits.insert(id.clone(), code);
                self.marked.insert(id);
            }
            Event::Container(ContainerEvent::Container(id)) => {
                self.marked.insert(id);
            }
            Event::Container(ContainerEvent::Began(id)) => {
                self.containers.began(&id);
                self.signaled.remove(&id);
                self.marked.insert(id);
            }
            Event::Container(ContainerEvent::Signal(id, signal)) => {
                if let Some(deadline) = self.containers.stop_deadline(&id, signal, self.now()) {
                    self.signaled.insert(id.clone(), deadline.saturating_add(SHUTDOWN_MARGIN_MS));
                }
                if self.settings.on_stop && self.containers.asked_to_stop(&id, signal, self.now()) {
                    // The drain time has begun, so the removal waits only for a possible replacement.
                    if self.marked.iter().all(|id| self.signaled.contains_key(id)) {
                        self.publish();
                    }
                    self.marked.insert(id);
                }
            }
        }
        false
    }

    /// Lists the containers and marks the new and changed ones for inspection. Returns whether listing
    /// succeeded.
    async fn list(&mut self, first: bool) -> bool {
        let engine = self.engine.clone();
        let all = match self.await_reply(Box::pin(engine.list())).await {
            Ok(all) => all,
            Err(error) => {
                self.metrics.docker_error();
                let message = error.to_string();
                if self.last_error.is_new(&message) {
                    tracing::warn!("{message}");
                }
                return false;
            }
        };
        if self.last_error.settle().is_some() {
            tracing::info!("Docker is responding again");
        }
        if first {
            tracing::info!("Syncing services on {} containers", all.len());
        }
        self.find_host(&all).await;
        let listed: BTreeMap<String, u64> =
            all.into_iter().map(|container| (container.id, container.fingerprint)).collect();
        if self.settings.on_success {
            // The list may be ahead of a `die` event, and only an inspection reveals the exit code.
            let exited = self
                .containers
                .running()
                .filter(|id| !listed.contains_key(*id) && !self.failed_inspections.contains(id));
            self.marked.extend(exited.map(str::to_owned));
        }
        let is_pending = |id: &str| {
            self.settings.on_success && self.marked.contains(id) && !self.failed_inspections.contains(id)
        };
        if self.containers.keep_only(|id| listed.contains_key(id) || is_pending(id)) {
            self.publish();
        }
        self.failed_inspections.keep_only(|id| listed.contains_key(id));
        for (id, fingerprint) in &listed {
            let seen = self.containers.container(id).is_some() || self.failed_inspections.contains(id);
            if !seen || self.fingerprints.get(id) != Some(fingerprint) {
                self.marked.insert(id.clone());
            }
        }
        self.fingerprints = listed;
        true
    }

    /// Determines the host's address again if the registered address is no longer assigned to this machine.
    async fn find_host(&mut self, containers: &[Listed]) {
        if !self.is_local || host::is_local(self.containers.host()) {
            return;
        }
        // If no address is found, the link may be down temporarily, so keep the keys unchanged.
        if let Ok(host) = host::find(&self.settings, containers).await
            && host != *self.containers.host()
        {
            tracing::info!(address = host.address(), "the host's address changed");
            self.containers.move_to(host);
        }
    }

    /// Inspects the marked containers. Returns whether keys may have changed.
    async fn inspect_marked(&mut self) -> bool {
        let mut changed = false;
        let mut ids = std::mem::take(&mut self.marked);
        // The second round inspects the network owners that the first round revealed.
        for _ in 0..2 {
            if ids.is_empty() {
                break;
            }
            let engine = self.engine.clone();
            for (id, found) in self.await_reply(Box::pin(inspect(&engine, ids))).await {
                changed |= self.record_inspection(id, found);
            }
            ids = self.containers.missing_owners();
            ids.retain(|id| !self.failed_inspections.contains(id));
        }
        // A start that cancels a pending stop changes the desired keys without changing the container.
        changed || self.settings.on_stop
    }

    /// Records the result of an inspection. Returns whether keys may have changed.
    fn record_inspection(&mut self, id: String, found: Result<Option<Container>, EngineError>) -> bool {
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.metrics.docker_error();
                if self.failed_inspections.insert(id, error.to_string()) {
                    tracing::warn!("{error}");
                }
                return false;
            }
        };
        self.failed_inspections.remove(&id);
        self.exits.remove(&id);
        let Some(container) = found else {
            return self.containers.remove(&id);
        };
        let before = self
            .containers
            .container(&container.id)
            .map(|container| &container.state.started_at);
        let again = before == Some(&container.state.started_at);
        let running = container.state.running;
        let id = container.id.clone();
        let update = self.containers.put(container, self.now());
        if running && (update.changed || !again) {
            log_problems(&self.containers, &id, &update);
        }
        update.changed
    }

    /// Sends the desired keys to the writer, once the initial sync is complete.
    fn publish(&mut self) {
        if !self.complete {
            return;
        }
        let desired = self.containers.desired_keys();
        for duplicate in desired
            .duplicates
            .iter()
            .filter(|duplicate| !self.duplicates.contains(duplicate))
        {
            tracing::warn!(
                "two services on this host have the same key, and only the first is registered: {duplicate}"
            );
        }
        let (containers, refused) = self.containers.counts();
        self.metrics.decided(containers, desired.duplicates.len(), refused);
        self.duplicates = desired.duplicates;
        let entries = Arc::new(desired.entries);
        self.desired.send_if_modified(|last| {
            let differs = last.as_deref() != Some(&*entries);
            if differs {
                *last = Some(entries);
            }
            differs
        });
    }
}

/// Inspects containers concurrently. Containers that share another container's network are returned last,
/// because their keys depend on that container.
pub(super) async fn inspect(
    engine: &Engine,
    ids: impl IntoIterator<Item = String>,
) -> Vec<(String, Result<Option<Container>, EngineError>)> {
    let inspect_one = |id: String| async move {
        let found = engine.inspect(&id).await;
        (id, found)
    };
    let mut all: Vec<_> = stream::iter(ids)
        .map(inspect_one)
        .buffer_unordered(MAX_CONCURRENT_INSPECTIONS)
        .collect()
        .await;
    all.sort_by_key(|(_, found)| matches!(found, Ok(Some(container)) if container.network_owner().is_some()));
    all
}

/// Logs the ports and services of a container that are not registered, in gliderlabs/registrator's format,
/// and the services whose address or name may be unexpected.
pub(super) fn log_problems(known: &TrackedContainers, id: &str, update: &ContainerUpdate) {
    for service in known.on_loopback(id) {
        tracing::warn!(
            service,
            "registered a loopback address, which only clients on this host can use; set -ip to skip such \
             ports"
        );
    }
    if let Some(port) = known.suffixed_host_port(id) {
        tracing::info!(
            container = short(id),
            "the service names end in port numbers, because --net=host makes every exposed port a service, \
             with or without -p; set a label such as SERVICE_{port}_NAME to choose a port's name, or \
             SERVICE_{port}_IGNORE=1 to skip the port"
        );
    }
    let id = short(id);
    for ignored in &update.ignored {
        match ignored.warn {
            true => tracing::warn!("ignored: {id} {}", printable(&ignored.what)),
            false => tracing::info!("ignored: {id} {}", printable(&ignored.what)),
        }
    }
    for refused in &update.refused {
        tracing::warn!("refused: {id} {refused}");
    }
}

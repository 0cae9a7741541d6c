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
    ops::ControlFlow,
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
    container::Container,
    diff::Entries,
    docker::{ContainerEvent, Engine, EngineError, ListedContainer},
    failed_inspections::FailedInspections,
    host,
    listen::Event,
    metrics::Metrics,
    report::Report,
    tracked_containers::TrackedContainers,
};

/// The maximum number of concurrent inspections.
const MAX_CONCURRENT_INSPECTIONS: usize = 8;

/// The delay before a second full sync after subscribing to events. Docker may have answered the first list
/// request before it started to send events.
const SECOND_LIST_DELAY: Duration = Duration::from_millis(500);

/// How long the removal of a stopping container's keys may wait for Docker, whose reply may register the
/// container's replacement. The wait uses up the container's drain time.
const MAX_STOP_DELAY: Duration = Duration::from_secs(5);

/// What the sync loop receives and sends.
pub(super) struct Channels {
    pub(super) events: mpsc::UnboundedReceiver<Event>,
    pub(super) is_etcd_on_loopback: watch::Receiver<bool>,
    pub(super) desired: watch::Sender<Option<Arc<Entries>>>,
    pub(super) runs: watch::Sender<Vec<u64>>,
}

/// The state of the sync loop.
pub(super) struct SyncLoop {
    containers: TrackedContainers,
    engine: Engine,
    metrics: Metrics,
    report: Report,
    channels: Channels,
    started: Instant,
    next_full_sync: Instant,
    /// The events that were received for the next sync.
    backlog: Vec<Event>,
    /// When the received stop signals take effect even if Docker has not replied.
    stops_due: Option<Instant>,
    /// The containers to inspect in the next sync.
    marked: BTreeSet<String>,
    /// The exit codes from the events of the current sync, by container ID.
    exits: BTreeMap<String, i64>,
    /// Whether the last list request succeeded, and the event stream has not broken since.
    is_listed: bool,
    has_ever_listed: bool,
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
        channels: Channels,
    ) -> Self {
        Self {
            is_local: settings.rules.forced_ip().is_none() && host::is_local(containers.host()),
            containers,
            engine,
            metrics,
            report: Report::default(),
            channels,
            started: Instant::now(),
            next_full_sync: Instant::now(),
            backlog: Vec::new(),
            stops_due: None,
            marked: BTreeSet::new(),
            exits: BTreeMap::new(),
            is_listed: false,
            has_ever_listed: false,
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
        self.next_full_sync = Instant::now();

        loop {
            if self.receive_events().await.is_break() {
                return;
            }

            let mut has_subscribed = false;
            for event in std::mem::take(&mut self.backlog) {
                has_subscribed |= self.handle_event(event);
            }

            self.sync(has_subscribed).await;
        }
    }

    /// Waits until an event arrives or a sync is due, and moves all pending events to the backlog. Breaks if the
    /// event channel is closed.
    async fn receive_events(&mut self) -> ControlFlow<()> {
        let next_sync = self.next_sync();
        if self.backlog.is_empty() {
            self.stops_due = None;
            tokio::select! {
                event = self.channels.events.recv() => match event {
                    None => return ControlFlow::Break(()),
                    Some(event) => self.receive(event),
                },
                Ok(()) = self.channels.is_etcd_on_loopback.changed() => {}
                () = sleep_until(next_sync) => {}
            }
        }

        while let Ok(event) = self.channels.events.try_recv() {
            self.receive(event);
        }
        ControlFlow::Continue(())
    }

    /// Returns when a sync is due even without an event.
    fn next_sync(&self) -> Instant {
        [self.containers.next_deadline(), self.failed_inspections.due()]
            .into_iter()
            .flatten()
            .map(|millis| self.started + Duration::from_millis(millis))
            .fold(self.next_full_sync, Instant::min)
    }

    async fn sync(&mut self, has_subscribed: bool) {
        self.marked.extend(self.failed_inspections.take_due(self.now()));
        self.marked.extend(self.containers.take_rechecks(self.now()));
        self.metrics.pass_begins();

        let is_etcd_on_loopback = *self.channels.is_etcd_on_loopback.borrow_and_update();
        self.containers.set_etcd_on_loopback(is_etcd_on_loopback);

        let is_full = has_subscribed || Instant::now() >= self.next_full_sync;
        let mut is_responding = true;
        if is_full {
            let interval = if has_subscribed {
                SECOND_LIST_DELAY
            } else {
                self.settings.resync
            };
            self.next_full_sync = Instant::now() + interval;

            is_responding = self.list().await;
            self.is_listed = is_responding;
        }

        self.containers.expire(self.now());
        if is_responding {
            self.inspect_marked().await;
            if self.has_ever_listed {
                self.complete_initial_sync();
            }
            self.failed_inspections.plan(self.now());
        } else {
            // If listing fails, inspections would fail too, so skip them and list again soon.
            self.next_full_sync = Instant::now() + Duration::from_secs(1);
        }
        self.apply_unconfirmed_exits(is_responding);

        self.metrics.set_uncertain(!self.is_listed || self.failed_inspections.len() > 0);
        self.publish_runs();
        self.metrics.passed(is_full && is_responding);
        self.publish();
    }

    /// Keeps an event for the next sync, because a reply that is on its way may be older than the event.
    fn receive(&mut self, event: Event) {
        let is_signal = matches!(event, Event::Container(ContainerEvent::Signal(..)));
        if is_signal && self.settings.policy.removes_stopping {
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
                Some(event) = self.channels.events.recv() => self.receive(event),
                () = sleep_until(due.unwrap_or(self.started)), if due.is_some() => self.apply_pending_stops(),
            }
        }
    }

    fn apply_pending_stops(&mut self) {
        let now = self.now();
        for event in &self.backlog {
            if let Event::Container(ContainerEvent::Signal(id, signal)) = event {
                self.containers.signaled(id, *signal, now);
            }
        }

        self.stops_due = None;
        self.publish();
    }

    /// Applies the exits that no inspection has confirmed or disproved.
    fn apply_unconfirmed_exits(&mut self, is_responding: bool) {
        let now = self.now();
        if !is_responding {
            for id in self.containers.stopping_with_docker(now) {
                self.exits.entry(id.to_owned()).or_insert(0);
            }
        }

        for (id, code) in std::mem::take(&mut self.exits) {
            self.containers.exited(&id, code, now);
        }
    }

    /// Completes the initial sync once enough containers have been inspected.
    fn complete_initial_sync(&mut self) {
        if self.complete {
            return;
        }
        let (container_count, _) = self.containers.counts();
        if !self.failed_inspections.may_complete_sync(container_count) {
            return;
        }

        self.complete = true;
        let count = self.failed_inspections.len();
        if count > 0 {
            tracing::warn!(
                containers = count,
                "some containers cannot be inspected and stay unregistered until a retry succeeds"
            );
        }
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
                self.marked.insert(id);
            }
            Event::Container(ContainerEvent::Signal(id, signal)) => self.handle_signal(id, signal),
        }

        false
    }

    fn handle_signal(&mut self, id: String, signal: i64) {
        let is_stop_signal = self.containers.signaled(&id, signal, self.now());
        if !is_stop_signal || !self.settings.policy.removes_stopping {
            return;
        }

        // The drain time has begun, so the removal waits only for a possible replacement.
        let may_have_replacement = self.marked.iter().any(|id| !self.containers.has_stop_signal(id));
        if !may_have_replacement {
            self.publish();
        }
        self.marked.insert(id);
    }

    /// Lists the containers and marks the new and changed ones for inspection. Returns whether listing
    /// succeeded.
    async fn list(&mut self) -> bool {
        let engine = self.engine.clone();
        let containers = match self.await_reply(Box::pin(engine.list())).await {
            Ok(containers) => containers,
            Err(error) => {
                self.metrics.docker_error();
                let message = error.to_string();
                if self.last_error.is_new(&message) {
                    tracing::warn!("{message}");
                }
                return false;
            }
        };

        let was_failing = self.last_error.settle().is_some();
        if was_failing {
            tracing::info!("Docker is responding again");
        }
        if !self.has_ever_listed {
            tracing::info!("Syncing services on {} containers", containers.len());
            self.has_ever_listed = true;
        }

        self.find_host(&containers).await;

        let fingerprints = containers
            .into_iter()
            .map(|container| (container.id, container.fingerprint))
            .collect();
        self.remove_unlisted(&fingerprints);
        self.mark_changed(&fingerprints);
        self.fingerprints = fingerprints;
        true
    }

    fn remove_unlisted(&mut self, listed: &BTreeMap<String, u64>) {
        let needs_exit_codes = self.settings.policy.failed_retention.is_some();
        if needs_exit_codes {
            // The list may be ahead of a `die` event, and only an inspection reveals the exit code.
            let exited = self
                .containers
                .running()
                .filter(|id| !listed.contains_key(*id) && !self.failed_inspections.contains(id));
            self.marked.extend(exited.map(str::to_owned));
        }

        let has_removed_any = self.containers.keep_only(|id| {
            let awaits_exit_code =
                needs_exit_codes && self.marked.contains(id) && !self.failed_inspections.contains(id);
            listed.contains_key(id) || awaits_exit_code
        });
        if has_removed_any {
            self.publish();
        }

        self.failed_inspections.keep_only(|id| listed.contains_key(id));
    }

    fn mark_changed(&mut self, fingerprints: &BTreeMap<String, u64>) {
        for (id, fingerprint) in fingerprints {
            let is_known = self.containers.container(id).is_some() || self.failed_inspections.contains(id);
            if !is_known || self.fingerprints.get(id) != Some(fingerprint) {
                self.marked.insert(id.clone());
            }
        }
    }

    /// Determines the host's address again if the registered address is no longer assigned to this machine.
    async fn find_host(&mut self, containers: &[ListedContainer]) {
        if !self.is_local || host::is_local(self.containers.host()) {
            return;
        }

        // If no address is found, the link may be down temporarily, so keep the keys unchanged.
        if let Ok(host) = host::find(&self.settings, &self.engine, containers).await
            && host != *self.containers.host()
        {
            tracing::info!(address = host.address(), "the host's address changed");
            self.containers.move_to(host);
        }
    }

    /// Inspects the marked containers.
    async fn inspect_marked(&mut self) {
        let mut ids = std::mem::take(&mut self.marked);

        // The second round inspects the network owners that the first round revealed.
        for _ in 0..2 {
            if ids.is_empty() {
                break;
            }

            let engine = self.engine.clone();
            for (id, result) in self.await_reply(Box::pin(inspect(&engine, ids))).await {
                self.record_inspection(id, result);
            }

            ids = self.containers.missing_owners();
            ids.retain(|id| !self.failed_inspections.contains(id));
        }
    }

    fn record_inspection(&mut self, id: String, result: Result<Option<Container>, EngineError>) {
        let container = match result {
            Ok(container) => container,
            Err(error) => {
                self.metrics.docker_error();
                let is_new_error = self.failed_inspections.insert(id, error.to_string());
                if is_new_error {
                    tracing::warn!("{error}");
                }
                return;
            }
        };

        self.failed_inspections.remove(&id);
        self.exits.remove(&id);
        match container {
            Some(container) => self.containers.put(container, self.now()),
            None => self.containers.remove(&id),
        }
    }

    fn publish_runs(&self) {
        let runs = self.containers.runs();
        self.channels.runs.send_if_modified(|last| {
            let has_changed = *last != runs;
            *last = runs;
            has_changed
        });
    }

    /// Reports the containers without keys. Sends the desired keys to the writer, once the initial sync is
    /// complete.
    fn publish(&mut self) {
        self.report.update(&mut self.containers);
        let unregistered = self.containers.unregistered();
        self.metrics
            .unregistered(unregistered.map(|(container, reason)| (container.name.as_str(), reason)));

        if !self.complete {
            return;
        }

        let desired = self.containers.desired_keys();
        let new_duplicates = desired.duplicates.iter().filter(|key| !self.duplicates.contains(key));
        for duplicate in new_duplicates {
            tracing::warn!(
                "two services on this host have the same key, and only the first is registered: {duplicate}"
            );
        }

        let (containers, refused) = self.containers.counts();
        self.metrics.decided(containers, desired.duplicates.len(), refused);
        self.duplicates = desired.duplicates;

        let entries = Arc::new(desired.entries);
        self.channels.desired.send_if_modified(|last| {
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
    let mut results: Vec<_> = stream::iter(ids)
        .map(|id| async move {
            let result = engine.inspect(&id).await;
            (id, result)
        })
        .buffer_unordered(MAX_CONCURRENT_INSPECTIONS)
        .collect()
        .await;

    results.sort_by_key(|(_, result)| match result {
        Ok(Some(container)) => container.network_owner().is_some(),
        _ => false,
    });
    results
}

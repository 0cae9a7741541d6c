//! Tracks the host's containers and derives the desired keys from them.
//!
//! Does no I/O. The caller passes the time as milliseconds since an arbitrary origin.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use quorate_util::text::printable;
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use super::{
    container::{Container, Health, Owner},
    diff::{DesiredKey, Entries},
    ignored::Ignored,
    layout::{Output, key::digest},
    rules::{Host, Rules},
    service::{self, Service, Services, TooLarge},
    serving::{self, Policy, Reason},
    signals::{Signals, StopSignal},
};

/// The interval between inspections of a container whose health can change without an event.
const HEALTH_POLL_MS: u64 = 5_000;

/// How long after a container's stop timeout a Docker outage still counts as part of the same shutdown.
const SHUTDOWN_MARGIN_MS: u64 = 15_000;

/// The configuration that determines how containers map to keys.
#[derive(Debug, Clone, Default)]
pub struct KeyMapping {
    /// The options that determine which services are registered.
    pub rules: Rules,
    /// The options that determine in which states a container has keys.
    pub policy: Policy,
    /// This host's name and addresses.
    pub host: Host,
    /// The outputs that each service is written to.
    pub outputs: Vec<Output>,
}

/// The tracked containers of this host.
#[derive(Debug, Default)]
pub struct TrackedContainers {
    mapping: KeyMapping,
    /// The ID of the container that the registrator runs in.
    own_container: Option<String>,
    tracked: BTreeMap<String, Tracked>,
    signals: Signals,
    notices: Vec<Notice>,
}

#[derive(Debug)]
struct Tracked {
    container: Container,
    /// The digest of the container's ID and start time.
    run: u64,
    /// The flags, as the container's label overrides them.
    policy: Policy,
    stop_signal: Option<StopSignal>,
    /// The keys that the container has while its state allows them.
    keys: Keys,
    /// When to inspect the container again, even without an event.
    recheck_at: Option<u64>,
    /// If the container has failed, the time until which its keys are kept.
    kept_until: Option<u64>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Keys {
    entries: Vec<(Arc<str>, DesiredKey)>,
    /// The number of entries that were rejected for an invalid key or value.
    refused: usize,
    /// Whether a port that the user probably expects to be registered is not.
    has_warning: bool,
}

impl Tracked {
    fn is_running(&self) -> bool {
        self.container.state.running
    }

    fn decide(&self) -> Result<(), Reason> {
        serving::decide(&self.container.state, self.stop_signal.is_some(), self.policy)
    }

    /// Returns why the container has no keys, unless it is not meant to have any.
    fn reason(&self) -> Option<Reason> {
        if !self.keys.entries.is_empty() {
            return self.decide().err();
        }

        let is_misconfigured = self.keys.has_warning || self.keys.refused > 0;
        is_misconfigured.then_some(Reason::Misconfigured)
    }
}

/// What to log about the ports of a container that has started, or whose keys have changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notice {
    /// The container's ID.
    pub id: String,
    /// Ports that are not registered, and why.
    pub ignored: Vec<Ignored>,
    /// The error messages for entries with an invalid key or value.
    pub refused: Vec<String>,
    /// A port on the host network whose service name has a port suffix.
    pub suffixed_host_port: Option<String>,
}

impl Notice {
    fn is_empty(&self) -> bool {
        self.ignored.is_empty() && self.refused.is_empty() && self.suffixed_host_port.is_none()
    }
}

/// The desired keys of all containers.
#[derive(Debug, Clone, Default)]
pub struct DesiredKeys {
    /// The keys that should be in etcd.
    pub entries: Entries,
    /// `KEY: WINNER and LOSER` for each key that two services of this host map to.
    pub duplicates: Vec<String>,
}

impl TrackedContainers {
    /// Creates an empty set of containers.
    pub fn new(mapping: KeyMapping) -> Self {
        Self { mapping, ..Self::default() }
    }

    /// Sets the registrator's own container.
    pub(super) fn running_in(self, own_container: Option<String>) -> Self {
        Self { own_container, ..self }
    }

    /// Records the result of an inspection.
    pub fn put(&mut self, mut container: Container, now: u64) {
        let id = container.id.clone();
        let run = digest(&format!("{id} {}", container.state.started_at));
        let stop_signal = self.signals.confirm(&id, run, &container.state, now);
        if !container.state.running {
            self.exited(&id, container.state.exit_code, now);
            return;
        }

        // A status that no check has produced is no result, so the last result stands. When Docker 26 or newer
        // restarts with `live-restore`, it reports every container as starting until the next check.
        let previous = self.tracked.get(&id).filter(|previous| previous.run == run);
        if container.state.health == Some(Health::Starting)
            && let Some(last_result) = previous.and_then(|previous| previous.container.state.health)
        {
            container.state.health = Some(last_result);
        }

        let (keys, mut notice) = self.derive_keys(&container);
        let policy = self.mapping.policy.for_container(&container).unwrap_or_else(|warning| {
            if !keys.entries.is_empty() {
                notice.ignored.push(warning);
            }
            self.mapping.policy
        });
        if previous.is_none_or(|previous| previous.keys != keys) && !notice.is_empty() {
            self.notices.push(notice);
        }

        let mut tracked =
            Tracked { container, run, policy, stop_signal, keys, recheck_at: None, kept_until: None };
        tracked.recheck_at = next_recheck(&tracked, now);
        self.tracked.insert(id.clone(), tracked);
        self.update_dependents(&id);
    }

    /// Records that a container has exited.
    pub(super) fn exited(&mut self, id: &str, code: i64, now: u64) {
        let Some(tracked) = self.tracked.get_mut(id) else {
            return;
        };
        tracked.container.state.running = false;
        tracked.container.state.exit_code = code;
        tracked.recheck_at = None;

        if tracked.decide().is_ok()
            && let Some(retention) = tracked.policy.failed_retention
        {
            tracked.kept_until.get_or_insert(now.saturating_add(retention));
        } else {
            self.remove(id);
        }
    }

    /// Returns the keys that a container has while its state allows them, and what to log about its ports.
    fn derive_keys(&self, container: &Container) -> (Keys, Notice) {
        let mut notice = Notice { id: container.id.clone(), ..Notice::default() };
        let Services { services, ignored } = self.services(container).unwrap_or_else(|error| {
            notice.refused.push(error.to_string());
            Services::default()
        });
        notice.ignored = ignored;

        // A registrator is not expected to have ports.
        if self.is_registrator(container) {
            notice.ignored.retain(|reason| reason.warn);
        }

        let entries = self.entries(container, &services, &mut notice.refused);
        if !entries.is_empty() {
            notice.suffixed_host_port =
                service::suffixed_host_port(container, &self.mapping.rules).map(str::to_owned);
        }

        let has_warning = notice.ignored.iter().any(|reason| reason.warn);
        (Keys { entries, refused: notice.refused.len(), has_warning }, notice)
    }

    fn services(&self, container: &Container) -> Result<Services, TooLarge> {
        // A container outside the project is still tracked, because it may own a network and it identifies the
        // engine.
        if let Some(project) = &self.mapping.rules.compose_project
            && !container.serves_project(project)
        {
            return Ok(Services::default());
        }

        let owner = match container.network_owner() {
            None => Owner::None,
            Some(owner) => self.find(owner).map_or(Owner::Missing, Owner::Known),
        };
        let KeyMapping { rules, host, .. } = &self.mapping;
        service::services(container, owner, rules, host)
    }

    fn is_registrator(&self, container: &Container) -> bool {
        self.own_container.as_ref() == Some(&container.id) || container.image_name() == "quorate-registrator"
    }

    /// Returns the keys of services in all outputs. Adds a message to `refused` for each invalid key or value.
    fn entries(
        &self,
        container: &Container,
        services: &[Service],
        refused: &mut Vec<String>,
    ) -> Vec<(Arc<str>, DesiredKey)> {
        let mut entries = Vec::new();
        for service in services {
            let label: Arc<str> = format!("{} {}", container.short_id(), printable(&service.id)).into();
            for output in &self.mapping.outputs {
                match output.entries(service) {
                    Ok(pairs) => entries.extend(pairs.into_iter().map(|(key, value)| {
                        (key.into(), DesiredKey { value: value.into(), service: label.clone() })
                    })),
                    Err(error) => refused.push(error.to_string()),
                }
            }
        }
        entries
    }

    /// Removes a container.
    pub fn remove(&mut self, id: &str) {
        if self.tracked.remove(id).is_some() {
            self.update_dependents(id);
        }
    }

    /// Removes the containers that are no longer listed, except failed containers whose keys are being kept.
    /// Returns whether there were any.
    pub(crate) fn keep_only(&mut self, is_listed: impl Fn(&str) -> bool) -> bool {
        let unlisted_ids: Vec<String> =
            self.running().filter(|id| !is_listed(id)).map(str::to_owned).collect();
        for id in &unlisted_ids {
            self.remove(id);
        }

        self.signals.keep_only(is_listed);
        !unlisted_ids.is_empty()
    }

    /// Returns this host's name and addresses.
    pub fn host(&self) -> &Host {
        &self.mapping.host
    }

    /// Updates the host's addresses, and recomputes the keys of the running containers.
    pub fn move_to(&mut self, host: Host) {
        self.mapping.host = host;
        self.update_keys(|_| true);
    }

    /// Updates [`Rules::is_etcd_on_loopback`], and recomputes the keys of the running containers.
    pub(super) fn set_etcd_on_loopback(&mut self, is_on_loopback: bool) {
        if self.mapping.rules.is_etcd_on_loopback != is_on_loopback {
            self.mapping.rules.is_etcd_on_loopback = is_on_loopback;
            self.update_keys(|_| true);
        }
    }

    /// Records a signal. Returns whether it is known to be the container's stop signal.
    pub fn signaled(&mut self, id: &str, signal: i64, now: u64) -> bool {
        let tracked = self.tracked.get_mut(id);
        self.signals
            .record(id, tracked.as_ref().map(|tracked| tracked.run), signal, now);

        let Some(tracked) = tracked else {
            return false;
        };
        if signal != tracked.container.state.stop_signal {
            return false;
        }

        tracked.stop_signal = self.signals.stop_signal(id, &tracked.container.state);
        true
    }

    /// Returns whether a container has received its stop signal, and has not started again.
    pub(super) fn has_stop_signal(&self, id: &str) -> bool {
        self.container(id)
            .is_some_and(|container| self.signals.stop_signal(id, &container.state).is_some())
    }

    /// Records that a container has started. The next inspection then cancels a pending stop.
    pub fn began(&mut self, id: &str) {
        self.signals.began(id);
    }

    /// Returns the containers that have probably exited if Docker stops responding now. A daemon that shuts
    /// down may exit before it has sent the last `die` events.
    pub(super) fn stopping_with_docker(&self, now: u64) -> impl Iterator<Item = &str> {
        self.running_containers()
            .filter(move |container| {
                let signal = self.signals.stop_signal(&container.id, &container.state);
                signal.is_some_and(|signal| now < signal.timeout_at.saturating_add(SHUTDOWN_MARGIN_MS))
            })
            .map(|container| container.id.as_str())
    }

    /// Drops the failed containers whose time is up.
    pub fn expire(&mut self, now: u64) {
        self.tracked
            .retain(|_, tracked| tracked.kept_until.is_none_or(|until| until > now));
    }

    /// Returns the containers that must be inspected now although no event has named them.
    pub fn take_rechecks(&mut self, now: u64) -> Vec<String> {
        let mut ids = Vec::new();
        for (id, tracked) in &mut self.tracked {
            if tracked.recheck_at.is_some_and(|due| due <= now) {
                tracked.recheck_at = None;
                ids.push(id.clone());
            }
        }
        ids
    }

    /// Returns the next time at which [`Self::expire`] or [`Self::take_rechecks`] has something to do.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        let deadlines = self
            .tracked
            .values()
            .flat_map(|tracked| [tracked.kept_until, tracked.recheck_at]);

        // `u64::MAX` means never.
        deadlines.flatten().filter(|deadline| *deadline < u64::MAX).min()
    }

    /// Returns the untracked containers whose network a tracked container shares.
    pub(crate) fn missing_owners(&self) -> BTreeSet<String> {
        let owners = self.tracked.values().filter_map(|tracked| tracked.container.network_owner());
        owners.filter(|owner| self.find(owner).is_none()).map(str::to_owned).collect()
    }

    /// Returns a tracked container, unless it has exited.
    pub fn container(&self, id: &str) -> Option<&Container> {
        self.tracked
            .get(id)
            .filter(|tracked| tracked.is_running())
            .map(|tracked| &tracked.container)
    }

    /// Returns the IDs of the tracked containers that have not exited.
    pub(super) fn running(&self) -> impl Iterator<Item = &str> {
        self.running_containers().map(|container| container.id.as_str())
    }

    fn running_containers(&self) -> impl Iterator<Item = &Container> {
        self.tracked
            .values()
            .filter(|tracked| tracked.is_running())
            .map(|tracked| &tracked.container)
    }

    /// Returns a digest of the ID and the start time of each running container.
    pub(super) fn runs(&self) -> Vec<u64> {
        self.tracked
            .values()
            .filter(|tracked| tracked.is_running())
            .map(|tracked| tracked.run)
            .collect()
    }

    /// Returns the number of tracked containers and the number of rejected entries.
    pub fn counts(&self) -> (usize, usize) {
        (self.tracked.len(), self.tracked.values().map(|tracked| tracked.keys.refused).sum())
    }

    /// Returns the notices since the last call.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// Returns the running containers that are meant to have keys but have none, each with the reason.
    pub fn unregistered(&self) -> impl Iterator<Item = (&Container, Reason)> {
        self.tracked
            .values()
            .filter(|tracked| tracked.is_running())
            .filter_map(|tracked| Some((&tracked.container, tracked.reason()?)))
    }

    /// Returns the desired keys. If two containers map to the same key, a running container wins over a
    /// failed one, and then the container that started first.
    pub fn desired_keys(&self) -> DesiredKeys {
        let mut serving: Vec<&Tracked> =
            self.tracked.values().filter(|tracked| tracked.decide().is_ok()).collect();
        serving.sort_by_key(|tracked| (!tracked.is_running(), &tracked.container.state.started_at));

        let mut desired = DesiredKeys::default();
        for (key, target) in serving.into_iter().flat_map(|tracked| &tracked.keys.entries) {
            match desired.entries.entry(key.clone()) {
                Entry::Vacant(entry) => {
                    entry.insert(target.clone());
                }
                Entry::Occupied(entry) => {
                    let first = &entry.get().service;
                    desired.duplicates.push(format!("{key}: {first} and {}", target.service));
                }
            }
        }

        desired
    }

    /// Finds a container by ID or name.
    fn find(&self, owner: &str) -> Option<&Container> {
        self.tracked
            .get(owner)
            .or_else(|| self.tracked.values().find(|tracked| tracked.container.name == owner))
            .map(|tracked| &tracked.container)
    }

    /// Recomputes the keys of the running containers that share the network of container `id`.
    fn update_dependents(&mut self, id: &str) {
        let name = self.tracked.get(id).map(|tracked| tracked.container.name.clone());
        self.update_keys(|container| {
            container
                .network_owner()
                .is_some_and(|owner| owner == id || Some(owner) == name.as_deref())
        });
    }

    /// Recomputes the keys of the running containers that a change affects.
    fn update_keys(&mut self, is_affected: impl Fn(&Container) -> bool) {
        let updates: Vec<(Keys, Notice)> = self
            .running_containers()
            .filter(|container| is_affected(container))
            .map(|container| self.derive_keys(container))
            .collect();

        for (keys, notice) in updates {
            if let Some(tracked) = self.tracked.get_mut(&notice.id)
                && tracked.keys != keys
            {
                tracked.keys = keys;
                self.notices.push(notice);
            }
        }
    }
}

/// Returns when a container that was just inspected may have to gain or lose its keys without an event.
fn next_recheck(tracked: &Tracked, now: u64) -> Option<u64> {
    let state = &tracked.container.state;
    let may_fail_silently = tracked.policy.requires_health && state.hides_failures && !state.paused;
    if may_fail_silently {
        return Some(now.saturating_add(HEALTH_POLL_MS));
    }

    tracked.stop_signal.map(StopSignal::lapses_at)
}

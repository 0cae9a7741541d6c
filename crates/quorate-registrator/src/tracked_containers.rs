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
};

/// The configuration that determines how containers map to keys.
#[derive(Debug, Clone, Default)]
pub struct KeyMapping {
    /// The options that determine which services are registered.
    pub rules: Rules,
    /// This host's name and addresses.
    pub host: Host,
    /// The outputs that each service is written to.
    pub outputs: Vec<Output>,
    /// How long to keep the keys of a failed container, in milliseconds (`-deregister=on-success`).
    pub failed_retention: Option<u64>,
}

/// The tracked containers of this host.
#[derive(Debug, Default)]
pub struct TrackedContainers {
    frame: KeyMapping,
    /// The ID of the container that the registrator runs in.
    own_container: Option<String>,
    tracked: BTreeMap<String, Tracked>,
    /// The containers that received their stop signal, each with the time by which it should have exited.
    stopping: BTreeMap<String, u64>,
}

#[derive(Debug)]
struct Tracked {
    container: Container,
    /// The digest of the container's ID and start time.
    run: u64,
    entries: Vec<(Arc<str>, DesiredKey)>,
    /// The number of entries that were rejected for an invalid key or value.
    refused: usize,
    /// If the container has failed, the time until which its keys are kept.
    kept_until: Option<u64>,
}

impl Tracked {
    fn is_running(&self) -> bool {
        self.kept_until.is_none()
    }
}

/// The result of updating a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerUpdate {
    /// Whether keys may have changed.
    pub changed: bool,
    /// Ports that are not registered, and why.
    pub ignored: Vec<Ignored>,
    /// The error messages for entries with an invalid key or value.
    pub refused: Vec<String>,
    /// The updates of the containers that share this container's network, each with its ID.
    pub dependents: Vec<(String, ContainerUpdate)>,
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
    pub fn new(frame: KeyMapping) -> Self {
        Self { frame, ..Self::default() }
    }

    /// Sets the registrator's own container.
    pub(super) fn running_in(self, own_container: Option<String>) -> Self {
        Self { own_container, ..self }
    }

    /// Records the current state of a container.
    pub fn put(&mut self, mut container: Container, now: u64) -> ContainerUpdate {
        let id = container.id.clone();
        if !container.state.running {
            let changed = self.exited(&id, container.state.exit_code, now);
            return ContainerUpdate { changed, ..ContainerUpdate::default() };
        }

        container.state.health = self.last_known_health(&container);

        let mut update = self.track(container);
        update.dependents = self.track_dependents(&id);
        update.changed |= update.dependents.iter().any(|(_, dependent)| dependent.changed);
        update
    }

    /// Returns the last result of the health check in a container's current run.
    ///
    /// When Docker 26 or newer restarts with `live-restore`, it reports every container as starting until the
    /// next check, although the container has kept running.
    fn last_known_health(&self, container: &Container) -> Option<Health> {
        let state = &container.state;
        let Some(previous) = self.container(&container.id) else {
            return state.health;
        };

        let is_same_run = previous.state.started_at == state.started_at;
        if is_same_run && state.health == Some(Health::Starting) {
            return previous.state.health.or(state.health);
        }

        state.health
    }

    /// Records that a container has exited. Returns whether keys may have changed.
    pub(super) fn exited(&mut self, id: &str, code: i64, now: u64) -> bool {
        // As in gliderlabs/registrator, an exit code with bit 7 set means a signal and thus a deliberate stop.
        // That includes -1 and 255.
        let has_failed = code != 0 && code & 128 == 0;
        if has_failed
            && let Some(retention) = self.frame.failed_retention
            && let Some(tracked) = self.tracked.get_mut(id)
        {
            tracked.kept_until.get_or_insert(now.saturating_add(retention));
            // A running container may be waiting for one of the keys.
            return true;
        }

        self.remove(id)
    }

    fn track(&mut self, container: Container) -> ContainerUpdate {
        let mut refused = Vec::new();
        let Services { services, mut ignored } = match self.services(&container) {
            Ok(services) => services,
            Err(error) => {
                refused.push(error.to_string());
                Services::default()
            }
        };

        // A registrator is not expected to have ports.
        if self.is_registrator(&container) {
            ignored.retain(|reason| reason.warn);
        }

        let entries = self.entries(&container, &services, &mut refused);
        let changed = match self.tracked.get(&container.id) {
            Some(previous) => !previous.is_running() || previous.entries != entries,
            None => !entries.is_empty(),
        };

        let run = digest(&format!("{} {}", container.id, container.state.started_at));
        let tracked = Tracked { container, run, entries, refused: refused.len(), kept_until: None };
        self.tracked.insert(tracked.container.id.clone(), tracked);

        ContainerUpdate { changed, ignored, refused, dependents: Vec::new() }
    }

    fn services(&self, container: &Container) -> Result<Services, TooLarge> {
        // A container outside the project is still tracked, because it may own a network and it identifies the
        // engine.
        if let Some(project) = &self.frame.rules.compose_project
            && !container.serves_project(project)
        {
            return Ok(Services::default());
        }

        let owner = match container.network_owner() {
            None => Owner::None,
            Some(owner) => self.find(owner).map_or(Owner::Missing, Owner::Known),
        };
        let KeyMapping { rules, host, .. } = &self.frame;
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
            for output in &self.frame.outputs {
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

    /// Removes a container. Returns whether keys may have changed.
    pub fn remove(&mut self, id: &str) -> bool {
        self.stopping.remove(id);
        let Some(tracked) = self.tracked.remove(id) else {
            return false;
        };

        let have_dependents_changed = self.track_dependents(id).iter().any(|(_, update)| update.changed);
        have_dependents_changed || !tracked.entries.is_empty()
    }

    /// Removes the containers that are no longer listed, except failed containers whose keys are being kept.
    /// Returns whether keys may have changed.
    pub(crate) fn keep_only(&mut self, is_listed: impl Fn(&str) -> bool) -> bool {
        let unlisted_ids: Vec<String> =
            self.running().filter(|id| !is_listed(id)).map(str::to_owned).collect();

        let mut changed = false;
        for id in unlisted_ids {
            changed |= self.remove(&id);
        }
        changed
    }

    /// Returns this host's name and addresses.
    pub fn host(&self) -> &Host {
        &self.frame.host
    }

    /// Updates the host's addresses, and recomputes the keys of the running containers.
    pub fn move_to(&mut self, host: Host) {
        self.frame.host = host;

        let containers: Vec<Container> = self.running_containers().cloned().collect();
        for container in containers {
            self.track(container);
        }
    }

    /// Withdraws a container's keys for its stop timeout if `signal` is its stop signal. Returns whether it
    /// is.
    pub fn asked_to_stop(&mut self, id: &str, signal: i64, now: u64) -> bool {
        let Some(deadline) = self.stop_deadline(id, signal, now) else {
            return false;
        };

        self.stopping.insert(id.to_owned(), deadline);
        true
    }

    /// Returns the time by which a container should have exited, if `signal` is its stop signal.
    pub(super) fn stop_deadline(&self, id: &str, signal: i64, now: u64) -> Option<u64> {
        let state = &self.tracked.get(id)?.container.state;
        if state.stop_signal != signal {
            return None;
        }

        // With a negative stop timeout, Docker waits forever.
        let seconds = u64::try_from(state.stop_timeout).unwrap_or(u64::MAX).saturating_add(1);
        Some(now.saturating_add(seconds.saturating_mul(1000)))
    }

    /// Records that a container has started, which cancels a pending stop.
    pub fn began(&mut self, id: &str) {
        self.stopping.remove(id);
    }

    /// Drops failed containers and pending stops whose time is up. Returns whether keys may have changed.
    pub fn expire(&mut self, now: u64) -> bool {
        let before = self.tracked.len() + self.stopping.len();
        self.tracked
            .retain(|_, tracked| tracked.kept_until.is_none_or(|until| until > now));
        self.stopping.retain(|_, until| *until > now);

        before != self.tracked.len() + self.stopping.len()
    }

    /// Returns the next time at which [`Self::expire`] has something to drop.
    pub(crate) fn next_expiry(&self) -> Option<u64> {
        let failure_deadlines = self.tracked.values().filter_map(|tracked| tracked.kept_until);
        let stop_deadlines = self.stopping.values().copied();

        // `u64::MAX` means never.
        failure_deadlines.chain(stop_deadlines).filter(|until| *until < u64::MAX).min()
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
        self.tracked
            .iter()
            .filter(|(_, tracked)| tracked.is_running())
            .map(|(id, _)| id.as_str())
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

    /// Returns a port of a registered container on the host network whose service name has a port suffix.
    pub(super) fn suffixed_host_port(&self, id: &str) -> Option<&str> {
        let tracked = self.tracked.get(id).filter(|tracked| !tracked.entries.is_empty())?;
        service::suffixed_host_port(&tracked.container, &self.frame.rules)
    }

    /// Returns the number of tracked containers and the number of rejected entries.
    pub fn counts(&self) -> (usize, usize) {
        (self.tracked.len(), self.tracked.values().map(|tracked| tracked.refused).sum())
    }

    /// Returns the desired keys. If two containers map to the same key, a running container wins over a
    /// failed one, and then the container that started first.
    pub fn desired_keys(&self) -> DesiredKeys {
        let mut serving: Vec<&Tracked> = self
            .tracked
            .values()
            .filter(|tracked| !self.stopping.contains_key(&tracked.container.id))
            .collect();
        serving.sort_by_key(|tracked| (!tracked.is_running(), &tracked.container.state.started_at));

        let mut desired = DesiredKeys::default();
        for (key, target) in serving.into_iter().flat_map(|tracked| &tracked.entries) {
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
    fn track_dependents(&mut self, id: &str) -> Vec<(String, ContainerUpdate)> {
        let name = self.tracked.get(id).map(|tracked| tracked.container.name.as_str());
        let dependents: Vec<Container> = self
            .running_containers()
            .filter(|container| {
                container
                    .network_owner()
                    .is_some_and(|owner| owner == id || Some(owner) == name)
            })
            .cloned()
            .collect();

        dependents
            .into_iter()
            .map(|container| (container.id.clone(), self.track(container)))
            .collect()
    }
}

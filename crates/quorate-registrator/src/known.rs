//! The containers that are known, and the keys that follow from them.
//!
//! Pure: the time comes in as milliseconds since some beginning.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use super::{
    container::{Container, Owner},
    diff::{Entries, Wanted},
    ignored::Ignored,
    layout::Output,
    rules::{Host, Rules},
    service,
};

/// What was decided before any container was seen.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    /// Which services there are.
    pub rules: Rules,
    /// This host.
    pub host: Host,
    /// What is written for each service.
    pub outputs: Vec<Output>,
    /// How long keys of containers that failed stay, in milliseconds (`-deregister=on-success`).
    pub corpses: Option<u64>,
}

/// The containers of the host.
#[derive(Debug, Default)]
pub struct Known {
    frame: Frame,
    held: BTreeMap<String, Held>,
    /// Containers that were asked to stop, and until when they are believed to follow.
    stopping: BTreeMap<String, u64>,
}

#[derive(Debug)]
struct Held {
    container: Container,
    entries: Vec<(Arc<str>, Wanted)>,
    /// How many names and IDs made no key.
    refused: usize,
    /// The container has ended; its keys stay until then.
    until: Option<u64>,
}

/// What a look at a container brought.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct News {
    /// Whether keys may have changed.
    pub changed: bool,
    /// Ports that are not registered, and why.
    pub ignored: Vec<Ignored>,
    /// Names and IDs that make no key.
    pub refused: Vec<String>,
}

/// All keys, and those that two containers want.
#[derive(Debug, Clone, Default)]
pub struct Wish {
    /// What should be in etcd.
    pub entries: Entries,
    /// `KEY: OTHER and SERVICE`, for keys that two services of this host have.
    pub duplicates: Vec<String>,
}

impl Known {
    /// Nothing is known yet.
    pub fn new(frame: Frame) -> Self {
        Self { frame, held: BTreeMap::new(), stopping: BTreeMap::new() }
    }

    /// Takes in what a container is now.
    pub fn put(&mut self, container: Container, now: u64) -> News {
        let id = container.id.clone();
        if !container.state.running {
            let code = container.state.exit_code;
            // 128 and more mean a signal, and so somebody who wanted it to end; -1 and 255 count too, as in the original.
            let failed = code != 0 && code & 128 == 0;
            return match (self.frame.corpses.filter(|_| failed), self.held.get_mut(&id)) {
                (Some(time), Some(held)) => {
                    held.until.get_or_insert(now.saturating_add(time));
                    News::default()
                }
                (None, _) | (_, None) => News { changed: self.remove(&id), ..News::default() },
            };
        }
        let mut news = self.hold(container);
        news.changed |= self.hold_dependents(&id);
        news
    }

    fn hold(&mut self, container: Container) -> News {
        let owner = match container.network_owner() {
            None => Owner::None,
            Some(owner) => self.find(owner).map_or(Owner::Missing, Owner::Known),
        };
        let found = service::services(&container, owner, &self.frame.rules, &self.frame.host);
        let mut news = News { ignored: found.ignored, ..News::default() };
        let mut entries = Vec::new();
        for one in &found.services {
            let label: Arc<str> = format!("{} {}", container.short_id(), one.id).into();
            for output in &self.frame.outputs {
                match output.entry(one) {
                    Ok(None) => {}
                    Ok(Some((key, value))) => {
                        entries.push((key.into(), Wanted { value: value.into(), service: label.clone() }));
                    }
                    Err(error) => news.refused.push(error.to_string()),
                }
            }
        }
        news.changed = match self.held.get(&container.id) {
            Some(before) => before.until.is_some() || before.entries != entries,
            None => !entries.is_empty(),
        };
        let refused = news.refused.len();
        self.held.insert(container.id.clone(), Held { container, entries, refused, until: None });
        news
    }

    /// Takes in that a container is gone. Whether keys may have changed.
    pub fn remove(&mut self, id: &str) -> bool {
        self.stopping.remove(id);
        let held = self.held.remove(id);
        held.is_some_and(|held| self.hold_dependents(id) || !held.entries.is_empty())
    }

    /// Forgets all containers that are not listed any more; those that failed stay until their time is over. Whether keys
    /// may have changed.
    pub fn keep_only(&mut self, listed: impl Fn(&str) -> bool) -> bool {
        let is_gone = |(id, held): &(&String, &Held)| held.until.is_none() && !listed(id);
        let gone: Vec<String> = self.held.iter().filter(is_gone).map(|(id, _)| id.clone()).collect();
        let mut changed = false;
        for id in gone {
            changed |= self.remove(&id);
        }
        changed
    }

    /// The host, as others know it.
    pub fn host(&self) -> &Host {
        &self.frame.host
    }

    /// Takes in that others reach this host elsewhere now.
    pub fn move_to(&mut self, host: Host) {
        self.frame.host = host;
        let living = self.held.values().filter(|held| held.until.is_none());
        for container in living.map(|held| held.container.clone()).collect::<Vec<_>>() {
            self.hold(container);
        }
    }

    /// Takes in that a container was sent the signal that asks it to stop.
    pub fn asked_to_stop(&mut self, id: &str, signal: i64, now: u64) -> bool {
        let Some(held) = self.held.get(id) else { return false };
        let state = &held.container.state;
        if state.stop_signal != signal {
            return false;
        }
        let timeout = u64::try_from(state.stop_timeout).unwrap_or(10).saturating_add(1) * 1000;
        self.stopping.insert(id.to_owned(), now.saturating_add(timeout));
        true
    }

    /// Takes in that a container began a new life, so that nobody waits for its end.
    pub fn began(&mut self, id: &str) {
        self.stopping.remove(id);
    }

    /// Lets go what has had its time. Whether keys may have changed.
    pub fn expire(&mut self, now: u64) -> bool {
        let before = self.held.len() + self.stopping.len();
        self.held.retain(|_, held| held.until.is_none_or(|until| until > now));
        self.stopping.retain(|_, until| *until > now);
        before != self.held.len() + self.stopping.len()
    }

    /// When something will have had its time, if anything will.
    pub fn next_expiry(&self) -> Option<u64> {
        let all = self.held.values().filter_map(|held| held.until).chain(self.stopping.values().copied());
        // The largest number means never.
        all.filter(|until| *until < u64::MAX).min()
    }

    /// Containers whose network is used by others, and that are not known.
    pub fn missing_owners(&self) -> BTreeSet<String> {
        let owners = self.held.values().filter_map(|held| held.container.network_owner());
        owners.filter(|owner| self.find(owner).is_none()).map(str::to_owned).collect()
    }

    /// A known container, unless it has ended.
    pub fn container(&self, id: &str) -> Option<&Container> {
        self.held.get(id).filter(|held| held.until.is_none()).map(|held| &held.container)
    }

    /// How many containers are known, and how many of their names and IDs made no key.
    pub fn counts(&self) -> (usize, usize) {
        (self.held.len(), self.held.values().map(|held| held.refused).sum())
    }

    /// All keys and values. Of two containers with one key, the one that began first has it.
    pub fn wish(&self) -> Wish {
        let mut wish = Wish::default();
        let serves = |held: &&Held| !self.stopping.contains_key(&held.container.id);
        let mut order: Vec<&Held> = self.held.values().filter(serves).collect();
        order.sort_by_key(|held| &held.container.state.started_at);
        for (key, wanted) in order.into_iter().flat_map(|held| &held.entries) {
            match wish.entries.entry(key.clone()) {
                Entry::Vacant(free) => _ = free.insert(wanted.clone()),
                Entry::Occupied(taken) => {
                    let first = &taken.get().service;
                    wish.duplicates.push(format!("{key}: {first} and {}", wanted.service));
                }
            }
        }
        wish
    }

    /// A container by its ID or name.
    fn find(&self, owner: &str) -> Option<&Container> {
        let by_name = || self.held.values().find(|held| held.container.name == owner);
        self.held.get(owner).or_else(by_name).map(|held| &held.container)
    }

    /// Looks anew at the living containers that use the network of this one. Whether keys may have changed.
    fn hold_dependents(&mut self, id: &str) -> bool {
        let name = self.held.get(id).map(|held| held.container.name.as_str());
        let depends = |held: &&Held| {
            let owner = held.container.network_owner();
            held.until.is_none() && owner.is_some_and(|owner| owner == id || Some(owner) == name)
        };
        let all: Vec<Container> =
            self.held.values().filter(depends).map(|held| held.container.clone()).collect();
        let mut changed = false;
        for one in all {
            changed |= self.hold(one).changed;
        }
        changed
    }
}

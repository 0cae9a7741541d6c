//! Limits the scheduled backups that run at a time. Does no I/O.
//!
//! Clusters get their turn in the order in which they asked. Restores and requested backups need no slot.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::cache::store::Key;

/// The state of an unfinished backup.
#[derive(Debug, Clone, Copy)]
pub(super) enum Progress {
    /// Its Pod is not running yet.
    Starting,
    Running,
    /// No member of its cluster is ready.
    WaitingForMembers,
}

impl Progress {
    /// Returns how long the backup keeps its slot. It then continues without one.
    fn limit(self) -> Duration {
        match self {
            Self::Starting => Duration::from_secs(60),
            Self::Running => Duration::from_secs(600),
            Self::WaitingForMembers => Duration::ZERO,
        }
    }
}

#[derive(Debug)]
struct Holder {
    backup: String,
    since: Instant,
    limit: Duration,
}

/// The clusters that run a scheduled backup, and those that wait for a slot.
#[derive(Debug, Default)]
pub(super) struct Slots {
    count: usize,
    holders: BTreeMap<Key, Holder>,
    tickets: BTreeMap<Key, u64>,
    queue: BTreeMap<u64, Key>,
}

impl Slots {
    pub(crate) fn new(count: usize) -> Self {
        Self { count, ..Self::default() }
    }

    /// Returns whether a cluster may create this backup now. Otherwise the cluster waits, and has to ask again.
    pub(crate) fn acquire(&mut self, cluster: &Key, backup: &str, now: Instant) -> bool {
        // The cache may not have the backup yet.
        if self.holders.get(cluster).is_some_and(|holder| holder.backup == backup) {
            return true;
        }

        self.holders.remove(cluster);
        let last = self.queue.keys().next_back().copied().unwrap_or_default();
        let ticket = *self.tickets.entry(cluster.clone()).or_insert(last + 1);
        self.queue.insert(ticket, cluster.clone());

        let is_next = self.admissible(now).any(|next| next == cluster);
        if is_next {
            self.hold(cluster, backup, Progress::Starting, now);
        }
        is_next
    }

    /// Returns the waiting clusters for which a slot is free.
    pub(crate) fn admissible(&self, now: Instant) -> impl Iterator<Item = &Key> {
        let taken = self.holders.values().filter(|holder| now - holder.since < holder.limit).count();
        self.queue.values().take(self.count.saturating_sub(taken))
    }

    /// Notes that a cluster has an unfinished backup, which an earlier operator process may have created.
    pub(crate) fn hold(&mut self, cluster: &Key, backup: &str, progress: Progress, now: Instant) {
        let since = match self.holders.get(cluster) {
            Some(holder) if holder.backup == backup => holder.since,
            _ => now,
        };
        let limit = progress.limit();

        self.release(cluster);
        self.holders
            .insert(cluster.clone(), Holder { backup: backup.to_owned(), since, limit });
    }

    /// Gives up the slot of a cluster, or its place in the queue.
    pub(crate) fn release(&mut self, cluster: &Key) {
        self.holders.remove(cluster);
        if let Some(ticket) = self.tickets.remove(cluster) {
            self.queue.remove(&ticket);
        }
    }

    /// Releases the clusters that no longer exist.
    pub(crate) fn retain(&mut self, exists: impl Fn(&Key) -> bool) {
        let deleted: Vec<_> = self
            .holders
            .keys()
            .chain(self.tickets.keys())
            .filter(|cluster| !exists(cluster))
            .cloned()
            .collect();
        for cluster in deleted {
            self.release(&cluster);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Key {
        Key::new("fleet", &number.to_string())
    }

    #[test]
    fn clusters_that_are_always_due_take_turns_within_the_limit() {
        let (mut slots, now) = (Slots::new(8), Instant::now());
        let (mut turns, mut running) = (vec![0; 1000], Vec::new());
        for round in 0..500 {
            // The clusters whose backups have just finished ask first, for their next backup.
            let order = Vec::from_iter(running.drain(..).chain(0..1000));
            for number in order {
                if !running.contains(&number) && slots.acquire(&key(number), &round.to_string(), now) {
                    running.push(number);
                    turns[number] += 1;
                }
            }
            assert_eq!(running.len(), 8);
        }
        assert!(turns.iter().all(|turns| *turns == 4), "{turns:?}");
    }

    #[test]
    fn a_backup_that_waits_for_unreachable_members_delays_no_other() {
        let mut slots = Slots::new(1);
        let now = Instant::now();
        assert!(slots.acquire(&key(0), "a", now));
        assert!(!slots.acquire(&key(1), "a", now));

        slots.hold(&key(0), "a", Progress::WaitingForMembers, now);
        assert!(slots.acquire(&key(1), "a", now));
    }

    #[test]
    fn neither_a_stuck_backup_nor_a_deleted_cluster_blocks_the_others() {
        for progress in [Progress::Starting, Progress::Running] {
            let limit = progress.limit();
            let (mut slots, start) = (Slots::new(1), Instant::now());
            assert!(slots.acquire(&key(0), "a", start) && slots.acquire(&key(0), "a", start));
            slots.hold(&key(0), "a", progress, start + limit / 2);
            assert!(!slots.acquire(&key(1), "a", start + limit / 2));
            assert!(!slots.acquire(&key(2), "a", start + limit), "it is the turn of cluster 1");
            slots.retain(|cluster| *cluster != key(1));
            assert_eq!(Vec::from_iter(slots.admissible(start + limit)), [&key(2)]);
            assert!(slots.acquire(&key(2), "a", start + limit));
        }
    }
}

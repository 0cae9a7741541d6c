//! Keeps etcd as it should be: takes the wish that came last, and writes what differs.
//!
//! A failure changes nothing but the time of the next try. What became of a write whose answer got lost is found out by
//! its guard: it holds again only if nothing was done.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_telemetry::complaint::Complaint;
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep_until, timeout},
};

use super::{
    lease::lease_id,
    ownership::{Evidence, Ownership},
    read::{Found, Looked},
    sign::Signature,
    store::Store,
    trouble::{Kind, Trouble},
    write::Outcome,
};
use crate::{
    cli::{LEASE_TTL, Settings},
    diff::{
        Difference, Entries, Mirror, OnConflict, Operation, Owner, Seen, Wanted, applied, difference, holds,
    },
    host::leads_elsewhere,
    layout::{address_in, key::digest},
    metrics::Metrics,
    rules::Rules,
};

/// The wish that came last; nothing before the containers were looked at for the first time.
pub type Wishes = watch::Receiver<Option<Arc<Entries>>>;

/// Keeps etcd as it should be.
pub struct Writer {
    store: Store,
    ownership: Ownership,
    rules: Rules,
    ttl: Option<i64>,
    refresh: Duration,
    on_conflict: OnConflict,
    on_exit: bool,
    signature: Signature,
    /// Whether the lease is held and the keys on it were read.
    ready: bool,
    mirror: Mirror,
    /// What stands in the log for a key that is removed.
    labels: BTreeMap<Arc<str>, Arc<str>>,
    conflicts: BTreeSet<Arc<str>>,
    trouble: Complaint,
    short_lease: Complaint,
    failures: u32,
    ticks: u64,
}

/// How long leaving may take: whoever sent SIGTERM waits.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(900);

/// How often all keys are read again, in ticks: the lease lists them without their values, and those are old ones after
/// etcd was restored from a snapshot.
const LOOK_EVERY: u64 = 6;

impl Writer {
    /// A writer for a host; nothing is asked yet.
    pub fn new(settings: &Settings, host: &str, metrics: Metrics) -> Self {
        let outputs = settings.outputs_of(host);
        let id = lease_id(&outputs, host);
        let lease = if settings.lease_ttl.is_some() { id } else { 0 };
        let time = Duration::from_secs(settings.lease_ttl.unwrap_or(LEASE_TTL).unsigned_abs());
        Self {
            store: Store::new(settings.etcd.clone(), metrics),
            ownership: Ownership { lease, outputs },
            rules: settings.rules.clone(),
            ttl: settings.lease_ttl,
            refresh: settings.refresh,
            on_conflict: settings.on_conflict,
            on_exit: settings.on_exit,
            signature: Signature::new(id, time),
            ready: false,
            mirror: Mirror::new(),
            labels: BTreeMap::new(),
            conflicts: BTreeSet::new(),
            trouble: Complaint::default(),
            short_lease: Complaint::default(),
            failures: 0,
            ticks: 0,
        }
    }

    /// Takes the lease and reads what this host has in etcd. `place` tells the host and its engine from others of the name.
    ///
    /// # Errors
    /// When etcd does not let it, or a registrator with other containers runs under the name of this host.
    pub async fn begin(&mut self, place: String) -> Result<(), Trouble> {
        self.signature.place = place;
        self.prepare().await
    }

    async fn prepare(&mut self) -> Result<(), Trouble> {
        if let Some(ttl) = self.ttl
            && self.store.hold_lease(self.ownership.lease, ttl).await?
        {
            self.compare_ttl(ttl).await?;
        }
        self.signature.claim(&mut self.store, self.ownership.lease).await?;
        let mut keys = Vec::new();
        for output in &self.ownership.outputs {
            keys.extend(self.store.keys(&self.ownership, output.prefix.as_str()).await?);
        }
        let found = self.store.look(&keys).await?;
        self.mirror.clear();
        self.learn(found, &Entries::new());
        if !self.mirror.is_empty() {
            tracing::info!("found {} keys of this host in etcd", self.mirror.len());
        }
        self.ready = true;
        Ok(())
    }

    async fn compare_ttl(&mut self, wanted: i64) -> Result<(), Trouble> {
        let Some((granted, _)) = self.store.lease_keys(self.ownership.lease).await? else { return Ok(()) };
        self.signature.time = Duration::from_secs(granted.unsigned_abs());
        if granted < wanted {
            // A shorter lease needs more signs of life than were asked for.
            self.refresh = self.refresh.min(self.signature.time / 3);
            let words = format!(
                "the lease of this host was made for {granted} s and is kept, though {wanted} s are asked for: \
                 a lease can't be changed; it is made anew after it has ended"
            );
            if self.short_lease.is_new(&words) {
                tracing::warn!("{words}");
            }
        }
        Ok(())
    }

    /// Writes until it is told to leave. `leave` ends when it should; then keys go, if that was asked for.
    pub async fn run(mut self, mut wishes: Wishes, mut leave: oneshot::Receiver<()>) {
        let mut tick = Instant::now() + self.refresh;
        let mut failed = false;
        let mut closed = false;
        loop {
            tokio::select! {
                biased;
                _ = &mut leave => break,
                changed = wishes.changed(), if !failed && !closed => closed = changed.is_err(),
                () = sleep_until(tick) => {}
            }
            let wish = wishes.borrow_and_update().clone();
            let work = async {
                if Instant::now() >= tick {
                    tick = Instant::now() + self.refresh;
                    self.tick(&wish.clone().unwrap_or_default()).await?;
                }
                match &wish {
                    Some(wish) => self.converge(wish).await,
                    None => Ok(()),
                }
            };
            let result = tokio::select! {
                biased;
                _ = &mut leave => break,
                result = work => result,
            };
            let pause = self.judge(result);
            failed = pause.is_some();
            if let Some(pause) = pause {
                // The next try begins with a sign of life: with nothing to write it would ask etcd nothing, and call that
                // well.
                tick = tick.min(Instant::now() + pause);
            }
            if wishes.borrow().is_none() {
                // Nothing is written before the containers were looked at.
                self.store.metrics.writing(false);
            }
        }
        if timeout(LEAVE_TIMEOUT, self.leave()).await.is_err() {
            tracing::warn!("etcd did not answer in time: {}", self.remains());
        }
    }

    /// How long to wait before the next try, if one is needed.
    fn judge(&mut self, result: Result<(), Trouble>) -> Option<Duration> {
        let trouble = match result {
            Ok(()) => {
                if self.trouble.settle().is_some() {
                    tracing::info!("etcd answers again, and holds what it should");
                }
                self.failures = 0;
                self.store.metrics.writing(true);
                return None;
            }
            Err(trouble) => trouble,
        };
        self.store.metrics.writing(false);
        if trouble.kind == Kind::LeaseGone {
            self.lost();
            return Some(Duration::ZERO);
        }
        let words = trouble.to_string();
        if self.trouble.is_new(&words) {
            tracing::warn!("{words}");
        }
        self.failures = self.failures.saturating_add(1);
        let longest = if trouble.kind == Kind::Away || trouble.kind == Kind::Login { 2_000 } else { 5_000 };
        let base = 50_u64.saturating_mul(1 << self.failures.min(10)).min(longest);
        // Hosts that lost one etcd together don't come back to it at one moment.
        let jitter = digest(&format!("{}{}", self.signature.instance, self.failures)) % (base / 2 + 1);
        Some(Duration::from_millis(base / 2 + jitter))
    }

    fn lost(&mut self) {
        tracing::warn!("the lease of this host is gone, with its keys: making both anew");
        self.store.metrics.lease_lost();
        self.mirror.clear();
        self.ready = false;
    }

    /// Keeps the lease alive, and looks whether everything is still there.
    async fn tick(&mut self, wish: &Entries) -> Result<(), Trouble> {
        self.ticks += 1;
        if !self.ready {
            return Ok(());
        }
        let lease = self.ownership.lease;
        let mut look: BTreeSet<Arc<str>> = self.conflicts.clone();
        if self.ticks.is_multiple_of(LOOK_EVERY) {
            look.extend(self.mirror.keys().cloned());
        }
        if lease != 0 {
            if !self.store.keep_alive(lease, self.ttl.unwrap_or_default()).await? {
                self.lost();
                return Ok(());
            }
            let Some((_, mut attached)) = self.store.lease_keys(lease).await? else {
                self.lost();
                return Ok(());
            };
            attached.remove(&*self.signature.key);
            let held = self.mirror.iter().filter(|(_, seen)| seen.owner == Owner::Mine);
            let held: BTreeSet<Arc<str>> = held.map(|(key, _)| key.clone()).collect();
            look.extend(attached.symmetric_difference(&held).cloned());
        }
        self.signature.sign(&mut self.store, lease).await?;
        let keys: Vec<String> = look.iter().map(|key| key.to_string()).collect();
        let found = self.store.look(&keys).await?;
        self.learn(found, wish);
        Ok(())
    }

    /// Takes in what is in etcd, and decides whose it is.
    fn learn(&mut self, looked: Looked, wish: &Entries) {
        for (key, found) in looked {
            let Some(Found { value, revision, lease }) = found else {
                self.mirror.remove(&key);
                continue;
            };
            let wanted = wish.get(&key);
            // An old value of this host leads to its address. One that came in place of ours is somebody's who lives.
            let is_old = |wanted: &Wanted| {
                !self.mirror.contains_key(&key)
                    && address_in(&value).is_some_and(|address| address_in(&wanted.value) == Some(address))
            };
            // What was written before counts as well as what is wished for now: it is to be changed or deleted.
            let is_written = wanted.is_some_and(|wanted| wanted.value == value || is_old(wanted))
                || holds(&self.mirror, &key, &value);
            let leads_elsewhere = lease == 0 && wanted.is_none() && leads_elsewhere(&value, &self.rules);
            let evidence = Evidence { is_written, is_wanted: wanted.is_some(), leads_elsewhere };
            match self.ownership.of(&key, lease, evidence) {
                Owner::Foreign if wanted.is_none() => _ = self.mirror.remove(&key),
                owner => _ = self.mirror.insert(key, Seen { value, revision, owner }),
            }
        }
    }

    /// How many keys of this host are in etcd.
    fn count(&self) -> usize {
        self.mirror.values().filter(|seen| seen.owner == Owner::Mine).count()
    }

    /// Writes what differs from the wish.
    async fn converge(&mut self, wish: &Entries) -> Result<(), Trouble> {
        if !self.ready {
            self.prepare().await?;
        }
        // A guard that does not hold tells what is there, so that the next round knows; a few rounds are enough unless
        // somebody else writes the same keys all the time.
        for _ in 0..8 {
            self.mirror.retain(|key, seen| seen.owner != Owner::Foreign || wish.contains_key(key));
            let found = difference(wish, &self.mirror, self.on_conflict);
            self.tell_conflicts(&found, wish);
            if found.batches.is_empty() {
                self.store.metrics.written(self.count(), found.conflicts.len());
                return Ok(());
            }
            let mut full = None;
            for batch in &found.batches {
                match self.carry_out(batch, wish).await {
                    Err(trouble) if trouble.kind == Kind::NoSpace => {
                        full = Some(trouble);
                        // etcd refuses a transaction that writes, and would still carry out one that only deletes.
                        let deletes: Vec<Operation> =
                            batch.iter().filter(|one| one.value.is_none()).cloned().collect();
                        if !deletes.is_empty() {
                            self.carry_out(&deletes, wish).await?;
                        }
                    }
                    result => result?,
                }
            }
            if let Some(trouble) = full {
                return Err(trouble);
            }
        }
        Err(Trouble::odd(
            "write the keys",
            self.store.endpoint(),
            "somebody else writes them too, all the time",
        ))
    }

    async fn carry_out(&mut self, batch: &[Operation], wish: &Entries) -> Result<(), Trouble> {
        match self.store.carry_out(self.ownership.lease, batch).await? {
            Outcome::Done(revision) => {
                self.tell(batch, wish);
                applied(&mut self.mirror, batch, revision);
            }
            Outcome::Guarded(found) => self.learn(found, wish),
        }
        Ok(())
    }

    /// One line for each change.
    fn tell(&mut self, batch: &[Operation], wish: &Entries) {
        for one in batch {
            match (wish.get(&one.key), &one.value) {
                (Some(wanted), Some(_)) => {
                    let verb = if self.mirror.contains_key(&one.key) { "refreshed" } else { "added" };
                    tracing::info!("{verb}: {} {} = {}", wanted.service, one.key, wanted.value);
                    self.labels.insert(one.key.clone(), wanted.service.clone());
                }
                _ => {
                    let service = self.labels.remove(&one.key);
                    tracing::info!("removed: {} {}", service.as_deref().unwrap_or("-"), one.key);
                }
            }
        }
    }

    fn tell_conflicts(&mut self, found: &Difference, wish: &Entries) {
        let now: BTreeSet<Arc<str>> = found.conflicts.iter().cloned().collect();
        for key in now.difference(&self.conflicts) {
            let service = wish.get(key).map(|wanted| wanted.service.as_ref()).unwrap_or_default();
            tracing::warn!(
                "conflict: {service} is not registered: {key} was written by somebody else and is left alone; give the \
                 service another ID, or start with -on-conflict=take to overwrite"
            );
        }
        self.conflicts = now;
    }

    /// Takes this host's keys out of etcd, unless another registrator of this host has taken over.
    async fn leave(&mut self) {
        if !self.on_exit || !self.ready {
            return;
        }
        if self.signature.withdraw(&mut self.store, self.ownership.lease).await {
            tracing::info!("another registrator has taken over: its keys stay");
            return;
        }
        let count = self.count();
        let result = match self.ownership.lease {
            0 => self.converge(&Entries::new()).await,
            lease => self.store.revoke(lease).await,
        };
        match result {
            Ok(()) => tracing::info!("removed: the {count} keys of this host"),
            Err(trouble) => tracing::warn!("{}: {trouble}", self.remains()),
        }
    }

    /// What becomes of keys that can't be removed.
    fn remains(&self) -> &'static str {
        match self.ownership.lease {
            0 => "the keys of this host stay, since they have no lease",
            _ => "the keys of this host go when their lease ends",
        }
    }
}

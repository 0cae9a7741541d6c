//! The loop: events wake it, it looks at what they name, and hands what follows to the writer.
//!
//! The first event is looked at at once; those that come meanwhile are looked at together afterwards. An event is only a
//! hint: what counts is what the engine says when it is asked. Now and then, and after every break of the stream,
//! everything is listed, so that an event that got lost costs time and nothing else.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use quorate_telemetry::complaint::Complaint;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

use super::{
    cli::Settings,
    container::Container,
    diff::Entries,
    docker::{Engine, EngineError, Heard, Listed},
    host,
    known::{Frame, Known, News},
    listen::Event,
    metrics::Metrics,
    unread::Unread,
};

/// How many containers are inspected at once.
const AT_ONCE: usize = 8;

/// When a list is repeated after the events were subscribed to: the engine may have answered the first one before it
/// began to send.
const SECOND_LIST_DELAY: Duration = Duration::from_millis(500);

/// The loop and what it knows.
pub(super) struct Looking {
    known: Known,
    engine: Engine,
    metrics: Metrics,
    wishes: watch::Sender<Option<Arc<Entries>>>,
    started: Instant,
    /// Containers to look at.
    marked: BTreeSet<String>,
    unread: Unread,
    /// Whether everything was seen once. Before that nothing is decided: what is in etcd would look like too much.
    complete: bool,
    /// What the list showed when a container was inspected last.
    fingerprints: BTreeMap<String, u64>,
    /// Keys that two services want, as they were told last.
    duplicates: Vec<String>,
    /// Why the last list failed, so that it is said once.
    trouble: Complaint,
    settings: Settings,
    /// Whether others reach this host at an address of its own, which may become another one. Behind a translation of
    /// addresses they don't.
    is_here: bool,
}

impl Looking {
    /// A loop that has seen nothing yet.
    pub(super) fn new(
        settings: Settings,
        engine: Engine,
        frame: Frame,
        metrics: Metrics,
        wishes: watch::Sender<Option<Arc<Entries>>>,
    ) -> Self {
        Self {
            is_here: host::is_here(&frame.host),
            known: Known::new(frame),
            engine,
            metrics,
            wishes,
            started: Instant::now(),
            marked: BTreeSet::new(),
            unread: Unread::default(),
            complete: false,
            fingerprints: BTreeMap::new(),
            duplicates: Vec::new(),
            trouble: Complaint::default(),
            settings,
        }
    }

    /// Looks until nobody listens to the engine any more.
    pub(super) async fn run(mut self, mut told: mpsc::UnboundedReceiver<Event>) {
        tracing::info!("Listening for Docker events ...");
        let mut full = Instant::now();
        let mut first = true;
        loop {
            let at = |millis| self.started + Duration::from_millis(millis);
            let planned = [self.known.next_expiry().map(at), self.unread.due().map(at)];
            let next = planned.into_iter().flatten().fold(full, Instant::min);
            let mut subscribed = false;
            tokio::select! {
                one = told.recv() => match one {
                    None => return,
                    Some(one) => subscribed |= self.hear(one),
                },
                () = sleep_until(next) => {}
            }
            while let Ok(one) = told.try_recv() {
                subscribed |= self.hear(one);
            }
            if subscribed {
                full = Instant::now();
            }
            self.marked.extend(self.unread.take_due(self.now()));
            self.metrics.pass_begins();
            let list = Instant::now() >= full;
            let mut fine = true;
            if list {
                full = Instant::now() + if subscribed { SECOND_LIST_DELAY } else { self.settings.resync };
                fine = self.list(first).await;
                first &= !fine;
            }
            let mut changed = self.known.expire(self.now());
            if fine {
                changed |= self.look().await;
                changed |= !first && self.settle();
                self.unread.plan(self.now());
            } else {
                // An engine that does not list does not inspect either.
                full = Instant::now() + Duration::from_secs(1);
            }
            let listed = list && fine;
            self.metrics.passed(listed);
            if changed || listed {
                self.wish();
            }
        }
    }

    /// Ends the first look once enough is known. Whether it did so now.
    fn settle(&mut self) -> bool {
        if self.complete || !self.unread.is_enough(self.known.counts().0) {
            return false;
        }
        self.complete = true;
        let count = self.unread.len();
        if count > 0 {
            tracing::warn!("{count} containers can't be inspected: they have no keys until they can be");
        }
        true
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Takes an event in. Whether everything has to be listed.
    fn hear(&mut self, told: Event) -> bool {
        match told {
            Event::Subscribed => return true,
            Event::Heard(Heard::Container(id)) => {
                self.marked.insert(id);
            }
            Event::Heard(Heard::Began(id)) => {
                self.known.began(&id);
                self.marked.insert(id);
            }
            Event::Heard(Heard::Signal(id, signal)) => {
                if self.settings.on_stop && self.known.asked_to_stop(&id, signal, self.now()) {
                    self.marked.insert(id);
                }
            }
        }
        false
    }

    /// Lists, and marks what has to be looked at. Whether the engine answered.
    async fn list(&mut self, first: bool) -> bool {
        let all = match self.engine.list().await {
            Ok(all) => all,
            Err(error) => {
                self.metrics.docker_error();
                let words = error.to_string();
                if self.trouble.is_new(&words) {
                    tracing::warn!("{words}");
                }
                return false;
            }
        };
        if self.trouble.settle().is_some() {
            tracing::info!("the engine answers again");
        }
        if first {
            tracing::info!("Syncing services on {} containers", all.len());
        }
        self.find_host(&all).await;
        let listed: BTreeMap<String, u64> = all.into_iter().map(|one| (one.id, one.fingerprint)).collect();
        if self.known.keep_only(|id| listed.contains_key(id)) {
            self.wish();
        }
        for (id, fingerprint) in &listed {
            let seen = self.known.container(id).is_some() || self.unread.contains(id);
            if !seen || self.fingerprints.get(id) != Some(fingerprint) {
                self.marked.insert(id.clone());
            }
        }
        self.fingerprints = listed;
        true
    }

    /// Finds out anew where others reach this host, once its address has gone to another one.
    async fn find_host(&mut self, containers: &[Listed]) {
        if !self.is_here || host::is_here(self.known.host()) {
            return;
        }
        // Without any address the cable may be out: the keys stay as they are.
        if let Ok(host) = host::find(&self.settings, containers).await
            && host != *self.known.host()
        {
            tracing::info!("others reach this host at {} now", host.address().unwrap_or("no address"));
            self.known.move_to(host);
        }
    }

    /// Inspects what was marked. Whether keys may have changed.
    async fn look(&mut self) -> bool {
        let mut changed = false;
        let mut ids = std::mem::take(&mut self.marked);
        // A container that uses the network of another one may bring that one to light.
        for _ in 0..2 {
            if ids.is_empty() {
                break;
            }
            for (id, found) in inspect(&self.engine, ids).await {
                changed |= self.take_in(id, found);
            }
            ids = self.known.missing_owners();
            ids.retain(|id| !self.unread.contains(id));
        }
        // Signals change what is wished for without changing a container.
        changed || self.settings.on_stop
    }

    /// Takes in what the engine said of a container. Whether keys may have changed.
    fn take_in(&mut self, id: String, found: Result<Option<Container>, EngineError>) -> bool {
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.metrics.docker_error();
                if self.unread.insert(id, error.to_string()) {
                    tracing::warn!("{error}");
                }
                return false;
            }
        };
        self.unread.remove(&id);
        let Some(container) = found else { return self.known.remove(&id) };
        let before = self.known.container(&container.id).map(|one| &one.state.started_at);
        let again = before == Some(&container.state.started_at);
        let running = container.state.running;
        let short = container.short_id().to_owned();
        let news = self.known.put(container, self.now());
        if running && (news.changed || !again) {
            tell(&short, &news);
        }
        news.changed
    }

    /// Hands the writer what should be in etcd, once that is known.
    fn wish(&mut self) {
        if !self.complete {
            return;
        }
        let wish = self.known.wish();
        for duplicate in wish.duplicates.iter().filter(|one| !self.duplicates.contains(one)) {
            tracing::warn!("two services of this host have one key, and the first keeps it: {duplicate}");
        }
        let (containers, refused) = self.known.counts();
        self.metrics.decided(containers, wish.duplicates.len(), refused);
        self.duplicates = wish.duplicates;
        let entries = Arc::new(wish.entries);
        self.wishes.send_if_modified(|last| {
            let differs = last.as_deref() != Some(&*entries);
            if differs {
                *last = Some(entries);
            }
            differs
        });
    }
}

/// What the engine says of some containers. Those that use the network of another one come last: they are judged by it.
pub(super) async fn inspect(
    engine: &Engine,
    ids: impl IntoIterator<Item = String>,
) -> Vec<(String, Result<Option<Container>, EngineError>)> {
    let one = |id: String| async move {
        let found = engine.inspect(&id).await;
        (id, found)
    };
    let mut all: Vec<_> = stream::iter(ids).map(one).buffer_unordered(AT_ONCE).collect().await;
    all.sort_by_key(|(_, found)| matches!(found, Ok(Some(one)) if one.network_owner().is_some()));
    all
}

/// Says what of a container is not registered, in the words of the original.
pub(super) fn tell(id: &str, news: &News) {
    for ignored in &news.ignored {
        match ignored.warn {
            true => tracing::warn!("ignored: {id} {}", ignored.what),
            false => tracing::info!("ignored: {id} {}", ignored.what),
        }
    }
    for refused in &news.refused {
        tracing::warn!("refused: {id} {refused}");
    }
}

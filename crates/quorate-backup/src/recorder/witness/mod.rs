//! Has a second member confirm each change before it is stored.
//!
//! Each member evaluates transactions on its own data, so a corrupt member can report changes that the cluster never
//! had. One other member, the witness, is watched all the time, because a watch that starts in the past holds up its
//! writes. The rest are asked only if the witness is slow or disagrees. [`table`] judges the answers.

mod table;

use std::{
    convert::Infallible,
    path::Path,
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::Duration,
};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use quorate_etcd::{HistoryError, MemberClient, WatchEvent};
use tokio::{
    sync::{Notify, watch},
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use self::table::{Action, Answer, State};
use super::RecordError;
use crate::{
    etcd::retry::retry_on_timeout,
    history::{HistoryReader, PROGRESS_INTERVAL},
    log::{Digests, digests},
};

/// How long changes wait for the witness, before all members are asked.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long they then wait for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before another search for a witness.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between progress requests while nothing changes. A watch without any message times out.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the healthy voters besides `member`.
pub(super) async fn other_voters(member: &MemberClient) -> Vec<MemberClient> {
    let (Ok(own), Ok(urls)) = tokio::join!(member.report(), member.direct_client_urls()) else {
        return Vec::new();
    };

    let others = Vec::from_iter(urls.iter().map(|url| member.with_client_url(url)));
    let reports = join_all(others.iter().map(MemberClient::report)).await;
    let candidates = others.iter().zip(&reports).filter_map(|(other, report)| {
        let report = report.as_ref().ok()?;
        (report.cluster_id == own.cluster_id && report.id != own.id).then(|| (other.clone(), report))
    });
    crate::sources(candidates)
}

/// What the witness has reported.
struct Watched {
    member: MemberClient,
    digests: Digests,
    /// The last revision of which all changes were received.
    complete: i64,
}

impl Watched {
    fn receive(&mut self, event: WatchEvent, member_revision: i64) {
        match event {
            WatchEvent::Changes(changes) => {
                for (revision, change) in changes {
                    let digest = self.digests.entry(revision).or_default();
                    *digest = digests::add(*digest, &change);
                    self.complete = revision - 1;
                }
            }
            WatchEvent::UpToDate => self.complete = member_revision,
        }
    }
}

/// The consecutive revisions that the members are asked about.
#[derive(Clone, Copy)]
struct Question<'q> {
    first: i64,
    last: i64,
    digests: &'q Digests,
}

impl<'q> Question<'q> {
    fn new(digests: &'q Digests) -> Option<Self> {
        Some(Self { first: *digests.first_key_value()?.0, last: *digests.last_key_value()?.0, digests })
    }

    fn answer(self, found: &Digests) -> Answer {
        if self
            .digests
            .iter()
            .all(|(revision, digest)| found.get(revision) == Some(digest))
        {
            Answer::Same
        } else {
            Answer::Different
        }
    }

    /// Returns `None` if the member cannot answer.
    async fn ask(self, member: MemberClient) -> Option<(MemberClient, Answer)> {
        // After a linearizable read, a member that lacks the revisions does not merely lag.
        let (_, revision) = retry_on_timeout(|| member.revision()).await.ok()?;
        if revision < self.last {
            return Some((member, Answer::Different));
        }

        let mut reader = HistoryReader::new(&member, Path::new(""));
        let found = reader.digests(self.first, self.last).await.ok()?;
        let is_compacted = !found.contains_key(&self.first);
        if is_compacted {
            return None;
        }
        Some((member, self.answer(&found)))
    }
}

/// Confirms the changes of one member.
pub(super) struct Witness<'w> {
    source: &'w MemberClient,
    /// The last revision that was disputed. It outlives the recording of this member.
    disputed: &'w AtomicI64,
    watched: watch::Sender<Option<Watched>>,
    /// Makes the next member the witness.
    replace: Notify,
}

impl<'w> Witness<'w> {
    pub(super) fn new(source: &'w MemberClient, disputed: &'w AtomicI64) -> Self {
        Self { source, disputed, watched: watch::Sender::new(None), replace: Notify::new() }
    }

    /// Watches one of the other voters after another, from the revision that `start` returns.
    pub(super) async fn follow(&self, start: impl Fn() -> i64) -> Infallible {
        self.watched.send_replace(None);
        loop {
            for member in other_voters(self.source).await {
                tokio::select! {
                    // The member has stopped, or has compacted the revision.
                    _ = self.watch(member, start()) => {}
                    () = self.replace.notified() => {}
                }
                self.watched.send_replace(None);
            }
            sleep(SEARCH_INTERVAL).await;
        }
    }

    async fn watch(&self, member: MemberClient, start: i64) -> Result<Infallible, HistoryError> {
        let mut history = member.history(start.max(1)).await?;
        self.watched
            .send_replace(Some(Watched { member, digests: Digests::new(), complete: 0 }));

        let mut ticks = interval(PROGRESS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_open = true;
        loop {
            tokio::select! {
                _ = ticks.tick(), if is_open => history.request_progress().await?,
                () = sleep(IDLE_INTERVAL), if !is_open => history.request_progress().await?,
                event = history.next() => {
                    let event = event?;
                    is_open = matches!(event, WatchEvent::Changes(_));
                    self.update(|watched| watched.receive(event, history.revision()));
                }
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut Watched)) {
        self.watched.send_modify(|watched| {
            if let Some(watched) = watched {
                change(watched);
            }
        });
    }

    /// Returns once the changes with these digests may be stored.
    pub(super) async fn confirm(&self, digests: &Digests) -> Result<(), RecordError> {
        let Some(question) = Question::new(digests) else {
            return Ok(());
        };

        let mut replies = Vec::from_iter(self.ask_witness(question).await);
        if !matches!(replies.as_slice(), [(_, Answer::Same)]) {
            let _ = timeout(ANSWER_TIMEOUT, Box::pin(self.ask_others(question, &mut replies))).await;
        }

        let state = if question.first <= self.disputed.load(Relaxed) {
            State::Disputed
        } else {
            State::Undisputed
        };
        let (members, answers): (Vec<_>, Vec<_>) = replies.into_iter().unzip();
        let error = match (table::decide(state, &answers), members.into_iter().next()) {
            (Action::Store, _) => {
                self.update(|watched| watched.digests = watched.digests.split_off(&(question.last + 1)));
                return Ok(());
            }
            (Action::ChangeSource, Some(member)) => RecordError::Outvoted(member),
            (Action::ChangeSource | Action::Hold, _) => RecordError::Disputed(question.first),
        };

        self.disputed.fetch_max(question.last, Relaxed);
        Err(error)
    }

    async fn ask_witness(&self, question: Question<'_>) -> Option<(MemberClient, Answer)> {
        let is_complete = |watched: &Option<Watched>| {
            watched.as_ref().is_some_and(|watched| watched.complete >= question.last)
        };

        let mut receiver = self.watched.subscribe();
        let watched = timeout(WITNESS_TIMEOUT, receiver.wait_for(is_complete)).await.ok()?.ok()?;
        let Watched { member, digests, .. } = watched.as_ref()?;
        Some((member.clone(), question.answer(digests)))
    }

    /// Adds the answers of the voters that have not given one, until one has the same changes.
    async fn ask_others(&self, question: Question<'_>, replies: &mut Vec<(MemberClient, Answer)>) {
        let mut pending = FuturesUnordered::new();
        for member in other_voters(self.source).await {
            if replies.iter().all(|(other, _)| other.endpoint() != member.endpoint()) {
                pending.push(question.ask(member));
            }
        }

        while let Some(reply) = pending.next().await {
            let Some((member, answer)) = reply else {
                continue;
            };
            if answer == Answer::Same {
                self.prefer(&member);
                replies.push((member, answer));
                return;
            }
            replies.push((member, answer));
        }
    }

    /// Replaces the witness, unless it is `member`.
    fn prefer(&self, member: &MemberClient) {
        let watched = self.watched.borrow();
        if watched
            .as_ref()
            .is_some_and(|watched| watched.member.endpoint() != member.endpoint())
        {
            self.replace.notify_waiters();
        }
    }
}

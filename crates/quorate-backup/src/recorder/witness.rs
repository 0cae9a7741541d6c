//! Has a second member confirm each change before it is stored.
//!
//! Each member evaluates transactions on its own data, so a corrupt member can report changes that the cluster never
//! had. The second member is watched all the time, because a watch that starts in the past holds up its writes.
//!
//! If the two members differ, the recorder continues with two members that agree. While no second member responds, one
//! is enough.

use std::{convert::Infallible, time::Duration};

use futures::future::join_all;
use quorate_etcd::{HistoryError, MemberClient, WatchEvent};
use tokio::{
    sync::watch,
    time::{interval, sleep, timeout},
};

use super::RecordError;
use crate::{
    history::PROGRESS_INTERVAL,
    log::{Digests, digests},
};

/// How long a change waits for the second member, before a third one is asked.
const SLOW_PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before another search for a second member.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);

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

#[derive(Default)]
enum State {
    #[default]
    Searching,
    /// No other voter responds.
    Alone,
    Watching {
        member: MemberClient,
        digests: Digests,
        /// The last revision of which all changes were received.
        complete: i64,
    },
    /// Only a member that has disagreed responds.
    Exhausted(MemberClient),
}

/// The digests of a second member's changes.
#[derive(Default)]
pub(super) struct Witness {
    state: watch::Sender<State>,
}

impl Witness {
    /// Watches one of the other voters after another, from the revision that `start` returns. `disputed` has those that
    /// did not confirm the changes of `source`.
    pub(super) async fn follow(
        &self,
        source: &MemberClient,
        disputed: &[MemberClient],
        start: impl Fn() -> i64,
    ) -> Infallible {
        self.state.send_replace(State::Searching);
        loop {
            for member in other_voters(source).await {
                if disputed.iter().all(|other| other.endpoint() != member.endpoint()) {
                    // The member has stopped, or has compacted the revision.
                    let _ = self.watch(member, start()).await;
                    self.state.send_replace(State::Searching);
                }
            }

            self.state
                .send_replace(disputed.first().cloned().map_or(State::Alone, State::Exhausted));
            sleep(SEARCH_INTERVAL).await;
        }
    }

    async fn watch(&self, member: MemberClient, start: i64) -> Result<Infallible, HistoryError> {
        let mut history = member.history(start.max(1)).await?;
        self.state
            .send_replace(State::Watching { member, digests: Digests::new(), complete: 0 });

        let mut ticks = interval(PROGRESS_INTERVAL);
        let mut is_open = true;
        loop {
            let event = tokio::select! {
                _ = ticks.tick(), if is_open => {
                    history.request_progress().await?;
                    continue;
                }
                event = history.next() => event?,
            };

            is_open = matches!(event, WatchEvent::Changes(_));
            self.state.send_modify(|state| {
                let State::Watching { digests, complete, .. } = state else {
                    return;
                };
                match event {
                    WatchEvent::Changes(changes) => {
                        for (revision, change) in changes {
                            let digest = digests.entry(revision).or_default();
                            *digest = digests::add(*digest, &change);
                            *complete = revision - 1;
                        }
                    }
                    WatchEvent::UpToDate => *complete = history.revision(),
                }
            });
        }
    }

    /// Returns once the second member has the same changes, or no second member responds.
    pub(super) async fn confirm(&self, expected: &Digests) -> Result<(), RecordError> {
        let Some((&last, _)) = expected.last_key_value() else {
            return Ok(());
        };

        let is_settled = |state: &State| match state {
            State::Searching => false,
            State::Alone | State::Exhausted(_) => true,
            State::Watching { complete, .. } => *complete >= last,
        };
        let _ = timeout(SLOW_PEER_TIMEOUT, self.state.subscribe().wait_for(is_settled)).await;

        let mut result = Ok(());
        self.state.send_modify(|state| match state {
            State::Searching | State::Alone => {}
            State::Exhausted(member) => result = Err(RecordError::Outvoted(member.clone())),
            State::Watching { member, digests, complete } => {
                let is_same = expected.iter().all(|(revision, digest)| digests.get(revision) == Some(digest));
                if *complete >= last && is_same {
                    *digests = digests.split_off(&(last + 1));
                } else {
                    result = Err(RecordError::Unconfirmed(member.clone()));
                }
            }
        });
        result
    }
}

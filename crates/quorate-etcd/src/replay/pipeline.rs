//! Replays many revisions without waiting for each response.
//!
//! Every revision needs its own request, and one request at a time spends most of its cost on system calls, thread
//! wake-ups and a Raft round of its own. etcd applies concurrent requests in any order, so each transaction has a
//! [condition](super::window) that fails if it comes too early, and is then sent again. The order affects only the
//! speed: an etcd with one thread keeps the order of requests that arrive together, except that it starts with the last.

use etcd_client::{Compare, CompareOp, Txn, TxnOp};
use futures::future::join_all;

use super::{
    transaction,
    window::{Condition, conditions},
};
use crate::{Call, Change, Class, Failure, MemberClient, connection::Connection};

/// The bounds for the number of requests in flight. With fewer, the repeated request costs more than is saved.
const MIN_WINDOW: usize = 4;
const MAX_WINDOW: usize = 60;
/// How many of etcd's request timeouts a stalled member may take to apply a window.
const MAX_BARRIERS: usize = 30;

/// The reason why a [`Pipeline`] stopped.
#[derive(Debug, thiserror::Error)]
pub enum PipelineError {
    /// A request failed.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The changes of a revision did not produce that revision.
    #[error("recorded revision {0} was applied as revision {1}")]
    Shifted(i64, i64),
}

/// Applies recorded revisions to a member that has no other writer.
pub struct Pipeline {
    member: MemberClient,
    /// Shrinks while etcd reorders requests, because all requests after an early one are wasted.
    window: usize,
}

struct TxnOutcome {
    /// Whether the condition of the transaction held.
    is_applied: bool,
    /// The member's revision after the transaction.
    revision: i64,
}

impl Pipeline {
    /// Prepares a separate connection to a member that serves TLS.
    ///
    /// # Errors
    /// Fails if the member's URL is invalid, or the client has no TLS credentials.
    pub async fn connect(member: &MemberClient) -> Result<Self, Failure> {
        let member = MemberClient::new(member.endpoint().clone(), member.inner.http.clone(), None);
        let url = &member.endpoint().client_url;
        let connect = || Connection::coalescing(url, member.inner.http.credentials());
        let connected = member.inner.connection.get_or_try_init(connect).await;
        connected.map_err(|error| Failure::bad_url(Call::Replay, url, &error))?;
        Ok(Self { member, window: MAX_WINDOW })
    }

    /// Applies consecutive revisions, of which `first` must be the member's next one.
    ///
    /// # Errors
    /// Fails if a request fails, or if etcd gives a revision another number.
    pub async fn apply(&mut self, first: i64, mut revisions: Vec<Vec<Change>>) -> Result<(), PipelineError> {
        let mut next = first;
        let mut is_stalled = false;

        while let Some(rest) = usize::try_from(next - first).ok().and_then(|done| revisions.get_mut(done..)) {
            let conditions = conditions(next, rest.get(..self.window).unwrap_or(rest));
            if conditions.len() >= MIN_WINDOW && !is_stalled {
                let reached = self.send_window(next, rest, conditions).await?;
                let applied = reached + 1 - next;
                self.resize_window(applied);

                next += applied;
                is_stalled = applied == 0;
            } else if let Some(changes) = rest.first_mut() {
                let actual = self.member.replay(next, std::mem::take(changes)).await?;
                if actual != next {
                    return Err(PipelineError::Shifted(next, actual));
                }

                next += 1;
                is_stalled = false;
            } else {
                break;
            }
        }

        Ok(())
    }

    fn resize_window(&mut self, applied: i64) {
        let size = usize::try_from(2 * applied).unwrap_or_default().max(self.window / 2);
        self.window = size.clamp(MIN_WINDOW, MAX_WINDOW);
    }

    /// Sends one request for each condition, and returns the member's revision once none is in flight.
    async fn send_window(
        &self,
        first: i64,
        revisions: &[Vec<Change>],
        conditions: Vec<Condition<'_>>,
    ) -> Result<i64, PipelineError> {
        let mut requests = Vec::new();
        for (changes, condition) in revisions.iter().zip(conditions) {
            let comparisons = condition
                .into_iter()
                .map(|(key, revision)| Compare::mod_revision(key, CompareOp::Equal, revision))
                .collect();
            requests.push(self.send(transaction(changes, comparisons)));
        }

        let mut reached = first - 1;
        let mut last_ambiguous = None;
        for (revision, response) in (first..).zip(join_all(requests).await) {
            match response {
                Ok(outcome) if !outcome.is_applied => {}
                Ok(outcome) if outcome.revision == revision => reached = revision,
                Ok(outcome) => return Err(PipelineError::Shifted(revision, outcome.revision)),
                Err(failure) if failure.class == Class::Ambiguous => last_ambiguous = Some(revision),
                Err(failure) => return Err(failure.into()),
            }
        }

        let Some(last_ambiguous) = last_ambiguous else {
            return Ok(reached);
        };

        let actual = self.settle().await?;
        let expected = reached..=reached.max(last_ambiguous);
        if !expected.contains(&actual) {
            return Err(PipelineError::Shifted(last_ambiguous, actual));
        }
        Ok(actual)
    }

    /// Returns the revision after all earlier proposals, which etcd applies even if their requests have timed out.
    async fn settle(&self) -> Result<i64, Failure> {
        // The put never happens, but it sends the transaction through Raft.
        let never = Compare::mod_revision([0], CompareOp::Less, 0);
        let barrier = Txn::new().when([never]).and_then([TxnOp::put([0], [], None)]);

        for _ in 1..MAX_BARRIERS {
            match self.send(barrier.clone()).await {
                Err(failure) if failure.class == Class::Ambiguous => {}
                response => return Ok(response?.revision),
            }
        }
        Ok(self.send(barrier).await?.revision)
    }

    async fn send(&self, transaction: Txn) -> Result<TxnOutcome, Failure> {
        let response = self
            .member
            .grpc(Call::Replay, async move |mut etcd| etcd.kv.txn(transaction).await)
            .await?;

        let (.., revision) = self.member.identity(Call::Replay, response.header())?;
        Ok(TxnOutcome { is_applied: response.succeeded(), revision })
    }
}

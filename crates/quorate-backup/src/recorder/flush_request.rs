//! Lets the code that stops members, or the recorder itself, first have the change log written.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::timeout};

/// How long a flush may take. It must end within the grace period of the recorder's Pod.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Identifies the requests up to a moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

#[derive(Debug, Default)]
struct Requests {
    requested: Ticket,
    completed: Ticket,
    succeeded: bool,
    closed: bool,
}

/// A handle for asking a recorder to write all changes so far.
#[derive(Debug, Clone, Default)]
pub struct Flusher(Arc<watch::Sender<Requests>>);

impl Flusher {
    /// Waits until every write that the cluster has acknowledged is in the store. Returns `false` if the recorder
    /// fails or takes too long. The recorder must keep running meanwhile.
    pub async fn flush(&self) -> bool {
        self.0.send_modify(|requests| requests.requested.0 += 1);
        let ticket = self.ticket();

        let mut requests = self.0.subscribe();
        let response = timeout(TIMEOUT, requests.wait_for(|requests| requests.completed >= ticket)).await;
        matches!(response, Ok(Ok(requests)) if requests.succeeded)
    }

    /// Flushes, and tells the recorder that the members are about to stop. It keeps its current watch, and neither
    /// reconnects nor reports a failure.
    pub async fn close(&self) -> bool {
        let flushed = self.flush().await;
        self.0.send_modify(|requests| requests.closed = true);
        flushed
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.borrow().closed
    }

    pub(crate) async fn closed(&self) {
        let _ = self.0.subscribe().wait_for(|requests| requests.closed).await;
    }

    pub(crate) fn ticket(&self) -> Ticket {
        self.0.borrow().requested
    }

    /// Waits until a request is unanswered.
    pub(crate) async fn requested(&self) -> Ticket {
        // The wait cannot fail, because this handle holds the sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|requests| requests.requested > requests.completed)
            .await;
        self.ticket()
    }

    pub(crate) fn mark_served(&self, ticket: Ticket) {
        self.0.send_modify(|requests| {
            requests.completed = ticket;
            requests.succeeded = true;
        });
    }

    pub(crate) fn mark_failed(&self) {
        self.0.send_modify(|requests| {
            requests.completed = requests.requested;
            requests.succeeded = false;
        });
    }
}

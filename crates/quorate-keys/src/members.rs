//! Sends each request to one member of a cluster, and moves on to the next member if that one fails.

use std::{cell::Cell, collections::HashSet, time::Duration};

use quorate_etcd::{Class, Failure, KeyRange, MemberClient, Page};
use quorate_plan::{ClusterId, Report};
use tokio::time::{Instant, sleep};

use crate::error::KeysError;

/// How long a request is repeated after its first failure. An election takes a few seconds.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The members of one etcd cluster.
#[derive(Debug)]
pub struct Members {
    clients: Vec<MemberClient>,
    /// The index of the client to use next.
    preferred: Cell<usize>,
    id: ClusterId,
}

impl Members {
    /// Connects to a cluster. The clients are tried in order.
    ///
    /// # Errors
    /// Fails if no member serves a linearizable read.
    pub async fn connect(clients: Vec<MemberClient>) -> Result<Self, KeysError> {
        let mut members = Self { clients, preferred: Cell::new(0), id: ClusterId(0) };
        let range = KeyRange::from_key(&[0]);
        let (id, ..) = members.call(async |client| client.page(&range, 0, 1).await).await?;
        members.id = id;
        Ok(members)
    }

    /// Returns the ID of the cluster.
    pub fn id(&self) -> ClusterId {
        self.id
    }

    /// Returns the current revision.
    ///
    /// # Errors
    /// Fails if no member responds.
    pub async fn revision(&self) -> Result<i64, KeysError> {
        let (revision, _) = self.page(&KeyRange::from_key(&[0]), 0, 1).await?;
        Ok(revision)
    }

    /// Returns whether a revision that the cluster has reached can still be read.
    ///
    /// # Errors
    /// Fails if no member responds.
    pub async fn retains(&self, revision: i64) -> Result<bool, KeysError> {
        match self.page(&KeyRange::from_key(&[0]), revision, 1).await {
            Ok(_) => Ok(true),
            Err(KeysError::Compacted(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the oldest revision that can be read. etcd does not report it, so it is found by bisection.
    ///
    /// # Errors
    /// Fails if no member responds.
    pub async fn oldest_revision(&self) -> Result<i64, KeysError> {
        let mut low = 1;
        let mut high = self.revision().await?;

        while low < high {
            let middle = low + (high - low) / 2;
            if self.retains(middle).await? {
                high = middle;
            } else {
                low = middle + 1;
            }
        }

        Ok(low)
    }

    /// Returns the IDs of the leases that exist.
    ///
    /// # Errors
    /// Fails if no member responds.
    pub async fn leases(&self) -> Result<HashSet<i64>, KeysError> {
        let ids = self.call(async |client| client.lease_ids().await).await?;
        Ok(ids.into_iter().collect())
    }

    /// Returns the status of one member.
    ///
    /// # Errors
    /// Fails if no member responds.
    pub async fn report(&self) -> Result<Report, KeysError> {
        self.call(async |client| client.report_of_ready().await).await
    }

    /// Returns the size in use of the database, if the member that is asked first reports it.
    pub(crate) async fn database_bytes(&self) -> Option<u64> {
        self.clients.get(self.preferred.get())?.database_bytes().await
    }

    /// Reads a page as [`MemberClient::page`] does, and also returns the current revision. After a failure it asks for a
    /// single key, because the size of the page may have been the cause, and the next member has to catch up.
    pub(crate) async fn page(
        &self,
        range: &KeyRange,
        revision: i64,
        limit: i64,
    ) -> Result<(i64, Page), KeysError> {
        let limit = Cell::new(limit);
        match self
            .call(async |client| client.page(range, revision, limit.replace(1)).await)
            .await
        {
            Ok((id, current, page)) => {
                self.check_cluster_id(id)?;
                Ok((current, page))
            }
            Err(KeysError::Etcd(failure)) if failure.is_compacted() => Err(KeysError::Compacted(revision)),
            Err(error) => Err(error),
        }
    }

    /// Fails if a response came from another cluster. A restored cluster can have the same addresses.
    pub(crate) fn check_cluster_id(&self, id: ClusterId) -> Result<(), KeysError> {
        if id == self.id {
            Ok(())
        } else {
            Err(KeysError::Replaced(id))
        }
    }

    /// Makes a request, which must be safe to repeat.
    pub(crate) async fn call<T>(
        &self,
        request: impl AsyncFn(&MemberClient) -> Result<T, Failure>,
    ) -> Result<T, KeysError> {
        let mut first_failure = None;
        let mut denials = 0;

        loop {
            let index = self.preferred.get();
            let client = self.clients.get(index).ok_or(KeysError::NoMember)?;
            let failure = match request(client).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };

            if failure.is_forbidden() {
                denials += 1;
            }
            let is_temporary = match failure.class {
                Class::RetryAfter(_) | Class::Ambiguous => true,
                // This class includes a login that has timed out.
                Class::Forbidden => denials < self.clients.len(),
                _ => false,
            };
            let has_expired = first_failure.get_or_insert_with(Instant::now).elapsed() > RETRY_TIMEOUT;
            if !is_temporary || has_expired || failure.is_too_large() {
                return Err(failure.into());
            }

            self.preferred.set((index + 1) % self.clients.len());
            sleep(RETRY_INTERVAL).await;
        }
    }
}

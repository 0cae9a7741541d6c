//! Operations on single keys and leases, as needed for leader election.

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use quorate_plan::ClusterId;

use super::{Call, Failure, MemberClient, client::Result};

/// The value and lease of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// The raw value.
    pub value: Vec<u8>,
    /// The ID of the key's lease, or 0.
    pub lease: i64,
}

impl MemberClient {
    /// Reads a key linearizably.
    ///
    /// # Errors
    /// Fails without a quorum, or if the member does not belong to `cluster`.
    pub async fn key(&self, cluster: ClusterId, key: &str) -> Result<Option<Key>> {
        let response = self.grpc(Call::Get, async move |mut etcd| etcd.kv.get(key, None).await).await?;

        let (actual_cluster, ..) = self.identity(Call::Get, response.header())?;
        if actual_cluster != cluster {
            let member = &self.inner.endpoint.client_url;
            return Err(Failure::unexpected_response(
                Call::Get,
                member,
                format!("the member belongs to another cluster (ID {actual_cluster})"),
            ));
        }

        let pair = response.kvs().first();
        Ok(pair.map(|pair| Key { value: pair.value().to_vec(), lease: pair.lease() }))
    }

    /// Writes a key if the key `guard` is attached to `lease`. Returns the new revision, or `None` if the
    /// condition is false. etcd treats the lease of a missing key as 0.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn put_if(&self, (guard, lease): (&str, i64), key: &str, new: Key) -> Result<Option<i64>> {
        let put = TxnOp::put(key, new.value, Some(PutOptions::new().with_lease(new.lease)));
        let txn = Txn::new()
            .when([Compare::lease(guard, CompareOp::Equal, lease)])
            .and_then([put]);
        let response = self
            .grpc(Call::Coordinate, async move |mut etcd| etcd.kv.txn(txn).await)
            .await?;

        let (.., revision) = self.identity(Call::Coordinate, response.header())?;
        Ok(response.succeeded().then_some(revision))
    }

    /// Deletes a key if it is attached to `lease`.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn delete_if(&self, key: &str, lease: i64) -> Result<()> {
        let txn = Txn::new()
            .when([Compare::lease(key, CompareOp::Equal, lease)])
            .and_then([TxnOp::delete(key, None)]);
        self.change(Call::Coordinate, async move |mut etcd| etcd.kv.txn(txn).await)
            .await
    }

    /// Returns the TTL in seconds that a lease was granted with, or 0 if the lease has expired.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn granted_ttl(&self, id: i64) -> Result<i64> {
        let response = self
            .grpc(Call::Get, async move |mut etcd| etcd.lease.time_to_live(id, None).await)
            .await?;
        Ok(response.granted_ttl())
    }

    /// Grants a lease with a TTL of `seconds` and returns its ID.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn new_lease(&self, seconds: i64) -> Result<i64> {
        let response = self
            .grpc(Call::Coordinate, async move |mut etcd| etcd.lease.grant(seconds, None).await)
            .await?;
        Ok(response.id())
    }

    /// Renews a lease.
    ///
    /// # Errors
    /// Fails if the call fails or the lease has expired.
    pub async fn keep_alive(&self, id: i64) -> Result<()> {
        self.change(Call::Coordinate, async move |mut etcd| {
            let (sender, mut responses) = etcd.lease.keep_alive(id).await?;
            // etcd counts a canceled stream as a failed request, so let etcd end it.
            drop(sender);
            let _ = responses.message().await;
            Ok(())
        })
        .await
    }

    /// Revokes a lease, which deletes its keys.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn revoke(&self, id: i64) -> Result<()> {
        self.change(Call::Coordinate, async move |mut etcd| etcd.lease.revoke(id).await)
            .await
    }
}

//! Single keys and leases: what an election takes.

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use quorate_plan::ClusterId;

use super::{Call, Failure, MemberClient, client::Result};

/// What a key holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// Its value.
    pub value: Vec<u8>,
    /// The lease that it is attached to, or 0.
    pub lease: i64,
}

impl MemberClient {
    /// Reads a key of a cluster linearizably.
    ///
    /// # Errors
    /// Without a quorum, and when a member of another cluster answers.
    pub async fn key(&self, cluster: ClusterId, key: &str) -> Result<Option<Key>> {
        let answer = self.grpc(Call::Get, async move |mut etcd| etcd.kv.get(key, None).await).await?;
        let (found, ..) = self.identity(Call::Get, answer.header())?;
        if found != cluster {
            let member = &self.inner.endpoint.client_url;
            return Err(Failure::nonsense(
                Call::Get,
                member,
                format!("it belongs to another cluster, {found}"),
            ));
        }
        Ok(answer.kvs().first().map(|one| Key { value: one.value().to_vec(), lease: one.lease() }))
    }

    /// Writes a key if the key `guard` is attached to this lease, and gives the revision. For etcd, the lease of a key that is
    /// not there is 0.
    ///
    /// # Errors
    /// By class.
    pub async fn put_if(&self, (guard, lease): (&str, i64), key: &str, new: Key) -> Result<Option<i64>> {
        let put = TxnOp::put(key, new.value, Some(PutOptions::new().with_lease(new.lease)));
        let txn = Txn::new().when([Compare::lease(guard, CompareOp::Equal, lease)]).and_then([put]);
        let answer = self.grpc(Call::Coordinate, async move |mut etcd| etcd.kv.txn(txn).await).await?;
        let (.., revision) = self.identity(Call::Coordinate, answer.header())?;
        Ok(answer.succeeded().then_some(revision))
    }

    /// Grants a lease of so many seconds, and gives its ID.
    ///
    /// # Errors
    /// By class.
    pub async fn new_lease(&self, seconds: i64) -> Result<i64> {
        Ok(self
            .grpc(Call::Coordinate, async move |mut etcd| etcd.lease.grant(seconds, None).await)
            .await?
            .id())
    }

    /// Gives a lease its full time again.
    ///
    /// # Errors
    /// By class, and when it has run out.
    pub async fn keep_alive(&self, id: i64) -> Result<()> {
        self.change(Call::Coordinate, async move |mut etcd| etcd.lease.keep_alive(id).await).await
    }

    /// Ends a lease, and its keys with it.
    ///
    /// # Errors
    /// By class.
    pub async fn revoke(&self, id: i64) -> Result<()> {
        self.change(Call::Coordinate, async move |mut etcd| etcd.lease.revoke(id).await).await
    }
}

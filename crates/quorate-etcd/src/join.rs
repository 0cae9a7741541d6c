//! Calls that inspect and claim an existing cluster for a migration.

use etcd_client::{Compare, CompareOp, GetOptions, Txn, TxnOp, TxnOpResponse};
use quorate_plan::{MemberId, join::CLAIM_KEY};

use super::{Call, MemberClient, client::Result, connection::Connection};

/// The maximum number of keys that are read to find prefixes.
const MAX_PREFIXES: usize = 20;

impl MemberClient {
    /// Returns the advertised client URLs of all members.
    ///
    /// # Errors
    /// Fails if the call fails. It needs a quorum.
    pub async fn client_urls(&self) -> Result<Vec<(MemberId, String)>> {
        let response = self
            .grpc(Call::Members, async move |mut etcd| etcd.cluster.member_list().await)
            .await?;

        let urls = response
            .members()
            .iter()
            .flat_map(|member| member.client_urls().iter().map(|url| (MemberId(member.id()), url.clone())));
        Ok(urls.collect())
    }

    /// Returns up to 20 distinct top-level key prefixes, such as `/registry/`. No values are read.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn prefixes(&self) -> Result<Vec<String>> {
        let mut from = vec![0];
        let mut prefixes = Vec::new();

        for _ in 0..MAX_PREFIXES {
            let options = GetOptions::new()
                .with_from_key()
                .with_serializable()
                .with_keys_only()
                .with_limit(1);
            let page = self
                .grpc(Call::Scan, async move |mut etcd| etcd.kv.get(from, Some(options)).await)
                .await?;
            let Some(key) = page.kvs().first().map(|item| item.key()) else {
                break;
            };

            if let Some(segment) = first_segment(key) {
                prefixes.push(format!("{}/", String::from_utf8_lossy(segment)));
                // Skip the rest of this prefix: `0` is the byte after `/`.
                from = [segment, b"0"].concat();
            } else {
                from = [key, &[0]].concat();
            }
        }

        Ok(prefixes)
    }

    /// Logs in and returns whether the token is a JSON Web Token. Returns `None` if there is no token.
    pub async fn signs_tokens(&self) -> Option<bool> {
        let credentials = self.inner.http.credentials();
        Connection::logged_in(&self.inner.endpoint.client_url, credentials).await.ok()?;

        let token = credentials.login.as_ref()?.token()?;
        Some(token.to_str().ok()?.split('.').count() == 3)
    }

    /// Writes `owner` to the migration's claim key unless the key exists, and returns the owner of the claim.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn claim(&self, owner: &str) -> Result<String> {
        let absent = Compare::version(CLAIM_KEY, CompareOp::Equal, 0);
        let txn = Txn::new()
            .when([absent])
            .and_then([TxnOp::put(CLAIM_KEY, owner, None)])
            .or_else([TxnOp::get(CLAIM_KEY, None)]);
        let response = self
            .grpc(Call::Coordinate, async move |mut etcd| etcd.kv.txn(txn).await)
            .await?;

        Ok(match response.op_responses().first() {
            Some(TxnOpResponse::Get(claim)) => {
                claim.kvs().iter().map(|item| String::from_utf8_lossy(item.value())).collect()
            }
            _ => owner.to_owned(),
        })
    }

    /// Deletes the migration's claim key.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn release_claim(&self) -> Result<()> {
        self.change(Call::Coordinate, async move |mut etcd| etcd.kv.delete(CLAIM_KEY, None).await)
            .await
    }
}

/// Returns the part of a key before its first slash, not counting a leading slash.
fn first_segment(key: &[u8]) -> Option<&[u8]> {
    let last = key.iter().skip(1).position(|byte| *byte == b'/')?;
    key.get(..=last)
}

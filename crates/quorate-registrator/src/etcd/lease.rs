//! The lease that all keys of this host are attached to.
//!
//! The lease ID is derived from the prefix and the host name. A registrator that restarts after a crash
//! therefore finds its lease and its keys again, and watchers see no change.

use std::{collections::BTreeSet, sync::Arc};

use etcd_client::{Error, LeaseGrantOptions, LeaseTimeToLiveOptions};

use super::{
    error::{CallError, Kind},
    store::Store,
};
use crate::layout::{Output, key::digest};

/// Returns the lease ID of a host, which is positive and stable across restarts.
pub(super) fn lease_id(outputs: &[Output], host: &str) -> i64 {
    let first = outputs.first().map(|output| output.prefix.as_str()).unwrap_or_default();
    let mixed = digest(&format!("quorate registrator\n{first}\n{host}"));
    // Keep 63 bits, and avoid 0, which means no lease.
    i64::try_from(mixed >> 1).unwrap_or(1).max(1)
}

impl Store {
    /// Renews the lease if it exists, and grants it otherwise. Returns whether it already existed.
    pub(super) async fn acquire_lease(&mut self, id: i64, ttl: i64) -> Result<bool, CallError> {
        if self.keep_alive(id, ttl).await? {
            return Ok(true);
        }
        let options = LeaseGrantOptions::new().with_id(id);
        let granted = self
            .call("grant the lease", move |client| async move {
                client.lease_client().grant(ttl, Some(options)).await
            })
            .await;
        match granted {
            Ok(_) => Ok(false),
            // An earlier attempt succeeded, but its response was lost.
            Err(error) if error.kind == Kind::LeaseExists => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Renews the lease. Returns `false` if the lease no longer exists, in which case its keys are gone too.
    pub(super) async fn keep_alive(&mut self, id: i64, ttl: i64) -> Result<bool, CallError> {
        let alive = self
            .call("renew the lease", move |client| async move {
                // Open a new stream for each renewal. A long-lived stream does not refresh its auth token,
                // and does not reconnect when its member stops. etcd-client waits for the first response, and
                // turns the TTL of 0 that etcd returns for a missing lease into an error.
                match client.lease_client().keep_alive(id).await {
                    Ok((sender, mut responses)) => {
                        // etcd counts a canceled stream as a failed request, so let etcd end it.
                        drop(sender);
                        let _ = responses.message().await;
                        Ok(true)
                    }
                    Err(Error::LeaseKeepAliveError(message)) if message.contains("not found") => Ok(false),
                    Err(error) => Err(error),
                }
            })
            .await?;
        if alive {
            self.metrics.lease_ttl(ttl);
        }
        Ok(alive)
    }

    /// Returns the granted TTL of the lease and the keys attached to it, or `None` if the lease does not
    /// exist.
    pub(super) async fn lease_keys(
        &mut self,
        id: i64,
    ) -> Result<Option<(i64, BTreeSet<Arc<str>>)>, CallError> {
        let response = self
            .call("read the keys of the lease", move |client| async move {
                let options = LeaseTimeToLiveOptions::new().with_keys();
                client.lease_client().time_to_live(id, Some(options)).await
            })
            .await;
        match response {
            Ok(response) if response.ttl() > 0 => {
                let keys = response.keys().iter().map(|key| Arc::from(String::from_utf8_lossy(key)));
                Ok(Some((response.granted_ttl(), keys.collect())))
            }
            Ok(_) => Ok(None),
            Err(error) if error.kind == Kind::LeaseGone => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Revokes the lease, which deletes all its keys atomically.
    pub(super) async fn revoke(&mut self, id: i64) -> Result<(), CallError> {
        let revoked = self
            .call("revoke the lease", move |client| async move { client.lease_client().revoke(id).await })
            .await;
        match revoked {
            Err(error) if error.kind != Kind::LeaseGone => Err(error),
            _ => Ok(()),
        }
    }
}

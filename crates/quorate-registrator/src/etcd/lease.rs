//! The lease that all keys of this host are attached to.
//!
//! The lease ID is derived from the scope and the host name. A registrator that restarts after a crash
//! therefore finds its lease and its keys again, and watchers see no change.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use etcd_client::{Error, LeaseGrantOptions, LeaseTimeToLiveOptions, LeaseTimeToLiveResponse};
use tokio::time::timeout;

use super::{
    error::{CallError, Kind},
    store::Store,
};
use crate::{cli::Settings, layout::key::digest};

/// How long a renewal waits for etcd to end its stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What distinguishes the registrators of one host: the first prefix, and the Compose project.
pub(super) struct Scope(String);

impl Scope {
    pub(super) fn new(settings: &Settings) -> Self {
        let prefix = settings.outputs.first().map(|(_, prefix)| prefix.as_str()).unwrap_or_default();
        match &settings.rules.compose_project {
            Some(project) => Self(format!("{prefix}\n{project}")),
            None => Self(prefix.to_owned()),
        }
    }

    /// Returns the lease ID of a host, which is positive and stable across restarts.
    pub(super) fn lease_id(&self, host: &str) -> i64 {
        let hash = digest(&format!("quorate registrator\n{}\n{host}", self.0));
        // Keep 63 bits, and avoid 0, which means no lease.
        i64::try_from(hash >> 1).unwrap_or(1).max(1)
    }
}

impl Store {
    /// Grants the lease unless it exists, and returns the TTL that it was granted with. Does not renew it.
    pub(super) async fn ensure_lease(&mut self, id: i64, ttl: i64) -> Result<i64, CallError> {
        if let Some(granted_ttl) = self.granted_ttl(id).await? {
            return Ok(granted_ttl);
        }

        let options = LeaseGrantOptions::new().with_id(id);
        let result = self
            .call("grant the lease", move |client| async move {
                client.lease_client().grant(ttl, Some(options)).await
            })
            .await;

        match result {
            Ok(_) => Ok(ttl),
            // An earlier attempt succeeded, but its response was lost.
            Err(error) if error.kind == Kind::LeaseExists => Ok(ttl),
            Err(error) => Err(error),
        }
    }

    /// Returns the TTL that the lease was granted with, or `None` if the lease does not exist.
    pub(super) async fn granted_ttl(&mut self, id: i64) -> Result<Option<i64>, CallError> {
        match self.read_lease(id, LeaseTimeToLiveOptions::new()).await {
            Ok(lease) => Ok(Some(lease.granted_ttl())),
            Err(error) if error.kind == Kind::LeaseGone => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Grants the lease again with `ttl`, unless it holds keys. Returns whether it did.
    pub(super) async fn recreate_lease(&mut self, id: i64, ttl: i64) -> Result<bool, CallError> {
        match self.lease_keys(id).await {
            Ok(keys) if keys.is_empty() => self.revoke(id).await?,
            Ok(_) => return Ok(false),
            Err(error) if error.kind == Kind::LeaseGone => {}
            Err(error) => return Err(error),
        }

        self.ensure_lease(id, ttl).await?;
        Ok(true)
    }

    /// Renews the lease, which was granted with `ttl`.
    pub(super) async fn keep_alive(&mut self, id: i64, ttl: Duration) -> Result<(), CallError> {
        let is_alive = self
            .call("renew the lease", move |client| async move {
                // Open a new stream for each renewal. A long-lived stream does not refresh its auth token,
                // and does not reconnect when its member stops. etcd-client waits for the first response, and
                // turns the TTL of 0 that etcd returns for a missing lease into an error.
                match client.lease_client().keep_alive(id).await {
                    Ok((sender, mut responses)) => {
                        // etcd counts a canceled stream as a failed request, so let etcd end it.
                        drop(sender);
                        let _ = timeout(CLOSE_TIMEOUT, responses.message()).await;
                        Ok(true)
                    }
                    Err(Error::LeaseKeepAliveError(message)) if message.contains("not found") => Ok(false),
                    Err(error) => Err(error),
                }
            })
            .await?;

        if !is_alive {
            return Err(self.lease_gone("renew the lease"));
        }

        self.metrics.lease_ttl(ttl.as_secs().cast_signed());
        Ok(())
    }

    /// Returns the keys that are attached to the lease.
    pub(super) async fn lease_keys(&mut self, id: i64) -> Result<BTreeSet<Arc<str>>, CallError> {
        let lease = self.read_lease(id, LeaseTimeToLiveOptions::new().with_keys()).await?;
        Ok(lease.keys().iter().map(|key| Arc::from(String::from_utf8_lossy(key))).collect())
    }

    async fn read_lease(
        &mut self,
        id: i64,
        options: LeaseTimeToLiveOptions,
    ) -> Result<LeaseTimeToLiveResponse, CallError> {
        let lease = self
            .call("read the lease", move |client| async move {
                client.lease_client().time_to_live(id, Some(options)).await
            })
            .await?;

        if lease.granted_ttl() > 0 {
            Ok(lease)
        } else {
            Err(self.lease_gone("read the lease"))
        }
    }

    fn lease_gone(&self, description: &'static str) -> CallError {
        CallError {
            kind: Kind::LeaseGone,
            ..CallError::other(description, &self.endpoint(), "the lease does not exist")
        }
    }

    /// Revokes the lease, which deletes all its keys atomically.
    pub(super) async fn revoke(&mut self, id: i64) -> Result<(), CallError> {
        let result = self
            .call("revoke the lease", move |client| async move { client.lease_client().revoke(id).await })
            .await;

        match result {
            Err(error) if error.kind != Kind::LeaseGone => Err(error),
            _ => Ok(()),
        }
    }
}

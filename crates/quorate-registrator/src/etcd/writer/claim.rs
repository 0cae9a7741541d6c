//! Holds the lease and the host name.

use std::time::Duration;

use super::{DesiredKeysReceiver, Task, Work, Writer};
use crate::{
    diff::Owner,
    etcd::{
        error::{CallError, Kind},
        marker::Finding,
        ownership::leases,
        renewal::Renewal,
    },
};

/// The renewal interval while the TTL of an existing lease is unknown. The shortest TTL is two seconds.
const STARTUP_INTERVAL: Duration = Duration::from_secs(1);

/// Whether this process may write under its host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
    Pending,
    /// The lease is not renewed in this state, so that its keys expire if nobody maintains them.
    Refused,
    Held,
}

impl Writer {
    /// Waits for the initial container sync, and keeps a predecessor's lease alive in the meantime.
    pub(crate) async fn wait_for_keys(&mut self, updates: &DesiredKeysReceiver) {
        self.start_renewal(STARTUP_INTERVAL);
        let [_, second] = leases(self.ownership.id);
        let _second_renewal = if self.ttl.is_some() {
            Some(self.keep_during_startup(second))
        } else {
            None
        };

        self.updates = updates.clone();
        // The sender is dropped only when the registrator exits.
        let _ = self.updates.wait_for(Option::is_some).await;
    }

    fn keep_during_startup(&self, lease: i64) -> Renewal {
        Renewal::start(&self.store, lease, self.marker.ttl, STARTUP_INTERVAL)
    }

    fn start_renewal(&mut self, interval: Duration) {
        if self.ttl.is_some() {
            self.renewal = Renewal::start(&self.store, self.ownership.lease, self.marker.ttl, interval);
        }
    }

    /// Acquires the lease and the host name, and reads this host's existing keys.
    ///
    /// # Errors
    /// Returns an error if there is no lease. At startup, also returns an error if the host name cannot be
    /// claimed or no output can be read.
    pub async fn prepare(&mut self) -> Result<(), CallError> {
        let previous_lease = Box::pin(self.choose_lease()).await?;
        let _previous_renewal = previous_lease.map(|lease| self.keep_during_startup(lease));
        self.acquire_lease().await?;

        self.sample_runs();
        self.marker.is_denied = false;
        match self.claim {
            Claim::Held => self.perform(Task::CheckMarker).await,
            Claim::Pending | Claim::Refused => self.claim_name().await?,
        }

        self.forget_scans();
        self.perform(Task::Scan).await;
        if self.claim != Claim::Held {
            let has_scanned_nothing = self.unscanned.len() == self.ownership.outputs.len();
            if has_scanned_nothing && let Some(error) = self.failures.get(Work::Task(Task::Scan)) {
                return Err(error.clone());
            }
            Box::pin(self.adopt_dropped_outputs(self.ownership.id)).await?;
        }
        self.perform(Task::ReadLedger).await;

        let keys = self.mirror.len();
        self.claim = Claim::Held;
        self.is_ready = true;

        // This precedes the first pass, so that one transaction replaces a predecessor's keys.
        self.perform(Task::TakeOver).await;
        self.perform(Task::ListMembers).await;

        if keys > 0 {
            tracing::info!(keys, "found existing keys of this host in etcd");
        }
        Ok(())
    }

    async fn claim_name(&mut self) -> Result<(), CallError> {
        let result = self.marker.claim(&mut self.store, self.ownership.lease).await;
        match &result {
            Ok(()) if !self.renewal.is_started() => self.start_renewal(self.refresh),
            Err(error) if error.kind == Kind::Refused => {
                self.claim = Claim::Refused;
                self.renewal = Renewal::default();
            }
            _ => {}
        }

        result
    }

    /// Chooses the lease with the configured TTL at startup, because etcd cannot change a TTL. Returns the host's
    /// other lease if that one may still hold keys.
    async fn choose_lease(&mut self) -> Result<Option<i64>, CallError> {
        let (Some(ttl), Claim::Pending) = (self.ttl, self.claim) else {
            return Ok(None);
        };

        let mut existing = Vec::new();
        for lease in leases(self.ownership.id) {
            if let Some(granted_ttl) = self.store.granted_ttl(lease).await? {
                existing.push((lease, granted_ttl));
            }
        }
        let Some(&(fallback, _)) = existing.first() else {
            return Ok(None);
        };

        self.ownership.lease = match existing.iter().find(|(_, granted_ttl)| *granted_ttl == ttl) {
            Some(&(lease, _)) => lease,
            None => self.recreate_empty_lease(ttl).await?.unwrap_or(fallback),
        };

        let other = existing
            .into_iter()
            .map(|(lease, _)| lease)
            .find(|lease| *lease != self.ownership.lease);
        Ok(other)
    }

    /// Grants the first of this host's leases that holds no keys again with `ttl`, and returns its ID.
    async fn recreate_empty_lease(&mut self, ttl: i64) -> Result<Option<i64>, CallError> {
        for lease in leases(self.ownership.id) {
            match self.store.recreate_lease(lease, ttl).await {
                Ok(true) => return Ok(Some(lease)),
                Err(error) if error.kind.needs_connection() => return Err(error),
                // A full database grants no lease, but keys must still be removed.
                Ok(false) | Err(_) => {}
            }
        }

        Ok(None)
    }

    async fn acquire_lease(&mut self) -> Result<(), CallError> {
        let Some(desired) = self.ttl else {
            return Ok(());
        };

        let granted = self.store.ensure_lease(self.ownership.lease, desired).await?;
        self.marker.ttl = Duration::from_secs(granted.unsigned_abs());
        if granted < desired {
            // A shorter lease must be renewed more often than configured.
            self.refresh = self.refresh.min(self.marker.ttl / 3);

            let message = format!(
                "reusing this host's existing lease with a TTL of {granted} s, because etcd cannot change a \
                 TTL; the configured {desired} s applies once the lease expires or is revoked"
            );
            if self.short_lease.is_new(&message) {
                tracing::warn!("{message}");
            }
        }

        if self.claim != Claim::Refused {
            self.start_renewal(self.refresh);
        }
        Ok(())
    }

    pub(super) fn on_lease_lost(&mut self) {
        tracing::warn!("this host's lease expired or was revoked; recreating the lease and its keys");
        self.store.metrics.lease_lost();

        self.mirror.retain(|_, seen| seen.owner != Owner::Mine);
        self.is_ready = false;
        self.renewal = Renewal::default();
    }

    /// Moves to this host's other lease, because the current one holds a key that the user may not access.
    pub(super) async fn change_lease(&mut self) -> Result<(), CallError> {
        let Some(ttl) = self.ttl else {
            return Ok(());
        };

        let [first, second] = leases(self.ownership.id);
        let other = if self.ownership.lease == first { second } else { first };

        // An earlier start may have left that lease behind with another TTL.
        let granted_ttl = self.store.ensure_lease(other, ttl).await?;
        if granted_ttl != ttl {
            self.store.recreate_lease(other, ttl).await?;
        }
        self.store.keep_alive(other, self.marker.ttl).await?;

        tracing::info!(
            "moving to a new lease, because the old one holds a key that the etcd user may not access"
        );
        self.ownership.lease = other;
        self.start_renewal(self.refresh);
        for seen in self.mirror.values_mut() {
            if seen.owner == Owner::Mine {
                seen.owner = Owner::Left;
            }
        }

        // These denials may have been caused by the lease.
        self.rejected.clear();
        self.marker.follow_lease();
        Ok(())
    }

    /// Takes the latest runs. Returns whether the marker must be updated.
    pub(super) fn sample_runs(&mut self) -> bool {
        self.marker.runs = self
            .engine_run
            .iter()
            .chain(self.runs.borrow_and_update().iter())
            .copied()
            .collect();
        self.marker.identity.sample(&self.marker.runs)
    }

    pub(super) async fn check_marker(&mut self) -> Result<(), CallError> {
        match self.marker.check(&mut self.store, self.ownership.lease).await? {
            Finding::RolledBack => self.forget_scans(),
            Finding::AccessLost => self.change_lease().await?,
            Finding::Nothing => {}
        }
        Ok(())
    }
}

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
        let _second = self.ttl.map(|_| self.keep_during_startup(second));
        self.updates = updates.clone();
        // The sender is dropped only when the registrator exits.
        let _ = self.updates.wait_for(Option::is_some).await;
    }

    fn keep_during_startup(&self, lease: i64) -> Renewal {
        Renewal::start(&self.store, lease, self.marker.time, STARTUP_INTERVAL)
    }

    fn start_renewal(&mut self, interval: Duration) {
        if self.ttl.is_some() {
            self.renewal = Renewal::start(&self.store, self.ownership.lease, self.marker.time, interval);
        }
    }

    /// Acquires the lease and the host name, and reads this host's existing keys.
    ///
    /// # Errors
    /// Returns an error if there is no lease. At startup, also returns an error if the host name cannot be
    /// claimed or no output can be read.
    pub(crate) async fn prepare(&mut self) -> Result<(), CallError> {
        let _previous = Box::pin(self.choose_lease())
            .await?
            .map(|lease| self.keep_during_startup(lease));
        self.acquire_lease().await?;
        self.sample_runs();
        self.marker.denied = false;
        match self.claim {
            Claim::Held => self.perform(Task::CheckMarker).await,
            Claim::Pending | Claim::Refused => self.claim_name().await?,
        }
        self.forget_scans();
        self.perform(Task::Scan).await;
        if self.claim != Claim::Held
            && self.unscanned.len() == self.ownership.outputs.len()
            && let Some(error) = self.failures.of(Work::Task(Task::Scan))
        {
            return Err(error.clone());
        }
        if self.claim != Claim::Held {
            Box::pin(self.adopt_dropped_outputs(self.ownership.id)).await?;
        }
        self.perform(Task::ReadLedger).await;
        let keys = self.mirror.len();
        (self.claim, self.ready) = (Claim::Held, true);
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
                (self.claim, self.renewal) = (Claim::Refused, Renewal::default());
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
        let (all, mut existing) = (leases(self.ownership.id), Vec::new());
        for lease in all {
            existing.extend(self.store.granted_ttl(lease).await?.map(|granted| (lease, granted)));
        }
        let Some(&(fallback, _)) = existing.first() else {
            return Ok(None);
        };
        let mut chosen = existing.iter().find(|(_, granted)| *granted == ttl).map(|(lease, _)| *lease);
        for lease in all {
            if chosen.is_none() {
                match self.store.recreate_lease(lease, ttl).await {
                    Ok(true) => chosen = Some(lease),
                    Err(error) if error.kind.needs_connection() => return Err(error),
                    // A full database grants no lease, but keys must still be removed.
                    _ => {}
                }
            }
        }
        self.ownership.lease = chosen.unwrap_or(fallback);
        Ok(existing
            .into_iter()
            .map(|(lease, _)| lease)
            .find(|lease| *lease != self.ownership.lease))
    }

    async fn acquire_lease(&mut self) -> Result<(), CallError> {
        let Some(desired) = self.ttl else {
            return Ok(());
        };
        let granted = self.store.ensure_lease(self.ownership.lease, desired).await?;
        self.marker.time = Duration::from_secs(granted.unsigned_abs());
        if granted < desired {
            // A shorter lease must be renewed more often than configured.
            self.refresh = self.refresh.min(self.marker.time / 3);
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
        (self.ready, self.renewal) = (false, Renewal::default());
    }

    /// Moves to this host's other lease, because the current one holds a key that the user may not access.
    pub(super) async fn change_lease(&mut self) -> Result<(), CallError> {
        let Some(ttl) = self.ttl else {
            return Ok(());
        };
        let [first, second] = leases(self.ownership.id);
        let other = if self.ownership.lease == first { second } else { first };
        // An earlier start may have left that lease behind with another TTL.
        if self.store.ensure_lease(other, ttl).await? != ttl {
            self.store.recreate_lease(other, ttl).await?;
        }
        self.store.keep_alive(other, self.marker.time).await?;
        tracing::info!(
            "moving to a new lease, because the old one holds a key that the etcd user may not access"
        );
        self.ownership.lease = other;
        self.start_renewal(self.refresh);
        let owned = self.mirror.values_mut().filter(|seen| seen.owner == Owner::Mine);
        owned.for_each(|seen| seen.owner = Owner::Left);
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
        self.marker.own.sample(&self.marker.runs)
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

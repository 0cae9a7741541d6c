//! Detects other registrators that run under this host's name.
//!
//! Each registrator of a host writes its identity to one shared marker key. The key is outside the output
//! prefixes, because consumers read those.
//!
//! Two registrators that see the same containers may overlap while one replaces the other. Two registrators
//! that see different containers share a lease, so the second one must not start.
//!
//! A marker holds the host name and address, and lists what is running on the container engine. It counts as coming
//! from the same engine if something that it lists is still running, or if it has this registrator's host name and
//! address and its writer no longer uses them. A new registrator treats the markers for its prefix and its Compose
//! project as follows:
//!
//! | Host name in the marker | Same engine | No evidence of the same engine |
//! | --- | --- | --- |
//! | The same | Takes over at once. | Waits up to 15 s. Refuses to start if the other is running, or else takes over. |
//! | Different | Takes over within 20 s if the other has exited. | Leaves the keys to expire with their lease. |
//!
//! After a power loss, a registrator that runs as a systemd service or without `--net=host` waits those 15 s if its old
//! marker still exists, because that marker could also be from another engine or a clone.
//!
//! A refused registrator that keeps trying (`-retry-attempts`) gets the name only once the other marker has expired or
//! is deleted. It does not store the refusal, so after a restart it can take the name from a holder that is down for
//! 15 s.
//!
//! A takeover writes the new keys before it deletes the old ones, so every service stays registered.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{
    error::{CallError, Kind},
    identity::Identity,
    read::KeyState,
    store::Store,
};

/// The prefix of all keys that registrators write for each other.
pub(super) const PREFIX: &str = "quorate/registrator/";

/// The longest interval at which a registrator checks its marker.
pub(super) const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// That interval, with a margin for slow calls.
pub(super) const MAX_RESPONSE_TIME: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the marker key of the host with this lease ID.
pub(super) fn marker_key(id: i64) -> String {
    format!("{PREFIX}{id:016x}")
}

/// Returns the lease ID in a marker key.
pub(super) fn marker_id(key: &str) -> Option<i64> {
    i64::from_str_radix(key.strip_prefix(PREFIX)?, 16).ok()
}

/// Visits the markers of all registrators.
pub(super) async fn scan_markers(
    store: &mut Store,
    visit: impl FnMut(&str, KeyState),
) -> Result<(), CallError> {
    // Marker keys end in hexadecimal digits, which sort before the ledgers.
    store.scan(PREFIX, format!("{PREFIX}g").into_bytes(), visit).await
}

/// This process's view of the marker key.
pub(super) struct Marker {
    pub(super) key: String,
    pub(super) identity: Identity,
    /// All runs on this process's engine.
    pub(super) runs: Vec<u64>,
    /// The lease TTL.
    pub(super) ttl: Duration,
    /// Whether etcd denied permission to access the marker.
    pub(super) is_denied: bool,
    /// Whether such a denial is expected, as it is for a sidecar's user.
    pub(super) is_optional: bool,
    /// Whether the previous holder of the host name wrote keys with neither a lease nor a ledger.
    pub(super) follows_unrecorded: bool,
    /// The revision at which this process last wrote the marker as the holder of the host name. Until then,
    /// a foreign marker may be left over from a predecessor that crashed.
    revision: Option<i64>,
    /// When this process last detected another registrator that maintains the same keys.
    duplicate_seen_at: Option<Instant>,
    /// When this process last detected a registrator of another engine, and how long that stays relevant.
    competitor: Option<(Instant, Duration)>,
    /// Whether a registrator of another engine has defended the host name against this process.
    is_refused: bool,
    /// The number of disruptions at the last check.
    disruptions: u64,
}

/// What a check of the marker revealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    Nothing,
    /// The marker is missing or older than this process's last write, so etcd may have been wiped or restored.
    RolledBack,
    /// This process wrote the marker, but may no longer access it.
    AccessLost,
}

impl Marker {
    /// Creates the state without writing to etcd. `id` is the same for all registrators of the host.
    pub(super) fn new(id: i64, time: Duration) -> Self {
        Self {
            key: marker_key(id),
            identity: Identity { instance: uuid::Uuid::new_v4().to_string(), ..Identity::default() },
            runs: Vec::new(),
            ttl: time,
            is_denied: false,
            is_optional: false,
            follows_unrecorded: false,
            revision: None,
            duplicate_seen_at: None,
            competitor: None,
            is_refused: false,
            disruptions: 0,
        }
    }

    /// Writes the marker before any service key.
    ///
    /// # Errors
    /// Returns an error if a registrator of another engine holds the host name.
    pub(super) async fn claim(&mut self, store: &mut Store, lease: i64) -> Result<(), CallError> {
        self.identity.response_time = Some(MAX_RESPONSE_TIME.min(self.ttl / 2));
        let result = match self.revision {
            None => self.acquire(store, lease).await.map(|()| Finding::Nothing),
            Some(_) => self.restore(store, lease).await,
        };

        // From now on, only a clone can write a marker with this process's container ID.
        if self.revision.is_some() {
            self.identity.starts_at_address = false;
        }

        self.tolerate(result).map(drop)
    }

    /// Takes the host name: at once from a registrator of the same engine, and from any other only if that
    /// registrator does not restore its marker in time.
    async fn acquire(&mut self, store: &mut Store, lease: i64) -> Result<(), CallError> {
        // Only the pauses count, because the other registrator cannot respond while etcd is stalled.
        let mut wait: Option<Duration> = None;
        loop {
            let last = store.get_one(&self.key).await?;
            let expects = last.as_ref().map_or(0, |last| last.revision);
            let is_unleased = last.as_ref().is_some_and(|last| last.lease == 0);
            let other = last.map(|last| Identity::parse(&last.value));
            if is_unleased && other.as_ref().is_some_and(Identity::predates_ledger) {
                self.follows_unrecorded = true;
            }

            // This process's write counts even if its response was lost.
            if let Some(own) = &other
                && own.instance == self.identity.instance
            {
                if !own.is_waiting {
                    self.revision = Some(expects);
                    return Ok(());
                }
                wait = wait.or(own.response_time);
            }

            // The holder may be silent because it is being upgraded. Its marker lasts as long as its lease.
            if let Some(holder) = &other
                && self.is_refused
                && !holder.shares_run(&self.runs)
            {
                return Err(self.refusal(store, holder));
            }

            // A waiting registrator has overwritten the holder's marker, so its own runs prove nothing.
            let contender = other.filter(|other| other.is_waiting || self.is_foreign(other));
            match (contender, wait) {
                (Some(other), None) => wait = self.start_waiting(store, &other, expects, lease).await?,
                (Some(other), Some(_)) if !other.is_waiting => {
                    self.is_refused = true;
                    return Err(self.refusal(store, &other));
                }
                (Some(_), Some(remaining)) if !remaining.is_zero() => {
                    sleep(POLL_INTERVAL).await;
                    wait = Some(remaining.saturating_sub(POLL_INTERVAL));

                    if lease != 0 {
                        store.ensure_lease(lease, self.ttl.as_secs().cast_signed()).await?;
                        store.keep_alive(lease, self.ttl).await?;
                    }
                }
                _ => {
                    self.revision =
                        store.swap(&self.key, expects, Some(&self.identity.encode()), lease).await?;
                    if self.revision.is_some() {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Overwrites the marker of `other` to see whether it is restored. Returns how long to wait for that, or
    /// `None` if the marker no longer has the revision `expects`.
    async fn start_waiting(
        &self,
        store: &mut Store,
        other: &Identity,
        expects: i64,
        lease: i64,
    ) -> Result<Option<Duration>, CallError> {
        let time = self.response_time(other);
        tracing::info!(
            other = other.location,
            seconds = time.as_secs(),
            "waiting to see whether this host name is still in use, because its marker may be from \
             before a reboot or from another machine"
        );

        let own = Identity { is_waiting: true, response_time: Some(time), ..self.identity.clone() };
        match store.swap(&self.key, expects, Some(&own.encode()), lease).await {
            Ok(Some(_)) => Ok(Some(time)),
            Ok(None) => Ok(None),
            // A full database would still let this process delete the other registrator's keys.
            Err(error) if error.kind == Kind::NoSpace => Err(CallError { kind: Kind::Refused, ..error }),
            Err(error) => Err(error),
        }
    }

    fn refusal(&self, store: &Store, holder: &Identity) -> CallError {
        let message = format!(
            "another registrator with different containers uses the same host name (other: {:?}, this: {:?}); \
             give each a unique name with -host-name",
            holder.location, self.identity.location
        );
        CallError::other("register this host", &store.endpoint(), message)
    }

    /// Writes this process's marker if it is outdated or another process has written the key.
    pub(super) async fn check(&mut self, store: &mut Store, lease: i64) -> Result<Finding, CallError> {
        if self.is_denied {
            return Ok(Finding::Nothing);
        }

        let result = self.restore(store, lease).await;
        self.expire_competitor(store.disruptions);
        self.tolerate(result)
    }

    /// Forgets a competitor that has been silent for long enough.
    fn expire_competitor(&mut self, disruptions: u64) {
        let was_disrupted = self.disruptions != disruptions;
        self.disruptions = disruptions;

        let Some((seen_at, lifetime)) = &mut self.competitor else {
            return;
        };

        // A competitor cannot show that it is running while etcd is disrupted.
        if was_disrupted {
            *seen_at = Instant::now();
        }
        if seen_at.elapsed() >= *lifetime {
            self.competitor = None;
        }
    }

    async fn restore(&mut self, store: &mut Store, lease: i64) -> Result<Finding, CallError> {
        let text = self.identity.encode();
        let mut finding = Finding::Nothing;

        for is_retry in [false, true, true] {
            let last = store.get_one(&self.key).await?;
            let expects = last.as_ref().map_or(0, |last| last.revision);

            let is_rolled_back = self.revision.is_some_and(|written| expects < written);
            if is_rolled_back {
                finding = Finding::RolledBack;
            }

            let other = last
                .as_ref()
                .map(|last| Identity::parse(&last.value))
                .filter(|other| self.is_concurrent(other));
            store.metrics.twin(other.is_some() && !is_rolled_back);
            if let Some(other) = other {
                if self.is_foreign(&other) && !other.is_waiting {
                    self.competitor = Some((Instant::now(), self.response_time(&other).saturating_mul(2)));
                }
                if !is_rolled_back {
                    self.report_duplicate(&other, lease);
                }
            }

            // The same value at a new revision is a possible successor's test of whether this process runs. After
            // a write, it may also be that write without its response, so the next check decides.
            let is_current = last.is_some_and(|last| *last.value == text && last.lease == lease);
            if is_current && (is_retry || self.revision == Some(expects)) {
                break;
            }

            if let Some(revision) = store.swap(&self.key, expects, Some(&text), lease).await? {
                self.revision = Some(revision);
                break;
            }
        }

        Ok(finding)
    }

    /// Returns whether a marker is from another process that runs while this one holds the host name.
    fn is_concurrent(&self, other: &Identity) -> bool {
        self.revision.is_some() && other.instance != self.identity.instance && !other.has_exited
    }

    fn report_duplicate(&mut self, other: &Identity, lease: i64) {
        if self.maintains_keys(other, lease) {
            self.duplicate_seen_at = Some(Instant::now());
        }

        tracing::error!(
            other = other.location,
            this = self.identity.location,
            "another registrator is running for this host; stop either one, or give each host a unique name \
             with -host-name"
        );
    }

    /// Lets the next check write the marker with a new lease. A denial of that write is no reason to move again.
    pub(super) fn follow_lease(&mut self) {
        self.is_denied = false;
        self.revision = None;
    }

    /// Drops the errors that must not stop the service keys from being synced.
    fn tolerate(&mut self, result: Result<Finding, CallError>) -> Result<Finding, CallError> {
        match result {
            // The etcd user may be limited to the output prefixes.
            Err(error) if error.kind == Kind::Denied => {
                let effect = "cannot detect duplicate registrators or recognize a predecessor";
                if self.is_optional {
                    tracing::info!("{effect}, because the etcd user has no access to {PREFIX}");
                } else {
                    tracing::warn!(
                        "{effect}; grant the etcd user readwrite permission on the prefix {PREFIX}"
                    );
                }

                let had_access = self.revision.is_some();
                self.is_denied = true;
                self.competitor = None;
                self.revision = None;

                if had_access {
                    Ok(Finding::AccessLost)
                } else {
                    Ok(Finding::Nothing)
                }
            }
            Err(error) if error.kind == Kind::NoSpace => Ok(Finding::Nothing),
            result => result,
        }
    }

    /// Returns whether a registrator of another engine may be writing keys under this host's name. That
    /// happens if it started while this process could not reach etcd.
    pub(super) fn has_competitor(&self) -> bool {
        self.competitor.is_some()
    }

    fn is_foreign(&self, other: &Identity) -> bool {
        !other.is_on_engine_of(&self.identity, &self.runs)
    }

    fn response_time(&self, other: &Identity) -> Duration {
        other.response_time.unwrap_or(self.ttl / 2)
    }

    /// Returns whether another registrator maintains this process's keys, because it sees the same containers
    /// or holds the same lease.
    fn maintains_keys(&self, other: &Identity, lease: i64) -> bool {
        lease != 0 || !self.is_foreign(other)
    }

    /// Notes in the marker that this process has exited, unless another process wrote the marker last.
    pub(super) async fn retire(&mut self, store: &mut Store, lease: i64) -> Result<(), CallError> {
        let Some(revision) = self.revision else {
            return Ok(());
        };

        self.identity.has_exited = true;
        store
            .swap(&self.key, revision, Some(&self.identity.encode()), lease)
            .await
            .map(drop)
    }

    /// Deletes the marker regardless of its writer, because a running registrator writes it again. Returns
    /// whether another registrator is running and maintains the keys.
    pub(super) async fn withdraw(&mut self, store: &mut Store, lease: i64) -> bool {
        let previous_value = store.delete_key(&self.key).await;
        match previous_value.map(|value| value.as_deref().map(Identity::parse)) {
            // Any other registrator has already shut down.
            Ok(None) => false,
            Ok(Some(last)) if last.instance != self.identity.instance => {
                self.is_concurrent(&last) && self.maintains_keys(&last, lease)
            }
            // A recently detected registrator may be running even though it was not the last to write.
            _ => self.duplicate_seen_at.is_some_and(|seen| seen.elapsed() < self.ttl),
        }
    }
}

//! Detects other registrators that run under this host's name.
//!
//! Each registrator of a host writes its identity to one shared marker key. The key is outside the output
//! prefixes, because consumers read those.
//!
//! Two registrators that see the same containers may overlap while one replaces the other. Two registrators
//! that see different containers would delete each other's keys.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use super::{
    error::{CallError, Kind},
    read::KeyState,
    store::Store,
    write::Outcome,
};
use crate::diff::Operation;

/// This process's view of the marker key.
pub(super) struct Marker {
    pub(super) key: String,
    /// The host's name and address, and the kind of container engine. Registrators that see the same
    /// containers have the same place.
    pub(super) host: String,
    /// A random ID that distinguishes this process from others with the same place.
    pub(super) instance: String,
    /// The lease TTL. A live registrator restores an overwritten marker at least twice in this time.
    pub(super) time: Duration,
    /// Whether this process has written the marker. Until then, a foreign marker may be left over from a
    /// predecessor that crashed.
    written: bool,
    /// Whether etcd denied permission to access the marker.
    denied: bool,
    /// When this process last detected another registrator that maintains the same keys.
    duplicate_seen_at: Option<Instant>,
}

impl Marker {
    /// Creates the state without writing to etcd. `id` is the same for all registrators of the host.
    pub(super) fn new(id: i64, time: Duration) -> Self {
        let key = format!("quorate/registrator/{id:016x}");
        let instance = uuid::Uuid::new_v4().to_string();
        Self {
            key,
            host: String::new(),
            instance,
            time,
            written: false,
            denied: false,
            duplicate_seen_at: None,
        }
    }

    fn text(&self) -> String {
        format!("{} {}", self.host, self.instance)
    }

    /// Writes the marker at startup, before any service key.
    ///
    /// # Errors
    /// Returns an error if a registrator that sees different containers is running, which shows when it
    /// writes its marker back.
    pub(super) async fn claim(&mut self, store: &mut Store, lease: i64) -> Result<(), CallError> {
        if !self.write(store, lease).await?.is_some_and(|last| self.is_foreign(&last)) {
            return Ok(());
        }
        sleep(self.time / 2).await;
        let last = self.read(store).await?.filter(|last| self.is_foreign(&last.value));
        last.map_or(Ok(()), |last| {
            let message = format!(
                "another registrator with different containers uses the same host name (other: {:?}, this: \
                 {:?}); give each a unique name with -host-name",
                last.value,
                self.text()
            );
            Err(CallError::other("register this host", store.endpoint(), message))
        })
    }

    /// Returns whether a marker is from a registrator that sees different containers. The place is compared
    /// as a prefix, because earlier releases wrote only the host name.
    fn is_foreign(&self, marker: &str) -> bool {
        let host = marker.rsplit_once(' ').map_or(marker, |(host, _)| host);
        !self.text().starts_with(host)
    }

    async fn read(&self, store: &mut Store) -> Result<Option<KeyState>, CallError> {
        let found = store.get(std::slice::from_ref(&self.key)).await?;
        Ok(found.into_iter().find_map(|(_, found)| found))
    }

    /// Writes this process's marker unless it is in place, and logs an error if another registrator has
    /// overwritten it. Returns the other registrator's marker, if there was one.
    pub(super) async fn write(
        &mut self,
        store: &mut Store,
        lease: i64,
    ) -> Result<Option<Arc<str>>, CallError> {
        if self.denied {
            return Ok(None);
        }
        match self.try_write(store, lease).await {
            // The etcd user may be limited to the output prefixes.
            Err(error) if error.kind == Kind::Denied => {
                tracing::warn!(
                    key = self.key,
                    %error,
                    "cannot detect duplicate registrators without access to the marker key"
                );
                self.denied = true;
                Ok(None)
            }
            // A full database must not stop the service keys from being synced.
            Err(error) if error.kind == Kind::NoSpace => Ok(None),
            result => result,
        }
    }

    async fn try_write(&mut self, store: &mut Store, lease: i64) -> Result<Option<Arc<str>>, CallError> {
        let own_text = self.text();
        loop {
            let last = self.read(store).await?;
            let other = last.as_ref().map(|last| last.value.clone()).filter(|last| **last != *own_text);
            store.metrics.twin(self.written && other.is_some());
            if let Some(other) = other.as_ref().filter(|_| self.written) {
                self.duplicate_seen_at =
                    self.duplicate_seen_at.max(self.maintains_keys(other, lease).then(Instant::now));
                tracing::error!(
                    other = &**other,
                    this = own_text,
                    "another registrator is running for this host; stop one of them, or give each host a \
                     unique name with -host-name"
                );
            }
            let expects = last.as_ref().map_or(0, |last| last.revision);
            let operation = Operation { key: (&*self.key).into(), value: Some((&*own_text).into()), expects };
            let is_own = last.is_some() && other.is_none();
            // If the guard fails, another registrator wrote first, so read the marker again.
            if is_own || matches!(store.commit(lease, &[operation]).await?, Outcome::Done(_)) {
                self.written = true;
                return Ok(other);
            }
        }
    }

    /// Returns whether the registrator that wrote a marker maintains this process's keys, because it sees the
    /// same containers or holds the same lease.
    fn maintains_keys(&self, marker: &str, lease: i64) -> bool {
        lease != 0 || !self.is_foreign(marker)
    }

    /// Deletes the marker regardless of its writer, because a running registrator writes it again. Returns
    /// whether another registrator is running and maintains the keys.
    pub(super) async fn withdraw(&mut self, store: &mut Store, lease: i64) -> bool {
        match store.delete_key(&self.key).await {
            // Any other registrator has already shut down.
            Ok(None) => false,
            Ok(Some(last)) if last != self.text() => self.written && self.maintains_keys(&last, lease),
            // A recently detected registrator may be running even though it was not the last to write.
            _ => self.duplicate_seen_at.is_some_and(|seen| seen.elapsed() < self.time),
        }
    }
}

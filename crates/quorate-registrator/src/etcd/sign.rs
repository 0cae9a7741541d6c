//! Who else runs for this host: one key that each registrator of the host signs. It is outside of all prefixes, since
//! consumers read those.
//!
//! Two of them may see the same containers, while one takes the other's place. Others would delete each other's keys.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use super::{
    read::Found,
    store::Store,
    trouble::{Kind, Trouble},
    write::Outcome,
};
use crate::diff::Operation;

/// The signature of this process beside those of others.
pub(super) struct Signature {
    /// The key that is signed.
    pub(super) key: String,
    /// Name and address of the host, and its engine: alike for registrators that see the same containers.
    pub(super) place: String,
    /// Tells this process from another one at the same place.
    pub(super) instance: String,
    /// Each registrator signs at least twice in this time if another one did.
    pub(super) time: Duration,
    /// Whether this process has signed. Until then the signature of another one may be that of a predecessor that was
    /// killed.
    signed: bool,
    /// Whether etcd does not let this process sign.
    denied: bool,
    /// When another registrator was seen last that keeps the keys of this one.
    twin: Option<Instant>,
}

impl Signature {
    /// Nothing is signed yet. `id` is the same for all registrators of the host.
    pub(super) fn new(id: i64, time: Duration) -> Self {
        let key = format!("quorate/registrator/{id:016x}");
        let instance = uuid::Uuid::new_v4().to_string();
        Self { key, place: String::new(), instance, time, signed: false, denied: false, twin: None }
    }

    fn text(&self) -> String {
        format!("{} {}", self.place, self.instance)
    }

    /// Signs before anything else is written.
    ///
    /// # Errors
    /// When a registrator that sees other containers has signed before, and signs again: it lives.
    pub(super) async fn claim(&mut self, store: &mut Store, lease: i64) -> Result<(), Trouble> {
        if !self.sign(store, lease).await?.is_some_and(|last| self.is_strange(&last)) {
            return Ok(());
        }
        sleep(self.time / 2).await;
        let last = self.look(store).await?.filter(|last| self.is_strange(&last.value));
        last.map_or(Ok(()), |last| {
            let words = format!(
                "a registrator with other containers runs under the same name: {:?} beside {:?}; give each a name of its \
                 own with -host-name",
                last.value,
                self.text()
            );
            Err(Trouble::odd("register this host", store.endpoint(), words))
        })
    }

    /// Whether a signature is of one that sees other containers. Older versions gave nothing but the host's name for a place.
    fn is_strange(&self, signature: &str) -> bool {
        let place = signature.rsplit_once(' ').map_or(signature, |(place, _)| place);
        !self.text().starts_with(place)
    }

    async fn look(&self, store: &mut Store) -> Result<Option<Found>, Trouble> {
        let found = store.look(std::slice::from_ref(&self.key)).await?;
        Ok(found.into_iter().find_map(|(_, found)| found))
    }

    /// Signs as the registrator of this host, and says so if another one has signed since. What another one had signed.
    pub(super) async fn sign(&mut self, store: &mut Store, lease: i64) -> Result<Option<Arc<str>>, Trouble> {
        if self.denied {
            return Ok(None);
        }
        match self.try_sign(store, lease).await {
            // A user that may only write below the prefixes of the outputs.
            Err(trouble) if trouble.kind == Kind::Denied => {
                tracing::warn!("two registrators for one host will not be noticed: {trouble} ({})", self.key);
                self.denied = true;
                Ok(None)
            }
            // It is no reason to leave the keys of services unwritten.
            Err(trouble) if trouble.kind == Kind::NoSpace => Ok(None),
            result => result,
        }
    }

    async fn try_sign(&mut self, store: &mut Store, lease: i64) -> Result<Option<Arc<str>>, Trouble> {
        let own = self.text();
        loop {
            let last = self.look(store).await?;
            let other = last.as_ref().map(|last| last.value.clone()).filter(|last| **last != *own);
            store.metrics.twin(self.signed && other.is_some());
            if let Some(other) = other.as_ref().filter(|_| self.signed) {
                self.twin = self.twin.max(self.keeps_keys(other, lease).then(Instant::now));
                tracing::error!(
                    "another registrator runs for this host: {other:?} beside {own:?}; end one of them, or give hosts \
                     names of their own with -host-name"
                );
            }
            let expects = last.as_ref().map_or(0, |last| last.revision);
            let operation = Operation { key: (&*self.key).into(), value: Some((&*own).into()), expects };
            let is_own = last.is_some() && other.is_none();
            // If the guard does not hold, another one was quicker.
            if is_own || matches!(store.carry_out(lease, &[operation]).await?, Outcome::Done(_)) {
                self.signed = true;
                return Ok(other);
            }
        }
    }

    /// Whether the one that signed so keeps the keys of this one: it sees the same containers, or holds the same lease.
    fn keeps_keys(&self, signature: &str, lease: i64) -> bool {
        lease != 0 || !self.is_strange(signature)
    }

    /// Takes the signature away, whoever signed last: who goes on signs again. Whether somebody does, and keeps the keys.
    pub(super) async fn withdraw(&mut self, store: &mut Store, lease: i64) -> bool {
        match store.take(&self.key).await {
            // The other one, if there was one, has left before.
            Ok(None) => false,
            Ok(Some(last)) if last != self.text() => self.signed && self.keeps_keys(&last, lease),
            // One that was seen lately may run though it did not sign last.
            _ => self.twin.is_some_and(|seen| seen.elapsed() < self.time),
        }
    }
}

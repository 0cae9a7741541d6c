//! A short-lived cache of Secrets. Secrets are read by name only, so the operator needs no permission to list
//! or watch them.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::EtcdCluster;
use quorate_pki::Entries;

use super::is_owned;
use crate::{
    api_server::writes::ApiWriter,
    cache::store::{Identity, Key},
    error::CallError,
    labels,
    render::SecretData,
};

/// The maximum age of a cached Secret in a cluster's reconcile pass.
pub(super) const PASS_MAX_AGE: Duration = Duration::from_secs(5);
/// The maximum age of a cached Secret in the member controller. Older entries are evicted.
///
/// This exceeds the interval between the reconcile passes of an idle cluster, so only those passes read its
/// Secrets. Stale entries are safe: the API server rejects a write that is based on one, and a pass that
/// finds an outdated Secret queues the member.
pub(super) const CACHE_TTL: Duration = Duration::from_secs(75);

/// The parts of a Secret that the operator reads. The `Debug` output omits the values.
#[derive(Clone)]
pub struct SecretView {
    /// The Secret's name, UID and other identifying metadata.
    pub identity: Identity,
    /// The UID of the EtcdCluster that the Secret was created for, from its label.
    pub cluster_uid: Option<String>,
    /// The UID of the Secret's first owner.
    pub owner: Option<String>,
    /// The entries that are valid UTF-8.
    pub held: SecretData,
}

impl fmt::Debug for SecretView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.held.keys().collect();
        f.debug_struct("SecretView").field("identity", &self.identity).field("entries", &names).finish()
    }
}

impl SecretView {
    /// Extracts the parts of a Secret that the operator reads.
    pub fn of(secret: Secret) -> Self {
        let labels = secret.metadata.labels.as_ref();
        let data = secret.data.unwrap_or_default().into_iter();
        let owner = secret.metadata.owner_references.iter().flatten().next();
        Self {
            owner: owner.map(|owner| owner.uid.clone()),
            identity: Identity::of(&secret.metadata),
            cluster_uid: labels.and_then(|labels| labels.get(labels::CLUSTER_UID)).cloned(),
            held: data.filter_map(|(name, bytes)| Some((name, String::from_utf8(bytes.0).ok()?))).collect(),
        }
    }
}

/// Reads and writes Secrets through a cache.
pub struct Secrets {
    pub(super) writer: ApiWriter,
    /// The result of each read or write, with its time. `None` records that the Secret does not exist.
    cache: Mutex<BTreeMap<Key, (Instant, Option<SecretView>)>>,
    /// When old entries were last evicted.
    evicted: Mutex<Instant>,
}

impl Secrets {
    /// Creates an empty cache.
    pub fn new(writer: ApiWriter) -> Self {
        Self { writer, cache: Mutex::default(), evicted: Mutex::new(Instant::now()) }
    }

    /// Returns the named Secret, from the cache if it was read less than `age` ago.
    ///
    /// # Errors
    /// Fails if the API server is unreachable or rejects the request.
    pub async fn get(
        &self,
        namespace: &str,
        name: &str,
        age: Duration,
    ) -> Result<Option<SecretView>, CallError> {
        let key = Key::new(namespace, name);
        let known = self.cache.lock().get(&key).cloned();
        match known {
            Some((at, secret)) if at.elapsed() < age => Ok(secret),
            _ => {
                let found = self.writer.secret(namespace, name).await?.map(SecretView::of);
                self.cache_result(key, found.clone());
                Ok(found)
            }
        }
    }

    /// Creates a Secret.
    ///
    /// # Errors
    /// Fails if the API server rejects the request or its response is lost.
    pub async fn create(&self, secret: &Secret) -> Result<(), CallError> {
        let metadata = &secret.metadata;
        let key = Identity::of(metadata).key();
        let created = self.writer.create_secret(secret).await;
        self.cache_write(key, created)
    }

    /// Updates entries of a Secret, provided that it has not changed since it was read.
    ///
    /// # Errors
    /// See [`Self::create`].
    pub async fn change(&self, secret: &Identity, entries: &Entries) -> Result<(), CallError> {
        let changed = self.writer.change_secret(secret, entries).await;
        self.cache_write(secret.key(), changed)
    }

    /// Deletes a Secret, unless it was recreated since it was read.
    pub(super) async fn delete(&self, secret: &Identity) -> Result<(), CallError> {
        let deleted = self.writer.delete_secret(secret).await;
        self.cache.lock().remove(&secret.key());
        deleted
    }

    /// Adopts a Secret that a former cluster of the same name left behind, and sets its owner. Skips a Secret
    /// that has a different owner, because it is about to be garbage collected.
    ///
    /// # Errors
    /// See [`Self::create`].
    pub async fn adopt(
        &self,
        cluster: &EtcdCluster,
        name: &str,
        owner: &OwnerReference,
    ) -> Result<(), CallError> {
        self.adopt_from(None, cluster, name, owner).await
    }

    /// Like [`Self::adopt`]. With `from`, also skips a Secret whose label names any other cluster UID.
    pub(crate) async fn adopt_from(
        &self,
        from: Option<&str>,
        cluster: &EtcdCluster,
        name: &str,
        owner: &OwnerReference,
    ) -> Result<(), CallError> {
        let (namespace, uid) = (cluster.namespace().unwrap_or_default(), cluster.uid().unwrap_or_default());
        let orphaned = |secret: &SecretView| {
            let free = secret.owner.as_ref().is_none_or(|uid| *uid == owner.uid);
            let is_intended = from.is_none() || from == secret.cluster_uid.as_deref();
            free && is_intended && secret.identity.cluster == cluster.metadata.name && !is_owned(secret, &uid)
        };
        match self.get(&namespace, name, PASS_MAX_AGE).await?.filter(orphaned) {
            Some(secret) => self.set_owner(&secret.identity, &uid, owner).await,
            None => Ok(()),
        }
    }

    /// Sets a Secret's cluster UID label and its owner reference.
    pub(super) async fn set_owner(
        &self,
        secret: &Identity,
        cluster_uid: &str,
        owner: &OwnerReference,
    ) -> Result<(), CallError> {
        let owned = self.writer.set_secret_owner(secret, cluster_uid, owner).await;
        self.cache_write(secret.key(), owned)
    }

    /// Caches the result of a write. A failed write evicts the entry, so the next read goes to the API
    /// server.
    fn cache_write(&self, key: Key, written: Result<Secret, CallError>) -> Result<(), CallError> {
        match written {
            Ok(secret) => {
                self.cache_result(key, Some(SecretView::of(secret)));
                Ok(())
            }
            Err(error) => {
                self.cache.lock().remove(&key);
                Err(error)
            }
        }
    }

    fn cache_result(&self, key: Key, secret: Option<SecretView>) {
        let (mut all, mut evicted, now) = (self.cache.lock(), self.evicted.lock(), Instant::now());
        // A fleet has thousands of entries, which are too many to scan after each read.
        if now - *evicted > PASS_MAX_AGE {
            all.retain(|_, (at, _)| now - *at < CACHE_TTL);
            *evicted = now;
        }
        all.insert(key, (now, secret));
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    #[test]
    fn debug_output_omits_the_values() {
        let data = [("peer.key".to_owned(), ByteString(b"-----BEGIN PRIVATE KEY-----".to_vec()))];
        let secret = Secret { data: Some(data.into()), ..Secret::default() };
        let printed = format!("{:?}", SecretView::of(secret));
        assert!(printed.contains("peer.key") && !printed.contains("BEGIN"), "{printed}");
    }
}

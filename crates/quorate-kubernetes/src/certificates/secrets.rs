//! A short-lived cache of Secrets. Secrets are read by name only, so the operator needs no permission to list
//! or watch them.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{ResourceExt, core::ObjectMeta};
use parking_lot::Mutex;
use quorate_api::{CommonMetadata, EtcdCluster};
use quorate_pki::Entries;

use super::is_owned;
use crate::{
    api_server::writes::ApiWriter,
    cache::store::{Identity, Key},
    error::CallError,
    labels,
    render::{SecretData, common_metadata},
};

/// How long a Secret is cached: for a reconcile pass, and for the members that are reconciled after it. An idle cluster thus
/// needs no memory for its Secrets. The API server rejects a write that is based on a stale entry.
pub(super) const MAX_AGE: Duration = Duration::from_secs(5);
/// A fleet has too many entries to scan after each read.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);

/// The parts of a Secret that the operator reads. The `Debug` output omits the values.
#[derive(Clone)]
pub(crate) struct SecretView {
    /// The Secret's name, UID and other identifying metadata.
    pub identity: Identity,
    /// The UID of the EtcdCluster that the Secret was created for, from its label.
    pub cluster_uid: Option<String>,
    /// The UID of the Secret's first owner.
    pub owner: Option<String>,
    /// The value of [`labels::COMMON_METADATA`].
    pub common_metadata: Option<String>,
    /// The entries that are valid UTF-8.
    pub held: SecretData,
}

impl fmt::Debug for SecretView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.held.keys().collect();
        f.debug_struct("SecretView")
            .field("identity", &self.identity)
            .field("entries", &names)
            .finish()
    }
}

impl SecretView {
    /// Extracts the parts of a Secret that the operator reads.
    pub(crate) fn new(secret: Secret) -> Self {
        let labels = secret.metadata.labels.as_ref();
        let data = secret.data.unwrap_or_default().into_iter();
        let owner = secret.metadata.owner_references.iter().flatten().next();

        Self {
            owner: owner.map(|owner| owner.uid.clone()),
            identity: Identity::from_metadata(&secret.metadata),
            cluster_uid: labels.and_then(|labels| labels.get(labels::CLUSTER_UID)).cloned(),
            common_metadata: common_metadata::stored_record(&secret.metadata).map(str::to_owned),
            held: data
                .filter_map(|(name, bytes)| Some((name, String::from_utf8(bytes.0).ok()?)))
                .collect(),
        }
    }
}

/// The result of a read or write.
struct Cached {
    at: Instant,
    ttl: Duration,
    /// `None` if the Secret does not exist.
    secret: Option<SecretView>,
}

/// Reads and writes Secrets through a cache.
pub(crate) struct Secrets {
    pub(super) writer: ApiWriter,
    cache: Mutex<BTreeMap<Key, Cached>>,
    /// When old entries were last evicted.
    evicted: Mutex<Instant>,
}

impl Secrets {
    /// Creates an empty cache.
    pub(crate) fn new(writer: ApiWriter) -> Self {
        Self { writer, cache: Mutex::default(), evicted: Mutex::new(Instant::now()) }
    }

    /// Returns the named Secret, from the cache if it was read less than `age` ago.
    ///
    /// # Errors
    /// Fails if the API server is unreachable or rejects the request.
    pub(crate) async fn get(
        &self,
        namespace: &str,
        name: &str,
        age: Duration,
    ) -> Result<Option<SecretView>, CallError> {
        let key = Key::new(namespace, name);
        if let Some(cached) = self.cache.lock().get(&key)
            && cached.at.elapsed() < age
        {
            return Ok(cached.secret.clone());
        }

        let sent_at = Instant::now();
        let secret = self.writer.secret(namespace, name).await?.map(SecretView::new);
        Ok(self.cache_result(key, sent_at, secret, age))
    }

    /// Like [`Self::get`], from the cache if the Secret was read in this reconcile pass.
    pub(crate) async fn get_recent(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<SecretView>, CallError> {
        self.get(namespace, name, MAX_AGE).await
    }

    /// Creates a Secret.
    ///
    /// # Errors
    /// Fails if the API server rejects the request or its response is lost.
    pub(crate) async fn create(&self, secret: &Secret) -> Result<(), CallError> {
        let metadata = &secret.metadata;
        let key = Identity::from_metadata(metadata).key();
        let result = self.writer.create_secret(secret).await;
        self.cache_write(key, result)
    }

    /// Updates entries of a Secret, provided that it has not changed since it was read.
    ///
    /// # Errors
    /// See [`Self::create`].
    pub(crate) async fn change(&self, secret: &Identity, entries: &Entries) -> Result<(), CallError> {
        let result = self.writer.change_secret(secret, entries).await;
        self.cache_write(secret.key(), result)
    }

    /// Gives a Secret these labels and annotations in place of those that it was given before.
    pub(crate) async fn set_common_metadata(
        &self,
        secret: &SecretView,
        common: &CommonMetadata,
    ) -> Result<(), CallError> {
        let stored = secret.common_metadata.as_deref();
        let Some(patch) = common_metadata::patch(stored, common, &ObjectMeta::default()) else {
            return Ok(());
        };

        let result = self.writer.patch_secret_metadata(&secret.identity, &patch).await;
        self.cache_write(secret.identity.key(), result)
    }

    /// Deletes a Secret, unless it was recreated since it was read.
    pub(crate) async fn delete(&self, secret: &Identity) -> Result<(), CallError> {
        let result = self.writer.delete_secret(secret).await;
        self.cache.lock().remove(&secret.key());
        result
    }

    /// Adopts a Secret that a former cluster of the same name left behind, and sets its owner. Skips a Secret
    /// that has a different owner, because it is about to be garbage collected.
    ///
    /// # Errors
    /// See [`Self::create`].
    pub(crate) async fn adopt(
        &self,
        cluster: &EtcdCluster,
        name: &str,
        owner: &OwnerReference,
    ) -> Result<(), CallError> {
        let namespace = cluster.namespace().unwrap_or_default();
        let uid = cluster.uid().unwrap_or_default();
        let Some(secret) = self.get_recent(&namespace, name).await? else {
            return Ok(());
        };

        let is_left_behind = secret.identity.cluster == cluster.metadata.name && !is_owned(&secret, &uid);
        let has_other_owner = secret.owner.as_ref().is_some_and(|current| *current != owner.uid);
        if is_left_behind && !has_other_owner {
            self.set_owner(&secret.identity, &uid, Some(owner)).await?;
        }
        Ok(())
    }

    /// Gives an ownerless Secret to a new cluster. `from` is the value of [`labels::INHERITED_FROM`].
    pub(crate) async fn inherit(
        &self,
        secret: &Identity,
        cluster: &EtcdCluster,
        from: &str,
    ) -> Result<(), CallError> {
        let result = self.writer.inherit_secret(secret, cluster, from).await;
        self.cache_write(secret.key(), result)
    }

    /// Sets a Secret's cluster UID label, and sets or removes its owner reference.
    pub(crate) async fn set_owner(
        &self,
        secret: &Identity,
        cluster_uid: &str,
        owner: Option<&OwnerReference>,
    ) -> Result<(), CallError> {
        let result = self.writer.set_secret_owner(secret, cluster_uid, owner).await;
        self.cache_write(secret.key(), result)
    }

    /// Caches the result of a write. A failed write evicts the entry, so the next read goes to the API
    /// server.
    fn cache_write(&self, key: Key, result: Result<Secret, CallError>) -> Result<(), CallError> {
        match result {
            Ok(secret) => {
                self.cache_result(key, Instant::now(), Some(SecretView::new(secret)), MAX_AGE);
                Ok(())
            }
            Err(error) => {
                self.cache.lock().remove(&key);
                Err(error)
            }
        }
    }

    /// Caches the result of a request, and returns the newest known state of the Secret.
    fn cache_result(
        &self,
        key: Key,
        sent_at: Instant,
        secret: Option<SecretView>,
        ttl: Duration,
    ) -> Option<SecretView> {
        let mut cache = self.cache.lock();
        let mut evicted = self.evicted.lock();
        let now = Instant::now();

        // A write may have overtaken the request.
        let version = |secret: &Option<SecretView>| secret.as_ref().map(|secret| secret.identity.version);
        if let Some(cached) = cache.get(&key)
            && cached.at > sent_at
            && version(&cached.secret) > version(&secret)
        {
            return cached.secret.clone();
        }

        if now - *evicted > EVICTION_INTERVAL {
            cache.retain(|_, cached| now - cached.at < cached.ttl);
            *evicted = now;
        }

        cache.insert(key, Cached { at: now, ttl, secret: secret.clone() });
        secret
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    fn secrets() -> Secrets {
        let server = tower::service_fn(|_| {
            std::future::pending::<kube::Result<axum::http::Response<kube::client::Body>>>()
        });
        Secrets::new(ApiWriter::new(kube::Client::new(server, "ns"), Default::default()))
    }

    fn version(version: u64) -> SecretView {
        SecretView {
            identity: Identity { version, ..Identity::default() },
            ..SecretView::new(Secret::default())
        }
    }

    #[tokio::test]
    async fn a_slow_read_does_not_undo_a_write() {
        let (secrets, earlier) = (secrets(), Instant::now().checked_sub(MAX_AGE).unwrap());
        let cache = |sent, secret| {
            secrets
                .cache_result(Key::new("ns", "ca"), sent, secret, MAX_AGE)
                .map(|secret| secret.identity.version)
        };
        assert_eq!(cache(Instant::now(), Some(version(2))), Some(2));
        assert_eq!(cache(earlier, Some(version(1))), Some(2));
        assert_eq!(cache(earlier, None), Some(2));
        assert_eq!(cache(Instant::now(), None), None, "a later read finds that the Secret was deleted");
    }

    #[test]
    fn debug_output_omits_the_values() {
        let data = [("peer.key".to_owned(), ByteString(b"-----BEGIN PRIVATE KEY-----".to_vec()))];
        let secret = Secret { data: Some(data.into()), ..Secret::default() };
        let printed = format!("{:?}", SecretView::new(secret));
        assert!(printed.contains("peer.key") && !printed.contains("BEGIN"), "{printed}");
    }
}

//! Secrets by name, read again after a while: nothing lists or watches them, so that the operator has no right to.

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

use super::is_own;
use crate::{
    api_server::writes::ApiWriter,
    cache::store::{Identity, Key},
    error::CallError,
    labels,
    render::Held,
};

/// How long what was read counts as what is there, for the passes over a cluster.
pub(super) const FRESH: Duration = Duration::from_secs(5);
/// The same for the member controller: longer than passes over a cluster at rest are apart, so that those alone read its
/// Secrets. A write on what is older is refused, and a pass that finds something amiss has the member controller look. After that time what
/// was read is forgotten.
pub(super) const KNOWN: Duration = Duration::from_secs(75);

/// A Secret. It prints without what it holds.
#[derive(Clone)]
pub struct SecretView {
    /// Who it is.
    pub identity: Identity,
    /// The UID of the EtcdCluster it was made for.
    pub cluster_uid: Option<String>,
    /// The UID of its owner.
    pub owner: Option<String>,
    /// Its entries that are text.
    pub held: Held,
}

impl fmt::Debug for SecretView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.held.keys().collect();
        f.debug_struct("SecretView").field("identity", &self.identity).field("entries", &names).finish()
    }
}

impl SecretView {
    /// Keeps the parts of a Secret that the operator reads.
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

/// The Secrets that were read, and what writes them.
pub struct Secrets {
    pub(super) writer: ApiWriter,
    /// What was read, and when.
    read: Mutex<BTreeMap<Key, (Instant, Option<SecretView>)>>,
}

impl Secrets {
    /// None was read yet.
    pub fn new(writer: ApiWriter) -> Self {
        Self { writer, read: Mutex::default() }
    }

    /// The Secret of that name, as it was at most so long ago.
    ///
    /// # Errors
    /// When the API server does not answer, or refuses.
    pub async fn get(
        &self,
        namespace: &str,
        name: &str,
        age: Duration,
    ) -> Result<Option<SecretView>, CallError> {
        let key = Key::new(namespace, name);
        let known = self.read.lock().get(&key).cloned();
        match known {
            Some((at, secret)) if at.elapsed() < age => Ok(secret),
            _ => {
                let found = self.writer.secret(namespace, name).await?.map(SecretView::of);
                self.note(key, found.clone());
                Ok(found)
            }
        }
    }

    /// Makes one.
    ///
    /// # Errors
    /// When the API server refuses, or its answer got lost.
    pub async fn make(&self, secret: &Secret) -> Result<(), CallError> {
        let metadata = &secret.metadata;
        let key = Identity::of(metadata).key();
        let made = self.writer.make_secret(secret).await;
        self.noted(key, made)
    }

    /// Changes entries of one that is still in the very state that was read.
    ///
    /// # Errors
    /// As [`Self::make`].
    pub async fn change(&self, secret: &Identity, entries: &Entries) -> Result<(), CallError> {
        let changed = self.writer.change_secret(secret, entries).await;
        self.noted(secret.key(), changed)
    }

    /// Gives a Secret of a former cluster to the one of its name and to an owner, unless it is about to be deleted with another
    /// owner.
    ///
    /// # Errors
    /// As [`Self::make`].
    pub async fn adopt(
        &self,
        cluster: &EtcdCluster,
        name: &str,
        owner: &OwnerReference,
    ) -> Result<(), CallError> {
        let (namespace, uid) = (cluster.namespace().unwrap_or_default(), cluster.uid().unwrap_or_default());
        let orphaned = |secret: &SecretView| {
            let free = secret.owner.as_ref().is_none_or(|uid| *uid == owner.uid);
            free && secret.identity.cluster == cluster.metadata.name && !is_own(secret, &uid)
        };
        match self.get(&namespace, name, FRESH).await?.filter(orphaned) {
            Some(secret) => self.own(&secret.identity, &uid, owner).await,
            None => Ok(()),
        }
    }

    /// Gives a Secret to the cluster with this UID and to an owner, with which it goes.
    pub(super) async fn own(
        &self,
        secret: &Identity,
        cluster_uid: &str,
        owner: &OwnerReference,
    ) -> Result<(), CallError> {
        let owned = self.writer.own_secret(secret, cluster_uid, owner).await;
        self.noted(secret.key(), owned)
    }

    /// Keeps what a write answered; after one that failed it is read anew.
    fn noted(&self, key: Key, written: Result<Secret, CallError>) -> Result<(), CallError> {
        match written {
            Ok(secret) => {
                self.note(key, Some(SecretView::of(secret)));
                Ok(())
            }
            Err(error) => {
                self.read.lock().remove(&key);
                Err(error)
            }
        }
    }

    fn note(&self, key: Key, secret: Option<SecretView>) {
        let mut all = self.read.lock();
        all.retain(|_, (at, _)| at.elapsed() < KNOWN);
        all.insert(key, (Instant::now(), secret));
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    #[test]
    fn nothing_that_a_secret_holds_is_printed() {
        let data = [("peer.key".to_owned(), ByteString(b"-----BEGIN PRIVATE KEY-----".to_vec()))];
        let secret = Secret { data: Some(data.into()), ..Secret::default() };
        let printed = format!("{:?}", SecretView::of(secret));
        assert!(printed.contains("peer.key") && !printed.contains("BEGIN"), "{printed}");
    }
}

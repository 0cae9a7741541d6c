//! The EtcdUsers that the watches have shown, without what nobody reads of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{self as api, EtcdCluster, EtcdUser, EtcdUserStatus};
use quorate_plan::auth::{AuthStore, Permission, Users};
use tokio::sync::Notify;

use super::store::{Identity, Key};

/// An EtcdUser.
#[derive(Debug)]
pub struct UserView {
    /// Who it is.
    pub identity: Identity,
    /// Counts the edits of its spec.
    pub generation: Option<i64>,
    /// Its EtcdCluster.
    pub cluster: Key,
    /// What it may do.
    pub permissions: Vec<Permission>,
    /// What is shown of it.
    pub status: EtcdUserStatus,
}

impl UserView {
    /// Reads it from the object.
    pub fn of(user: EtcdUser) -> Self {
        let identity = Identity::of(&user.metadata);
        let namespace = user.spec.cluster_namespace.as_ref().filter(|name| !name.is_empty());
        Self {
            cluster: Key::new(namespace.unwrap_or(&identity.namespace), &user.spec.cluster),
            identity,
            generation: user.metadata.generation,
            permissions: api::permissions(&user.spec.access),
            status: user.status.unwrap_or_default(),
        }
    }

    /// Its name in etcd, which no user of another namespace can have.
    pub fn name(&self) -> String {
        let Identity { namespace, name, .. } = &self.identity;
        if *namespace == self.cluster.namespace { name.clone() } else { format!("{namespace}/{name}") }
    }

    /// Whether its cluster takes users of its namespace.
    pub fn is_allowed(&self, cluster: &EtcdCluster) -> bool {
        allows(cluster, &self.identity.namespace)
    }
}

fn allows(cluster: &EtcdCluster, namespace: &String) -> bool {
    cluster.metadata.namespace.as_ref() == Some(namespace)
        || cluster.spec.auth.as_ref().is_some_and(|auth| auth.allowed_namespaces.contains(namespace))
}

/// What the tasks of clusters and the controller of users tell each other.
#[derive(Debug, Default)]
pub struct UserStore {
    /// All EtcdUsers.
    pub all: Mutex<BTreeMap<Key, Arc<UserView>>>,
    /// The namespaces whose EtcdUsers were not listed yet; `None` stands for all.
    pub unlisted: Mutex<BTreeSet<Option<String>>>,
    /// The auth store of each cluster, by its UID.
    pub in_etcd: Mutex<BTreeMap<String, Arc<AuthStore>>>,
    /// Wakes the controller.
    pub changed: Notify,
}

impl UserStore {
    /// Nothing is listed yet of these namespaces, or of all.
    pub fn new(namespaces: &[String]) -> Self {
        let unlisted = namespaces.iter().cloned().map(Some).chain(namespaces.is_empty().then_some(None));
        Self { unlisted: Mutex::new(unlisted.collect()), ..Self::default() }
    }

    /// The users that a cluster is to have; `None` while some of them may not be known.
    pub fn of_cluster(&self, cluster: &EtcdCluster) -> Option<Users> {
        if self
            .unlisted
            .lock()
            .iter()
            .any(|namespace| namespace.as_ref().is_none_or(|name| allows(cluster, name)))
        {
            return None;
        }
        let key = Key::new(&cluster.namespace()?, &cluster.name_any());
        let all = self.all.lock();
        let own = all
            .values()
            .filter(|one| one.cluster == key && !one.identity.deleting && one.is_allowed(cluster));
        Some(own.map(|one| (one.name(), one.permissions.clone())).collect())
    }
}

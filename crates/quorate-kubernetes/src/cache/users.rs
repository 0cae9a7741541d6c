//! The cache of EtcdUsers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{self as api, EtcdCluster, EtcdUser, EtcdUserStatus, UserPassword, UserSecret};
use quorate_plan::{
    auth::{AuthStore, Permission, Users},
    status::Condition,
};
use tokio::sync::Notify;

use super::{
    store::{Identity, Key, Store, View},
    watch::scopes,
};

/// The cached part of an EtcdUser.
#[derive(Debug, Clone)]
pub(crate) struct UserView {
    /// The EtcdUser's name, UID and resourceVersion.
    pub identity: Identity,
    /// `metadata.generation`, which increases with every change to the spec.
    pub generation: Option<i64>,
    /// The EtcdCluster that the user belongs to.
    pub cluster: Key,
    /// The permissions that `spec.access` grants.
    pub permissions: Vec<Permission>,
    /// The published status.
    pub status: EtcdUserStatus,
}

impl UserView {
    /// Builds the view of an EtcdUser.
    pub(crate) fn new(user: EtcdUser) -> Self {
        let identity = Identity::from_metadata(&user.metadata);
        let namespace = user.spec.cluster_namespace.as_ref().filter(|name| !name.is_empty());

        Self {
            cluster: Key::new(namespace.unwrap_or(&identity.namespace), &user.spec.cluster),
            identity,
            generation: user.metadata.generation,
            permissions: api::permissions(&user.spec.access),
            status: user.status.unwrap_or_default(),
        }
    }

    /// Returns the user's name in etcd. A user outside the cluster's namespace is named `namespace/name`, so
    /// names from different namespaces cannot collide.
    pub(crate) fn name(&self) -> String {
        let Identity { namespace, name, .. } = &self.identity;
        if *namespace == self.cluster.namespace {
            name.clone()
        } else {
            format!("{namespace}/{name}")
        }
    }

    /// Returns whether the cluster accepts users from this user's namespace.
    pub(crate) fn is_allowed(&self, cluster: &EtcdCluster) -> bool {
        allows(cluster, &self.identity.namespace)
    }

    /// Returns whether the status says that the user is ready with its current spec.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_observed() && self.status.conditions.iter().any(Condition::is_true)
    }

    /// Returns whether the status describes the current spec.
    pub(crate) fn is_observed(&self) -> bool {
        self.status
            .conditions
            .first()
            .is_some_and(|ready| ready.observed_generation == self.generation)
    }
}

impl View for UserView {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn cluster_key(&self) -> Option<Key> {
        Some(self.cluster.clone())
    }
}

/// The `spec.password` and `spec.secret` of an EtcdUser.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CredentialSpec {
    pub password: Option<UserPassword>,
    pub secret: UserSecret,
}

/// The credential specs of the users that have set one, by UID, each with the generation that it was read from.
#[derive(Debug, Default)]
pub(crate) struct CredentialSpecs(Mutex<BTreeMap<String, (Option<i64>, CredentialSpec)>>);

impl CredentialSpecs {
    /// Records the credential spec of an EtcdUser, and returns its view. A cached view is thus never newer than that spec.
    pub(crate) fn record(&self, user: EtcdUser) -> UserView {
        let spec = CredentialSpec {
            password: user.spec.password.clone(),
            secret: user.spec.secret.clone().unwrap_or_default(),
        };
        let view = UserView::new(user);

        let mut specs = self.0.lock();
        let needs_update = match specs.get(&view.identity.uid) {
            Some((generation, _)) => *generation < view.generation,
            None => spec != CredentialSpec::default(),
        };
        if needs_update {
            specs.insert(view.identity.uid.clone(), (view.generation, spec));
        }

        view
    }

    pub(crate) fn get(&self, user: &UserView) -> CredentialSpec {
        self.0
            .lock()
            .get(&user.identity.uid)
            .map(|(_, spec)| spec.clone())
            .unwrap_or_default()
    }

    pub(crate) fn forget(&self, user: &UserView) {
        self.0.lock().remove(&user.identity.uid);
    }
}

fn allows(cluster: &EtcdCluster, namespace: &String) -> bool {
    let is_own_namespace = cluster.metadata.namespace.as_ref() == Some(namespace);
    let auth = cluster.spec.auth.as_ref();
    is_own_namespace || auth.is_some_and(|auth| auth.allowed_namespaces.contains(namespace))
}

/// State shared between the cluster tasks and the user controller.
#[derive(Debug, Default)]
pub(crate) struct UserStore {
    /// All EtcdUsers.
    pub all: Store<UserView>,
    /// The namespaces whose EtcdUsers have not been listed yet. `None` stands for all namespaces.
    pub unlisted: Mutex<BTreeSet<Option<String>>>,
    /// The auth store of each cluster, keyed by cluster UID.
    pub in_etcd: Mutex<BTreeMap<String, Arc<AuthStore>>>,
    /// Wakes the user controller.
    pub changed: Notify,
}

impl UserStore {
    /// Creates an empty cache for these namespaces, or for all namespaces if the slice is empty.
    pub(crate) fn new(namespaces: &[String]) -> Self {
        Self { unlisted: Mutex::new(scopes(namespaces).into_iter().collect()), ..Self::default() }
    }

    /// Returns the desired users of a cluster, or `None` until every namespace that it accepts users from has
    /// been listed.
    pub(crate) fn for_cluster(&self, cluster: &EtcdCluster) -> Option<Users> {
        let is_incomplete = self
            .unlisted
            .lock()
            .iter()
            .any(|namespace| namespace.as_ref().is_none_or(|name| allows(cluster, name)));
        if is_incomplete {
            return None;
        }

        let key = Key::new(&cluster.namespace()?, &cluster.name_any());
        let all = self.all.lock();
        let users = all
            .values()
            .filter(|user| user.cluster == key && !user.identity.deleting && user.is_allowed(cluster));
        Some(users.map(|user| (user.name(), user.permissions.clone())).collect())
    }
}

//! Access to the cached objects of one cluster, and to the writer that changes them.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    sync::Arc,
};

use kube::ResourceExt;
use quorate_api::{EtcdCluster, KIND};
use quorate_plan::{MemberName, status::ClusterStatus};

use super::writes::ApiWriter;
use crate::{
    cache::{
        cached::{ClusterView, MemberView, PodView, PvcView},
        store::{Key, Store, View},
    },
    error::KubernetesError,
    render::ResourceDefaults,
};

/// Returns a hash for comparisons within this process.
pub(crate) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Returns a hash of what the members of an EtcdCluster depend on. It ignores the status, apart from the cluster ID.
pub(crate) fn cluster_fingerprint(view: &ClusterView) -> u64 {
    let parts = view.object.as_ref().map(|cluster| {
        let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
        (cluster.metadata.generation, cluster.annotations(), cluster.labels(), cluster_id)
    });
    hash((&view.identity.uid, parts))
}

/// The objects of one EtcdCluster, identified by name and UID.
#[derive(Clone)]
pub(crate) struct ClusterObjects {
    /// The API writer, which also holds the caches.
    pub writer: ApiWriter,
    /// The namespace of the EtcdCluster.
    pub namespace: String,
    /// The name of the EtcdCluster.
    pub name: String,
    /// The UID of the EtcdCluster.
    pub uid: String,
}

impl ClusterObjects {
    /// Creates a handle for the cluster with this key and UID.
    pub(crate) fn new(writer: ApiWriter, key: &Key, uid: String) -> Self {
        let Key { namespace, name } = key.clone();
        Self { writer, namespace, name, uid }
    }

    /// Returns the cached EtcdCluster, even if it cannot be parsed. Fails if it no longer exists.
    pub(crate) fn view(&self) -> Result<Arc<ClusterView>, KubernetesError> {
        let view = self.writer.stores.clusters.get(&self.namespace, &self.name);
        view.filter(|view| view.identity.uid == self.uid)
            .ok_or_else(|| KubernetesError::Gone(self.name.clone()))
    }

    /// Returns the published status, even if one of the EtcdMembers cannot be parsed.
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        self.view().ok()?.object.as_ref().ok()?.status.clone()
    }

    /// Returns the EtcdCluster.
    ///
    /// # Errors
    /// Returns an error if the EtcdCluster is deleted or being deleted, or if it or one of its EtcdMembers
    /// cannot be parsed.
    pub(crate) fn cluster(&self) -> Result<Arc<EtcdCluster>, KubernetesError> {
        let view = self.view()?;
        if view.identity.deleting {
            return Err(KubernetesError::Gone(self.name.clone()));
        }

        let malformed = |kind, name: &str, reason: &String| KubernetesError::Malformed {
            kind,
            name: name.to_owned(),
            reason: reason.clone(),
        };
        let object = view.object.as_ref().map_err(|error| malformed(KIND, &self.name, error))?;

        // Skipping an EtcdMember that cannot be parsed would make that member appear lost.
        for member in self.writer.stores.members.for_cluster(&self.namespace, &self.name) {
            if let Err(error) = &member.view {
                return Err(malformed("EtcdMember", &member.identity.name, error));
            }
        }

        Ok(Arc::clone(object))
    }

    /// Returns a hash that changes with [`cluster_fingerprint`] and with any EtcdMember, Pod, PVC or Service.
    pub(crate) fn fingerprint(&self) -> u64 {
        let stores = &self.writer.stores;
        let versions = [
            self.versions(&stores.members),
            self.versions(&stores.pods),
            self.versions(&stores.claims),
            self.versions(&stores.services),
        ];
        hash((self.view().map(|view| cluster_fingerprint(&view)).ok(), versions))
    }

    fn versions<V: View>(&self, store: &Store<V>) -> Vec<u64> {
        store
            .for_cluster(&self.namespace, &self.name)
            .iter()
            .map(|view| view.identity().version)
            .collect()
    }

    /// Returns the members that were created for this cluster UID and are not being deleted.
    pub(crate) fn members(&self) -> Vec<Arc<MemberView>> {
        let mut members = self.writer.stores.members_of(&self.namespace, &self.name);
        members.retain(|member| member.object.spec.cluster_uid == self.uid && !member.identity.deleting);
        members
    }

    /// Returns the ownerless members of a previous cluster with this name, which
    /// `kubectl delete --cascade=orphan` leaves behind. Members that still have an owner are excluded because
    /// they are about to be garbage collected.
    pub(crate) fn orphaned_members(&self) -> Vec<Arc<MemberView>> {
        let mut members = self.writer.stores.members_of(&self.namespace, &self.name);
        members.retain(|member| {
            let spec = &member.object.spec;
            let is_orphaned = member.object.owner_references().is_empty() && !member.identity.deleting;
            is_orphaned && !spec.discarded && spec.cluster_uid != self.uid
        });
        members
    }

    /// Returns the default resources that the cluster was created with.
    pub(crate) fn resource_defaults(&self) -> ResourceDefaults {
        ResourceDefaults::from_members(self.members().iter().map(|member| &member.object))
    }

    /// Returns the member with this name.
    pub(crate) fn member(&self, name: &MemberName) -> Option<Arc<MemberView>> {
        self.members().into_iter().find(|member| member.identity.name == name.0)
    }

    /// Returns the member with this name, or an error if it does not exist.
    pub(crate) fn existing_member(&self, name: &MemberName) -> Result<Arc<MemberView>, KubernetesError> {
        self.member(name).ok_or_else(|| KubernetesError::NoSuchMember(name.clone()))
    }

    /// Returns the Pod of a member.
    pub(crate) fn pod(&self, member: &str) -> Option<Arc<PodView>> {
        self.writer.stores.pods.get(&self.namespace, member)
    }

    /// Returns the PVC of a member.
    pub(crate) fn pvc(&self, member: &str) -> Option<Arc<PvcView>> {
        self.writer.stores.claims.get(&self.namespace, member)
    }

    /// Returns whether a PVC is being deleted, or is about to be garbage collected with a previous cluster.
    pub(crate) fn is_vanishing(&self, pvc: &PvcView) -> bool {
        pvc.identity.deleting || (pvc.goes_with_cluster && pvc.is_of_another(&self.uid))
    }

    /// Returns the PVCs labeled with this cluster's name, including those left by a previous cluster.
    pub(crate) fn pvcs(&self) -> Vec<Arc<PvcView>> {
        self.writer.stores.claims.for_cluster(&self.namespace, &self.name)
    }
}

//! The objects of one cluster: as the watches have shown them last, and what writes them.

use std::sync::Arc;

use kube::ResourceExt;
use quorate_api::{EtcdCluster, KIND};
use quorate_plan::{MemberName, status::ClusterStatus};

use super::writes::ApiWriter;
use crate::{
    cache::{
        cached::{ClaimView, ClusterView, MemberView, PodView},
        store::Key,
    },
    error::KubernetesError,
};

/// The objects of the EtcdCluster with one name and UID.
#[derive(Clone)]
pub struct ClusterObjects {
    /// What writes them.
    pub writer: ApiWriter,
    /// The namespace they are in.
    pub namespace: String,
    /// The name of the EtcdCluster.
    pub name: String,
    /// Its UID.
    pub uid: String,
}

impl ClusterObjects {
    /// Takes the cluster of that name and UID.
    pub fn new(writer: ApiWriter, key: &Key, uid: String) -> Self {
        let Key { namespace, name } = key.clone();
        Self { writer, namespace, name, uid }
    }

    /// What there is of the EtcdCluster, which may not be readable; an error when it is gone.
    pub fn view(&self) -> Result<Arc<ClusterView>, KubernetesError> {
        let view = self.writer.stores.clusters.get(&self.namespace, &self.name);
        view.filter(|view| view.identity.uid == self.uid)
            .ok_or_else(|| KubernetesError::Gone(self.name.clone()))
    }

    /// The status that is shown, also while one of the members can't be read.
    pub fn status(&self) -> Option<ClusterStatus> {
        self.view().ok()?.object.as_ref().ok()?.status.clone()
    }

    /// The EtcdCluster.
    ///
    /// # Errors
    /// When it is gone, or it or one of its members can't be read.
    pub fn cluster(&self) -> Result<Arc<EtcdCluster>, KubernetesError> {
        let view = self.view()?;
        if view.identity.deleting {
            return Err(KubernetesError::Gone(self.name.clone()));
        }
        let malformed = |kind, name: &str, why: &String| KubernetesError::Malformed {
            kind,
            name: name.to_owned(),
            why: why.clone(),
        };
        let object = view.object.as_ref().map_err(|why| malformed(KIND, &self.name, why))?;
        // Without one of its members the cluster would look as if that were lost.
        for member in self.writer.stores.members.of_cluster(&self.namespace, &self.name) {
            if let Err(why) = &member.view {
                return Err(malformed("EtcdMember", &member.identity.name, why));
            }
        }
        Ok(Arc::clone(object))
    }

    /// The members that were made for this very cluster.
    pub fn members(&self) -> Vec<Arc<MemberView>> {
        let mut members = self.writer.stores.members_of(&self.namespace, &self.name);
        members.retain(|one| one.object.spec.cluster_uid == self.uid && !one.identity.deleting);
        members
    }

    /// The members of a former cluster of this name that nobody owns any more: its EtcdCluster was deleted alone, by `kubectl
    /// delete --cascade=orphan`. Those that have an owner are about to be deleted with it.
    pub fn orphaned_members(&self) -> Vec<Arc<MemberView>> {
        let mut members = self.writer.stores.members_of(&self.namespace, &self.name);
        members.retain(|one| {
            let spec = &one.object.spec;
            let free = one.object.owner_references().is_empty() && !one.identity.deleting;
            free && !spec.discarded && spec.cluster_uid != self.uid
        });
        members
    }

    /// The member of that name.
    pub fn member(&self, name: &MemberName) -> Option<Arc<MemberView>> {
        self.members().into_iter().find(|one| one.identity.name == name.0)
    }

    /// The same, where it has to be there.
    pub fn existing_member(&self, name: &MemberName) -> Result<Arc<MemberView>, KubernetesError> {
        self.member(name).ok_or_else(|| KubernetesError::NoSuchMember(name.clone()))
    }

    /// The Pod of the member of that name.
    pub fn pod(&self, member: &str) -> Option<Arc<PodView>> {
        self.writer.stores.pods.get(&self.namespace, member)
    }

    /// The claim of the member of that name.
    pub fn claim(&self, member: &str) -> Option<Arc<ClaimView>> {
        self.writer.stores.claims.get(&self.namespace, member)
    }

    /// The claims that bear this cluster's name, also those that a former one left.
    pub fn claims(&self) -> Vec<Arc<ClaimView>> {
        self.writer.stores.claims.of_cluster(&self.namespace, &self.name)
    }
}

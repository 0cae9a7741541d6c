//! Brings back a cluster whose namespace Velero restored.
//!
//! Velero creates the PVCs, Secrets, Pods, Services, EtcdClusters and EtcdMembers in that order, each with a
//! new UID and without status or owner references. The volumes and Secrets are adopted. The EtcdMembers and
//! Pods are created again, because they hold instructions for the former UIDs.
//!
//! The restored Pods are replaced only after Velero has filled the volumes. Each EtcdUser adopts its Secret, so clients
//! keep their credentials.

mod adoption;
pub(crate) mod evidence;

use std::sync::Arc;

use futures::future::join_all;
use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_join::JoinError;
use quorate_plan::Admission;
use tracing::info;

use self::{
    adoption::{AdoptionDecision, Content},
    evidence::{FormerCluster, ORIGIN},
};
use super::{cluster::KubernetesPlatform, formed::formed};
use crate::{
    api_server::cluster::ClusterObjects,
    cache::{
        cached::{MemberView, PodView, PvcView},
        partial_types::Pod,
        store::Identity,
    },
    error::KubernetesError,
    labels, render,
    resources::adopt::is_restored,
};

/// Returns whether the volumes are adopted although the spec does not ask for it. This requires a restore into
/// the same namespace, and that no volume is from any other cluster.
pub(crate) fn adopts(objects: &ClusterObjects, cluster: &EtcdCluster) -> bool {
    evidence::former_cluster(cluster).is_some_and(|former| {
        former.namespace == Some(&objects.namespace) && volumes(objects, &former).is_some()
    })
}

/// Returns whether a Pod has a cluster's label but no owner, as a restored member Pod does.
pub(crate) fn is_ownerless(pod: &PodView) -> bool {
    pod.owner.is_none() && pod.identity.cluster.is_some() && !pod.identity.deleting
}

/// Returns whether a Pod has served a formed cluster and has lost its owner, as after `kubectl delete etcdmember
/// --cascade=orphan`. Only a rolling update may replace it. A restored Pod has no status for its readiness gate.
pub(crate) fn is_orphaned_voter(pod: &PodView, formed: bool) -> bool {
    formed && is_ownerless(pod) && pod.in_service.is_some()
}

/// Returns the PVCs of the former cluster, adopted or not. Returns `None` if there are also others.
fn volumes(objects: &ClusterObjects, former: &FormerCluster<'_>) -> Option<Vec<Arc<PvcView>>> {
    let mut pvcs = objects.pvcs();
    pvcs.retain(|pvc| !objects.is_vanishing(pvc));

    let has_only_own_volumes = pvcs.iter().all(|pvc| {
        pvc.cluster_uid
            .as_ref()
            .is_some_and(|uid| uid == former.uid || *uid == objects.uid)
    });
    has_only_own_volumes.then_some(pvcs)
}

fn is_adopted(member: &MemberView) -> bool {
    member.object.spec.admission.as_ref().is_some_and(Admission::is_over_data)
}

/// Returns the error that stops the pass before the planner runs, as for any other existing cluster that
/// cannot be taken over. The status shows `reason`.
fn blocked_error(reason: String) -> KubernetesError {
    JoinError(reason).into()
}

impl KubernetesPlatform {
    /// Prepares the restored objects for adoption, or clears the way for `spec.bootstrap.from` if the data was
    /// not restored.
    ///
    /// # Errors
    /// Fails, so that no cluster forms, as long as neither is possible.
    pub(super) async fn resume_restored(&self, cluster: &EtcdCluster) -> Result<(), KubernetesError> {
        let objects = &self.objects;
        let former = evidence::former_cluster(cluster);
        let is_adoption_requested = cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);
        let has_formed = formed(cluster).is_some();

        if has_formed || is_adoption_requested || former.is_some() {
            self.delete_restored_members(has_formed).await?;
        }

        let origin = evidence::origin(cluster);
        if has_formed && cluster.annotations().get(ORIGIN) != Some(&origin) {
            objects
                .writer
                .annotate_cluster(&Identity::from_metadata(&cluster.metadata), ORIGIN, &origin)
                .await?;
        }

        let Some(former) = former else {
            return Ok(());
        };
        // Only a member that restarts alone forgets its peers, which may be the members of the original cluster.
        let restarts_alone = is_adoption_requested && objects.pvcs().len() == 1;
        if let Some(namespace) = former.namespace
            && namespace != objects.namespace
            && !restarts_alone
        {
            return Err(blocked_error(format!(
                "Velero restored the cluster from namespace {namespace}, and its members still have their \
                 addresses there; {}, with spec.bootstrap.from to restore a backup",
                self.reset_advice()
            )));
        }

        self.check_restored_volumes(cluster, &former).await
    }

    /// Succeeds if the restored volumes may be adopted, or once they are set aside for `spec.bootstrap.from`.
    async fn check_restored_volumes(
        &self,
        cluster: &EtcdCluster,
        former: &FormerCluster<'_>,
    ) -> Result<(), KubernetesError> {
        // Members that were not adopted are already bootstrapping from `spec.bootstrap.from`.
        let members = self.objects.members();
        if !members.iter().all(|member| is_adopted(member)) {
            return Ok(());
        }
        let Some(pvcs) = volumes(&self.objects, former) else {
            return Ok(());
        };

        let contents = join_all(pvcs.iter().map(|pvc| self.content(pvc))).await;
        let names = |content| {
            let matching = pvcs.iter().zip(&contents).filter(|(_, actual)| **actual == content);
            matching
                .map(|(pvc, _)| pvc.identity.name.as_str())
                .collect::<Vec<_>>()
                .join(", ")
        };

        match adoption::decide(&contents) {
            AdoptionDecision::Wait if members.is_empty() => Err(blocked_error(format!(
                "waiting for etcd to start in the Pods that Velero restored ({}); if Velero has finished and \
                 they cannot start, delete them",
                names(Content::Awaited)
            ))),
            AdoptionDecision::Wait | AdoptionDecision::Adopt => Ok(()),
            AdoptionDecision::Lost if render::first_data(cluster).is_some() => {
                self.set_aside(cluster, contents.into_iter().zip(pvcs).collect()).await
            }
            AdoptionDecision::Lost => Err(blocked_error(format!(
                "Velero restored the cluster without its data ({}), so it is not started; to restore a backup, \
                 set spec.bootstrap.from; to start empty, {}",
                if pvcs.is_empty() {
                    "it has no PVCs".to_owned()
                } else {
                    format!("no keys in PVC {}", names(Content::Empty))
                },
                self.reset_advice()
            ))),
        }
    }

    fn reset_advice(&self) -> String {
        format!(
            "delete the EtcdCluster and the Pods, PVCs and Secrets with the label {}={}, and create it again \
             from your own manifest",
            labels::CLUSTER,
            self.objects.name
        )
    }

    /// Deletes the restored EtcdMembers, and the restored Pods of the adopted members.
    async fn delete_restored_members(&self, formed: bool) -> Result<(), KubernetesError> {
        let objects = &self.objects;
        for member in objects.orphaned_members().iter().filter(|member| is_restored(objects, member)) {
            objects.writer.delete::<EtcdMember>(&member.identity).await?;
        }

        for member in objects.members().iter().filter(|member| is_adopted(member)) {
            let Some(pod) = objects.pod(&member.identity.name) else {
                continue;
            };

            // A Pod is pending while Velero's init container waits for the files to be copied to the volume.
            if is_ownerless(&pod) && pod.phase != "Pending" && !is_orphaned_voter(&pod, formed) {
                objects.writer.delete::<Pod>(&pod.identity).await?;
                info!(member = member.identity.name, "replacing a restored Pod");
            }
        }

        Ok(())
    }

    async fn content(&self, pvc: &PvcView) -> Content {
        let guards = &self.shared.guards;
        let pod = self
            .objects
            .pod(&pvc.identity.name)
            .filter(|pod| !pod.identity.deleting && !pod.has_terminated());
        let Some(pod) = pod else {
            return Content::Unknown;
        };

        let guard = guards.query(&pod).await.report();
        match pod.owner {
            Some(_) => Content::in_own_pod(guard.as_ref()),
            None => Content::in_restored_pod(guard.as_ref(), guards.revision(&pod).await),
        }
    }

    /// Detaches the restored volumes from the cluster without deleting them, and deletes their Pods.
    async fn set_aside(
        &self,
        cluster: &EtcdCluster,
        mut volumes: Vec<(Content, Arc<PvcView>)>,
    ) -> Result<(), KubernetesError> {
        let ClusterObjects { writer, namespace, name, .. } = &self.objects;

        // First, because the member controller would label a member's PVC again.
        for member in self.objects.members() {
            writer.delete::<EtcdMember>(&member.identity).await?;
        }

        // The empty volumes go last, so that the verdict is the same after an interruption.
        volumes.sort_by_key(|(content, _)| *content);
        for (_, pvc) in volumes {
            writer.detach_pvc(&pvc.identity, name).await?;
            info!(pvc = pvc.identity.name, "set a restored volume aside; restoring spec.bootstrap.from");
        }

        let pods = writer.stores.pods.for_cluster(namespace, name);
        for pod in pods.iter().filter(|pod| is_ownerless(pod)) {
            // The restored Secret has no owner, so it would outlive the cluster.
            let secret = labels::member_secret(&pod.identity.name);
            self.shared.secrets.adopt(cluster, &secret, &render::owner(cluster)).await?;
            writer.delete::<Pod>(&pod.identity).await?;
        }

        Ok(())
    }
}

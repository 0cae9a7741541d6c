//! The PVCs of a cluster that is deleted and created again under the same name.
//!
//! A cluster owns the PVCs of its initial members until it has formed. No client has used them until then, so Kubernetes
//! deletes them with the cluster, and a failed installation leaves nothing in the way of the next one.

use std::sync::Arc;

use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_backup::pod::credentials::Question;
use quorate_plan::{Admission, BackupReach, Desired, FormerCluster, MemberName, World, outdated_revision};
use serde_json::json;
use tracing::warn;

use super::{
    backup_query::{BackupQuery, QueryContext, RevisionFetch},
    cluster::KubernetesPlatform,
    formed::formed,
};
use crate::{
    cache::{cached::PvcView, partial_types::PersistentVolumeClaim},
    error::{CallError, KubernetesError},
    render,
};

/// Annotation on a PVC: see [`FormerCluster::outdated_at`]. It outlasts the EtcdCluster, which a GitOps tool may delete
/// and create again because it is refused.
const OUTDATED_AT: &str = "quorate.dev/outdated-at";

/// Returns whether the spec adopts leftover PVCs, and otherwise restores the backups that the cluster itself writes.
pub(super) fn falls_back_on_own_backups(cluster: &EtcdCluster) -> bool {
    let Some(bootstrap) = &cluster.spec.bootstrap else {
        return false;
    };

    let own_name = format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any());
    let source_name = bootstrap.from.as_ref().and_then(|from| from.cluster.as_ref());
    bootstrap.adopt && cluster.spec.backs_up_to_source() && source_name.is_none_or(|name| *name == own_name)
}

impl KubernetesPlatform {
    /// Returns the PVCs that the cluster has adopted or may adopt.
    fn adoptable_pvcs(&self) -> Vec<Arc<PvcView>> {
        let mut pvcs = self.objects.pvcs();
        pvcs.retain(|pvc| {
            let member = self.objects.member(&MemberName(pvc.identity.name.clone()));
            match member {
                Some(member) => member.object.spec.admission.as_ref().is_some_and(Admission::is_over_data),
                None => !self.objects.is_vanishing(pvc),
            }
        });
        pvcs
    }

    fn compares_with_backups(&self, cluster: &EtcdCluster) -> bool {
        formed(cluster).is_none() && falls_back_on_own_backups(cluster) && !self.adoptable_pvcs().is_empty()
    }

    /// Continues to read how far the backups reach, if the PVCs have to be compared with them.
    pub(super) async fn ensure_backup_revision(&self, asker: &QueryContext<'_>) {
        let cluster = asker.cluster;
        // One Pod at a time, because the store may be a volume that only one node can mount.
        let is_needed = self.compares_with_backups(cluster) && self.awaited_credentials().is_none();
        let mut previous = self.backup_revision.lock().take();
        if let Some(mut outdated) = previous.take_if(|fetch| !is_needed || fetch.query.is_outdated(cluster)) {
            outdated.query.delete_pod(&self.objects).await;
        }
        if !is_needed {
            return;
        }

        let fetch = match previous {
            Some(fetch) if fetch.answer.is_ok() => fetch,
            unanswered => {
                let mut query = unanswered.map_or_else(|| BackupQuery::new(cluster), |fetch| fetch.query);
                let answer = read_revision(&mut query, asker).await;
                Box::new(RevisionFetch { query, answer })
            }
        };
        *self.backup_revision.lock() = Some(fetch);
    }

    /// Observes what a cluster that has not formed must know about the previous cluster with its name.
    pub(super) async fn observe_former_cluster(
        &self,
        cluster: &EtcdCluster,
    ) -> Result<FormerCluster, CallError> {
        let mut former =
            FormerCluster { vanishing_volumes: self.awaited_deletions(cluster), ..Default::default() };
        if !self.compares_with_backups(cluster) {
            return Ok(former);
        }

        former.backups = self.backup_reach(cluster);
        for PvcView { identity, .. } in self.adoptable_pvcs().iter().map(Arc::as_ref) {
            let pvc = self.objects.writer.pvc(&identity.namespace, &identity.name).await?;
            let recorded = pvc.and_then(|pvc| pvc.annotations().get(OUTDATED_AT)?.parse().ok());
            former.outdated_at = former.outdated_at.max(recorded);
        }
        Ok(former)
    }

    fn backup_reach(&self, cluster: &EtcdCluster) -> BackupReach {
        match self.backup_revision.lock().as_deref() {
            Some(RevisionFetch { query, answer }) if !query.is_outdated(cluster) => match answer {
                Ok(revision) => BackupReach::Revision(*revision),
                Err(cause) => BackupReach::Unknown(cause.clone()),
            },
            _ => BackupReach::Unknown("the store has not been read yet".into()),
        }
    }

    /// A spec that asks for the previous data waits until the PVCs are gone, and so their members have stopped writing.
    /// Any other waits only until their deletion is certain, so that a Pod on a lost node holds up no restore.
    fn awaited_deletions(&self, cluster: &EtcdCluster) -> Vec<MemberName> {
        let adopts = cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);

        let mut names = Vec::new();
        for pvc in self.objects.pvcs() {
            let is_left = pvc.is_of_another(&self.objects.uid) && self.objects.is_vanishing(&pvc);
            if is_left && (adopts || !pvc.identity.deleting) {
                names.push(MemberName(pvc.identity.name.clone()));
            }
        }
        names
    }

    /// Records on the PVCs that they are older than the backups, when that is first observed.
    pub(super) async fn mark_outdated_pvcs(&self, world: &World) {
        if world.desired.former.outdated_at.is_none()
            && let Some(revision) = outdated_revision(world)
            && let Err(error) = self.set_outdated_at(Some(revision)).await
        {
            warn!(%error, "failed to mark the PVCs as older than the backups; retrying in the next reconcile pass");
        }
    }

    async fn set_outdated_at(&self, revision: Option<i64>) -> Result<(), CallError> {
        let annotations = json!({ OUTDATED_AT: revision.map(|revision| revision.to_string()) });
        for pvc in self.adoptable_pvcs() {
            let change = json!({ "metadata": { "annotations": annotations } });
            self.objects
                .writer
                .change::<PersistentVolumeClaim>(&pvc.identity, change)
                .await?;
        }
        Ok(())
    }

    /// Prepares the PVCs of a new cluster for its clients: they are now current, and follow `spec.deletionPolicy`.
    pub(super) async fn release_pvcs(
        &self,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<(), KubernetesError> {
        self.set_outdated_at(None).await?;
        if render::deletes_pvcs_with(cluster) {
            return Ok(());
        }

        // The CAs go first, so that no PVC outlives them.
        if !self.objects.pvcs().is_empty() {
            self.set_secrets_kept(cluster, desired, true).await?;
        }

        let owner = render::blocking_owner(cluster);
        for member in self.objects.members() {
            let name = &member.identity.name;
            match self.objects.pvc(name) {
                Some(pvc) if pvc.goes_with_cluster => {
                    self.objects.writer.set_pvc_owner(&pvc.identity, &owner, false).await?;
                }
                None if is_founder_with_pvc(&member.object) => {
                    return Err(KubernetesError::Stale { member: name.clone() });
                }
                _ => {}
            }
        }
        Ok(())
    }
}

async fn read_revision(query: &mut BackupQuery, asker: &QueryContext<'_>) -> Result<i64, String> {
    let message = query.ask(asker, Question::NewestRevision).await?;
    message
        .parse()
        .map_err(|_| query.fail(&"the Pod that read the store reported no revision"))
}

fn is_founder_with_pvc(member: &EtcdMember) -> bool {
    render::is_initial_member(member) && render::pvc(member).is_some()
}

//! Keeps the PVCs that a restore leaves behind from getting in the way.
//!
//! The first member's Pod mounts the PVC that it restores from, and a Pod's volumes cannot be changed. The Pod is
//! therefore recreated when that PVC is deleted or is needed on another node, and no sooner, so that a restore costs no extra
//! restart.

use std::sync::Arc;

use quorate_plan::{Blocker, Drift, DriftCause, Member, MemberName, Process, status::ConditionType};

use super::{cluster::KubernetesPlatform, formed::formed_with, parsed::ParsedCluster};
use crate::{cache::cached::MemberView, error::ExceededQuota, labels};

impl KubernetesPlatform {
    /// Returns the PVCs that a restore has set aside, which the status offers after a loss of quorum. They are not
    /// watched, so they are listed only then.
    pub(super) async fn former_pvcs(&self, parsed: &ParsedCluster) -> Vec<MemberName> {
        let is_lost = parsed
            .cluster
            .status
            .as_ref()
            .is_some_and(|status| status.holds(ConditionType::QuorumLost));
        if !is_lost || parsed.provenance.lineage.replaces.is_none() {
            return Vec::new();
        }

        let names = self
            .objects
            .writer
            .pvc_names(&self.objects.namespace, labels::FORMER_DATA_OF, &self.objects.name)
            .await;
        names.unwrap_or_default().into_iter().map(MemberName).collect()
    }

    /// Marks the member whose Pod has to release a PVC as outdated, and tells how to make room for members
    /// that a ResourceQuota rejects.
    pub(super) async fn observe_former_data(
        &self,
        parsed: &ParsedCluster,
        members: &[Arc<MemberView>],
        observed_members: &mut [Member],
    ) {
        let held_pvc = self.held_pvc(parsed, members).await;

        for member in members {
            let name = &member.identity.name;
            let Some(observed) = observed_members.iter_mut().find(|item| item.name.0 == *name) else {
                continue;
            };

            if let Some((holder, pvc)) = held_pvc
                && holder == name
            {
                let message = format!("its Pod has to release PVC {pvc}");
                observed.drift = Some(Drift::new(DriftCause::RestoreSource, message));
            }

            let quota = self.shared.exceeded_quotas.lock().get(&member.identity.key()).cloned();
            if let Some(quota) = quota
                && let Process::Blocked { reason, .. } = &mut observed.process
                && self.objects.pod(name).is_none()
            {
                *reason += "; raise the ResourceQuota";
                if limits_storage(&quota)
                    && let Some(advice) = self.storage_advice(parsed, held_pvc)
                {
                    *reason += &advice;
                }
                observed.blocker.get_or_insert(Blocker::Manual);
            }
        }
    }

    /// Returns the names of the member whose Pod has to release a PVC, and of that PVC.
    async fn held_pvc<'a>(
        &self,
        parsed: &ParsedCluster,
        members: &'a [Arc<MemberView>],
    ) -> Option<(&'a str, &'a str)> {
        let first_member = members.iter().find(|member| {
            member.object.spec.restores.is_some() && formed_with(&parsed.cluster, &member.object).is_some()
        })?;

        let pvc = self.restore_source.pvc_to_release(&self.objects, first_member).await?;
        Some((&first_member.identity.name, pvc))
    }

    /// Tells how to release the storage that a restore has left behind.
    fn storage_advice(&self, parsed: &ParsedCluster, held_pvc: Option<(&str, &str)>) -> Option<String> {
        let namespace = &self.objects.namespace;

        // A rolling update waits for the missing members.
        if let Some((holder, pvc)) = held_pvc {
            return Some(format!(
                ", or release PVC {pvc} with `kubectl delete pod -n {namespace} {holder}`, which interrupts the \
                 clients until that member has restarted"
            ));
        }

        // During a restore, the old PVCs may be the only copy of the data.
        let has_former_data = parsed.provenance.lineage.replaces.is_some() && parsed.request.is_none();
        if !has_former_data {
            return None;
        }

        let label = labels::FORMER_DATA_OF;
        Some(format!(
            ", or check the restored data and then delete the old volumes with `kubectl delete pvc -n \
             {namespace} -l {label}={} --wait=false`",
            self.objects.name
        ))
    }
}

fn limits_storage(quota: &ExceededQuota) -> bool {
    quota.0.iter().any(|usage| {
        usage.resource.ends_with("persistentvolumeclaims") || usage.resource.ends_with("requests.storage")
    })
}

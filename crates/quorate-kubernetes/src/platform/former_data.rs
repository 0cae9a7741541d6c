//! Keeps the PVCs that a restore leaves behind from getting in the way.
//!
//! The first member's Pod mounts the PVC that it restores from, and a Pod's volumes cannot be changed. The Pod is
//! therefore recreated when that PVC is deleted or is needed on another node, and no sooner, so that a restore costs no extra
//! restart.

use std::sync::Arc;

use quorate_plan::{Blocker, Drift, DriftCause, Incarnation, MemberName, Process, status::ConditionType};

use super::{cluster::KubernetesPlatform, formed::formed_with, parsed::ParsedCluster};
use crate::{cache::cached::MemberView, labels};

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
            .former_pvcs(&self.objects.namespace, &self.objects.name)
            .await;
        names.unwrap_or_default().into_iter().map(MemberName).collect()
    }

    /// Marks the member whose Pod has to release a PVC as outdated, and tells how to make room for members
    /// that a ResourceQuota rejects.
    pub(super) async fn observe_former_data(
        &self,
        parsed: &ParsedCluster,
        members: &[Arc<MemberView>],
        incarnations: &mut [Incarnation],
    ) {
        let first = members.iter().find(|member| {
            member.object.spec.restores.is_some() && formed_with(&parsed.cluster, &member.object).is_some()
        });
        let held = match first {
            Some(first) => self
                .restore_source
                .blocked(&self.objects, first)
                .await
                .map(|pvc| (&first.identity.name, pvc)),
            None => None,
        };
        // During a restore, the old PVCs may be the only copy of the data.
        let has_former_data = parsed.provenance.lineage.replaces.is_some() && parsed.request.is_none();
        let (namespace, label) = (&self.objects.namespace, labels::FORMER_DATA_OF);
        for member in members {
            let name = &member.identity.name;
            let Some(observed) = incarnations.iter_mut().find(|item| item.name.0 == *name) else {
                continue;
            };
            if let Some((_, pvc)) = held.filter(|(holder, _)| *holder == name) {
                let message = format!("its Pod has to release PVC {pvc}");
                observed.drift = Some(Drift::new(DriftCause::RestoreSource, message));
            }
            let quota = self.shared.exceeded_quotas.lock().get(&member.identity.key()).cloned();
            let (Some(quota), Process::Blocked { why, .. }, None) =
                (quota, &mut observed.process, self.objects.pod(name))
            else {
                continue;
            };
            let is_storage = quota.0.iter().any(|usage| {
                usage.resource.ends_with("persistentvolumeclaims")
                    || usage.resource.ends_with("requests.storage")
            });
            *why += "; raise the ResourceQuota";
            *why += &match held {
                // A rolling update waits for the missing members.
                Some((holder, pvc)) if is_storage => format!(
                    ", or release PVC {pvc} with `kubectl delete pod -n {namespace} {holder}`, which interrupts the \
                     clients until that member has restarted"
                ),
                _ if is_storage && has_former_data => format!(
                    ", or check the restored data and then delete the old volumes with `kubectl delete pvc -n \
                     {namespace} -l {label}={} --wait=false`",
                    self.objects.name
                ),
                _ => String::new(),
            };
            observed.blocker.get_or_insert(Blocker::Manual);
        }
    }
}

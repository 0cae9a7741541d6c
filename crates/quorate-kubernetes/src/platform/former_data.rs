//! Keeps the PVCs that a restore leaves behind from getting in the way.
//!
//! The first member's Pod mounts the PVC that it restores from, and a Pod's volumes cannot be changed. The Pod is
//! therefore recreated when that PVC is deleted, and no sooner, so that a restore costs no extra restart.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_api::EtcdCluster;
use quorate_plan::{Blocker, Drift, DriftCause, Incarnation, Process};

use super::{cluster::KubernetesPlatform, formed::formed_with};
use crate::{
    cache::{cached::MemberView, store::Identity},
    error::CallError,
    labels, render,
};

/// The minimum time between two reads of a mounted PVC, which no watch covers.
const READ_INTERVAL: Duration = Duration::from_secs(10);

/// What is known about the PVC that the first member was restored from.
#[derive(Debug, Clone)]
pub(super) struct RestoreSource {
    /// The UID of the member's Pod.
    pod: String,
    mount: Mount,
    read: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mount {
    /// The Pod was created after the restore.
    Released,
    Held,
    BlocksDeletion,
}

impl KubernetesPlatform {
    /// Marks the member whose Pod holds up the deletion of a PVC as outdated, and tells how to make room for members
    /// that a ResourceQuota rejects.
    pub(super) async fn observe_former_data(
        &self,
        cluster: &EtcdCluster,
        members: &[Arc<MemberView>],
        incarnations: &mut [Incarnation],
    ) {
        let first = members.iter().find(|member| {
            member.object.spec.restores.is_some() && formed_with(cluster, &member.object).is_some()
        });
        let held = match first {
            Some(first) => self.blocked_deletion(first).await.map(|pvc| (&first.identity.name, pvc)),
            None => None,
        };
        // During a restore, the old PVCs may be the only copy of the data.
        let has_former_data =
            render::lineage(cluster).replaces.is_some() && render::data_request(cluster).is_none();
        let (namespace, label) = (&self.objects.namespace, labels::FORMER_DATA_OF);
        for member in members {
            let name = &member.identity.name;
            let Some(observed) = incarnations.iter_mut().find(|item| item.name.0 == *name) else { continue };
            if let Some((_, pvc)) = held.filter(|(holder, _)| *holder == name) {
                let message = format!("its Pod holds up the deletion of PVC {pvc}");
                observed.drift.get_or_insert(Drift::new(DriftCause::RestoreSource, message));
            }
            let quota = self.objects.writer.exceeded_quotas.lock().get(&member.identity.key()).cloned();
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

    /// Returns the PVC that a member was restored from, if it is being deleted and the member's Pod still mounts it.
    async fn blocked_deletion<'m>(&self, member: &'m MemberView) -> Option<&'m String> {
        let pvc = member.object.spec.restores.as_ref()?.store.claim_name.as_ref()?;
        let pod = self.objects.pod(&member.identity.name).filter(|pod| !pod.identity.deleting)?;
        let known = self.restore_source.lock().clone().filter(|known| known.pod == pod.identity.uid);
        let mount = match known {
            Some(known) if known.mount != Mount::Held || known.read.elapsed() < READ_INTERVAL => known.mount,
            known => {
                let mount = self.read_mount(&pod.identity, pvc, known.is_some()).await.ok()?;
                let source = RestoreSource { pod: pod.identity.uid.clone(), mount, read: Instant::now() };
                *self.restore_source.lock() = Some(source);
                mount
            }
        };
        (mount == Mount::BlocksDeletion).then_some(pvc)
    }

    async fn read_mount(&self, pod: &Identity, pvc: &str, is_held: bool) -> Result<Mount, CallError> {
        let writer = &self.objects.writer;
        if !is_held {
            let volumes = writer.pod(&pod.namespace, &pod.name).await?.map(|pod| pod.spec.volumes);
            if !volumes.iter().flatten().any(|volume| volume.name == render::BACKUPS_VOLUME) {
                return Ok(Mount::Released);
            }
        }
        let deleted = writer.pvc(&pod.namespace, pvc).await?.and_then(|pvc| pvc.metadata.deletion_timestamp);
        Ok(if deleted.is_some() { Mount::BlocksDeletion } else { Mount::Held })
    }
}

//! Notices that a cluster's first member gets in the way, by still mounting the PVC that it was restored from.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_plan::elapsed;

use crate::{
    api_server::{
        cluster::ClusterObjects,
        writes::{ApiWriter, USUAL_START},
    },
    cache::{
        cached::{MemberView, PodView},
        partial_types::Pod,
    },
    error::CallError,
    render,
};

/// The minimum time between two reads of a mounted PVC, which no watch covers.
const READ_INTERVAL: Duration = Duration::from_secs(10);

/// What is known about the PVC that the first member was restored from.
#[derive(Debug, Default)]
pub(super) struct RestoreSource(Mutex<Option<Reading>>);

#[derive(Debug, Clone)]
struct Reading {
    /// The UID of the member's Pod.
    pod_uid: String,
    mount: Mount,
    read_at: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mount {
    /// The Pod was created after the restore.
    Released,
    Held,
    /// The PVC is being deleted, or another Pod needs it on another node.
    Blocks,
}

impl RestoreSource {
    /// Returns the PVC that a member was restored from, if the member's Pod has to release it.
    pub(crate) async fn pvc_to_release<'m>(
        &self,
        objects: &ClusterObjects,
        member: &'m MemberView,
    ) -> Option<&'m String> {
        let pvc = member.object.spec.restores.as_ref()?.store.claim_name.as_ref()?;
        let pod = objects.pod(&member.identity.name).filter(|pod| !pod.identity.deleting)?;

        let cached = self.0.lock().clone().filter(|cached| cached.pod_uid == pod.identity.uid);
        let mount = match cached {
            Some(cached) if cached.mount != Mount::Held || cached.read_at.elapsed() < READ_INTERVAL => {
                cached.mount
            }
            cached => {
                let mount = Self::read_mount(&objects.writer, &pod, pvc, cached.is_some()).await.ok()?;
                let reading = Reading { pod_uid: pod.identity.uid.clone(), mount, read_at: Instant::now() };
                *self.0.lock() = Some(reading);
                mount
            }
        };

        (mount == Mount::Blocks).then_some(pvc)
    }

    async fn read_mount(
        writer: &ApiWriter,
        PodView { identity: pod, node, .. }: &PodView,
        pvc: &str,
        is_held: bool,
    ) -> Result<Mount, CallError> {
        if !is_held {
            let volumes = writer.pod(&pod.namespace, &pod.name).await?.map(|pod| pod.spec.volumes);
            if !volumes.iter().flatten().any(|volume| volume.name == render::BACKUPS_VOLUME) {
                return Ok(Mount::Released);
            }
        }

        let is_deleting = writer
            .pvc(&pod.namespace, pvc)
            .await?
            .is_some_and(|pvc| pvc.metadata.deletion_timestamp.is_some());
        if is_deleting {
            return Ok(Mount::Blocks);
        }

        let store_users = writer.store_users(&pod.namespace, &render::store_label(pvc)).await?;
        let is_needed_elsewhere = store_users
            .iter()
            .any(|other| is_stuck_pending(other) && other.spec.node_name != *node);
        if is_needed_elsewhere && writer.is_single_node(&pod.namespace, pvc).await? {
            return Ok(Mount::Blocks);
        }

        Ok(Mount::Held)
    }
}

fn is_stuck_pending(pod: &Pod) -> bool {
    let is_late = pod
        .creation_timestamp()
        .is_some_and(|created| elapsed(created.0, Timestamp::now()) >= USUAL_START);
    is_late && pod.status.phase == "Pending"
}

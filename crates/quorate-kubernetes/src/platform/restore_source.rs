//! Notices the deletion of the PVC that a cluster's first member was restored from.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::{
    api_server::{cluster::ClusterObjects, writes::ApiWriter},
    cache::{cached::MemberView, store::Identity},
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

impl RestoreSource {
    /// Returns the PVC that a member was restored from, if it is being deleted and the member's Pod still mounts it.
    pub async fn blocked_deletion<'m>(
        &self,
        objects: &ClusterObjects,
        member: &'m MemberView,
    ) -> Option<&'m String> {
        let pvc = member.object.spec.restores.as_ref()?.store.claim_name.as_ref()?;
        let pod = objects.pod(&member.identity.name).filter(|pod| !pod.identity.deleting)?;
        let known = self.0.lock().clone().filter(|known| known.pod == pod.identity.uid);
        let mount = match known {
            Some(known) if known.mount != Mount::Held || known.read.elapsed() < READ_INTERVAL => known.mount,
            known => {
                let mount =
                    Self::read_mount(&objects.writer, &pod.identity, pvc, known.is_some()).await.ok()?;
                let source = Reading { pod: pod.identity.uid.clone(), mount, read: Instant::now() };
                *self.0.lock() = Some(source);
                mount
            }
        };
        (mount == Mount::BlocksDeletion).then_some(pvc)
    }

    async fn read_mount(
        writer: &ApiWriter,
        pod: &Identity,
        pvc: &str,
        is_held: bool,
    ) -> Result<Mount, CallError> {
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

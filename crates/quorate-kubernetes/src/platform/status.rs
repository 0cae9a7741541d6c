//! What the platform adds to the status, and what it passes on to the other controllers after a pass.

use quorate_plan::{MissingRole, World, status::ClusterStatus};

use super::{cluster::KubernetesPlatform, restore};

impl KubernetesPlatform {
    /// Adds the operator's Lease, the progress of a restore, and the revisions that the survivors do not report themselves.
    pub(super) async fn add_to_status(&self, world: &World, status: &mut ClusterStatus) {
        status.operator_lease.clone_from(&self.shared.lease);

        let published = self.objects.status().and_then(|status| status.restore);
        status.restore = match self.parsed() {
            Ok(parsed) => restore::progress(&parsed, world.successor.as_ref(), published),
            Err(_) => published,
        };

        let Some(losses) = &mut status.losses else {
            return;
        };
        for survivor in &mut losses.survivors {
            // An etcd that has started without a quorum serves only its metrics.
            if survivor.revision.is_none()
                && let Some(pod) = self.objects.pod(&survivor.name.0)
            {
                survivor.revision = self.shared.guards.revision(&pod).await;
            }
        }
    }

    /// Records whether etcd refuses the operator.
    pub(crate) fn set_missing_role(&self, missing: Option<MissingRole>) {
        let uid = &self.objects.uid;
        let mut missing_roles = self.shared.missing_roles.lock();
        let before = match missing.clone() {
            Some(missing) => missing_roles.insert(uid.clone(), missing),
            None => missing_roles.remove(uid),
        };

        // A corrected certificate may be waiting already.
        if before != missing {
            self.changed.notify_one();
        }
    }
}

//! Decides when `spec.tls.client.serverOnly` takes effect.

use quorate_plan::{ClusterId, World, lockout, server_only};

/// Defers `serverOnly` until it is safe.
#[derive(Default)]
pub(super) struct ServerOnlyGate {
    /// The cluster whose members were all seen with `serverOnly` on an affected etcd version. If this is forgotten,
    /// the cluster that a restore creates from it requires certificates.
    exposed: Option<ClusterId>,
}

impl ServerOnlyGate {
    /// Removes `serverOnly` from the desired state unless the etcd version is safe and passwords work.
    pub(crate) fn apply(&mut self, world: &mut World, replaced_exposed_members: bool) {
        if !world.desired.server_only {
            self.exposed = None;
            return;
        }

        self.restrict_by_version(world, replaced_exposed_members);
        lockout::defer_server_only(world);
    }

    /// Applies [`server_only::restrict`], unless the cluster is exposed already or was restored from an exposed one.
    fn restrict_by_version(&mut self, world: &mut World, replaced_exposed_members: bool) {
        let is_exposed = server_only::is_cluster_exposed(world);
        if is_exposed == Some(true) {
            self.exposed = world.record.cluster_id;
            return;
        }

        // A restore replaces the data, and must not lock out the clients that the cluster had.
        let is_on = is_exposed.is_some() && world.members.iter().all(|member| member.server_only);
        if !is_on && self.has_replaced_exposed_cluster(world, replaced_exposed_members) {
            return;
        }

        if is_exposed == Some(false) {
            self.exposed = None;
        }
        server_only::restrict(world);
    }

    fn has_replaced_exposed_cluster(&self, world: &World, replaced_exposed_members: bool) -> bool {
        let was_other_cluster_exposed = self.exposed.is_some_and(|id| Some(id) != world.record.cluster_id);
        was_other_cluster_exposed || (world.restored.is_some() && replaced_exposed_members)
    }
}

//! Moves members into and out of the client Service.

use quorate_plan::{Member, MemberName, World};
use tracing::{info, warn};

use super::cluster::KubernetesPlatform;
use crate::error::KubernetesError;

impl KubernetesPlatform {
    pub(super) async fn set_gates(
        &self,
        open: &[MemberName],
        closed: &[MemberName],
    ) -> Result<(), KubernetesError> {
        for name in open {
            self.set_gate(name, true).await?;
        }
        for name in closed {
            self.set_gate(name, false).await?;
        }
        Ok(())
    }

    async fn set_gate(&self, name: &MemberName, is_open: bool) -> Result<(), KubernetesError> {
        let Some(pod) = self.objects.pod(&name.0) else {
            return Ok(());
        };
        if pod.identity.deleting || pod.in_service.unwrap_or(false) == is_open {
            return Ok(());
        }

        let reason = if is_open { "Voter" } else { "Leaving" };
        match self.objects.writer.set_in_service(&pod.identity, is_open, reason).await {
            // The Pod was deleted or replaced in the meantime.
            Err(error) if error.not_found() || error.conflict() => Ok(()),
            result => Ok(result?),
        }
    }

    /// Takes the members that are down with their nodes out of the Service.
    ///
    /// Kubernetes does so only for a node that was ready until it became unreachable (kubernetes/kubernetes#109998). A
    /// node that shuts down first reports that it is not ready, and may be gone before it has reported its Pods. A
    /// readiness gate does not help, because the kubelet evaluates it.
    pub(super) async fn withdraw_from_failed_nodes(&self, world: &World) {
        if world.desired.paused {
            return;
        }

        for member in world.members.iter().filter(|member| is_down_with_its_node(world, member)) {
            let Some(pod) = self.objects.pod(&member.name.0) else {
                continue;
            };
            if !pod.ready.is || pod.identity.deleting || !self.was_observed(&pod) {
                continue;
            }

            match self.objects.writer.mark_unready(&pod.identity).await {
                Ok(()) => {
                    info!(member = %member.name, node = member.node, "marked the Pod on a failed node as not ready");
                }
                // The Pod was deleted or replaced in the meantime.
                Err(error) if error.not_found() || error.conflict() => {}
                Err(error) => {
                    warn!(member = %member.name, %error, "failed to take the member out of the Service");
                }
            }
        }
    }
}

/// Neither sign is enough: the operator may be cut off from a healthy member, and a member may serve on a node that is
/// not ready.
fn is_down_with_its_node(world: &World, member: &Member) -> bool {
    let has_node_failed = world
        .hosts
        .iter()
        .any(|host| host.name == member.node && host.problem.is_some());
    let is_unresponsive = member.report.is_none() && !member.supervisor_responded;

    has_node_failed && is_unresponsive
}

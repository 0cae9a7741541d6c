//! Determines whether a successor lacks room only because its predecessor still exists.
//!
//! The planner then removes the predecessor first. A wrong guess leaves the cluster a voter short, whereas waiting
//! costs nothing, so every doubt means waiting. The scheduler and the quota admission report their causes only as text.

use std::sync::Arc;

use kube::ResourceExt;
use quorate_api::{Amount, Quantity};
use quorate_plan::{Blocker, Member, Process, hosts::Host};

use super::{cluster::KubernetesPlatform, volumes};
use crate::{
    cache::cached::{MemberView, PvcView},
    error::{ExceededQuota, QuotaUsage},
    labels,
    render::{self, InPlaceFields},
};

/// Why the scheduler finds no node for a Pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SchedulingFailure {
    /// A node passes every other check, but a Pod there forbids the new Pod. The successor's own rules ignore its
    /// predecessor and are checked first, so the nodes of the other members are reported differently.
    AntiAffinity,
    /// A node is full. Its volumes were not checked.
    Capacity,
}

fn scheduling_failure(scheduler_message: &str) -> Option<SchedulingFailure> {
    let has = |words: &str| scheduler_message.contains(words);
    let is_full = ["Insufficient ", "Too many pods", "didn't have free ports"]
        .into_iter()
        .any(has);

    if has("didn't satisfy existing pods anti-affinity rules") {
        Some(SchedulingFailure::AntiAffinity)
    } else if is_full && !has("volume") && !has("Volume") {
        Some(SchedulingFailure::Capacity)
    } else {
        None
    }
}

/// Returns whether the rejected object fits into the quota without a member that has this PVC. Apart from its volume,
/// that member uses as much as its successor.
fn frees_quota(quota: &ExceededQuota, pvc: Option<&PvcView>) -> bool {
    quota.0.iter().all(|usage| {
        freed_amount(usage, pvc).is_some_and(|freed| usage.used + usage.requested <= usage.limit + freed)
    })
}

/// Returns how much of a quota's resource the member with this PVC uses, if it is known to use any.
fn freed_amount(usage: &QuotaUsage, pvc: Option<&PvcView>) -> Option<Amount> {
    let (class, resource) = match usage.resource.split_once(".storageclass.storage.k8s.io/") {
        Some((class, resource)) => (Some(class), resource),
        None => (None, usage.resource.as_str()),
    };
    if class.is_some() && class != pvc?.class.as_deref() {
        return None;
    }

    if resource == "requests.storage" {
        Quantity(pvc?.requested.clone()?).parse()
    } else {
        Some(usage.requested)
    }
}

fn requires_anti_affinity(member: &MemberView) -> bool {
    let path = "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution/0";
    let template = member.object.spec.pod_template.as_ref();
    template.is_some_and(|template| template.pointer(path).is_some())
}

impl KubernetesPlatform {
    /// Sets the blocker of each successor whose predecessor takes its room.
    pub(super) async fn find_taken_room(
        &self,
        members: &[Arc<MemberView>],
        hosts: &[Host],
        observed_members: &mut [Member],
    ) {
        for successor in members.iter().filter(|member| member.object.spec.admission.is_none()) {
            let name = successor.object.annotations().get(labels::SUCCEEDS);
            let Some(predecessor) = observed_members.iter().find(|member| Some(&member.name.0) == name)
            else {
                continue;
            };
            if !self.takes_room(predecessor, successor).await {
                continue;
            }

            // Once a drain is canceled, the scheduler reports that only the predecessor keeps the successor off the
            // node. So the drain counts only if the node is read after that report.
            let node = &predecessor.node;
            let moves_for_drain = hosts.iter().any(|host| host.name == *node && host.leaving);
            if moves_for_drain && !self.nodes.is_still_drained(&self.objects.writer, node).await {
                continue;
            }

            let blocker = Blocker::RoomTakenBy(predecessor.name.clone());
            let waiting = observed_members.iter_mut().find(|member| {
                member.name.0 == successor.identity.name && matches!(member.process, Process::Blocked { .. })
            });
            if let Some(waiting) = waiting {
                waiting.blocker = Some(blocker);
            }
        }
    }

    /// Only an identical Pod is certain to fit into the same room.
    fn has_same_pod(&self, predecessor: &Member, successor: &MemberView) -> bool {
        let spec = &successor.object.spec;
        let has_own_drift = predecessor.drift.as_ref().is_some_and(|drift| !drift.is_from_spec());
        if has_own_drift || predecessor.pod != Some(render::member_pod(spec)) {
            return false;
        }

        // An update in place reaches the Pod before its EtcdMember.
        self.objects.pod(&predecessor.name.0).is_none_or(|pod| {
            InPlaceFields::read(pod.in_place.as_deref())
                == InPlaceFields::from_template(spec.pod_template.as_ref())
                && pod.resources.unapplied.is_none()
        })
    }

    async fn takes_room(&self, predecessor: &Member, successor: &MemberView) -> bool {
        if !self.has_same_pod(predecessor, successor) {
            return false;
        }

        let is_freed = match self.objects.pod(&successor.identity.name) {
            Some(pod) => match pod.unschedulable.as_deref().and_then(scheduling_failure) {
                Some(SchedulingFailure::AntiAffinity) => return requires_anti_affinity(successor),
                Some(SchedulingFailure::Capacity) => {
                    predecessor.misplaced.is_none() && self.can_use_any_node(successor).await
                }
                None => false,
            },
            None => {
                let quota = self.shared.exceeded_quotas.lock().get(&successor.identity.key()).cloned();
                quota.is_some_and(|quota| {
                    frees_quota(&quota, self.objects.pvc(&predecessor.name.0).as_deref())
                })
            }
        };

        let template = successor.object.spec.pod_template.as_ref();
        is_freed && self.nodes.accepts(&self.objects.writer, &predecessor.node, template).await
    }

    /// Returns whether a member is known to have no local volume.
    async fn can_use_any_node(&self, member: &MemberView) -> bool {
        match self.objects.pvc(&member.identity.name) {
            Some(pvc) => matches!(volumes::is_local(&self.objects.writer, &pvc).await, Ok(false)),
            None => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_node_or_the_rule_of_a_running_pod_may_be_the_predecessors_fault() {
        for (causes, expected) in [
            (
                "1 node(s) didn't satisfy existing pods anti-affinity rules, 2 node(s) didn't match pod anti-affinity rules",
                Some(SchedulingFailure::AntiAffinity),
            ),
            ("1 node(s) were unschedulable, 2 node(s) didn't match pod anti-affinity rules", None),
            ("3 Insufficient cpu", Some(SchedulingFailure::Capacity)),
            ("1 Insufficient memory, 2 node(s) didn't find available persistent volumes to bind", None),
            ("pod has unbound immediate PersistentVolumeClaims", None),
        ] {
            assert_eq!(
                scheduling_failure(&format!("0/3 nodes are available: {causes}.")),
                expected,
                "{causes}"
            );
        }
    }

    #[test]
    fn a_quota_is_freed_only_if_the_successor_then_fits() {
        let pvc = PvcView { class: Some("slow".into()), requested: Some("1Gi".into()), ..PvcView::default() };
        let of_class = |class| format!("{class}.storageclass.storage.k8s.io/persistentvolumeclaims");
        for (resource, [requested, used, limit], expected) in [
            ("pods", ["1", "3", "3"], true),
            ("pods", ["1", "3", "2"], false),
            ("requests.cpu", ["200m", "650m", "700m"], true),
            ("requests.storage", ["1Gi", "3Gi", "3Gi"], true),
            ("requests.storage", ["2Gi", "3Gi", "3Gi"], false),
            (&of_class("slow"), ["1", "3", "3"], true),
            (&of_class("fast"), ["1", "3", "3"], false),
        ] {
            let message = format!(
                "pods \"demo-a\" is forbidden: exceeded quota: team, requested: {resource}={requested}, used: \
                 {resource}={used}, limited: {resource}={limit}"
            );
            assert_eq!(
                frees_quota(&ExceededQuota::parse(&message).unwrap(), Some(&pvc)),
                expected,
                "{message}"
            );
        }
        assert!(ExceededQuota::parse("failed quota: team: must specify limits.cpu").is_none());
    }
}

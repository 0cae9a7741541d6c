//! Observes a member's CPU and memory, from what its guard and the kubelet report.

use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_member::guard::protocol::ResourceReport;
use quorate_plan::{Resources, Space};

use super::cluster::KubernetesPlatform;
use crate::{
    cache::cached::{MemberView, PodView},
    labels,
    resources::update_in_place::needs_resize,
};

impl KubernetesPlatform {
    /// Returns the guard's `response`, or else its previous one. A guard that lacks CPU often responds too late.
    pub(super) fn last_resource_report(
        &self,
        pod: &PodView,
        response: Option<ResourceReport>,
    ) -> ResourceReport {
        let container = |pod: &PodView| (pod.identity.uid.clone(), pod.container.running);
        let mut reports = self.resource_reports.lock();
        if let Some(report) = response {
            reports.insert(pod.identity.name.clone(), (container(pod), report));
        }
        reports.retain(|name, (source, report)| {
            *report != ResourceReport::default()
                && self.objects.pod(name).is_some_and(|pod| container(&pod) == *source)
        });
        reports.get(&pod.identity.name).map(|(_, report)| report.clone()).unwrap_or_default()
    }

    pub(super) fn resources(
        &self,
        member: &MemberView,
        pod: Option<&PodView>,
        cluster: &EtcdCluster,
        report: ResourceReport,
        space: Option<Space>,
    ) -> Resources {
        let eviction = member.object.annotations().get(labels::EVICTION);
        let pending_resize = |pod| match needs_resize(pod, cluster) {
            true => Some("its Pod has other CPU or memory settings than spec.podTemplate".to_owned()),
            false => self.objects.pod_resources(pod).pending_resize,
        };
        Resources {
            shortages: report.shortages,
            oom_killed: pod.and_then(|pod| pod.container.oom_killed()),
            eviction: eviction.and_then(|text| serde_json::from_str(text).ok()),
            pending_resize: pod.and_then(pending_resize),
            space,
            stall: report.stall,
        }
    }
}

//! Observes a member's CPU and memory, from what its guard and the kubelet report.

use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_member::guard::protocol::{ExitReport, ResourceReport};
use quorate_plan::{Resources, Space};

use super::cluster::KubernetesPlatform;
use crate::{
    cache::cached::{MemberView, PodView},
    labels,
    render::InPlaceFields,
    resources::update_in_place::{needs_resize, running_fields, unconfirmed_resize},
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

        reports
            .get(&pod.identity.name)
            .map(|(_, report)| report.clone())
            .unwrap_or_default()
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
        let mut resources = Resources {
            shortages: report.shortages,
            eviction: eviction.and_then(|text| serde_json::from_str(text).ok()),
            space,
            stall: report.stall,
            database_revision: report.database_revision,
            ..Resources::default()
        };
        let Some(pod) = pod else {
            return resources;
        };

        if pod.container.running.is_none()
            && let Some(termination) = &pod.container.ended
            && let (Some(exit), _) = ExitReport::split(&termination.message)
        {
            resources.database_revision = exit.database_revision;
        }

        let resize = pod.resources.resize.unwrap_or_default();
        resources.oom_killed = pod.container.oom_killed();
        resources.resized = resize.requested;
        resources.has_raised_limit = resize.raises_limit;
        resources.pending_resize = if needs_resize(pod, cluster) {
            Some("its Pod has other CPU or memory settings than spec.podTemplate".to_owned())
        } else {
            unconfirmed_resize(member, pod).map(|cause| format!("{cause}; if this lasts, it gets a new Pod"))
        };

        if resources.pending_resize.is_some() {
            let desired = InPlaceFields::from_template(cluster.spec.pod_template.as_ref());
            let running = running_fields(member, pod, &desired);
            resources.awaits_lower_cpu_limit = desired.has_lower_limit(&running, labels::CONTAINER, "cpu");
            resources.awaits_lower_memory_limit =
                desired.has_lower_limit(&running, labels::CONTAINER, "memory");
        }

        resources
    }
}

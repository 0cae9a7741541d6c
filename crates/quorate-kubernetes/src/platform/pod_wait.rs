//! Looks up what a member's Pod is waiting for, where the Pod's status does not tell.

use jiff::Timestamp;
use quorate_plan::elapsed;

use super::{cluster::KubernetesPlatform, volumes};
use crate::{
    api_server::writes::{FAILED_MOUNT, USUAL_START},
    cache::{
        cached::{MemberView, PodView, PvcView},
        pod_wait::PodWait,
    },
    render,
};

impl KubernetesPlatform {
    /// Returns the cause if the Pod has not started within the usual time.
    pub(super) async fn pod_wait(
        &self,
        member: &MemberView,
        pod: &PodView,
        pvc: Option<&PvcView>,
    ) -> Option<PodWait> {
        if pod.container.running.is_some() || pod.identity.deleting {
            return None;
        }
        if elapsed(pod.created?, Timestamp::now()) < USUAL_START {
            return None;
        }

        let key = format!("{}/{:?}", pod.identity.uid, pod.node);
        let lookup = async { Ok(self.look_up_wait(member, pod, pvc).await) };
        self.pod_waits.get(&key, lookup).await.ok()?
    }

    async fn look_up_wait(
        &self,
        member: &MemberView,
        pod: &PodView,
        pvc: Option<&PvcView>,
    ) -> Option<PodWait> {
        let writer = &self.objects.writer;
        let volume = pvc.and_then(|pvc| pvc.volume.as_ref());

        if pod.node.is_none() {
            if let Some(volume) = volume {
                return volumes::zone_without_nodes(writer, volume).await.map(PodWait::Zone);
            }

            let claim = member.object.spec.restores.as_ref()?.store.claim_name.as_ref()?;
            return writer
                .store_holder(&self.objects.namespace, &render::store_label(claim))
                .await
                .map(PodWait::Store);
        }

        let event = writer.start_warning(&pod.identity).await?;
        let message = format!("{}: {}", event.reason, event.message);
        if event.reason != FAILED_MOUNT {
            return Some(PodWait::Infrastructure(message));
        }

        let names_data_volume = volume.is_some_and(|volume| event.message.contains(volume));
        if !names_data_volume {
            return Some(PodWait::OtherVolume(message));
        }

        if volumes::is_local(writer, pvc?).await.ok()? {
            Some(PodWait::LocalVolume(message))
        } else {
            Some(PodWait::Infrastructure(message))
        }
    }
}

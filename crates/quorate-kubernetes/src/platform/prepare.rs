//! Tries a member's next objects before its Pod is deleted or its PVC is created.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::{EtcdMember, EtcdMemberSpec};
use quorate_member::guard::protocol::TryOptions;
use quorate_plan::{Change, Member, MemberName, PodSettings, ProblemKind, TrialError};

use super::{
    cluster::KubernetesPlatform,
    guards::Response,
    quota,
    volumes::{self, compare},
};
use crate::{
    cache::cached::MemberView,
    error::{KubernetesError, unworkable},
    labels, render,
    resources::{
        references,
        reserve::{Reservation, Room},
    },
};

/// How much of a trial has run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    /// Every check that exists for this change.
    Complete,
    /// The change has other options, but no second etcd could try them.
    WithoutEtcd,
}

/// Returns what the error of a trial proves.
pub(super) fn classify(error: KubernetesError) -> TrialError {
    let cause = error.to_string();
    match error {
        KubernetesError::Render(_) => TrialError::Rejected(cause),
        KubernetesError::Call(call) if call.is_refusal() => TrialError::Rejected(cause),
        _ => TrialError::Unknown(cause),
    }
}

impl KubernetesPlatform {
    /// Checks that the Pod that follows a member's Pod can be created, and has its Secrets and ConfigMaps.
    pub(super) async fn try_change(
        &self,
        observed: &Member,
        change: &Change,
    ) -> Result<Coverage, KubernetesError> {
        let name = &observed.name;
        let parsed = self.parsed()?;

        let (config, successor) = match change {
            Change::Restart(config) => (config, None),
            Change::Replace(config) => (config, self.reserved_successor(name)),
        };
        let successor_has_pod = successor
            .as_ref()
            .is_some_and(|member| self.objects.pod(&member.identity.name).is_some());
        let member = match successor {
            Some(successor) => successor,
            None => self.objects.existing_member(name)?,
        };

        let EtcdMemberSpec { serial, admission, storage, .. } = member.object.spec.clone();
        let settings = self.pod_settings(config)?;
        let fresh =
            render::new_member(&parsed.cluster, name, serial.cast_unsigned(), config, &settings, admission);
        let next = EtcdMember { spec: EtcdMemberSpec { storage, ..fresh.spec }, ..member.object.clone() };
        let pod = render::pod(&next, true, &self.shared.render_context(&self.objects.namespace))?;

        let certificates = self.shared.certificates(&parsed.cluster);
        Box::pin(certificates.prepare_member_secret(&member, &config.transport)).await?;
        references::check(&self.objects.writer, &pod).await?;

        let coverage = match change {
            Change::Restart(_) => Box::pin(self.try_in_pod(observed, &member, &next, &settings)).await?,
            Change::Replace(_) => Coverage::Complete,
        };

        // A second Pod of the successor would count toward the quotas twice.
        if !successor_has_pod {
            let result = self.try_pod_creation(&pod, &next, name).await;
            if parsed.desired.pod.as_ref() == Some(&settings) {
                self.record_pod_trial(settings, &result);
            }
            result?;
        }

        Ok(coverage)
    }

    fn record_pod_trial(&self, settings: PodSettings, result: &Result<(), KubernetesError>) {
        match result.as_ref().map_err(KubernetesError::problem_kind) {
            Ok(()) => *self.pod_refusal.lock() = None,
            Err(ProblemKind::NotApplied) => {}
            Err(kind) => *self.pod_refusal.lock() = Some(Box::new((settings, kind))),
        }
    }

    /// Returns how the API server has last refused a Pod with these settings.
    pub(super) fn refusal_of(&self, settings: Option<&PodSettings>) -> Option<ProblemKind> {
        let (refused, kind) = *self.pod_refusal.lock().clone()?;
        (settings == Some(&refused)).then_some(kind)
    }

    fn reserved_successor(&self, predecessor: &MemberName) -> Option<Arc<MemberView>> {
        self.objects.members().into_iter().find(|member| {
            member.object.spec.admission.is_none()
                && member.object.annotations().get(labels::SUCCEEDS) == Some(&predecessor.0)
        })
    }

    /// Checks that the API server would accept `pod` once the Pod of the member `name` is deleted.
    async fn try_pod_creation(
        &self,
        pod: &Pod,
        next: &EtcdMember,
        name: &MemberName,
    ) -> Result<(), KubernetesError> {
        let writer = &self.objects.writer;
        let Err(refusal) = writer.try_member_pod(pod, next.spec.pod_template.as_ref()).await else {
            return Ok(());
        };

        // Quotas are the last stage of admission, and the old Pod still counts toward them.
        if let Some(exceeded) = refusal.exceeded_quota()
            && let Some(Pod { spec: Some(old), .. }) =
                writer.get::<Pod>(&self.objects.namespace, &name.0).await?
            && quota::fits_without(&exceeded, &old)
        {
            return Ok(());
        }

        Err(refusal.into())
    }

    /// Checks that the spec's CPU and memory fit on the node of a member whose next Pod could use no other.
    pub(super) async fn check_room(&self, observed: &Member, change: &Change) -> Result<(), TrialError> {
        match self.room_on_own_node(observed, change).await.map_err(classify)? {
            Room::NotLacking => Ok(()),
            Room::Lacking(cause) => Err(TrialError::NoRoom(format!(
                "its volume binds it to a node without room ({cause}); free room there, or run `quorate replace {}`",
                observed.name
            ))),
            Room::Unknown => Err(TrialError::Unknown(
                "the kubelet has not confirmed that its node has room for the higher requests".into(),
            )),
        }
    }

    async fn room_on_own_node(&self, observed: &Member, change: &Change) -> Result<Room, KubernetesError> {
        let parsed = self.parsed()?;
        let name = &observed.name;
        let follows_spec =
            matches!(change, Change::Restart(config) if config.pod() == parsed.desired.pod.as_ref());
        if !follows_spec || !is_serving(observed) {
            return Ok(Room::NotLacking);
        }

        let member = self.objects.existing_member(name)?;
        let Some((pod, pvc)) = self.objects.pod(&name.0).zip(self.objects.pvc(&name.0)) else {
            return Ok(Room::NotLacking);
        };
        let desired = parsed.cluster.spec.pod_template.as_ref();
        let reservation = Reservation { objects: &self.objects, member: &member, desired };

        // Without a drift, the update in place is still to make the request.
        let is_premature = observed.drift.is_none() && !reservation.is_requested(&pod);
        if is_premature || reservation.outstanding(&pod).is_empty() {
            return Ok(Room::NotLacking);
        }
        if !volumes::is_local(&self.objects.writer, &pvc).await? {
            return Ok(Room::NotLacking);
        }

        Ok(reservation.make(&pod).await?)
    }

    /// Tries a member's next options in its current Pod. That requires the same image, volumes and environment.
    async fn try_in_pod(
        &self,
        observed: &Member,
        member: &MemberView,
        next: &EtcdMember,
        settings: &PodSettings,
    ) -> Result<Coverage, KubernetesError> {
        let name = &member.identity.name;
        let current = &member.object.spec;
        if render::pod_difference(current, settings).is_some() {
            return Ok(Coverage::Complete);
        }
        if current.version != next.spec.version || current.options == next.spec.options {
            return Ok(Coverage::Complete);
        }

        let Some(pod) = self.objects.pod(name) else {
            return Ok(Coverage::WithoutEtcd);
        };
        // A member that does not serve may lack the CPU for a trial, and has nothing to lose.
        if !is_serving(observed) {
            return Ok(Coverage::WithoutEtcd);
        }

        // The kubelet evicts a Pod that exceeds the size limit of its emptyDir, and the guard cannot see that limit.
        let may_write = current.storage.as_ref().is_none_or(|storage| storage.empty_dir.is_none());
        let request = TryOptions { options: next.spec.options.clone(), may_write };
        match self.shared.guards.try_options(&pod, name, &member.identity.uid, &request).await {
            Ok(Response::Done) => Ok(Coverage::Complete),
            Ok(Response::Skipped) => Ok(Coverage::WithoutEtcd),
            Ok(Response::Rejected(cause)) => Err(unworkable(format!("the next Pod {name}"), cause)),
            Err(error) => Err(error.into()),
        }
    }

    /// Checks that the API server would store a reserved member as it is. An altered member would be outdated at once,
    /// and so would each member that replaces it, with a new PVC every time.
    pub(super) async fn try_reservation(
        &self,
        member: &EtcdMember,
        settings: &PodSettings,
    ) -> Result<(), KubernetesError> {
        let stored = match self.objects.writer.try_member(member).await {
            Err(error) if error.already_exists() => return Ok(()),
            stored => stored?,
        };

        let altered = match altered_field(member, &stored.spec) {
            Some(field) => Some(field.to_owned()),
            None => render::pod_difference(&stored.spec, settings),
        };
        let Some(altered) = altered else {
            return Ok(());
        };

        Err(unworkable(
            format!("EtcdMember {}", member.name_any()),
            format!(
                "the API server alters its spec ({altered}); exempt EtcdMembers from mutating admission, or update the CRDs"
            ),
        ))
    }
}

fn is_serving(member: &Member) -> bool {
    member.report.as_ref().is_some_and(|report| report.ready)
}

/// Names a field that the API server has altered, and that would make the member outdated.
fn altered_field(member: &EtcdMember, stored: &EtcdMemberSpec) -> Option<&'static str> {
    let sent = &member.spec;
    // The planner compares the version and the options only for a planned move.
    let is_planned_move = member.annotations().contains_key(labels::SUCCEEDS);

    if compare::volume_spec_differs(stored.storage.as_ref(), sent.storage.as_ref()) {
        Some("storage")
    } else if stored.transport != sent.transport {
        Some("transport")
    } else if is_planned_move && stored.version != sent.version {
        Some("version")
    } else if is_planned_move && stored.options != sent.options {
        Some("options")
    } else {
        None
    }
}

//! Carries out the reconciler's steps on the Kubernetes objects of one cluster.

use std::{collections::BTreeMap, error::Error, sync::Arc};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdMember, EtcdMemberSpec, Storage};
use quorate_etcd::{IdleStream, MemberClient};
use quorate_member::guard::protocol::Phase;
use quorate_plan::{
    Admission, Change, ClusterId, ConfigurationRecord, Member, MemberConfig, MemberName, PodSettings,
    ProblemKind, Side, SpecProblem, Step, TrialError, World, auth::AuthStore, join::Join,
    restore::Withdrawal, security, status::ClusterStatus, transport::CaId, version::Minor,
};
use quorate_reconciler::{Observed, Platform};
use serde_json::{Value, json};

use super::{
    cluster::KubernetesPlatform,
    desired::security_record,
    formed,
    idle::Facts,
    parsed::ParsedCluster,
    prepare::{Coverage, classify},
    velero::evidence,
};
use crate::{
    api_server::patch,
    cache::{
        cached::MemberView,
        partial_types::{PersistentVolumeClaim, Pod},
        store::Identity,
    },
    error::KubernetesError,
    labels, render,
    resources::adopt::{AdoptedVolume, adopt},
};

impl Platform for KubernetesPlatform {
    type Error = KubernetesError;

    async fn ensure(&self) -> Result<Vec<SpecProblem>, KubernetesError> {
        if self.objects.cluster()?.spec.paused {
            return Ok(Vec::new());
        }
        self.ensure_objects().await
    }

    async fn reuse_reads(&self, is_allowed: bool) -> bool {
        let inputs = if is_allowed { self.secret_inputs().await } else { None };
        let reuses = self.idleness.lock().begin_pass(inputs, Timestamp::now());
        self.share_idleness(self.is_idle());
        reuses
    }

    async fn observe(&self) -> Result<Observed, KubernetesError> {
        self.observe_cluster().await
    }

    async fn record_starts(&self, members: &[MemberName]) -> Result<(), KubernetesError> {
        for member in members.iter().filter_map(|name| self.objects.member(name)) {
            self.objects.writer.mark_started(&member.identity).await?;
        }
        Ok(())
    }

    async fn record_configurations(&self, record: &ConfigurationRecord) -> Result<(), KubernetesError> {
        let cluster = Identity::from_metadata(&self.objects.cluster()?.metadata);
        let value = format!("{}/{}", self.objects.uid, json!(record));
        Ok(self
            .objects
            .writer
            .annotate_cluster(&cluster, labels::CONFIGURATIONS, &value)
            .await?)
    }

    async fn reserve(
        &self,
        name: &MemberName,
        serial: u64,
        config: &MemberConfig,
        admission: Option<&Admission>,
    ) -> Result<(), KubernetesError> {
        self.create_member(name, serial, config, admission, None).await
    }

    async fn reserve_successor(
        &self,
        name: &MemberName,
        serial: u64,
        config: &MemberConfig,
        predecessor: &Member,
    ) -> Result<(), KubernetesError> {
        self.create_member(name, serial, config, None, Some(&predecessor.name)).await
    }

    async fn adopt(
        &self,
        name: &MemberName,
        is_sole_volume: bool,
        config: &MemberConfig,
    ) -> Result<(), KubernetesError> {
        let parsed = self.parsed()?;
        let volume = AdoptedVolume { template: config, pod: &self.pod_settings(config)?, is_sole_volume };
        adopt(&self.objects, &self.shared.secrets, &parsed.cluster, name, volume).await
    }

    async fn admit(&self, name: &MemberName, admission: &Admission) -> Result<(), KubernetesError> {
        let member = self.objects.existing_member(name)?;
        let now = format!("{:.0}", Timestamp::now());
        let change = json!({ "spec": { "admission": admission, "admitted": now } });
        Ok(self.objects.writer.change::<EtcdMember>(&member.identity, change).await?)
    }

    async fn start(&self, name: &MemberName, _check: bool) -> Result<(), KubernetesError> {
        let member = self.objects.existing_member(name)?;

        // The member controller creates a missing Pod.
        let Some(pod) = self.objects.pod(&name.0) else {
            return Ok(());
        };

        let report = self.shared.guards.query(&pod).await.report();
        let is_waiting = report.is_some_and(|report| report.phase == Phase::Waiting);
        if is_waiting && let Some(admission) = &member.object.spec.admission {
            self.shared
                .guards
                .start(Some(&pod), &name.0, &member.identity.uid, admission)
                .await?;
        }
        Ok(())
    }

    async fn prepare(&self, member: &Member, change: &Change) -> Result<(), TrialError> {
        let coverage = Box::pin(self.try_change(member, change)).await.map_err(classify)?;
        Box::pin(self.check_room(member, change)).await?;

        match coverage {
            Coverage::Complete => Ok(()),
            Coverage::WithoutEtcd => Err(TrialError::Skipped),
        }
    }

    /// Deletes the Pod. The member controller creates a new one from the same EtcdMember.
    async fn stop(&self, name: &MemberName) -> Result<(), KubernetesError> {
        let member = self.objects.existing_member(name)?;
        self.delete_pod(&member.identity.name).await
    }

    /// Updates the EtcdMember, then deletes the Pod. A crash or a lost response in between leaves a Pod whose
    /// fingerprint does not match its EtcdMember, which the next pass detects.
    async fn recreate(&self, name: &MemberName, config: &MemberConfig) -> Result<(), KubernetesError> {
        let cluster = Arc::clone(&self.parsed()?.cluster);
        let member = self.objects.existing_member(name)?;
        let spec = &member.object.spec;
        let serial = spec.serial.cast_unsigned();
        let desired = render::new_member(&cluster, name, serial, config, &self.pod_settings(config)?, None);

        let is_pvc_outdated = spec.version != config.version || spec.transport != config.transport;
        if is_pvc_outdated && let Some(pvc) = self.objects.pvc(&name.0) {
            let transport = render::transport_annotation(&config.transport);
            let annotations = json!({ labels::VERSION: config.version, labels::TRANSPORT: transport });
            let change = json!({ "metadata": { "annotations": annotations } });
            self.objects
                .writer
                .change::<PersistentVolumeClaim>(&pvc.identity, change)
                .await?;
        }

        let old = template_fields(spec);
        let new = template_fields(&desired.spec);
        if old != new {
            // A merge patch keeps the fields that it omits, so removed fields are set to null.
            let mut change = patch::replacing(&old, new);
            // The member stays drained until it is serving with the new template.
            let since = spec.draining.clone().unwrap_or_else(|| format!("{:.3}", Timestamp::now()));
            if let Some(fields) = change.as_object_mut() {
                fields.insert("draining".to_owned(), json!(since));
            }

            self.objects
                .writer
                .change::<EtcdMember>(&member.identity, json!({ "spec": change }))
                .await?;
        }

        self.stop(name).await
    }

    async fn update_in_place(&self, name: &MemberName) -> Result<(), KubernetesError> {
        let parsed = self.parsed()?;
        let member = self.objects.existing_member(name)?;
        let context = self.shared.render_context(&self.objects.namespace);
        Box::pin(self.in_place.apply(&self.objects, &parsed.cluster, &context, &member)).await
    }

    async fn snapshot(&self, name: &MemberName, to: Minor) -> Result<(), KubernetesError> {
        Box::pin(self.request_snapshot(name, to)).await
    }

    /// Asks the guard, because the operator has no peer certificate if the CA is external.
    async fn reopen_stream(
        &self,
        name: &MemberName,
        _client: &MemberClient,
        stream: IdleStream,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let member = self.objects.existing_member(name)?;
        let pod = self.objects.pod(&name.0);

        Ok(self
            .shared
            .guards
            .reconnect(pod.as_deref(), &name.0, &member.identity.uid, stream)
            .await?)
    }

    async fn drain(&self, name: &MemberName, draining: bool) -> Result<(), KubernetesError> {
        let member = self.objects.existing_member(name)?;
        let now = format!("{:.3}", Timestamp::now());
        let change = if draining {
            json!({ "draining": now })
        } else {
            json!({ "draining": null, "returned": now })
        };

        Ok(self
            .objects
            .writer
            .change::<EtcdMember>(&member.identity, json!({ "spec": change }))
            .await?)
    }

    /// Deletes a member's objects in an order that is safe to resume after a crash. The EtcdMember is deleted
    /// last, because it causes the next pass to repeat this step.
    async fn discard(&self, name: &MemberName) -> Result<(), KubernetesError> {
        let parsed = self.parsed()?;
        let keeps_data = self.has_replaced_data(&parsed, name);

        if let Some(member) = self.objects.member(name) {
            self.record_highest_serial(&member).await?;
            if !member.object.spec.discarded {
                self.objects
                    .writer
                    .change::<EtcdMember>(&member.identity, json!({ "spec": { "discarded": true } }))
                    .await?;
            }
        }

        if let Some(pvc) = self.objects.pvc(&name.0)
            && pvc.cluster_uid.as_deref() == Some(self.objects.uid.as_str())
            && !pvc.identity.deleting
        {
            if keeps_data {
                self.objects.writer.detach_pvc(&pvc.identity, &self.objects.name).await?;
            } else {
                self.objects.writer.delete::<PersistentVolumeClaim>(&pvc.identity).await?;
            }
        }

        self.delete_pod(&name.0).await?;

        if let Some(member) = self.objects.member(name) {
            self.objects.writer.delete::<EtcdMember>(&member.identity).await?;
        }
        Ok(())
    }

    async fn add_authority(&self, side: Side) -> Result<(), KubernetesError> {
        let cluster = Arc::clone(&self.parsed()?.cluster);
        self.enqueue_members(self.shared.certificates(&cluster).add_authority(side).await)
    }

    async fn use_authority(&self, side: Side, id: &CaId) -> Result<(), KubernetesError> {
        let cluster = Arc::clone(&self.parsed()?.cluster);
        self.enqueue_members(Box::pin(self.shared.certificates(&cluster).use_authority(side, id)).await)
    }

    async fn drop_authority(&self, side: Side, id: &CaId) -> Result<(), KubernetesError> {
        let cluster = Arc::clone(&self.parsed()?.cluster);
        self.enqueue_members(Box::pin(self.shared.certificates(&cluster).drop_authority(side, id)).await)
    }

    async fn record_formed(&self, cluster_id: ClusterId) -> Result<(), KubernetesError> {
        let parsed = self.parsed()?;
        let cluster = &parsed.cluster;
        if parsed.record.cluster_id.is_none() {
            Box::pin(self.release_pvcs(cluster, &parsed.desired)).await?;
        }

        let formed = formed::annotation(&self.objects.uid, cluster_id);
        let mut annotations = BTreeMap::from([(labels::FORMED, Some(formed))]);
        annotations.insert(evidence::ORIGIN, Some(evidence::origin(cluster)));

        // The first backup needs the lineage, so the cluster ID is never recorded without it.
        let (message, lineage) = Box::pin(self.restored_data(&parsed)).await?;
        if let Some(message) = message {
            annotations.insert(labels::RESTORED, Some(format!("{cluster_id}/{message}")));
        }
        if let Some(lineage) = lineage {
            annotations.insert(labels::LINEAGE, Some(format!("{cluster_id}/{}", json!(lineage))));
        }

        if self.end_request(annotations.clone()).await? {
            return Ok(());
        }

        let change = json!({ "metadata": { "annotations": annotations } });
        Ok(self
            .objects
            .writer
            .change::<EtcdCluster>(&Identity::from_metadata(&cluster.metadata), change)
            .await?)
    }

    async fn withdraw_restore(&self, withdrawal: &Withdrawal) -> Result<(), KubernetesError> {
        self.end_request([(labels::REPLACE_DATA_REFUSED, Some(withdrawal.to_string()))].into())
            .await
            .map(drop)
    }

    async fn record_join(&self, join: &Join) -> Result<(), KubernetesError> {
        self.write_join(join).await
    }

    async fn confirm(&self, step: &Step) -> Result<(), KubernetesError> {
        let member = step.member();
        if member.is_empty() {
            return Ok(());
        }

        let is_current = self
            .objects
            .writer
            .refresh(&self.objects.namespace, &self.objects.name, member)
            .await?;
        if !is_current {
            return Err(KubernetesError::Stale { member: member.to_owned() });
        }
        Ok(())
    }

    fn generation(&self) -> Option<i64> {
        self.objects.cluster().ok()?.metadata.generation
    }

    fn classify(error: &KubernetesError) -> ProblemKind {
        error.problem_kind()
    }

    fn is_stale(error: &KubernetesError) -> bool {
        match error {
            KubernetesError::Stale { .. } => true,
            KubernetesError::Call(error) => error.conflict(),
            _ => false,
        }
    }

    async fn serve(&self, open: &[MemberName], closed: &[MemberName]) -> Result<(), KubernetesError> {
        // The planner has not decided about a Pod that was created since the observation.
        let open: Vec<_> = open
            .iter()
            .filter(|name| self.objects.pod(&name.0).is_some_and(|pod| self.was_observed(&pod)))
            .cloned()
            .collect();

        self.set_gates(&open, closed).await
    }

    /// Opens only readiness gates that were never set, so a drain in progress is not undone.
    async fn keep_serving(&self, voters: &[MemberName]) -> Result<(), KubernetesError> {
        let recreated: Vec<_> = voters.iter().filter(|name| self.is_recreated_voter(name)).cloned().collect();
        self.set_gates(&recreated, &[]).await
    }

    /// Passes the auth state to the user controller, which issues credentials outside the reconcile pass.
    fn distribute_credentials(&self, store: &Arc<AuthStore>, world: &World) {
        self.shared
            .rejected_logins
            .lock()
            .insert(self.objects.uid.clone(), world.rejected_logins.clone());
        self.shared
            .users
            .in_etcd
            .lock()
            .insert(self.objects.uid.clone(), Arc::clone(store));

        if !self.is_idle() && world.desired.users.as_ref().is_some_and(|users| !users.is_empty()) {
            self.shared.users.changed.notify_one();
        }
    }

    async fn complete_status(&self, world: &World, status: &mut ClusterStatus) {
        Box::pin(self.add_to_status(world, status)).await;
    }

    async fn end_pass(&self, world: &World, status: &ClusterStatus) {
        Box::pin(self.withdraw_from_failed_nodes(world)).await;
        Box::pin(self.mark_outdated_pvcs(world)).await;

        *self.observed.lock() = None;
        let now = Timestamp::now();
        self.idleness.lock().end_pass(Facts::new(world, status, now), now);
        self.share_idleness(self.is_idle());
        self.set_missing_role(world.missing_role.clone());
    }

    async fn publish(&self, status: &ClusterStatus) -> Result<(), KubernetesError> {
        // Publish even if the spec cannot be parsed, because the status is where users see that error.
        Ok(self
            .objects
            .writer
            .write_status(&self.objects.view()?.identity, status, self.published().as_ref())
            .await?)
    }

    async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl KubernetesPlatform {
    /// Returns the Pod settings that the planner has chosen. Without any, returns those of a valid spec, or of a voter.
    pub(super) fn pod_settings(&self, config: &MemberConfig) -> Result<PodSettings, KubernetesError> {
        if let Some(pod) = config.pod() {
            return Ok(pod.clone());
        }

        let parsed = self.parsed()?;
        Ok(match self.objects.members().iter().find(|member| member.votes()) {
            Some(voter) if parsed.desired.is_unfit() => render::member_pod(&voter.object.spec),
            _ => render::desired_pod(&parsed.cluster, config.version),
        })
    }

    async fn create_member(
        &self,
        name: &MemberName,
        serial: u64,
        config: &MemberConfig,
        admission: Option<&Admission>,
        predecessor: Option<&MemberName>,
    ) -> Result<(), KubernetesError> {
        let parsed = self.parsed()?;
        let cluster = &parsed.cluster;
        let pod = self.pod_settings(config)?;
        let mut member = render::new_member(cluster, name, serial, config, &pod, admission.cloned());

        if member.spec.restores.is_some()
            && let Some(replaced_id) = parsed.record.cluster_id
        {
            member
                .annotations_mut()
                .insert(labels::REPLACES.to_owned(), replaced_id.to_string());
        }
        if member.spec.restores.is_some()
            && security::requires_auth(&parsed.desired, security_record(cluster))
        {
            member
                .annotations_mut()
                .insert(labels::REQUIRES_AUTH.to_owned(), "true".to_owned());
        }

        let annotations = member.annotations_mut();
        if let Some(predecessor) = predecessor {
            annotations.insert(labels::SUCCEEDS.to_owned(), predecessor.to_string());
        }
        if let Some(size) = Storage::volume_size(cluster.spec.storage.as_ref()) {
            annotations.insert(labels::VOLUME_SIZE.to_owned(), size.0);
        }

        self.objects.resource_defaults().mark(&mut member);

        if admission.is_none() {
            Box::pin(self.try_reservation(&member, &pod)).await?;
        }
        Ok(self.objects.writer.create_member(&member).await?)
    }

    async fn delete_pod(&self, name: &str) -> Result<(), KubernetesError> {
        if let Some(pod) = self.objects.pod(name)
            && !pod.identity.deleting
        {
            self.objects.writer.delete::<Pod>(&pod.identity).await?;
        }
        Ok(())
    }

    /// Returns whether a member has data that a restore is replacing.
    fn has_replaced_data(&self, parsed: &ParsedCluster, name: &MemberName) -> bool {
        // The observed request decides, so that the data is kept even if the request is canceled during the switch.
        let is_restoring = parsed.record.cluster_id.is_some()
            && parsed.cluster.annotations().contains_key(labels::REPLACE_DATA);
        if !is_restoring {
            return false;
        }
        let Some(member) = self.objects.member(name) else {
            return true;
        };

        // Neither a member that is only reserved nor the new cluster's member has any of the former data.
        let is_reserved = member.object.spec.admission.is_none() && !member.started();
        !is_reserved && !render::succeeds(&member.object, &parsed.cluster)
    }

    /// Copies the serial of the newest member to the EtcdCluster, so that it is not assigned again.
    async fn record_highest_serial(&self, member: &MemberView) -> Result<(), KubernetesError> {
        // An earlier step of this pass may have raised the serial.
        let cluster = self.objects.cluster()?;
        let recorded = cluster
            .annotations()
            .get(labels::SERIAL)
            .and_then(|text| text.parse::<i64>().ok());
        let highest = self.objects.members().iter().map(|member| member.object.spec.serial).max();

        let serial = member.object.spec.serial;
        if highest == Some(serial) && recorded < Some(serial) {
            self.objects
                .writer
                .annotate_cluster(
                    &Identity::from_metadata(&cluster.metadata),
                    labels::SERIAL,
                    &serial.to_string(),
                )
                .await?;
        }
        Ok(())
    }

    /// Returns whether a voter that is not draining has a Pod whose readiness gate was never set.
    fn is_recreated_voter(&self, name: &MemberName) -> bool {
        let (Some(member), Some(pod)) = (self.objects.member(name), self.objects.pod(&name.0)) else {
            return false;
        };

        let should_serve = member.votes() && member.object.spec.draining.is_none();
        should_serve && pod.in_service.is_none() && pod.owner.as_ref() == Some(&member.identity.uid)
    }

    /// Queues all members, so that their certificates follow a CA change immediately. Does so after an error
    /// too, because the write may have succeeded.
    fn enqueue_members(&self, result: Result<(), KubernetesError>) -> Result<(), KubernetesError> {
        for member in self.objects.members() {
            self.shared.enqueue_member(member.identity.key());
        }
        result
    }
}

/// Returns the fields that change when a member is recreated.
fn template_fields(spec: &EtcdMemberSpec) -> Value {
    json!({
        "version": spec.version,
        "image": spec.image,
        "imagePullPolicy": spec.image_pull_policy,
        "options": spec.options,
        "transport": spec.transport,
        "podTemplate": spec.pod_template,
    })
}

#[cfg(test)]
#[test]
fn only_a_changed_object_makes_a_step_stale() {
    let rejected = |reason: &str, code: u16| {
        let status = kube::core::Status { reason: reason.into(), code, ..Default::default() };
        let source = kube::Error::Api(Box::new(status));
        KubernetesError::Call(crate::error::failed::<PersistentVolumeClaim>("delete", "demo-a", source))
    };

    assert!(KubernetesPlatform::is_stale(&KubernetesError::Stale { member: "demo-a".into() }));
    assert!(KubernetesPlatform::is_stale(&rejected("Conflict", 409)));
    assert!(!KubernetesPlatform::is_stale(&rejected("AlreadyExists", 409)));
    assert!(!KubernetesPlatform::is_stale(&rejected("Forbidden", 403)));
}

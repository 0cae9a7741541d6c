//! The first stage of a reconcile pass: maintains the per-cluster objects, and makes the changes to Pods and PVCs that cannot
//! keep a member from serving.

use std::sync::Arc;

use quorate_api::EtcdCluster;
use quorate_plan::{Desired, SpecProblem, transport::Listen};

use super::{
    backup_query::QueryContext, cluster::KubernetesPlatform, desired::sources, effective::EffectiveCluster,
    formed::formed, inheritance::awaits_data, parsed::ParsedCluster, velero,
};
use crate::{
    cache::cached::MemberView,
    error::{KubernetesError, RenderError},
    labels, render,
    resources::{ensure::ensure, update_in_place::record_applied},
};

/// How many consecutive passes a transient error may fail. After that it is only reported, so that an object such as
/// the PodDisruptionBudget, whose admission webhook may time out for hours, does not stop the repair of members.
const TRANSIENT_RETRIES: u32 = 2;

impl KubernetesPlatform {
    /// Creates or updates the cluster's objects. Writes nothing if they are up to date.
    ///
    /// Returns each failure that does not prevent the members from being managed, such as a
    /// rejected client Service or PodDisruptionBudget.
    ///
    /// # Errors
    /// Fails if the API server is unavailable, or if the peer Service, through which members find each other,
    /// cannot be created.
    pub(crate) async fn ensure_objects(&self) -> Result<Vec<SpecProblem>, KubernetesError> {
        let cluster = self.objects.cluster()?;
        if let Some(annotation) = super::formed::damaged_annotation(&cluster) {
            let message =
                format!("the annotation {annotation} is damaged; restore it from a copy, or remove it");
            return Err(KubernetesError::Refused { name: self.objects.name.clone(), reason: message });
        }
        Box::pin(self.resume_restored(&cluster)).await?;

        let is_new = formed(&cluster).is_none() && velero::evidence::former_cluster(&cluster).is_none();
        if cluster.spec.join().is_some() && is_new && self.objects.members().is_empty() {
            Box::pin(self.inherit_for_join(&cluster)).await?;
            match Box::pin(self.begin_join(&cluster)).await {
                Err(KubernetesError::Join(reason)) => {
                    return Ok(vec![SpecProblem::not_applied(format!("spec.bootstrap.join: {reason}"))]);
                }
                migration => migration?,
            }
        }

        let effective = EffectiveCluster::from_cache(&self.objects)?;
        let cluster = Arc::clone(&effective.cluster);

        let peer_service = self.ensure_peer_service(&cluster).await?;

        // Clients also use the members of a former cluster that are still running.
        let members = [self.objects.members(), self.objects.orphaned_members()].concat();
        let parsed = ParsedCluster::new(&self.objects, effective)?;
        let desired = &parsed.desired;
        Box::pin(self.prepare_first_members(&cluster, desired)).await?;

        let voters = members.iter().filter(|member| member.votes()).count();
        let budget = if self.must_block_evictions(&parsed, &members) {
            render::budget_without_evictions(&cluster, voters)
        } else {
            render::budget(&cluster, voters)
        };

        let mut results = vec![
            ("the peer Service", peer_service),
            ("the metadata of a member", Box::pin(self.ensure_member_metadata(&cluster)).await),
            ("an EtcdMember", record_applied(&self.objects, &cluster).await),
            ("the client Service", self.ensure_client_service(&cluster, &members).await),
        ];
        if !self.skips_secrets() {
            let certificates = self.shared.certificates(&cluster);
            results.extend([
                ("the metadata of a Secret", Box::pin(self.ensure_secret_metadata(&cluster, desired)).await),
                ("the admin credentials Secret", Box::pin(self.ensure_login_secret(&cluster, desired)).await),
                ("the source of certificates", Box::pin(certificates.ensure_sources(desired)).await),
                ("the client Secret", certificates.ensure_client_secret(desired).await),
                ("the backup key Secret", certificates.ensure_digest_key().await),
                ("the owner of the CA Secrets", Box::pin(self.ensure_secret_owners(&cluster, desired)).await),
            ]);
        }
        let budgets = &self.objects.writer.stores.budgets;
        results.push(("the PodDisruptionBudget", ensure(&self.objects, budgets, &budget).await));
        let mut problems = self.tolerate_failures(results)?;

        let mut pvcs = self.objects.pvcs();
        pvcs.retain(|pvc| pvc.cluster_uid.as_ref() == Some(&self.objects.uid));
        let members = self.objects.members();
        let failures = self.volumes.ensure(&self.objects.writer, &cluster, &members, &pvcs).await;
        problems.extend(failures.into_iter().map(SpecProblem::not_applied));

        self.ensure_tolerations().await;
        self.requests.ensure(&self.shared.certificates(&cluster)).await;

        *self.ensured.lock() = Some(parsed);
        Ok(problems)
    }

    /// Returns a failed update as the inner error, because the members still find each other.
    async fn ensure_peer_service(
        &self,
        cluster: &EtcdCluster,
    ) -> Result<Result<(), KubernetesError>, KubernetesError> {
        let services = &self.objects.writer.stores.services;
        let exists = services
            .get(&self.objects.namespace, &labels::peer_service(&self.objects.name))
            .is_some();

        match ensure(&self.objects, services, &render::peer_service(cluster)).await {
            Err(error @ KubernetesError::Call(_)) if exists => Ok(Err(error)),
            result => result.map(Ok),
        }
    }

    async fn prepare_first_members(
        &self,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<(), KubernetesError> {
        let context = self.shared.render_context(&self.objects.namespace);
        let asker = QueryContext { objects: &self.objects, cluster, desired, context };

        self.inherit_credentials(&asker).await?;
        self.ensure_backup_revision(&asker).await;
        Ok(())
    }

    fn must_block_evictions(&self, parsed: &ParsedCluster, members: &[Arc<MemberView>]) -> bool {
        // Without permission to read nodes, no member would ever move, and every drain would hang.
        let moves_on_drain = parsed.cluster.spec.replaces_on_drain() && !self.nodes.is_forbidden();
        // A PVC that is being deleted goes with its Pod.
        let needs_rescue = members.iter().any(|member| {
            member.votes() && self.objects.pvc(&member.identity.name).is_some_and(|pvc| pvc.identity.deleting)
        });

        moves_on_drain || needs_rescue
    }

    /// Returns a problem for each object that could not be written, or the first error that has to fail the pass.
    fn tolerate_failures(
        &self,
        results: Vec<(&str, Result<(), KubernetesError>)>,
    ) -> Result<Vec<SpecProblem>, KubernetesError> {
        let has_transient_error = results.iter().any(|(_, result)| result.as_ref().is_err_and(is_transient));
        let may_retry = {
            let mut failures = self.transient_failures.lock();
            *failures = if has_transient_error {
                failures.saturating_add(1)
            } else {
                0
            };
            *failures <= TRANSIENT_RETRIES
        };

        let mut problems = Vec::new();
        for (description, result) in results {
            match result {
                // `render::not_applied` already reports invalid templates.
                Ok(()) | Err(KubernetesError::Render(RenderError::Template { .. })) => {}
                Err(error) if error.is_caused_by_deletion() => return Err(error),
                Err(error) if may_retry && is_transient(&error) => return Err(error),
                Err(error) => problems.push(SpecProblem {
                    kind: error.problem_kind(),
                    message: format!("cannot reconcile {description}: {error}"),
                }),
            }
        }

        Ok(problems)
    }

    async fn ensure_login_secret(
        &self,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<(), KubernetesError> {
        if self.awaited_credentials().is_some() {
            return Ok(());
        }

        let desired = Desired { users: Box::pin(self.desired_users(cluster)).await, ..desired.clone() };
        let known = self.password.lock().clone().flatten();
        // Restored data may have authentication enabled, whatever the spec says.
        let is_restoring = awaits_data(cluster) && render::first_data(cluster).is_some();
        if known.is_some() || desired.needs_password() || (is_restoring && !desired.knows_clients()) {
            let password = self.shared.certificates(cluster).ensure_password(known).await?;
            *self.password.lock() = Some(Some(password));
        }
        Ok(())
    }

    async fn ensure_client_service(
        &self,
        cluster: &EtcdCluster,
        members: &[Arc<MemberView>],
    ) -> Result<(), KubernetesError> {
        let in_use = members.iter().filter(|member| !member.object.spec.discarded);
        let mut listens: Vec<_> = in_use.map(|member| member.object.spec.transport.client.listen).collect();
        if listens.is_empty() {
            // Match the members that are about to be created.
            let uses_tls = sources(&self.objects, cluster).client.under_tls();
            listens.push(if uses_tls { Listen::Tls } else { Listen::Plain });
        }

        let services = &self.objects.writer.stores.services;
        let name = labels::client_service(&self.objects.name);
        let service = match render::client_service(cluster, &listens) {
            // An invalid template leaves an existing Service unchanged, but clients are not left without one.
            Err(_) if services.get(&self.objects.namespace, &name).is_none() => {
                let mut plain = cluster.clone();
                plain.spec.services = None;
                render::client_service(&plain, &listens)
            }
            rendered => rendered,
        };

        let result = ensure(&self.objects, services, &service?).await;
        *self.lacks_service.lock() =
            result.is_err() && services.get(&self.objects.namespace, &name).is_none();
        result
    }
}

fn is_transient(error: &KubernetesError) -> bool {
    matches!(error, KubernetesError::Call(call) if call.is_transient())
}

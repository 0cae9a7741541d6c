//! Applies a change of `spec.commonMetadata` to the Secrets and the members' objects that exist.
//!
//! A member's Pod, PVC and Secret are created with the metadata of its EtcdMember, which is patched last. An edit that a
//! policy denies for the running Pod thus never keeps that Pod from being recreated.

use kube::{ResourceExt, core::ObjectMeta};
use quorate_api::{BackupPolicy, CommonMetadata, EtcdCluster, EtcdMember};
use quorate_plan::{Desired, Side};
use serde_json::json;

use super::{cluster::KubernetesPlatform, kept_secrets::secret_names};
use crate::{
    api_server::writes::CachedKind,
    cache::{
        cached::{MemberView, PodView},
        partial_types::{PersistentVolumeClaim, Pod},
        store::Identity,
    },
    error::{CallError, KubernetesError},
    labels,
    render::{self, common_metadata},
};

impl KubernetesPlatform {
    /// Updates the Secrets that this pass reads anyway.
    pub(super) async fn ensure_secret_metadata(
        &self,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<(), KubernetesError> {
        let name = &self.objects.name;
        let sides = Side::ALL.into_iter().filter(|side| desired.tls.get(*side).under_tls());

        let mut names = secret_names(name, sides);
        if matches!(*self.password.lock(), Some(Some(_))) {
            names.push(labels::login_secret(name));
        }
        if cluster.spec.backup.as_ref().and_then(BackupPolicy::recipients).is_some() {
            names.push(labels::digest_key_secret(name));
        }

        let common = common_metadata::desired(cluster);
        for name in names {
            self.update_secret(&name, &common).await?;
        }
        Ok(())
    }

    /// Updates the objects of every member, and returns the first error.
    pub(super) async fn ensure_member_metadata(&self, cluster: &EtcdCluster) -> Result<(), KubernetesError> {
        let mut result = Ok(());
        for member in self.objects.members().iter().filter(|member| !member.object.spec.discarded) {
            result = result.and(Box::pin(self.update_member(cluster, member)).await);
        }
        result
    }

    async fn update_member(&self, cluster: &EtcdCluster, member: &MemberView) -> Result<(), KubernetesError> {
        let name = &member.identity.name;
        let common = common_metadata::desired(cluster);
        let record = common_metadata::record(&common);
        let stored = common_metadata::stored_record(&member.object.metadata);

        if let Some(pod) = self.objects.pod(name)
            && is_in_use(&pod, member)
            && pod.common_metadata != record
        {
            let own = self.own_pod_metadata(member)?;
            self.update::<Pod>(&pod.identity, pod.common_metadata.as_deref(), &common, &own)
                .await?;
        }

        if let Some(pvc) = self.objects.pvc(name)
            && !pvc.identity.deleting
        {
            let template = render::pvc_metadata(cluster.spec.storage.as_ref()).unwrap_or_default();
            let own = ObjectMeta {
                labels: Some(template.labels),
                annotations: Some(template.annotations),
                ..ObjectMeta::default()
            };
            self.update::<PersistentVolumeClaim>(
                &pvc.identity,
                pvc.common_metadata.as_deref(),
                &common,
                &own,
            )
            .await?;
        }

        // A new EtcdMember may have adopted an older Secret.
        let may_differ = stored != record.as_deref() || (record.is_some() && !self.skips_secrets());
        if may_differ && !member.object.spec.transport.is_default() {
            self.update_secret(&labels::member_secret(name), &common).await?;
        }

        Ok(self
            .update::<EtcdMember>(&member.identity, stored, &common, &ObjectMeta::default())
            .await?)
    }

    /// Returns the metadata that a member's Pod has from the operator and from its template.
    fn own_pod_metadata(&self, member: &MemberView) -> Result<ObjectMeta, KubernetesError> {
        let mut without_common = member.object.clone();
        without_common.annotations_mut().remove(labels::COMMON_METADATA);

        let context = self.shared.render_context(&self.objects.namespace);
        Ok(render::pod(&without_common, true, &context)?.metadata)
    }

    async fn update<K: CachedKind>(
        &self,
        object: &Identity,
        stored: Option<&str>,
        common: &CommonMetadata,
        own: &ObjectMeta,
    ) -> Result<(), CallError> {
        let Some(patch) = common_metadata::patch(stored, common, own) else {
            return Ok(());
        };

        match self.objects.writer.change::<K>(object, json!({ "metadata": patch })).await {
            Err(error) if error.not_found() => Ok(()),
            result => result,
        }
    }

    async fn update_secret(&self, name: &str, common: &CommonMetadata) -> Result<(), CallError> {
        let secrets = &self.shared.secrets;
        let Some(secret) = secrets.get_recent(&self.objects.namespace, name).await? else {
            return Ok(());
        };
        if secret.cluster_uid.as_ref() != Some(&self.objects.uid) {
            return Ok(());
        }

        secrets.set_common_metadata(&secret, common).await
    }
}

fn is_in_use(pod: &PodView, member: &MemberView) -> bool {
    !pod.identity.deleting && pod.owner.as_ref() == Some(&member.identity.uid)
}

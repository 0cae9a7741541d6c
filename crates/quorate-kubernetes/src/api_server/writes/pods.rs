//! Creates Pods, and adapts the operator's defaults if the namespace does not admit them.

use k8s_openapi::api::core::v1;
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tracing::info;

use super::{ApiWriter, MemberObject, Result};
use crate::{cache::partial_types::Pod, error::CallError, render};

impl ApiWriter {
    /// Creates a member's Pod and caches it. `template` is the user's template, which `pod` already includes.
    pub(crate) async fn create_member_pod(&self, pod: &v1::Pod, template: Option<&Value>) -> Result<()> {
        let created = self.create_pod::<Pod>(pod, template, false).await?;
        self.cache_response(created);
        Ok(())
    }

    /// Creates a Pod that works with backups. The result is not added to the cache of member Pods.
    pub(crate) async fn create_backup_pod(&self, pod: &v1::Pod, template: Option<&Value>) -> Result<Pod> {
        self.create_pod(pod, template, false).await
    }

    /// Creates a member's Pod in a dry run. The API server notices the member's current Pod only after admission.
    pub(crate) async fn try_member_pod(&self, pod: &v1::Pod, template: Option<&Value>) -> Result<()> {
        match self.create_pod::<Pod>(pod, template, true).await {
            Err(error) if error.already_exists() => Ok(()),
            result => result.map(drop),
        }
    }

    async fn create_pod<K>(&self, pod: &v1::Pod, template: Option<&Value>, dry_run: bool) -> Result<K>
    where
        K: Resource<DynamicType = ()> + DeserializeOwned,
    {
        let with_placement = Box::pin(self.with_store_placement(pod)).await;
        let pod = with_placement.as_deref().unwrap_or(pod);

        let mut refusal = match self.post(pod, dry_run).await {
            Err(refusal) => refusal,
            created => return created,
        };

        let fallback = Pod::otherwise(pod, &refusal).map(Box::new);
        if let Some(fallback) = fallback.as_deref() {
            refusal = match self.post(fallback, dry_run).await {
                Err(refusal) => refusal,
                created => return created,
            };
        }

        if !refusal.breaks_limit_range() {
            return Err(refusal);
        }

        let pod = fallback.as_deref().unwrap_or(pod);
        // Boxed, because this rare path holds several copies of the Pod.
        Box::pin(self.create_within_limit_range(pod, template, refusal, dry_run)).await
    }

    /// A dry run shows which limits the namespace applies, so this needs no permission to read LimitRanges.
    async fn create_within_limit_range<K>(
        &self,
        pod: &v1::Pod,
        template: Option<&Value>,
        refusal: CallError,
        dry_run: bool,
    ) -> Result<K>
    where
        K: Resource<DynamicType = ()> + DeserializeOwned,
    {
        let bare = render::without_default_resources(pod, template);
        if bare == *pod {
            return Err(refusal);
        }

        // The last resort below is this Pod, so a dry run need not find the limits.
        if dry_run {
            return self.post(&bare, true).await;
        }

        let admitted: v1::Pod = self.post(&bare, true).await?;
        info!(
            pod = pod.name_any(),
            namespace = pod.namespace(),
            "adapting the default requests and limits to the namespace's LimitRange"
        );

        match self.create(&render::within_limits_of(&admitted, pod, template)).await {
            // The LimitRange also has a minimum, or a maximum ratio of limit to request.
            Err(refusal) if refusal.breaks_limit_range() => self.create(&bare).await,
            created => created,
        }
    }
}

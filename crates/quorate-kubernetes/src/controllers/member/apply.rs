//! Creates and repairs the objects of one member: labels, certificates, PVC and Pod.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::EtcdMember;
use quorate_plan::{Eviction, elapsed};
use serde_json::json;
use tracing::info;

use super::{
    attempts::Attempts,
    plan::{self, MemberPlan},
};
use crate::{
    api_server::writes::CachedKind,
    cache::{
        cached::{ClusterView, MemberView, PodView, PvcView},
        partial_types::{PersistentVolumeClaim, Pod},
        store::{Identity, Key},
        watch::Stores,
    },
    controllers::reconcile::Requeue,
    error::{CallError, KubernetesError},
    labels,
    platform::{cluster::Shared, formed, member},
    render,
    resources::references,
};

/// How long a Pod may take to start before the controller looks for the cause.
const POD_STARTUP: Duration = Duration::from_secs(5);

/// A member that needs reconciling, with its cached objects.
struct MemberObjects {
    member: Arc<MemberView>,
    cluster: Arc<ClusterView>,
    pod: Option<Arc<PodView>>,
    pvc: Option<Arc<PvcView>>,
    /// Whether etcd was ever started on its volume.
    started: bool,
}

impl MemberObjects {
    /// A member that never ran still gets its Pod: a cluster forms, and a learner joins, before hibernation.
    fn is_asleep(&self) -> bool {
        let Ok(cluster) = &self.cluster.object else {
            return false;
        };
        self.started && cluster.spec.asleep && formed::formed_with(cluster, &self.member.object).is_some()
    }

    /// A cluster owns the PVCs of its initial members until it has formed, whatever its deletion policy.
    fn render_pvc(&self) -> Option<v1::PersistentVolumeClaim> {
        let member = &self.member.object;
        let mut pvc = render::pvc(member)?;

        if let Ok(cluster) = &self.cluster.object
            && formed::formed(cluster).is_none()
            && render::is_initial_member(member)
        {
            pvc.metadata.owner_references = Some(vec![render::blocking_owner(cluster.as_ref())]);
        }
        Some(pvc)
    }
}

fn is_late(pod: &PodView) -> bool {
    pod.container.running.is_none()
        && pod.created.is_some_and(|at| elapsed(at, Timestamp::now()) >= POD_STARTUP)
}

/// Returns whether an error would recur in the next attempt to issue a member's certificates.
fn prevents_issuance(error: &KubernetesError) -> bool {
    match error {
        KubernetesError::Leaf(_) => true,
        KubernetesError::Call(error) => !error.is_transient(),
        _ => false,
    }
}

fn find_objects(stores: &Stores, Key { namespace, name }: &Key) -> Option<MemberObjects> {
    let member = stores.members.get(namespace, name)?.readable()?;
    let cluster = stores.clusters.get(namespace, &member.object.spec.cluster)?;

    // A member without its cluster is about to be garbage collected.
    let is_own = cluster.identity.uid == member.object.spec.cluster_uid && !cluster.identity.deleting;
    let is_paused = cluster.object.as_ref().is_ok_and(|cluster| cluster.spec.paused);
    if !is_own || is_paused {
        return None;
    }

    Some(MemberObjects {
        pod: stores.pods.get(namespace, name),
        pvc: stores.claims.get(namespace, name),
        started: member::started(&member, formed::may_have_formed(&cluster, &member.object), None),
        member,
        cluster,
    })
}

/// Returns whether the member still exists and has not been discarded, so that it still needs a volume.
fn still_needs_volume(stores: &Stores, member: &MemberView) -> bool {
    let Identity { namespace, name, uid, .. } = &member.identity;
    let current = stores.members.get(namespace, name).and_then(|entry| entry.readable());
    current.is_some_and(|current| current.identity.uid == *uid && !current.object.spec.discarded)
}

/// A PVC that is not bound yet.
#[derive(Debug, Clone)]
pub(crate) struct Binding {
    since: Instant,
    /// The `volumeBindingMode` of the PVC's StorageClass, if it could be read.
    mode: Option<String>,
}

/// Creates and repairs the objects of members.
pub(crate) struct MemberController {
    /// State shared by all controllers.
    pub shared: Arc<Shared>,
    /// New PVCs that must be bound before their member's Pod is created.
    binding: Mutex<BTreeMap<Key, Binding>>,
    attempts: Attempts,
    /// The value of [`labels::IMAGE_PULL`] that every member must have.
    image_pull: Option<String>,
}

impl MemberController {
    /// Creates the controller.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, binding: Mutex::default(), attempts: Attempts::default(), image_pull: None }
    }

    /// Sets the registry mirror and pull Secrets of the members.
    pub(crate) fn with_image_pull(self, settings: &render::ImagePull) -> Self {
        Self { image_pull: settings.annotation(), ..self }
    }

    /// Ensures that a member has all of its objects.
    pub(crate) async fn reconcile(&self, key: &Key) -> Requeue {
        let result = self.ensure_member(key).await;

        // The objects of a terminating namespace disappear in any order, and nobody should be told to restore them.
        if result.as_ref().is_err_and(KubernetesError::may_be_caused_by_missing_object)
            && let Err(error) = Box::pin(self.shared.writer.try_empty_secret(&key.namespace)).await
            && error.is_namespace_terminating()
        {
            return Err(error.into());
        }

        result
    }

    async fn ensure_member(&self, key: &Key) -> Requeue {
        let stores = &self.shared.writer.stores;
        let Key { namespace, name } = key;
        if self.shared.writer.terminating.backoff(namespace).is_some() {
            return Ok(None);
        }
        let Some(MemberObjects { member, cluster, pod, pvc, started }) = find_objects(stores, key) else {
            self.shared.rejected_certificates.lock().remove(key);
            return Ok(None);
        };

        if !member.object.labels().contains_key(labels::CLUSTER) {
            self.label::<EtcdMember>(&member.identity, &member).await?;
        }
        if member.object.annotations().get(labels::IMAGE_PULL) != self.image_pull.as_ref() {
            let change = json!({ "metadata": { "annotations": { labels::IMAGE_PULL: self.image_pull } } });
            self.shared.writer.change::<EtcdMember>(&member.identity, change).await?;
        }

        if plan::needs_live_read(&member, pod.as_deref(), pvc.as_deref(), started) {
            self.shared.writer.refresh(namespace, &member.object.spec.cluster, name).await?;
        }

        // An EtcdCluster that cannot be parsed has no certificate settings to apply.
        let renewed = match &cluster.object {
            Ok(cluster) => self.shared.certificates(cluster).ensure_member_secret(&member).await,
            Err(_) => Ok(None),
        };

        // A member that has run gets its Pod with the certificates that it has, if no new ones can be issued.
        if let Err(error) = &renewed {
            let keeps_certificates = started && prevents_issuance(error);
            if !keeps_certificates {
                return renewed;
            }
        }

        // The member may have been discarded in the meantime, and a PVC created for it would be leaked.
        let Some(objects) = find_objects(stores, key) else {
            return Ok(None);
        };
        let delay = self.ensure_objects(&objects).await?;
        if let Some(owners) = render::owners_to_wait(&objects.member.object) {
            let change = json!({ "metadata": { "ownerReferences": owners } });
            self.shared
                .writer
                .change::<EtcdMember>(&objects.member.identity, change)
                .await?;
        }

        let trial_delay = renewed?;
        self.explain_wait(&objects).await?;
        Ok(delay.into_iter().chain(trial_delay).min())
    }

    /// Fails if the member's Pod has been waiting for a while, and an object that it needs is missing.
    async fn explain_wait(
        &self,
        MemberObjects { member, pod, .. }: &MemberObjects,
    ) -> Result<(), KubernetesError> {
        if !pod.as_deref().is_some_and(is_late) {
            return Ok(());
        }

        let context = self.shared.render_context(&member.identity.namespace);
        let pod = Box::new(render::pod(&member.object, true, &context)?);
        Box::pin(references::check(&self.shared.writer, &pod)).await
    }

    /// Creates the member's missing PVC and Pod, restores their labels, and deletes a terminated Pod.
    async fn ensure_objects(&self, objects: &MemberObjects) -> Requeue {
        let MemberObjects { member, pod, pvc, started, .. } = objects;
        let is_asleep = objects.is_asleep();
        let Identity { namespace, name, .. } = &member.identity;
        let key = member.identity.key();
        if pod.as_ref().is_some_and(|pod| pod.ready.is) {
            self.attempts.succeeded(&key);
        }

        let mut delay = None;
        for action in plan::decide(member, pod.as_deref(), pvc.as_deref(), *started) {
            if matches!(action, MemberPlan::MakePod | MemberPlan::DeletePod { .. })
                && let Some(remaining) = self.attempts.remaining_delay(
                    &key,
                    &render::pod_fingerprint(&member.object),
                    Instant::now(),
                )
            {
                // During the backoff, a Pod that the kubelet rejected is kept so that its status shows the
                // reason.
                delay = Some(remaining);
                continue;
            }

            match action {
                MemberPlan::MakeClaim => {
                    if let Some(pvc) = objects.render_pvc() {
                        let created =
                            self.shared.writer.create_for_member::<PersistentVolumeClaim>(&pvc).await;
                        self.refresh_if_exists(member, created).await?;
                    }

                    let stores = &self.shared.writer.stores;
                    if !still_needs_volume(stores, member) {
                        // The member was discarded concurrently, by a step that did not see this PVC.
                        if let Some(pvc) = stores.claims.get(namespace, name) {
                            self.shared.writer.delete_unused::<PersistentVolumeClaim>(&pvc.identity).await?;
                        }
                        return Ok(None);
                    }
                }
                MemberPlan::MakePod if is_asleep => {}
                MemberPlan::MakePod => {
                    delay = self.time_to_bind(namespace, name).await;
                    if delay.is_none() {
                        self.create_pod(objects).await?;
                        delay = Some(POD_STARTUP);
                    }
                }
                MemberPlan::LabelPod => {
                    if let Some(pod) = pod {
                        self.label::<Pod>(&pod.identity, member).await?;
                    }
                }
                MemberPlan::LabelClaim => {
                    if let Some(pvc) = pvc {
                        self.label::<PersistentVolumeClaim>(&pvc.identity, member).await?;
                    }
                }
                MemberPlan::DeletePod { reason } => {
                    info!(member = name, namespace, reason, "member Pod terminated; recreating it");
                    if let Some(pod) = pod {
                        self.shared.writer.delete_unused::<Pod>(&pod.identity).await?;
                        if pod.evicted {
                            self.record_eviction(member, reason).await?;
                        }
                    }
                }
            }
        }

        Ok(delay)
    }

    async fn create_pod(&self, objects: &MemberObjects) -> Result<(), KubernetesError> {
        let MemberObjects { member, started, cluster, .. } = objects;
        let Identity { namespace, name, .. } = &member.identity;

        let mut pod = render::pod(&member.object, *started, &self.shared.render_context(namespace))?;
        if let Ok(cluster) = &cluster.object
            && cluster.spec.requires_initial_check()
        {
            render::require_initial_check(&mut pod);
        }

        let template = member.object.spec.pod_template.as_ref();
        let created = self.shared.writer.create_member_pod(&pod, template).await;
        self.refresh_if_exists(member, created).await?;

        let fingerprint = render::pod_fingerprint(&member.object);
        self.attempts
            .record_creation(member.identity.key(), &fingerprint, Instant::now());
        info!(member = name, namespace, "created member Pod");
        Ok(())
    }

    /// Records an eviction for the cluster's status, because the evicted Pod is deleted at once.
    async fn record_eviction(&self, member: &MemberView, message: String) -> Result<(), CallError> {
        let eviction = json!(Eviction { at: Timestamp::now(), message }).to_string();
        let change = json!({ "metadata": { "annotations": { labels::EVICTION: eviction } } });
        self.shared.writer.change::<EtcdMember>(&member.identity, change).await
    }

    /// Restores the cluster labels on one of a member's objects.
    async fn label<K: CachedKind>(
        &self,
        object: &Identity,
        member: &MemberView,
    ) -> Result<(), KubernetesError> {
        let spec = &member.object.spec;
        let selector = json!({ labels::CLUSTER: spec.cluster, labels::CLUSTER_UID: spec.cluster_uid });
        self.shared
            .writer
            .change::<K>(object, json!({ "metadata": { "labels": selector } }))
            .await?;

        let Identity { name, namespace, .. } = object;
        info!(kind = %K::kind(&()), name, namespace, "restored missing cluster labels");
        Ok(())
    }

    /// Returns how much longer creating the Pod should wait for its new PVC to be bound, if at all.
    async fn time_to_bind(&self, namespace: &str, name: &str) -> Option<Duration> {
        let key = Key::new(namespace, name);
        let pvc = self.shared.writer.stores.claims.get(namespace, name);
        let Some(pvc) = pvc.filter(|pvc| pvc.pending()) else {
            self.binding.lock().remove(&key);
            return None;
        };
        let class = pvc.class.as_ref()?;

        let cached = self.binding.lock().get(&key).cloned();
        let Binding { since, mode } = match cached {
            Some(binding) => binding,
            None => {
                let since = Instant::now();
                // If the StorageClass cannot be read, create the Pod, whose status then shows any problem.
                let class = self.shared.writer.class(class).await.ok().flatten();
                let binding = Binding { since, mode: class.map(|class| class.volume_binding_mode) };
                self.binding.lock().insert(key.clone(), binding.clone());
                binding
            }
        };

        plan::time_to_bind(&mode?, since.elapsed())
    }

    /// Returns the result of creating one of a member's objects. If the object already exists, reads it into the cache
    /// so that the next reconciliation can check its owner.
    async fn refresh_if_exists(
        &self,
        member: &MemberView,
        created: Result<(), CallError>,
    ) -> Result<(), KubernetesError> {
        if created.as_ref().is_err_and(CallError::already_exists) {
            let Identity { namespace, name, .. } = &member.identity;
            self.shared.writer.refresh(namespace, &member.object.spec.cluster, name).await?;
        }
        Ok(created?)
    }
}

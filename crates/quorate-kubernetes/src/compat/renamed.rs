//! The released names of methods that have been renamed.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::core::v1;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use quorate_member::guard::protocol::GuardState;

use crate::api_server::cluster::ClusterObjects;
use crate::api_server::writes::{ApiWriter, MemberObject};
use crate::cache::cached::{PodView, PvcView};
use crate::cache::partial_types::Pod;
use crate::cache::store::Identity;
use crate::certificates::Secrets;
use crate::error::CallError;
use crate::platform::guards::Guards;
use crate::render::Certificate;

impl ClusterObjects {
    #[doc(hidden)]
    pub fn claim(&self, member: &str) -> Option<Arc<PvcView>> {
        self.pvc(member)
    }

    #[doc(hidden)]
    pub fn claims(&self) -> Vec<Arc<PvcView>> {
        self.pvcs()
    }
}

impl ApiWriter {
    #[doc(hidden)]
    pub async fn make_backup_pod(&self, pod: &v1::Pod) -> Result<Pod, CallError> {
        // The caller chose all values, so the Pod is its own template.
        self.create_backup_pod(pod, Some(&serde_json::json!(pod))).await
    }

    #[doc(hidden)]
    pub async fn make_secret(&self, secret: &Secret) -> Result<Secret, CallError> {
        self.create_secret(secret).await
    }

    #[doc(hidden)]
    pub async fn own_secret(
        &self,
        secret: &Identity,
        uid: &str,
        owner: &OwnerReference,
    ) -> Result<Secret, CallError> {
        self.set_secret_owner(secret, uid, owner).await
    }

    #[doc(hidden)]
    pub async fn make_certificate(&self, certificate: &Certificate) -> Result<(), CallError> {
        self.create_certificate(&certificate.clone().into()).await
    }

    #[doc(hidden)]
    pub async fn certificate(&self, namespace: &str, name: &str) -> Result<Option<Certificate>, CallError> {
        Ok(self.read_certificate(namespace, name).await?.map(|found| found.released))
    }

    #[doc(hidden)]
    pub async fn change_certificate(
        &self,
        found: &Certificate,
        desired: &Certificate,
    ) -> Result<(), CallError> {
        self.update_certificate(&found.clone().into(), &desired.clone().into()).await
    }

    #[doc(hidden)]
    pub async fn make<K: MemberObject>(&self, object: &K::Whole) -> Result<(), CallError> {
        self.create_for_member::<K>(object).await
    }

    #[doc(hidden)]
    pub async fn set_claim_aside(&self, claim: &Identity, cluster: &str) -> Result<(), CallError> {
        self.detach_pvc(claim, cluster).await
    }

    #[doc(hidden)]
    pub async fn tie_claim(
        &self,
        claim: &Identity,
        owner: &OwnerReference,
        tied: bool,
    ) -> Result<(), CallError> {
        self.set_pvc_owner(claim, owner, tied).await
    }
}

impl PodView {
    #[doc(hidden)]
    pub fn ended(&self) -> bool {
        self.has_terminated()
    }
}

impl Secrets {
    #[doc(hidden)]
    pub async fn make(&self, secret: &Secret) -> Result<(), CallError> {
        self.create(secret).await
    }
}

impl Guards {
    #[doc(hidden)]
    pub async fn ask(&self, pod: &PodView) -> Option<(GuardState, Option<Timestamp>)> {
        self.query(pod).await
    }
}

//! All writes to the API server, and the uncached reads that precede destructive writes.
//!
//! A write is never retried here. After a lost response, the outcome is determined by reading the object.
//! The response to a write goes into the caches, so no later observation is older than the write.
//!
//! Every method fails if the API server rejects the request or does not respond. A write that failed may
//! still have been applied.

mod backups;
mod certificates;
mod clusters;
mod kinds;
mod members;
mod pods;
mod reads;
mod store_disk;
mod users;
mod warnings;

use std::{fmt::Debug, sync::Arc};

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{Patch, PatchParams, PostParams},
    core::Request,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

pub(crate) use self::kinds::{CachedKind, MemberObject};
pub(crate) use self::warnings::{FAILED_MOUNT, SECRETS_STORE, USUAL_START};
use super::terminating_namespaces::TerminatingNamespaces;
use crate::{
    cache::{store::Identity, watch::Stores},
    error::{CallError, failed},
    labels::MANAGER,
};

type Result<T> = std::result::Result<T, CallError>;

/// Sends requests to the API server and keeps the caches up to date with the responses.
#[derive(Clone)]
pub(crate) struct ApiWriter {
    client: Client,
    /// The caches of the watched objects.
    pub stores: Arc<Stores>,
    /// The namespaces that recently rejected a create because they are terminating.
    pub terminating: Arc<TerminatingNamespaces>,
}

impl ApiWriter {
    /// Creates a writer that records the results of its writes in `stores`.
    pub(crate) fn new(client: Client, stores: Arc<Stores>) -> Self {
        Self { client, stores, terminating: Arc::default() }
    }

    fn api<K>(&self, namespace: &str) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Creates an object and parses the response as `K`, which may be a partial version of `T`.
    async fn create<K, T>(&self, object: &T) -> Result<K>
    where
        K: Resource<DynamicType = ()> + DeserializeOwned,
        T: ResourceExt + Serialize,
    {
        self.post(object, false).await
    }

    /// Like [`Self::create`]. In a dry run, the API server admits the object but does not store it.
    async fn post<K, T>(&self, object: &T, dry_run: bool) -> Result<K>
    where
        K: Resource<DynamicType = ()> + DeserializeOwned,
        T: ResourceExt + Serialize,
    {
        let params = PostParams { field_manager: Some(MANAGER.to_owned()), dry_run };
        let send = async {
            let body = serde_json::to_vec(object).map_err(kube::Error::SerdeError)?;
            let path = K::url_path(&(), object.namespace().as_deref());
            let mut request = Request::new(path).create(&params, body).map_err(kube::Error::BuildRequest)?;
            request.extensions_mut().insert("create");
            self.client.request(request).await
        };

        let created = send.await.map_err(|source| failed::<K>("create", &object.name_any(), source));
        self.track_terminating(object.namespace(), created)
    }

    /// Patches a subresource and caches the result. The patch must include the object's UID.
    async fn patch_subresource<K: CachedKind>(
        &self,
        (verb, subresource): (&'static str, &str),
        object: &Identity,
        change: Patch<Value>,
    ) -> Result<()> {
        let api = self.api::<K>(&object.namespace);
        let changed = api
            .patch_subresource(subresource, &object.name, &PatchParams::default(), &change)
            .await
            .map_err(|source| failed::<K>(verb, &object.name, source))?;

        self.cache_response(changed);
        Ok(())
    }

    /// Caches the response to a write.
    fn cache_response<K: CachedKind>(&self, response: K) {
        K::store(&self.stores).wrote(response.view());
    }

    /// Records the namespace if `result` shows that it is terminating, and returns `result` unchanged.
    fn track_terminating<T>(&self, namespace: Option<String>, result: Result<T>) -> Result<T> {
        if let Some(namespace) = &namespace
            && let Err(error) = &result
            && error.is_namespace_terminating()
        {
            self.terminating.refused(namespace);
        }
        result
    }

    async fn patch<K>(&self, identity: &Identity, mut change: Value) -> Result<K>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        // With the UID in the patch, the API server rejects it if the object was recreated in the meantime.
        if let Some(fields) = change.as_object_mut() {
            let meta = fields.entry("metadata").or_insert_with(|| json!({}));
            if let Some(meta) = meta.as_object_mut() {
                meta.insert("uid".into(), json!(identity.uid));
            }
        }

        self.api::<K>(&identity.namespace)
            .patch(&identity.name, &PatchParams::default(), &Patch::Merge(change))
            .await
            .map_err(|source| failed::<K>("patch", &identity.name, source))
    }
}

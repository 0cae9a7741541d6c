//! Writes to EtcdUsers.

use kube::api::{Patch, PatchParams};
use quorate_api::EtcdUser;
use serde::Serialize;
use serde_json::json;

use super::{ApiWriter, Result};
use crate::{cache::store::Identity, error::failed};

impl ApiWriter {
    /// Updates the status of an EtcdUser, and returns the updated object.
    pub(crate) async fn write_user_status(
        &self,
        user: &Identity,
        status: &(impl Serialize + Sync),
    ) -> Result<EtcdUser> {
        let change = Patch::Merge(json!({ "metadata": { "uid": user.uid }, "status": status }));
        let patched = self
            .api(&user.namespace)
            .patch_status(&user.name, &PatchParams::default(), &change)
            .await;
        patched.map_err(|source| failed::<EtcdUser>("patch the status of", &user.name, source))
    }
}

//! The Secret with the password of the cluster's administrator.

use kube::ResourceExt;
use quorate_pki::Password;
use quorate_plan::auth::ADMIN;

use super::{ClusterCertificates, FRESH};
use crate::{error::KubernetesError, labels, render};

impl ClusterCertificates<'_> {
    /// Reads it.
    pub(crate) async fn password(&self) -> Result<Option<Password>, KubernetesError> {
        let found = self.secret(&labels::login_secret(&self.cluster.name_any()), FRESH).await?;
        Ok(found
            .and_then(|secret| Password::of_login(secret.held.get("username"), secret.held.get("password"))))
    }

    /// The same; where there is none it is made, with the one that is `known` if somebody deleted it.
    pub(crate) async fn ensure_password(&self, known: Option<Password>) -> Result<Password, KubernetesError> {
        if let Some(password) = self.password().await? {
            return Ok(password);
        }
        let name = labels::login_secret(&self.cluster.name_any());
        if self.secret(&name, FRESH).await?.is_some() {
            return Err(KubernetesError::Foreign { kind: "Secret", name });
        }
        let password = known.unwrap_or_else(Password::generate);
        let held = [("username".into(), ADMIN.into()), ("password".into(), password.reveal().into())];
        self.secrets.make(&render::login_secret(self.cluster, name, held.into())).await?;
        Ok(password)
    }
}

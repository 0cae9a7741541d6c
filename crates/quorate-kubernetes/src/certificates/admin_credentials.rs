//! The Secret that holds the cluster's admin credentials.

use kube::ResourceExt;
use quorate_pki::Password;
use quorate_plan::auth::ADMIN;

use super::{ClusterCertificates, PASS_MAX_AGE};
use crate::{error::KubernetesError, labels, render};

impl ClusterCertificates<'_> {
    /// Reads the admin password. Returns `None` if the Secret is missing or holds no admin credentials.
    pub(crate) async fn password(&self) -> Result<Option<Password>, KubernetesError> {
        let found = self.secret(&labels::login_secret(&self.cluster.name_any()), PASS_MAX_AGE).await?;
        Ok(found
            .and_then(|secret| Password::of_login(secret.held.get("username"), secret.held.get("password"))))
    }

    /// Returns the admin password, and creates its Secret if necessary. A deleted Secret is restored with the
    /// `known` password. Without one, a password is generated.
    pub(crate) async fn ensure_password(&self, known: Option<Password>) -> Result<Password, KubernetesError> {
        if let Some(password) = self.password().await? {
            return Ok(password);
        }
        let name = labels::login_secret(&self.cluster.name_any());
        if self.secret(&name, PASS_MAX_AGE).await?.is_some() {
            return Err(KubernetesError::Foreign { kind: "Secret", name });
        }
        let password = known.unwrap_or_else(Password::generate);
        let held = [("username".into(), ADMIN.into()), ("password".into(), password.reveal().into())];
        self.secrets.make(&render::login_secret(self.cluster, name, held.into())).await?;
        Ok(password)
    }
}

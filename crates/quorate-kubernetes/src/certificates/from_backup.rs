//! Stores the credentials from a backup in the Secrets of a cluster without members. No existing Secret is changed.

use kube::ResourceExt;
use quorate_backup::ClusterCredentials;
use quorate_plan::auth::ADMIN;

use super::ClusterCertificates;
use crate::{error::CallError, labels, render};

impl ClusterCertificates<'_> {
    /// Creates a Secret for each of these credentials. Fails if one exists.
    pub(crate) async fn import(&self, credentials: &ClusterCredentials) -> Result<(), CallError> {
        let cluster = self.cluster.name_any();

        let mut secrets = Vec::new();
        if let Some(password) = &credentials.password {
            let data = [("username".into(), ADMIN.into()), ("password".into(), password.reveal().into())];
            secrets.push(render::login_secret(self.cluster, labels::login_secret(&cluster), data.into()));
        }
        for (side, entries) in credentials.sides() {
            secrets.push(render::authority_secret(
                self.cluster,
                labels::authority_secret(&cluster, side),
                entries,
            ));
        }

        for mut secret in secrets {
            // If the spec changes before the cluster has formed, these are the leftovers of another cluster.
            secret
                .annotations_mut()
                .insert(labels::INHERITED_FROM.to_owned(), String::new());
            self.secrets.create(&secret).await?;
        }
        Ok(())
    }
}

//! The cluster's admin credentials: the Secret with the password, and the credentials that a guard borrows.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_etcd::OperatorIdentity;
use quorate_member::guard::protocol::SnapshotCredentials;
use quorate_pki::{Password, Request, SecretKey};
use quorate_plan::{OPERATOR, Side, auth::ADMIN};

use super::{CLIENT_ENTRIES, ClusterCertificates, EntryNames};
use crate::{error::KubernetesError, labels, render};

/// The lifetime of a certificate that a guard borrows. It is checked only when the snapshot starts.
const TEMPORARY_LIFETIME: Duration = Duration::from_secs(3600);

/// Returns a certificate and key with which a guard can act as the operator.
fn borrowed_key_pair(identity: OperatorIdentity) -> Option<(String, SecretKey)> {
    match identity {
        OperatorIdentity::Signed(authorities) => {
            let request = Request { common_name: OPERATOR.into(), names: Vec::new() };
            let issued = authorities
                .issuer()?
                .issue(&request, Timestamp::now(), TEMPORARY_LIFETIME)
                .ok()?;
            Some((issued.certificate, issued.key))
        }
        OperatorIdentity::Kept(stored) => Some((stored.certificate, stored.key)),
        OperatorIdentity::Borrowed(_) | OperatorIdentity::Nothing => None,
    }
}

impl ClusterCertificates<'_> {
    /// Returns the operator's credentials, sealed for the guard of `member`.
    pub(crate) async fn seal_credentials(
        &self,
        member: &str,
        password: Option<Password>,
    ) -> Result<String, KubernetesError> {
        let read = async |name: String, entries: EntryNames| {
            Ok::<_, KubernetesError>(self.secret(&name).await?.and_then(|secret| entries.read(&secret.held)))
        };
        let member_certificate =
            read(labels::member_secret(member), EntryNames::for_member(Side::Client)).await?;
        let stored = read(labels::client_secret(&self.cluster.name_any()), CLIENT_ENTRIES).await?;
        let identity = self.source(Side::Client).await.operator_identity(stored);

        let sealed = borrowed_key_pair(identity).and_then(|(certificate, key)| {
            let credentials = SnapshotCredentials { certificate, key: key.reveal().into(), password };
            credentials.seal(&member_certificate?.key)
        });
        sealed.ok_or_else(|| KubernetesError::Refused {
            name: self.cluster.name_any(),
            reason: format!(
                "the certificates for a snapshot on {member} are missing; see the CertificatesReady condition"
            ),
        })
    }

    /// Reads the admin password. Returns `None` if the Secret is missing or holds no admin credentials.
    pub(crate) async fn password(&self) -> Result<Option<Password>, KubernetesError> {
        let Some(secret) = self.secret(&labels::login_secret(&self.cluster.name_any())).await? else {
            return Ok(None);
        };
        Ok(Password::from_login(secret.held.get("username"), secret.held.get("password")))
    }

    /// Returns the admin password, and creates its Secret if necessary. A deleted Secret is restored with the
    /// `known` password. Without one, a password is generated.
    pub(crate) async fn ensure_password(&self, known: Option<Password>) -> Result<Password, KubernetesError> {
        if let Some(password) = self.password().await? {
            return Ok(password);
        }

        let name = labels::login_secret(&self.cluster.name_any());
        if self.secret(&name).await?.is_some() {
            return Err(KubernetesError::Foreign { kind: "Secret", name });
        }

        let password = known.unwrap_or_else(Password::generate);
        let data = [("username".into(), ADMIN.into()), ("password".into(), password.reveal().into())];
        self.secrets
            .create(&render::login_secret(self.cluster, name, data.into()))
            .await?;
        Ok(password)
    }
}

//! Manages the Secrets of EtcdUsers. There may be thousands, so they are not cached.

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_member::guard::protocol::{CLIENT_PORT, CLIENT_TLS_PORT};
use quorate_pki::{Authorities, Certificate, Password};
use quorate_plan::{Policy, Scheme, Side};

use super::{CACHE_TTL, ClusterCertificates, SecretView};
use crate::{cache::users::UserView, labels, render};

/// The inputs that the Secrets of all users of a cluster share.
pub(crate) struct UserSource {
    authorities: Authorities,
    password: Option<Password>,
    endpoints: String,
}

impl UserSource {
    /// Returns a fingerprint that changes whenever the users' Secrets need an update.
    pub fn mark(&self) -> String {
        [
            self.authorities.mark(),
            self.password.iter().map(Password::fingerprint).collect(),
            self.endpoints.clone(),
        ]
        .concat()
    }
}

impl ClusterCertificates<'_> {
    /// Returns the inputs for user Secrets. Returns `None` if some member does not trust the signing CA yet,
    /// the password cannot be read, or the cluster has no status.
    pub(crate) async fn of_users(&self, with_passwords: bool) -> Option<UserSource> {
        let source = self.source(Side::Client, CACHE_TTL).await;
        let password = if with_passwords { Some(self.password().await.ok()??) } else { None };
        let members = &self.cluster.status.as_ref()?.members;
        let plain = with_passwords
            && members.iter().any(|member| Scheme::of(&member.client_url) == Scheme::Http && member.ready);
        let (scheme, port) = if plain || source.trusted.is_none() {
            ("http", CLIENT_PORT)
        } else {
            ("https", CLIENT_TLS_PORT)
        };
        let endpoints = format!(
            "{scheme}://{}.{}.svc:{port}",
            labels::client_service(&self.cluster.name_any()),
            self.namespace()
        );
        let trusted = source.authorities.issuer().is_none_or(|issuer| source.all_members_trust(issuer.id()));
        trusted.then_some(UserSource { authorities: source.authorities, password, endpoints })
    }

    /// Creates or updates a user's Secret. Returns the expiry time of its certificate, if it has one.
    pub(crate) async fn ensure_user_secret(
        &self,
        user: &UserView,
        source: &UserSource,
    ) -> Result<Option<Timestamp>, String> {
        let (writer, owner) = (&self.secrets.writer, &user.identity);
        let name = format!("{}-etcd", owner.name);
        let found = writer
            .secret(&owner.namespace, &name)
            .await
            .map_err(|error| error.to_string())?
            .map(SecretView::of);
        if found.as_ref().is_some_and(|secret| secret.owner.as_ref() != Some(&owner.uid)) {
            return Err(format!(
                "Secret {name} already exists and is not owned by this EtcdUser, so it is left unchanged; \
                 delete the Secret or rename the EtcdUser"
            ));
        }
        let held = found.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        let desired = source.authorities.user_files(
            &user.name(),
            &source.endpoints,
            source.password.as_ref(),
            &held,
            Timestamp::now(),
            Policy::kubernetes().leaf_life,
        );
        let mut desired = desired.map_err(|error| error.to_string())?;
        let certificate = desired.get("tls.crt").and_then(|pem| Certificate::read(pem).ok());
        desired.retain(|name, text| held.get(name) != Some(text));
        let written = match found {
            None => writer
                .make_secret(&render::user_secret(&owner.namespace, name, (&owner.name, &owner.uid), desired))
                .await
                .map(drop),
            Some(_) if desired.is_empty() => Ok(()),
            Some(secret) => {
                let entries = desired.into_iter().map(|(name, text)| (name, Some(text))).collect();
                writer.change_secret(&secret.identity, &entries).await.map(drop)
            }
        };
        written.map_err(|error| error.to_string())?;
        Ok(certificate.map(|certificate| certificate.until))
    }
}

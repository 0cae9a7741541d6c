//! Manages the Secrets of EtcdUsers. There may be thousands, so they are not cached.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use quorate_member::guard::protocol::{CLIENT_PORT, CLIENT_TLS_PORT};
use quorate_pki::{Authorities, Certificate, Password, SecretKey, in_use, kept};
use quorate_plan::{Policy, Scheme, Side};

use super::{CACHE_TTL, ClusterCertificates, SecretView};
use crate::{
    cache::users::UserView,
    labels::{self, restore_of},
    render,
};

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

    /// Returns whether Velero restored a Secret that the operator wrote for `user`. A user's Secret has no
    /// labels of its own, so the proof is that it holds this cluster's credentials for that user.
    fn is_restored(&self, secret: &Secret, user: &str) -> bool {
        let held = SecretView::of(secret.clone()).held;
        let entry = |name: &str| held.get(name).map_or("", String::as_str);
        let authorities = self.authorities.certificates();
        let leaf =
            in_use(&kept(Some((entry("tls.crt"), &SecretKey::new(entry("tls.key")))), &authorities), user);
        let issued = leaf.is_some_and(|leaf| authorities.iter().any(|ca| ca.id == leaf.issuer));
        let derived =
            self.password.as_ref().is_some_and(|admin| admin.of_user(user).reveal() == entry("password"));
        restore_of(secret.labels()).is_some()
            && secret.owner_references().is_empty()
            && entry("username") == user
            && (issued || derived)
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
        let mut found = writer.secret(&owner.namespace, &name).await.map_err(|error| error.to_string())?;
        if let Some(restored) = found.as_ref().filter(|secret| source.is_restored(secret, &user.name())) {
            let own =
                render::user_secret(&owner.namespace, name.clone(), (&owner.name, &owner.uid), [].into());
            let adopted = writer.set_secret_owners(restored, own.owner_references()).await;
            found = Some(adopted.map_err(|error| error.to_string())?);
        }
        let found = found.map(SecretView::of);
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const LIFE: Duration = Duration::from_secs(86_400);

    fn source(tls: bool) -> UserSource {
        let entries = Authorities::default().with_another("demo", Timestamp::now(), LIFE).unwrap();
        let held =
            entries.into_iter().filter_map(|(name, text)| Some((name, text.filter(|_| tls)?))).collect();
        let password = (!tls).then(Password::generate);
        UserSource { authorities: Authorities::of(&held), password, endpoints: String::new() }
    }

    #[test]
    fn only_a_restored_secret_with_the_users_credentials_is_adopted() {
        for tls in [true, false] {
            let own = source(tls);
            let UserSource { authorities, password, .. } = &own;
            let held =
                authorities.user_files("app", "", password.as_ref(), &[].into(), Timestamp::now(), LIFE);
            let mut secret = render::user_secret("prod", "app-etcd".into(), ("app", "old"), held.unwrap());
            let ownerless = |secret: &Secret| {
                let mut secret = secret.clone();
                secret.metadata.owner_references = None;
                secret
            };
            assert!(!own.is_restored(&ownerless(&secret), "app"), "somebody made a copy");
            let velero = ["velero.io/backup-name", "velero.io/restore-name"];
            secret.labels_mut().extend(velero.map(|name| (name.to_owned(), "nightly".to_owned())));
            assert!(!own.is_restored(&secret, "app"), "it has an owner");
            let restored = ownerless(&secret);
            assert!(own.is_restored(&restored, "app"));
            assert!(!own.is_restored(&restored, "billing"), "it is another user's");
            assert!(!source(tls).is_restored(&restored, "app"), "it is for another cluster");
        }
    }
}

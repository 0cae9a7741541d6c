//! The Secrets of EtcdUsers. There may be thousands, so none is kept in memory.

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_member::guard::protocol::{CLIENT_PORT, CLIENT_TLS_PORT};
use quorate_pki::{Authorities, Certificate, Password};
use quorate_plan::{Policy, Scheme, Side};

use super::{ClusterCertificates, KNOWN, SecretView};
use crate::{cache::users::UserView, labels, render};

/// What the Secrets of all users of a cluster are made from.
pub(crate) struct UserSource {
    authorities: Authorities,
    password: Option<Password>,
    endpoints: String,
}

impl UserSource {
    /// A text that is another one whenever users need other Secrets.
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
    /// `None` while some member does not trust the one who signs yet, or the password can't be read.
    pub(crate) async fn of_users(&self, with_passwords: bool) -> Option<UserSource> {
        let source = self.source(Side::Client, KNOWN).await;
        let password = if with_passwords { Some(self.password().await.ok()??) } else { None };
        let members = &self.cluster.status.as_ref()?.members;
        let plain = with_passwords
            && members.iter().any(|one| Scheme::of(&one.client_url) == Scheme::Http && one.ready);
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
        let trusted = source.authorities.issuer().is_none_or(|issuer| source.may_use(issuer.id()));
        trusted.then_some(UserSource { authorities: source.authorities, password, endpoints })
    }

    /// Keeps the Secret of a user, and answers when its certificate ends, if it has one.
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
            return Err(format!("Secret {name} is there and is not this user's; it is left as it is"));
        }
        let held = found.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        let wanted = source.authorities.user_files(
            &user.name(),
            &source.endpoints,
            source.password.as_ref(),
            &held,
            Timestamp::now(),
            Policy::kubernetes().leaf_life,
        );
        let mut wanted = wanted.map_err(|error| error.to_string())?;
        let certificate = wanted.get("tls.crt").and_then(|pem| Certificate::read(pem).ok());
        wanted.retain(|name, text| held.get(name) != Some(text));
        let written = match found {
            None => writer
                .make_secret(&render::user_secret(&owner.namespace, name, (&owner.name, &owner.uid), wanted))
                .await
                .map(drop),
            Some(_) if wanted.is_empty() => Ok(()),
            Some(secret) => {
                let entries = wanted.into_iter().map(|(name, text)| (name, Some(text))).collect();
                writer.change_secret(&secret.identity, &entries).await.map(drop)
            }
        };
        written.map_err(|error| error.to_string())?;
        Ok(certificate.map(|one| one.until))
    }
}

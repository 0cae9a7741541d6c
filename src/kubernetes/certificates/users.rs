//! The Secrets of EtcdUsers. There may be thousands, so none is kept in memory.

use jiff::Timestamp;
use kube::ResourceExt;

use super::{ClusterCertificates, KNOWN, SecretView};
use crate::{
    kubernetes::{cache::users::UserView, labels, render},
    member::guard::protocol::CLIENT_TLS_PORT,
    pki::{Authorities, Certificate},
    plan::{Policy, Side},
};

impl ClusterCertificates<'_> {
    /// Who signs for users; `None` while some member does not trust that one yet.
    pub(in crate::kubernetes) async fn of_users(&self) -> Option<Authorities> {
        let source = self.source(Side::Client, KNOWN).await;
        source
            .authorities
            .issuer()
            .is_none_or(|issuer| source.may_use(issuer.id()))
            .then_some(source.authorities)
    }

    /// Keeps the Secret of a user, and answers when its certificate ends.
    pub(in crate::kubernetes) async fn ensure_user_secret(
        &self,
        user: &UserView,
        authorities: &Authorities,
    ) -> Result<Timestamp, String> {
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
        let service = labels::client_service(&self.cluster.name_any());
        let endpoints = format!("https://{service}.{}.svc:{CLIENT_TLS_PORT}", self.namespace());
        let held = found.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        let wanted = authorities.user_files(
            &user.name(),
            &endpoints,
            &held,
            Timestamp::now(),
            Policy::kubernetes().leaf_life,
        );
        let mut wanted = wanted.map_err(|error| error.to_string())?;
        let certificate = Certificate::read(wanted.get("tls.crt").map_or("", String::as_str));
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
        certificate.map(|one| one.until).map_err(|error| error.to_string())
    }
}

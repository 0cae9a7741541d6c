//! Manages the Secrets of EtcdUsers. There may be thousands, so they are not cached.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{ResourceExt, core::ObjectMeta};
use quorate_api::{CommonMetadata, UserPassword, UserSecret};
use quorate_member::guard::protocol::{CLIENT_PORT, CLIENT_TLS_PORT};
use quorate_pki::{
    CaSet, Certificate, Entries, Password, SecretKey, UserCredentials, in_use, stored_certificate,
};
use quorate_plan::{Policy, Scheme, Side};

use super::{ClusterCertificates, SecretView, Secrets};
use crate::{
    api_server::writes::ApiWriter,
    cache::users::UserView,
    error::CallError,
    labels::{self, velero_restore},
    render::{self, SecretData, common_metadata},
};

/// The maximum age of a cached Secret with a user's password.
const PASSWORD_MAX_AGE: Duration = Duration::from_secs(15);

/// Why a user's password cannot be read, or its Secret cannot be written.
#[derive(Debug, Clone)]
pub(crate) enum UserError {
    /// The cause lasts until somebody removes it.
    Lasting(String),
    /// A request has failed, which says nothing about the user's credentials.
    Unknown(String),
}

impl From<CallError> for UserError {
    fn from(error: CallError) -> Self {
        if error.is_refusal() {
            Self::Lasting(error.to_string())
        } else {
            Self::Unknown(error.to_string())
        }
    }
}

impl Secrets {
    /// Returns a user's own password, `None` if it has a generated one, or the reason why it cannot be read.
    pub(crate) async fn own_password(
        &self,
        user: &UserView,
        source: &UserPassword,
    ) -> Result<Option<Password>, UserError> {
        let Some(name) = &source.secret_name else {
            return Ok(None);
        };

        let key = source.key.as_deref().unwrap_or("password");
        let secret = self
            .get(&user.identity.namespace, name, PASSWORD_MAX_AGE)
            .await?
            .ok_or_else(|| UserError::Lasting(format!("Secret {name} not found")))?;

        match secret.held.get(key).map(|text| Password::new(text)) {
            Some(password) if !password.reveal().is_empty() => Ok(Some(password)),
            _ => Err(UserError::Lasting(format!("Secret {name} has no text in the key {key}"))),
        }
    }
}

/// The inputs of one user's Secret, apart from its spec.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct UserInputs {
    /// Set if the user has `spec.password`.
    pub password: Option<Password>,
    /// The generation of the user's generated password.
    pub generation: u32,
    /// Whether a missing Secret may be created.
    pub may_create: bool,
    /// The labels and annotations from the specs of the cluster and the user.
    pub metadata: CommonMetadata,
}

/// The state of a user's Secret after an update.
#[derive(Clone, Copy)]
pub(crate) enum UserSecretState {
    /// The Secret does not exist, and may not be created.
    Withheld,
    /// The Secret is up to date. If it has a certificate, that expires at this time.
    Issued(Option<Timestamp>),
}

/// The inputs that the Secrets of all users of a cluster share.
pub(crate) struct UserSource {
    authorities: CaSet,
    password: Option<Password>,
    endpoints: String,
}

impl UserSource {
    /// Returns a fingerprint that changes whenever the users' Secrets need an update.
    pub(crate) fn mark(&self) -> String {
        [
            self.authorities.mark(),
            self.password.iter().map(Password::fingerprint).collect(),
            self.endpoints.clone(),
        ]
        .concat()
    }

    /// Returns whether Velero restored a Secret that the operator wrote for `user`. A user's Secret has none of
    /// Quorate's labels, so the proof is that it holds this cluster's credentials for that user.
    fn is_restored(&self, secret: &Secret, user: &UserCredentials<'_>) -> bool {
        let data = SecretView::new(secret.clone()).held;
        let entry = |file: &str| data.get(user.name_of(file)).map_or("", String::as_str);

        let authorities = self.authorities.certificates();
        let key = SecretKey::new(entry("tls.key"));
        let stored = stored_certificate(Some((entry("tls.crt"), &key)), &authorities);
        let has_certificate =
            in_use(&stored, user.name).is_some_and(|leaf| authorities.iter().any(|ca| ca.id == leaf.issuer));
        let has_password = user
            .password
            .as_ref()
            .is_some_and(|password| password.reveal() == entry("password"));

        velero_restore(secret.labels()).is_some()
            && secret.owner_references().is_empty()
            && entry("username") == user.name
            && (has_certificate || has_password)
    }

    /// Returns the input for the Secret of a user.
    fn credentials<'c>(
        &'c self,
        name: &'c str,
        spec: &'c UserSecret,
        inputs: &UserInputs,
    ) -> UserCredentials<'c> {
        let generated = || Some(self.password.as_ref()?.derive_for_user(name, inputs.generation));
        UserCredentials {
            name,
            endpoints: &self.endpoints,
            logs_in: inputs.password.is_some(),
            password: inputs.password.clone().or_else(generated),
            renamed: &spec.keys,
        }
    }
}

impl ClusterCertificates<'_> {
    /// Returns the inputs for user Secrets. Returns `None` if some member does not trust the signing CA yet,
    /// the password cannot be read, or the cluster has no status.
    pub(crate) async fn user_source(&self, with_passwords: bool) -> Option<UserSource> {
        let source = self.source(Side::Client).await;
        let password = if with_passwords {
            Some(self.password().await.ok()??)
        } else {
            None
        };

        let members = &self.cluster.status.as_ref()?.members;
        let allows_http = with_passwords
            && members
                .iter()
                .any(|member| Scheme::from_url(&member.client_url) == Scheme::Http && member.ready);
        let (scheme, port) = if allows_http || source.trust.by_all.is_none() {
            ("http", CLIENT_PORT)
        } else {
            ("https", CLIENT_TLS_PORT)
        };
        let endpoints = format!(
            "{scheme}://{}.{}.svc:{port}",
            labels::client_service(&self.cluster.name_any()),
            self.namespace()
        );

        if let Some(issuer) = source.authorities.issuer()
            && !source.trust.all_accept(issuer.id())
        {
            return None;
        }
        Some(UserSource { authorities: source.authorities, password, endpoints })
    }

    /// Creates or updates a user's Secret.
    pub(crate) async fn ensure_user_secret(
        &self,
        user: &UserView,
        spec: &UserSecret,
        inputs: &UserInputs,
        source: &UserSource,
    ) -> Result<UserSecretState, UserError> {
        let writer = &self.secrets.writer;
        let owner = &user.identity;
        let name = spec.name.clone().unwrap_or_else(|| format!("{}-etcd", owner.name));
        let etcd_user = user.name();
        let user = source.credentials(&etcd_user, spec, inputs);
        let render_secret = |data| {
            render::user_secret(
                &owner.namespace,
                name.clone(),
                (&owner.name, &owner.uid),
                &inputs.metadata,
                data,
            )
        };

        let mut existing = writer.secret(&owner.namespace, &name).await?;
        if let Some(secret) = &existing
            && source.is_restored(secret, &user)
        {
            let rendered = render_secret(SecretData::new());
            let adopted = writer.set_secret_owners(secret, rendered.owner_references()).await;
            existing = Some(adopted?);
        }

        if existing.is_none() && !inputs.may_create {
            return Ok(UserSecretState::Withheld);
        }

        let is_tls = existing
            .as_ref()
            .is_some_and(|secret| secret.type_.as_deref() == Some("kubernetes.io/tls"));
        let existing = existing.map(SecretView::new);
        if existing
            .as_ref()
            .is_some_and(|secret| secret.owner.as_ref() != Some(&owner.uid))
        {
            return Err(UserError::Lasting(format!(
                "Secret {name} already exists and is not owned by this EtcdUser, so it is left unchanged; \
                 delete the Secret or set spec.secret.name"
            )));
        }

        let data = existing.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        let desired = source
            .authorities
            .files_of(&user, &data, Timestamp::now(), Policy::kubernetes().certificate_lifetime)
            .map_err(|error| UserError::Lasting(error.to_string()))?;
        let certificate = desired.get(user.name_of("tls.crt")).and_then(|pem| Certificate::read(pem).ok());

        match existing {
            Some(secret) => {
                let entries = changes(&user, &data, desired, is_tls);
                update(writer, secret, &inputs.metadata, &entries).await?;
            }
            None => drop(writer.create_secret(&render_secret(desired)).await?),
        }

        Ok(UserSecretState::Issued(certificate.map(|certificate| certificate.until)))
    }
}

/// Writes the metadata first, because a policy may require it. If it is denied, the credentials are still renewed.
async fn update(
    writer: &ApiWriter,
    mut secret: SecretView,
    metadata: &CommonMetadata,
    entries: &Entries,
) -> Result<(), CallError> {
    let mut result = Ok(());
    let stored = secret.common_metadata.as_deref();
    if let Some(patch) = common_metadata::patch(stored, metadata, &ObjectMeta::default()) {
        match writer.patch_secret_metadata(&secret.identity, &patch).await {
            Ok(patched) => secret = SecretView::new(patched),
            Err(error) => result = Err(error),
        }
    }

    if !entries.is_empty() {
        writer.change_secret(&secret.identity, entries).await?;
    }
    result
}

/// Returns the changes that update a user's Secret. Keys that someone else may have added are kept.
fn changes(user: &UserCredentials<'_>, data: &SecretData, mut desired: SecretData, is_tls: bool) -> Entries {
    // The type of a Secret is immutable, and this type requires both keys.
    if is_tls {
        for file in ["tls.crt", "tls.key"] {
            if let Some(text) = desired.get(user.name_of(file)).or(data.get(file)).cloned() {
                desired.entry(file.to_owned()).or_insert(text);
            }
        }
    }

    let rendered = user.renamed.keys().map(String::as_str).chain([user.name_of("password")]);
    let removed = rendered.filter(|name| data.contains_key(*name) && !desired.contains_key(*name));
    let changed = desired.iter().filter(|(name, text)| data.get(*name) != Some(text));
    let changed = changed.map(|(name, text)| (name.clone(), Some(text.clone())));
    changed.chain(removed.map(|name| (name.to_owned(), None))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME: Duration = Duration::from_secs(86_400);

    fn source(tls: bool) -> UserSource {
        let entries = CaSet::default().with_another("demo", Timestamp::now(), LIFETIME).unwrap();
        let data = entries
            .into_iter()
            .filter_map(|(name, text)| Some((name, text.filter(|_| tls)?)))
            .collect();
        let password = (!tls).then(Password::generate);
        UserSource { authorities: CaSet::from_entries(&data), password, endpoints: String::new() }
    }

    #[test]
    fn only_a_restored_secret_with_the_users_credentials_is_adopted() {
        for tls in [true, false] {
            let (rendered, form) = (source(tls), UserSecret::default());
            let is_restored = |source: &UserSource, secret: &Secret, user| {
                source.is_restored(secret, &source.credentials(user, &form, &UserInputs::default()))
            };
            let app = rendered.credentials("app", &form, &UserInputs::default());
            let data = rendered.authorities.files_of(&app, &[].into(), Timestamp::now(), LIFETIME);
            let mut secret = render::user_secret(
                "prod",
                "app-etcd".into(),
                ("app", "old"),
                &CommonMetadata::default(),
                data.unwrap(),
            );
            let ownerless = |secret: &Secret| {
                let mut secret = secret.clone();
                secret.metadata.owner_references = None;
                secret
            };
            assert!(!is_restored(&rendered, &ownerless(&secret), "app"), "somebody made a copy");
            let velero = ["velero.io/backup-name", "velero.io/restore-name"];
            secret
                .labels_mut()
                .extend(velero.map(|name| (name.to_owned(), "nightly".to_owned())));
            assert!(!is_restored(&rendered, &secret, "app"), "it has an owner");
            let restored = ownerless(&secret);
            assert!(is_restored(&rendered, &restored, "app"));
            assert!(!is_restored(&rendered, &restored, "billing"), "it is another user's");
            assert!(!is_restored(&source(tls), &restored, "app"), "it is for another cluster");
        }
    }
}

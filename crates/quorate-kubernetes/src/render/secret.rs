//! Renders the Secrets for CAs, members, clients and users, and the names in member certificates.

use std::collections::BTreeMap;

use k8s_openapi::{ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::ResourceExt;
use quorate_api::{CommonMetadata, EtcdCluster, EtcdMember, EtcdUser};
use quorate_member::guard::protocol::{CLIENT_PORT, CLIENT_TLS_PORT};
use quorate_plan::{Scheme, Side, transport::Listen};

use super::{common_metadata, hash, meta};
use crate::labels;

/// The contents of a Secret, by entry name.
pub(crate) type SecretData = BTreeMap<String, String>;

/// Renders the Secret with the peer or client CAs. The cluster owns it until it has data to keep.
pub fn authority_secret(cluster: &EtcdCluster, name: String, data: SecretData) -> Secret {
    secret(meta::for_cluster(name, cluster), "Opaque", data)
}

/// Renders the client Secret. The cluster owns it until it has data to keep.
pub(crate) fn client_secret(cluster: &EtcdCluster, name: String, data: SecretData) -> Secret {
    secret(meta::for_cluster(name, cluster), "kubernetes.io/tls", data)
}

/// Renders the Secret with the admin credentials. It has no owner, because the volumes and backups that need
/// the password outlive the cluster.
pub fn login_secret(cluster: &EtcdCluster, name: String, data: SecretData) -> Secret {
    let mut metadata = meta::for_cluster(name, cluster);
    metadata.owner_references = None;
    // Argo CD and similar tools treat an ownerless object with this label as their own, and prune it.
    metadata.labels.get_or_insert_default().remove(labels::APP_INSTANCE);
    secret(metadata, "kubernetes.io/basic-auth", data)
}

/// Renders the copy of a Secret that a new cluster sets aside. Each version of the Secret has a copy with another name.
pub(crate) fn former_secret(cluster: &EtcdCluster, secret: &Secret) -> Secret {
    let mut suffix = hash::fingerprint(&(secret.uid(), secret.resource_version()));
    suffix.truncate(8);

    let mut metadata = ObjectMeta {
        name: Some(format!("{}-former-{suffix}", secret.name_any())),
        namespace: secret.namespace(),
        labels: Some([(labels::FORMER_DATA_OF.to_owned(), cluster.name_any())].into()),
        ..ObjectMeta::default()
    };
    common_metadata::add(&mut metadata, &common_metadata::desired(cluster));
    Secret { metadata, type_: secret.type_.clone(), data: secret.data.clone(), ..Secret::default() }
}

/// The entry of [`digest_key_secret`].
pub(super) const DIGEST_KEY_ENTRY: &str = "key";

/// Renders the Secret with the key that masks the digests in encrypted backups. The cluster owns it, because a cluster
/// with another UID masks them differently anyway.
pub(crate) fn digest_key_secret(cluster: &EtcdCluster, name: String, key: &str) -> Secret {
    secret(meta::for_cluster(name, cluster), "Opaque", [(DIGEST_KEY_ENTRY.to_owned(), key.to_owned())].into())
}

/// Renders a member's Secret. The EtcdMember owns it.
pub fn member_secret(member: &EtcdMember, name: String, data: SecretData) -> Secret {
    let mut metadata = ObjectMeta {
        name: Some(name),
        namespace: member.namespace(),
        labels: Some(meta::member_labels(member)),
        owner_references: Some(vec![meta::owner(member)]),
        ..ObjectMeta::default()
    };
    meta::inherit(&mut metadata, member);
    secret(metadata, "Opaque", data)
}

/// Renders a user's Secret. The EtcdUser with this name and UID owns it.
pub(crate) fn user_secret(
    namespace: &str,
    name: String,
    (user, uid): (&str, &str),
    added: &CommonMetadata,
    data: SecretData,
) -> Secret {
    let mut owner = meta::blocking_reference::<EtcdUser>(user.to_owned(), uid.to_owned());
    owner.block_owner_deletion = None;
    let mut metadata = ObjectMeta {
        name: Some(name),
        namespace: Some(namespace.to_owned()),
        owner_references: Some(vec![owner]),
        ..ObjectMeta::default()
    };
    common_metadata::add(&mut metadata, added);

    let has_key_pair = data.contains_key("tls.crt") && data.contains_key("tls.key");
    let kind = if has_key_pair { "kubernetes.io/tls" } else { "Opaque" };
    secret(metadata, kind, data)
}

fn secret(metadata: ObjectMeta, kind: &str, secret_data: SecretData) -> Secret {
    let data = secret_data
        .into_iter()
        .map(|(name, text)| (name, ByteString(text.into_bytes())))
        .collect();
    Secret { metadata, type_: Some(kind.to_owned()), data: Some(data), ..Secret::default() }
}

/// Returns the subject alternative names of a member's peer or client certificate. The fully qualified name
/// comes first, because etcd resolves the names in order until one matches the connecting peer's address.
pub(crate) fn certificate_names(
    cluster: &str,
    namespace: &str,
    cluster_domain: &str,
    member: &str,
    side: Side,
) -> Vec<String> {
    let forms = |name: String| {
        [
            format!("{name}.{namespace}.svc.{cluster_domain}"),
            format!("{name}.{namespace}.svc"),
            format!("{name}.{namespace}"),
            name,
        ]
    };

    let peers = labels::peer_service(cluster);
    let clients = labels::client_service(cluster);
    let shared = match side {
        Side::Peer => forms(peers.clone()),
        Side::Client => forms(clients),
    };
    let loopback = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);

    forms(format!("{member}.{peers}"))
        .into_iter()
        .chain(shared)
        .chain(loopback)
        .map(|name| name.to_lowercase())
        .collect()
}

/// Returns a member's client URLs, one for each scheme that it listens on. Each scheme has its own port.
pub fn client_urls(name: &str, domain: &str, listen: Listen) -> Vec<String> {
    let ports = [(Scheme::Http, CLIENT_PORT), (Scheme::Https, CLIENT_TLS_PORT)];
    ports
        .into_iter()
        .filter(|(scheme, _)| listen.has(*scheme))
        .map(|(scheme, port)| format!("{}://{name}.{domain}:{port}", scheme.name()))
        .collect()
}

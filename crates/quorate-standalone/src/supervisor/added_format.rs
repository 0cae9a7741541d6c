//! The `added` object, in which `record.yaml`, the hosts' state and requests hold five fields of the spec.
//!
//! Release 782ad6a reads these fields only from there, and resets those that it does not find. They are therefore split off
//! when a spec is written, and merged back when it is read. No further field belongs here.

use std::mem::take;

use quorate_api::{CaBundle, CertificateOptions, EtcdClusterSpec, ExtraBackupsSpec};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::is_default;

/// The fields, with the nesting that they have in a manifest.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Added {
    #[serde(default, skip_serializing_if = "is_default")]
    spec: Spec,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    #[serde(skip_serializing_if = "is_default")]
    drain_policy: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    tls: Tls,
    #[serde(skip_serializing_if = "is_default")]
    backup: Backup,
    #[serde(skip_serializing_if = "is_default")]
    bootstrap: Bootstrap,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Tls {
    #[serde(skip_serializing_if = "is_default")]
    peer: SideTls,
    #[serde(skip_serializing_if = "is_default")]
    client: SideTls,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SideTls {
    #[serde(skip_serializing_if = "is_default")]
    certificate: Option<CertificateOptions>,
    #[serde(skip_serializing_if = "is_default")]
    ca_bundle: Option<CaBundle>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Backup {
    extra_backups: ExtraBackupsSpec,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Bootstrap {
    from: Source,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Source {
    drill: bool,
}

impl Added {
    /// Removes the fields from a spec, and returns them.
    pub(crate) fn split_off(spec: &mut EtcdClusterSpec) -> Self {
        let mut added = Spec { drain_policy: spec.drain_policy.take(), ..Spec::default() };

        if let Some(peer) = spec.tls.as_mut().and_then(|tls| tls.peer.as_mut()) {
            added.tls.peer.certificate = peer.certificate.take();
            added.tls.peer.ca_bundle = peer.ca_bundle.take();
        }
        if let Some(client) = spec.tls.as_mut().and_then(|tls| tls.client.as_mut()) {
            added.tls.client.certificate = client.certificate.take();
            added.tls.client.ca_bundle = client.ca_bundle.take();
        }
        if let Some(backup) = &mut spec.backup {
            added.backup.extra_backups = take(&mut backup.extra_backups);
        }
        if let Some(from) = spec.bootstrap.as_mut().and_then(|bootstrap| bootstrap.from.as_mut()) {
            added.bootstrap.from.drill = take(&mut from.drill);
        }

        Self { spec: added }
    }

    /// Sets the fields in a spec. A field is dropped if the spec lacks its section, without which it has no effect.
    pub(crate) fn merge_into(self, spec: &mut EtcdClusterSpec) {
        let added = self.spec;
        spec.drain_policy = added.drain_policy;

        if let Some(peer) = spec.tls.as_mut().and_then(|tls| tls.peer.as_mut()) {
            peer.certificate = added.tls.peer.certificate;
            peer.ca_bundle = added.tls.peer.ca_bundle;
        }
        if let Some(client) = spec.tls.as_mut().and_then(|tls| tls.client.as_mut()) {
            client.certificate = added.tls.client.certificate;
            client.ca_bundle = added.tls.client.ca_bundle;
        }
        if let Some(backup) = &mut spec.backup {
            backup.extra_backups = added.backup.extra_backups;
        }
        if let Some(from) = spec.bootstrap.as_mut().and_then(|bootstrap| bootstrap.from.as_mut()) {
            from.drill = added.bootstrap.from.drill;
        }
    }
}

#[derive(Serialize, Deserialize)]
struct SplitSpec {
    spec: EtcdClusterSpec,
    #[serde(default, skip_serializing_if = "is_default")]
    added: Added,
}

/// Writes a spec as the keys `spec` and `added`.
pub(super) fn serialize<S: Serializer>(spec: &EtcdClusterSpec, serializer: S) -> Result<S::Ok, S::Error> {
    let mut spec = spec.clone();
    let added = Added::split_off(&mut spec);
    SplitSpec { spec, added }.serialize(serializer)
}

/// Reads a spec from the keys `spec` and `added`.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<EtcdClusterSpec, D::Error> {
    let SplitSpec { mut spec, added } = SplitSpec::deserialize(deserializer)?;
    added.merge_into(&mut spec);
    Ok(spec)
}

//! The fields that the resources have gained since 08effe3.
//!
//! The library has released the resource structs, so they cannot gain a field. A new field goes into the struct here
//! that mirrors its section. Both structs are parsed from the same document, and [`Extended`] holds the pair.
//!
//! A field is omitted while it has its default value, so older releases see nothing of it until it is used. A field
//! that holds a section needs `null_is_default`, because a manifest may leave the section empty.

// `KubeSchema` copies each struct without its lint attributes, so this one cannot be on the field.
#![cfg_attr(not(debug_assertions), allow(dead_code, reason = "only debug builds read `test_only`"))]

pub(crate) mod certificates;
mod extended;
pub(crate) mod extra_backups;
mod schema;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use kube::KubeSchema;
use quorate_plan::Side;
pub use quorate_plan::status::AddedStatus as ClusterStatus;
use serde::{Deserialize, Serialize};

pub use self::{
    certificates::{CaBundle, CertificateOptions},
    extended::Extended,
    extra_backups::ExtraBackupsSpec,
};
pub(crate) use self::{extended::merge, schema::extend_crd};
use crate::{rules, scalars::null_is_default};

/// Defines structs of added fields. Each also gets the field `testOnly`, which the tests send through every path
/// that a real field takes. Only a debug build reads that field, and no installed CRD has it.
macro_rules! sections {
    ($($(#[$meta:meta])* pub struct $name:ident { $($(#[$attribute:meta])* pub $field:ident: $type:ty,)* })*) => {$(
        #[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        $(#[$meta])*
        #[non_exhaustive]
        pub struct $name {
            $($(#[$attribute])* #[serde(default, skip_serializing_if = "is_default")] pub $field: $type,)*
            #[cfg_attr(debug_assertions, serde(default, skip_serializing_if = "is_default"))]
            #[cfg_attr(not(debug_assertions), serde(skip))]
            #[cfg_attr(all(debug_assertions, not(test)), schemars(skip))]
            pub(crate) test_only: Option<String>,
        }
    )*};
}

sections! {
    /// `spec` of an EtcdCluster.
    pub struct ClusterSpec {
        /// What happens to a member when its node is drained. With Evict (the default), Kubernetes evicts the
        /// Pod, and a member on a local volume waits for its node. With Replace, the PodDisruptionBudget holds
        /// the eviction, and Quorate replaces the member with a new member on another node. A cordon alone starts
        /// that replacement too. Kubernetes only.
        #[schemars(length(max = rules::WORD_LENGTH))]
        #[x_kube(validation = rules::one_of(&rules::DRAIN_POLICIES))]
        pub drain_policy: Option<String>,
        /// `spec.storage`.
        #[serde(deserialize_with = "null_is_default")]
        pub storage: Storage,
        /// `spec.tls`.
        #[serde(deserialize_with = "null_is_default")]
        pub tls: Tls,
        /// `spec.backup`.
        #[serde(deserialize_with = "null_is_default")]
        pub backup: BackupPolicy,
        /// `spec.bootstrap`.
        #[serde(deserialize_with = "null_is_default")]
        pub bootstrap: Bootstrap,
    }

    /// `spec.storage` of an EtcdCluster. Each EtcdMember gets a copy.
    pub struct Storage {}

    /// `spec.tls` of an EtcdCluster.
    pub struct Tls {
        /// `spec.tls.peer`.
        #[serde(deserialize_with = "null_is_default")]
        pub peer: SideTls,
        /// `spec.tls.client`.
        #[serde(deserialize_with = "null_is_default")]
        pub client: SideTls,
    }

    /// `spec.tls.peer` and `spec.tls.client` of an EtcdCluster.
    #[x_kube(
        validation = rules::rule(
            "!has(self.certificate) || (has(self.mode) && self.mode == 'CertManager')",
            certificates::NEEDS_CERT_MANAGER
        ),
        validation = rules::rule(
            "!has(self.caBundle) || (has(self.mode) && self.mode in ['Secret', 'CertManager'])",
            certificates::NEEDS_EXTERNAL_MODE
        )
    )]
    pub struct SideTls {
        /// Settings for the Certificates that the operator requests from cert-manager. Requires mode CertManager.
        pub certificate: Option<CertificateOptions>,
        /// CAs to trust in addition to ca.crt. Needed for an issuer that does not provide ca.crt. Requires mode Secret
        /// or CertManager.
        pub ca_bundle: Option<CaBundle>,
    }

    /// `spec.bootstrap` of an EtcdCluster.
    pub struct Bootstrap {
        /// `spec.bootstrap.from`.
        #[serde(deserialize_with = "null_is_default")]
        pub from: BackupSource,
    }

    /// The source of a restore. The EtcdMember that restores it gets a copy.
    pub struct BackupSource {
        /// Marks the restore as a drill, so that a later restore ignores the backups of this cluster. Otherwise, a
        /// cluster that backs up to the store and name that it was restored from supersedes the history there.
        pub drill: bool,
    }

    /// `spec` of an EtcdMember.
    pub struct MemberSpec {
        /// `spec.storage`.
        #[serde(deserialize_with = "null_is_default")]
        pub storage: Storage,
        /// `spec.restores`.
        #[serde(deserialize_with = "null_is_default")]
        pub restores: BackupSource,
    }

    /// `status` of an EtcdMember.
    pub struct MemberStatus {}

    /// `spec.backup` of an EtcdCluster.
    pub struct BackupPolicy {
        /// Backups that are taken between the scheduled ones when the change log gets long, which bounds the time
        /// that a restore spends on replaying it. Applies only if continuous is true.
        #[serde(deserialize_with = "null_is_default")]
        pub extra_backups: ExtraBackupsSpec,
    }

    /// `spec` of an EtcdBackup.
    pub struct BackupSpec {}

    /// `status` of an EtcdBackup.
    pub struct BackupStatus {}

    /// `spec` of an EtcdUser.
    pub struct UserSpec {}

    /// `status` of an EtcdUser.
    pub struct UserStatus {}

    /// The fields of an EtcdHosts document that apply to the whole cluster.
    pub struct HostSettings {}

    /// One host in an EtcdHosts document.
    pub struct Host {}
}

impl ClusterSpec {
    /// Returns whether a member is replaced when its node is drained.
    pub fn replaces_on_drain(&self) -> bool {
        self.drain_policy.as_deref() == Some("Replace")
    }
}

impl Tls {
    /// Returns the peer or client settings.
    pub fn side(&self, side: Side) -> &SideTls {
        match side {
            Side::Peer => &self.peer,
            Side::Client => &self.client,
        }
    }
}

impl BackupPolicy {
    /// Returns the fields that a scheduled backup takes from the policy.
    pub fn backup_spec(&self) -> BackupSpec {
        BackupSpec { test_only: self.test_only.clone() }
    }
}

/// The added fields of a Kubernetes object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object<Spec: Default + PartialEq, Status: Default + PartialEq> {
    /// The fields below `spec`.
    #[serde(default, deserialize_with = "null_is_default", skip_serializing_if = "is_default")]
    #[serde(bound(deserialize = "Spec: Deserialize<'de>"))]
    pub spec: Spec,
    /// The fields below `status`.
    #[serde(default, deserialize_with = "null_is_default", skip_serializing_if = "is_default")]
    #[serde(bound(deserialize = "Status: Deserialize<'de>"))]
    pub status: Status,
}

/// The added fields of an EtcdCluster.
pub type Cluster = Object<ClusterSpec, ClusterStatus>;
/// The added fields of an EtcdMember.
pub type Member = Object<MemberSpec, MemberStatus>;
/// The added fields of an EtcdBackup.
pub type Backup = Object<BackupSpec, BackupStatus>;
/// The added fields of an EtcdUser.
pub type User = Object<UserSpec, UserStatus>;

/// The added fields of all documents of a manifest. Local mode and hosts store them with the accepted spec.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Manifest {
    /// The fields of the EtcdCluster.
    #[serde(skip_serializing_if = "is_default")]
    pub spec: ClusterSpec,
    /// The fields of each EtcdUser that sets any, by name.
    #[serde(skip_serializing_if = "is_default")]
    pub users: BTreeMap<String, UserSpec>,
    /// The fields of the EtcdHosts documents that apply to the whole cluster.
    #[serde(skip_serializing_if = "is_default")]
    pub host_settings: HostSettings,
    /// The fields of each host that sets any, by name.
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: BTreeMap<String, Host>,
}

/// Returns whether no field of a value is set.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

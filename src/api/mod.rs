//! The resource that people write, on every platform: its fields, its rules and the manifest it is read from.
//!
//! The rules stand twice: as CEL in the custom resource definition, where the API server applies them, and in
//! [`validate`], which needs no server. `tests/validation.rs` holds both to one table of cases.
//!
//! Pure: text and values in, values and messages out. It may use [`crate::plan`], which knows nothing of it.

mod backup;
pub mod cluster;
pub mod crds;
mod join;
mod kept;
mod maintenance;
pub mod manifest;
pub mod member;
mod option_rules;
mod options;
mod quantity;
mod rules;
mod storage;
mod template;
mod tls;
mod user;
mod user_rules;
pub mod validate;

pub use backup::{
    BackupPolicy, BackupSource, BackupStore, DataRequest, EtcdBackup, EtcdBackupSpec, EtcdBackupStatus,
};
pub use cluster::{Bootstrap, EtcdCluster, EtcdClusterSpec, Services};
pub use join::{JoinSecret, JoinSpec, is_client_url};
pub use kept::Kept;
pub use maintenance::MaintenanceSpec;
pub use member::{EtcdMember, EtcdMemberSpec, EtcdMemberStatus};
pub use options::EtcdSpec;
pub use quantity::{Amount, Quantity};
pub use storage::{
    ClaimMetadata, ClaimRequests, ClaimResources, ClaimSpec, ClaimTemplate, DEFAULT_MODE, EmptyDir, Storage,
};
pub use tls::{ClientTls, ExternalCertificates, IssuerRef, PeerTls, Tls};
pub use user::{Access, Auth, EtcdUser, EtcdUserSpec, EtcdUserStatus, permissions};

use crate::plan::options::scalars;

/// The API group and version of the resource, as it stands in `apiVersion`.
pub const API_VERSION: &str = "quorate.dev/v1alpha1";
/// The kind of the resource.
pub const KIND: &str = "EtcdCluster";

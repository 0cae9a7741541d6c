//! The custom resources that users write on every platform, their validation, and the manifest reader.
//!
//! Each validation rule exists twice: as CEL in the CRD, which the API server evaluates, and in [`validate`],
//! which needs no server. One table of test cases checks both. This crate does no I/O.
//!
//! ```
//! use quorate_api::{manifest, validate};
//!
//! let manifest = manifest::read(
//!     "{apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster, metadata: {name: demo}, spec: {size: 4}}",
//! )?;
//! // A cluster needs an odd number of members.
//! assert!(validate::check(&manifest.name, &manifest.spec).is_err());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod added;
mod backup;
mod backup_rules;
pub mod cluster;
mod compat;
pub mod crds;
mod join;
mod maintenance;
pub mod manifest;
pub mod member;
mod option_rules;
mod options;
mod pinned_defaults;
mod quantity;
mod rules;
mod storage;
mod template;
mod tls;
mod user;
mod user_rules;
pub mod validate;

pub use backup::{
    BackupEncryption, BackupIdentity, BackupPolicy, BackupSource, BackupStore, DataRequest, EtcdBackup,
    EtcdBackupSpec, EtcdBackupStatus,
};
pub use cluster::{Bootstrap, EtcdCluster, EtcdClusterSpec, Services};
pub use join::{JoinSecret, JoinSpec, is_client_url};
pub use maintenance::MaintenanceSpec;
pub use member::{EtcdMember, EtcdMemberSpec, EtcdMemberStatus};
pub use options::EtcdSpec;
pub use pinned_defaults::{PinnedDefaults, defaults_among, known_good_defaults};
pub use quantity::{Amount, Quantity};
pub use storage::{
    ClaimMetadata, ClaimRequests, ClaimResources, ClaimSpec, ClaimTemplate, DEFAULT_MODE,
    DEFAULT_VOLUME_SIZE, EmptyDir, Storage,
};
pub use tls::{ClientTls, ExternalCertificates, IssuerRef, PeerTls, Tls};
pub use user::{Access, Auth, EtcdUser, EtcdUserSpec, EtcdUserStatus, UserPassword, UserSecret, permissions};

use quorate_plan::options::scalars;

/// The `apiVersion` of all Quorate resources.
pub const API_VERSION: &str = "quorate.dev/v1alpha1";
/// The `kind` of the cluster resource.
pub const KIND: &str = "EtcdCluster";

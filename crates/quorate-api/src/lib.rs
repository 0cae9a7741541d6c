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

#![expect(unreachable_pub, reason = "`KubeSchema` copies each struct, with its `pub`, into a function")]

mod backup;
mod backup_rules;
mod certificates;
mod cluster;
mod common_metadata;
pub mod crds;
mod extra_backups;
mod join;
mod maintenance;
pub mod manifest;
mod member;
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
    BackupIdentity, BackupPolicy, BackupSource, BackupStore, EtcdBackup, EtcdBackupSpec, EtcdBackupStatus,
};
pub use certificates::{CaBundle, CertificateOptions};
pub use cluster::{Bootstrap, EtcdCluster, EtcdClusterSpec, Services};
pub use common_metadata::CommonMetadata;
pub use extra_backups::ExtraBackupsSpec;
pub use join::{JoinSecret, JoinSpec, is_client_url};
pub(crate) use maintenance::MaintenanceSpec;
pub use member::{EtcdMember, EtcdMemberSpec};
pub use options::EtcdSpec;
pub use pinned_defaults::{PinnedDefaults, defaults_among, known_good_defaults};
pub use quantity::{Amount, Quantity};
pub use storage::{ClaimMetadata, ClaimResources, ClaimSpec, DEFAULT_MODE, DEFAULT_VOLUME_SIZE, Storage};
pub(crate) use tls::ClientTls;
pub use tls::{ExternalCertificates, IssuerRef, Tls};
pub use user::{Access, Auth, EtcdUser, EtcdUserSpec, EtcdUserStatus, UserPassword, UserSecret, permissions};

use quorate_plan::options::scalars;

/// The `apiVersion` of all Quorate resources.
pub const API_VERSION: &str = "quorate.dev/v1alpha1";
/// The `kind` of the cluster resource.
pub const KIND: &str = "EtcdCluster";

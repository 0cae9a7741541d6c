//! The custom resources that users write on every platform, their validation, and the manifest reader.

pub use quorate_api::{
    API_VERSION, Access, Amount, Auth, BackupEncryption, BackupIdentity, BackupPolicy, BackupSource,
    BackupStore, Bootstrap, ClaimMetadata, ClaimRequests, ClaimResources, ClaimSpec, ClaimTemplate,
    ClientTls, DEFAULT_MODE, DataRequest, EmptyDir, EtcdBackup, EtcdBackupSpec, EtcdBackupStatus,
    EtcdCluster, EtcdClusterSpec, EtcdMember, EtcdMemberSpec, EtcdMemberStatus, EtcdSpec, EtcdUser,
    EtcdUserSpec, EtcdUserStatus, ExternalCertificates, IssuerRef, JoinSecret, JoinSpec, KIND,
    MaintenanceSpec, PeerTls, PinnedDefaults as Kept, Quantity, Services, Storage, Tls, UserPassword,
    UserSecret, is_client_url, permissions,
};

/// The `EtcdCluster` resource.
pub mod cluster {
    pub use quorate_api::cluster::{Bootstrap, EtcdCluster, EtcdClusterSpec, Services};
}

/// Renders the CRDs as YAML for `kubectl apply`.
pub mod crds {
    pub use quorate_api::crds::{
        PLURALS, all_crds as definitions, cluster_crd as definition, render, render_one,
    };
}

/// Reads manifests: the same YAML or JSON that `kubectl apply` accepts.
pub mod manifest {
    pub use quorate_api::manifest::{
        Manifest, ManifestError, UnknownField, UserSpecs, position, read, read_users, warnings, with_size,
    };

    /// `kind: EtcdHosts`: the document next to an EtcdCluster that lists the hosts to run the cluster on.
    pub mod hosts {
        pub use quorate_api::manifest::hosts::{
            DEFAULT_PORT, HostSettings, HostSpec, check, check_size, is_dns_name, read, read_settings,
        };
    }
}

/// The `EtcdMember` resource: one member on Kubernetes.
pub mod member {
    pub use quorate_api::member::{EtcdMember, EtcdMemberSpec, EtcdMemberStatus};
}

/// Validates an EtcdCluster without an API server.
pub mod validate {
    pub use crate::compat::api::check;
    pub use quorate_api::validate::{Problem, check_source, check_update};
}

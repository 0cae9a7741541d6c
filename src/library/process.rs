//! The platform for local mode, which runs etcd members as child processes.

pub use quorate_hosts::{
    local::ProcessPlatform,
    supervisor::{Members, ProcessError},
};

/// Reports the spec fields that apply only on Kubernetes.
pub mod applied {
    pub use quorate_hosts::supervisor::applied::not_applied;
}

/// `backups.yaml`: the results of the cluster's backups.
pub mod backups {
    pub use quorate_hosts::supervisor::backups::BackupsFile;
}

/// Finds the etcd binaries on this machine and indexes them by version.
pub mod binaries {
    pub use quorate_hosts::supervisor::binaries::{Binaries, BinaryError};
}

/// A path of 38b947e. Use `files`.
#[doc(hidden)]
pub mod files {
    pub use quorate_util::files::{FileError, read, read_yaml, remove, write, write_yaml};
}

/// The layout of a local cluster's directory, which holds all of the cluster's state.
pub mod folder {
    pub use quorate_hosts::supervisor::cluster_dir::{ClusterDir as Folder, MemberDir as MemberFolder};
}

/// The lock that allows only one `up` or agent per directory.
pub mod lock {
    pub use quorate_hosts::supervisor::lock::{Lock, LockError};
}

/// The `spec.password` and `spec.secret.keys` of the users in local mode and on hosts.
pub mod logins {
    pub use quorate_hosts::supervisor::logins::{Logins, Sealed};
}

/// Derives the effective spec from the manifest.
pub mod manifest {
    pub use quorate_hosts::supervisor::spec::follow;
}

/// Request files, through which commands ask a running cluster for a restart, a replacement, a CA rotation or
/// a shutdown.
pub mod requests {
    pub use quorate_hosts::supervisor::requests::{restarted_since, write_request as ask};
}

/// Replaces the data in a cluster directory with restored data, safely across crashes.
pub mod restore {
    pub use quorate_hosts::local::restore::{
        LoadError, Request, clear_abandoned, commit, finish, first_port, load, prepare, switch,
    };
}

/// Prepares the directory of a new or existing cluster for `up`.
pub mod setup {
    pub use quorate_hosts::local::setup::{prepare, record_join, wipe};
}

/// The formats of the files in a cluster directory.
pub mod state {
    pub use quorate_hosts::supervisor::state::{MemberFile, Ports, RecordFile, Restore};
}

/// The CAs, certificates and credentials in a cluster directory.
pub mod tls {
    pub use quorate_hosts::supervisor::tls::{TlsError, ensure_password, read_authorities};
}

/// A locked directory for work that takes effect only when it is complete.
pub mod work {
    pub use quorate_hosts::supervisor::work_dir::WorkDir as Work;
}

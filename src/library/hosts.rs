//! The platform for several Linux hosts.

pub use quorate_hosts::hosts::{ChangeRequest as Wish, HostsError};

/// Direct access to a cluster in local mode or on hosts, for work that is the same on both, such as a backup.
pub mod access {
    pub use crate::compat::hosts::ClusterAccess;
}

/// The operations behind the commands for a multi-host cluster.
pub mod admin {
    pub use crate::compat::hosts::losses;
    pub use quorate_hosts::hosts::admin::{
        Admin, Installation, Survey, adopt as take_in, adopt_with as take_in_with,
    };
}

/// The host agent, `quorate host run`.
pub mod agent {
    pub use quorate_hosts::hosts::agent::{Agent, BackgroundTask as Beside};
}

/// Backups in local mode and on hosts, on request and as `spec.backup` defines them.
pub mod backups {
    pub use crate::compat::hosts::{BackupAccess, back_up, check};
    pub use quorate_hosts::backups::store_url;
}

/// Compares a manifest with the cluster that it is applied to.
pub mod changes {
    pub use quorate_hosts::hosts::changes::{
        Change, check_hosts, check_manifest, check_users, of_hosts, of_logins, of_spec,
    };
}

/// The directory of an agent or an administrator.
pub mod folder {
    pub use quorate_hosts::hosts::host_dir::{AGENT, ETCD_BINARY_DIR as PROGRAMS, HostDir as HostFolder};
}

/// Reads the end of a member's logs, in local mode and on hosts.
pub mod logs {
    pub use quorate_hosts::hosts::logs::{LIMIT, MemberLog, tail};
}

/// The agent protocol: JSON in `POST` requests over mutual TLS. Every response is a serialized `Result`.
pub mod protocol {
    pub use quorate_hosts::hosts::protocol::{HostReport, MemberReport};
}

/// The stored state: everything that is recorded about a multi-host cluster, and the rules for
/// choosing between two copies.
pub mod register {
    pub use quorate_hosts::hosts::stored_state::{
        AgentId, HostEntry, MemberEntry, Replica, Stamp, StoredState as Register,
    };
}

//! The planner: `decide` takes a `World`, which is one observation of a cluster, and returns the next
//! `Decision`.

pub use crate::compat::plan::{auth_changes, decide};
pub use quorate_plan::compat::{
    Data, Decision, Desired, Incarnation, Ruling, Step, Successor, World, apply_rules,
};
pub use quorate_plan::{
    Admission, CLOCKS_DIFFER, CLUSTER_NAME_LIMIT, ClusterId, ClusterSize, ClusterState, Draining,
    EtcdOptions, EtcdVersion, Listed, MemberId, MemberName, MemberTemplate as Recipe, Membership,
    MissingRole, OPERATOR, OldMember, Operation, OperationKind, Peer, PeerDomain, Phase, Policy, Presence,
    ProbeError as Silence, Process, RULES, Record, Report, Rule, Scheme, Side, Sides, SizeError, Snapshot,
    SnapshotState, Transport, elapsed, joining, quorum,
};

/// etcd users and roles: their current state, their desired state, and the changes between the two.
pub mod auth {
    pub use quorate_plan::auth::{
        ADMIN, AccessLevel as May, AuthChange, AuthStore, CLIENT, Permission, ROLE_PREFIX as OWN, ROOT,
        UserState, Users,
    };
}

/// The state of a cluster's backups.
pub mod backups {
    pub use quorate_plan::backups::{Backups, Recording, Restorable, StoreCheck, VerifiedBackup};
}

/// The observed state of certificates and CAs, their expiry, and when a certificate must be reissued.
pub mod certificates {
    pub use quorate_plan::certificates::{
        Authority, BACKDATED, Certificates, DesiredLeaf as WantedLeaf, Leaf, LeafFacts, Source,
        StoredCertificate as Kept, awaited, issued_at as made, leaf_due, renewal,
    };
}

/// Decides when to compare the voters' data, and at which revision.
pub mod comparison {
    pub use crate::compat::plan::{agreed, due};
}

/// Decides whether a member's database is worth defragmenting.
pub mod defragmentation {
    pub use crate::compat::plan::is_due;
}

/// Detects data divergence by comparing the HashKV results of all voters at the same revision.
pub mod divergence {
    pub use quorate_plan::divergence::{
        Comparison as Question, Divergence, Hash, Outcome, compare, describe,
    };
}

/// Finds evidence about a member's data in the last lines of its log.
pub mod evidence {
    pub use quorate_plan::evidence::{
        V2_DATA, exit_cause as telling_line, lines_before, of_corruption,
        reports_divergence as of_a_difference, reports_full_disk as of_a_full_disk, shorten,
    };
}

/// The machines that members run on: Linux hosts, each of which runs at most one member, or Kubernetes nodes.
pub mod hosts {
    pub use quorate_plan::hosts::{Host, choose, zone_warning};
}

/// Migration of an existing etcd cluster.
pub mod join {
    pub use quorate_plan::join::{CLAIM_KEY as CLAIM, Join, JoinPhase, JoinRequest, LEADER};
}

/// Database maintenance: the tasks that the spec enables, and the measurements that they rely on.
pub mod maintenance {
    pub use quorate_plan::maintenance::{
        DEFAULT_QUOTA, Findings, Maintenance, NOSPACE, Sample, Syncs, quota,
    };
}

/// The table of etcd options, with one row for each option.
pub mod options {
    pub use crate::compat::plan::difference;
    pub use quorate_plan::options::{
        AllowedValues as Takes, DEFAULT_ELECTION, DEFAULT_HEARTBEAT, DURATION_DIGITS, ELECTION_TIMEOUT_LIMIT,
        EtcdOption, EtcdOptions, FEATURE_GATES, LOG_LEVELS, MAX_REQUEST_BYTES, MIN_REQUEST_BYTES, OPTIONS,
        REFUSED_FLAGS, Refused, Value, refused_flag, refused_value, refused_variable, typed_features,
        typed_flags,
    };

    /// Deserializes scalars as strictly as the Kubernetes API server does: a quoted number is a string, and
    /// is rejected where a number is expected.
    pub mod scalars {
        pub use quorate_plan::options::scalars::{Scalar, flag, null_is_default, optional};
    }
}

/// The conditions under which password logins are safe, so that a client that has not logged in gains
/// nothing.
pub mod passwords {
    pub use crate::compat::plan::has_server_only_member;
    pub use quorate_plan::passwords::admin_is_ready;
}

/// The policy for replacing a cluster's data, which is the same on every platform.
pub mod restore {
    pub use crate::compat::plan::{losses, next, refusal};
    pub use quorate_plan::restore::{Losses, Next, Refusal};
}

/// The cluster status, computed from the observed state and the decision.
pub mod status {
    pub use crate::compat::plan::{describe, in_service};
    pub use quorate_plan::status::{
        ASLEEP, AT_RISK, AUTH_READY, CertificatesStatus, ClusterStatus, Condition, ConditionType, JOINED,
        MemberStatus, OperationStatus, Reason, Role, SideStatus, amount, unobserved as blind,
    };

    /// The backup conditions.
    pub mod backups {
        pub use quorate_plan::status::backups::{BACKED_UP, RECORDING, RESTORED};
    }

    /// Rate-limits status updates by their significance, because each update is a write.
    pub mod notable {
        pub use quorate_plan::status::rate_limit::due_after;
    }
}

/// The part of a member template that covers connections: plaintext or TLS listeners, and the trusted CAs.
pub mod transport {
    pub use quorate_plan::transport::{
        AuthorityId, Channel, Listen, PeerDomain, Scheme, Side, Sides, Transport,
    };
}

/// A path of 38b947e. Use `plan::version`.
#[doc(hidden)]
pub mod upgrade {
    pub use quorate_plan::version::{
        should_query_cluster_version as asks_cluster_version,
        should_query_raft_snapshots as asks_raft_snapshots,
    };
}

/// The supported etcd versions, and the upgrades and downgrades between them.
pub mod version {
    pub use quorate_plan::version::{
        DEFAULT_VERSION, EtcdVersion, LOWEST_VERSION, Minor, TransitionError, VersionError, floor,
        should_query_cluster_version as asks_cluster_version,
        should_query_raft_snapshots as asks_raft_snapshots, transition,
    };
}

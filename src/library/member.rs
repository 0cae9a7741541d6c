//! One etcd member: its command-line flags, its local snapshots, and the `guard` that supervises it in a Pod.

pub use quorate_member::{
    Addresses, CertificateFiles, Closing, EtcdReadiness as Word, Launch, Snapshots,
    checked_flags as judged_flags, data_present, has_log, incompatibilities as unfit,
    is_unresponsive as is_unheard, render, unknown_flag,
};

/// The guard, which supervises etcd in a member's Pod.
pub mod guard {
    pub use quorate_member::guard::{
        Facts, GuardError, InstallError, Owner, Peers, Setup, Verdict, VolumeMark, addresses,
        check_start as judge, flags, install, run, wildcard_address as everywhere,
    };

    /// The protocol between the operator and a member's guard.
    pub mod protocol {
        pub use quorate_member::guard::protocol::{
            ASSIGNMENT, Assignment, CERTIFICATES, CLIENT_PORT, CLIENT_TLS_PORT, GUARD_PORT, GuardState,
            METRICS_PORT, PEER_PORT, PEER_TLS_PORT, POD_DIR as POD_FOLDER, Phase, SnapshotCredentials, Start,
            TakeSealedSnapshot, TakeSnapshot, VOLUME, authorities_file, certificate_file, key_file,
        };
    }

    /// A path of 38b947e. Use `member::guard::protocol`.
    #[doc(hidden)]
    pub mod words {
        pub use quorate_member::guard::protocol::{
            ASSIGNMENT, Assignment, CERTIFICATES, CLIENT_PORT, CLIENT_TLS_PORT, GUARD_PORT, GuardState,
            METRICS_PORT, PEER_PORT, PEER_TLS_PORT, POD_DIR as POD_FOLDER, Phase, SnapshotCredentials, Start,
            TakeSealedSnapshot, TakeSnapshot, VOLUME, authorities_file, certificate_file, key_file,
        };
    }
}

/// Finds the v2 data that keeps etcd 3.6 from starting on the data directory of a 3.5 member.
pub mod v2 {
    pub use quorate_member::v2::{Precheck, V2Data, V2Error, check};
}

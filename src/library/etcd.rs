//! A client for one etcd member, with a deadline on every call and a `Class` for every failure.

pub use quorate_etcd::{
    Call, Change, Class, Credentials, CredentialsError, Endpoint, Entry, Failure, GuardedChange, History,
    HistoryError, Identity, IdentityError, Key, KeyRange, Login, MemberClient, Observer, OperatorCredentials,
    OperatorIdentity, Page, PeerMember, RawError as Answer, WatchEvent as News, chain, classify, connector,
    secured, speaking_h2, tls_builder, tls_config,
};

/// Classifies failed calls, with one table for etcd 3.5, 3.6 and 3.7. This module does no I/O.
pub mod class {
    pub use quorate_etcd::class::{
        Class, ErrorPattern as Sign, RawError as Answer, Row, Scope, TABLE, classify, strip_component as bare,
    };
}

/// An HTTP/1 client for guards, and for a member's peer and metrics endpoints, which respond even when its
/// client port does not.
pub mod http {
    pub use quorate_etcd::http::{Http, HttpError as Fault, Reply};
}

/// Snapshots in the format of `etcdctl snapshot save`: the database, followed by its SHA-256 checksum.
pub mod snapshot {
    pub use quorate_etcd::snapshot::{
        Checksum as Sum, HASH, Snapshot, SnapshotError, check_free_space as check_room, private, save,
    };
}

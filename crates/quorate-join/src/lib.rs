//! Begins the migration of an existing etcd cluster to Quorate.
//!
//! [`Inspection`] reads the state of the source cluster, and [`Joiner`] checks that new members can join it.
//! The planner runs the rest of the migration: see [`quorate_plan::join`].
//!
//! ```
//! use quorate_join::authority_files;
//! use quorate_plan::Side;
//!
//! // To sign certificates for the new members, Quorate needs these files of the existing peer CA.
//! assert_eq!(authority_files(Side::Peer), ["peer-ca.crt", "peer-ca.key"]);
//! ```

mod access;
mod begin;
mod inspect;

pub use access::{Access, authority_files};
pub use begin::Joiner;
pub use inspect::{Inspected, Inspection};

/// The reason why a source cluster cannot be inspected or migrated.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct JoinError(pub String);

impl From<quorate_etcd::Failure> for JoinError {
    fn from(failure: quorate_etcd::Failure) -> Self {
        if !failure.is_forbidden() {
            return Self(failure.to_string());
        }

        Self(format!(
            "the source cluster has authentication enabled: provide the password or the certificate of a \
             user with the root role ({})",
            failure.message
        ))
    }
}

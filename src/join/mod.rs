//! Looking at an etcd that others run, and beginning to join it. From then on passes do the rest: see [`crate::plan::join`].

mod access;
mod begin;
mod inspect;

pub use access::{Access, authority_files};
pub use begin::{Begun, Joiner};
pub use inspect::{Inspected, Inspection};

/// Why a cluster can't be looked at, or joined.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct JoinError(pub String);

impl From<crate::etcd::Failure> for JoinError {
    fn from(failure: crate::etcd::Failure) -> Self {
        Self(match failure.is_forbidden() {
            true => format!(
                "authentication is on, so a join takes the password or the certificate of a user with the role root ({})",
                failure.message
            ),
            false => failure.to_string(),
        })
    }
}

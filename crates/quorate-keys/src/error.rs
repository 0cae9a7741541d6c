//! The error type of this crate.

use std::io;

use quorate_etcd::Failure;
use quorate_plan::ClusterId;

/// An error reading or writing keys.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// No member served a request.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// There is no member to send requests to.
    #[error("no member is serving; run `quorate status` to find out why")]
    NoMember,
    /// The members belong to another cluster than at the start.
    #[error("the cluster's data was replaced while the command ran: its ID is now {0}")]
    Replaced(ClusterId),
    /// This revision was compacted before all of its keys were read.
    #[error("revision {0} was compacted while it was being read; run the command again")]
    Compacted(i64),
    /// The temporary file cannot be written or read.
    #[error("cannot use a temporary file: {0}; set TMPDIR to a writable directory with enough free space")]
    Spool(#[source] io::Error),
}

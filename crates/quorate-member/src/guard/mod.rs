//! The guard, which supervises etcd in a member's Pod. It starts etcd only on the member's own data, or on an
//! empty volume for the first start.
//!
//! The guard uses the member's volume, a directory that lasts as long as the Pod, and its own port. It
//! connects to the peer URLs of other members, and to their client URLs to transfer leadership before it
//! stops. It makes no decisions about the cluster.

mod certificates;
mod command;
mod etcd;
mod force_new_cluster;
mod install;
mod leadership;
mod log;
mod markers;
mod names;
mod peers;
mod pressure;
pub mod protocol;
mod readiness;
mod resources;
mod restore;
mod run;
mod server;
mod start_check;
mod state;
mod trial;
mod version;

pub use certificates::validate as validate_certificate;
pub use command::{addresses, flags, wildcard_address};
pub use install::install;
pub use restore::is_refusal;
pub use run::{GuardError, Setup, run};
pub use start_check::{Facts, Owner, Verdict};

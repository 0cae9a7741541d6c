//! The commands for clusters on Kubernetes: what the operator wrote down is shown, and what it is asked for is written.
//!
//! They talk to the API server only. The members' addresses are of a network that a laptop is not in.

mod backup;
mod explain;
mod export;
mod fault;
mod replace_data;
mod requests;
mod server;
mod status;

pub(super) use backup::backup;
pub(super) use explain::explain;
pub(super) use export::export;
pub(super) use replace_data::{recover, restore};
pub(super) use requests::{end_join, replace, restart, rotate_certificates, scale, status_of};
pub(super) use status::{member_list, status, status_of_all};

//! The controller of EtcdUsers: their Secrets and their status. What etcd has of them is the work of their clusters' passes.

pub mod secrets;
pub mod watch;

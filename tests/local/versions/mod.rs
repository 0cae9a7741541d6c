//! Default versions, and behavior that depends on the version of etcd.

mod default;
mod short_wal;
mod v2;

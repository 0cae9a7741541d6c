//! Runs etcd and `etcdutl` on a copy of the data, and edits that copy's database.

pub(crate) mod database;
pub(crate) mod retry;
pub(crate) mod temporary;

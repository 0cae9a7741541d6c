//! The user controller, which maintains the Secret and status of each EtcdUser. The users and roles in etcd
//! are managed by the cluster's reconcile passes.

pub(crate) mod run;
mod secrets;

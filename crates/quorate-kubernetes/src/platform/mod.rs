//! The Kubernetes implementation of the reconciler's [`Platform`](quorate_engine::Platform).

pub(crate) mod act;
mod backup_credentials;
pub mod cluster;
pub(crate) mod compat;
mod credentials_fetch;
mod desired;
pub(crate) mod effective;
pub(crate) mod ensure;
pub(crate) mod formed;
mod former_data;
pub mod guards;
pub mod incarnation;
mod join;
pub(crate) mod nodes;
mod observe;
pub(crate) mod observe_member;
pub(crate) mod parsed;
mod resources;
pub(crate) mod restore;
mod restore_source;
mod room;
mod snapshot;
mod status;
mod tolerations;
mod users;
pub(crate) mod velero;
pub(crate) mod volumes;

//! The Kubernetes implementation of the reconciler's [`Platform`](quorate_engine::Platform).

pub(crate) mod act;
mod backup_credentials;
pub mod cluster;
mod credentials_fetch;
pub mod decision;
pub(crate) mod desired;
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
mod resources;
mod restore_source;
mod restored;
mod room;
mod snapshot;
mod tolerations;
mod users;
pub(crate) mod velero;
pub(crate) mod volumes;

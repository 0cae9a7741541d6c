//! The engine's [`Platform`](quorate_engine::Platform) on Kubernetes: one cluster and its members, by their objects.

pub(crate) mod act;
pub mod cluster;
pub(crate) mod desired;
pub(crate) mod ensure;
pub(crate) mod formed;
pub mod guards;
pub mod incarnation;
mod join;
mod observe;
pub(crate) mod observe_member;
pub(crate) mod volumes;

//! The controllers: one for clusters, one for members, one for backups, and what wakes them.

pub(crate) mod backoff;
pub mod backup;
pub mod cluster;
pub mod member;
pub mod queue;
pub mod run;
mod user;

//! The registrator: keeps the published ports of this host's containers in etcd.
//!
//! ```text
//! Docker ──events wake──► look: list, inspect ──► known (containers → keys) ──► diff ──► etcd, on one lease
//! ```
//!
//! What decides is pure: [`service`] (container to services, with [`address`], [`metadata`], [`rules`], [`tags`]), [`layout`]
//! (services to keys), [`known`], `unread` and [`diff`]. `docker` and `etcd` are the edges. Nothing else of the crate is used but
//! telemetry, the signals, and how connections to etcd are made.

mod address;
mod certificates;
pub mod cli;
pub mod container;
pub mod diff;
pub mod docker;
pub mod etcd;
pub mod host;
pub mod ignored;
pub mod known;
pub mod layout;
mod listen;
mod look;
mod metadata;
pub mod metrics;
pub mod rules;
pub mod run;
pub mod service;
pub mod tags;
pub mod template;
mod unread;

//! The registrator: keeps the published ports of one host's containers registered in etcd.
//!
//! ```text
//! Docker event ──► list and inspect ──► containers to keys ──► diff ──► etcd, on one lease
//! ```
//!
//! The decisions are pure: [`service`] turns a container into services, [`layout`] turns services into keys,
//! [`serving`] decides whether the container's state allows keys, and [`diff`] compares the keys with etcd's.
//! [`docker`] and [`etcd`] hold the clients of those systems. This crate does not depend on kube.
//!
//! ```
//! use quorate_registrator::layout::Prefix;
//!
//! let prefix = Prefix::new("/registrator", true);
//! assert_eq!(prefix.key("web", "host1:web:80")?, "/registrator/web/host1:web:80");
//! // A container's labels cannot place a key outside the prefix.
//! assert!(prefix.key("../other", "host1:web:80").is_err());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod address;
mod address_mode;
mod attempts;
mod certificates;
pub mod cli;
pub mod container;
pub mod diff;
mod docker;
pub mod entry;
pub mod etcd;
mod failed_inspections;
mod family;
mod host;
mod ignored;
pub mod layout;
mod listen;
mod metadata;
pub mod metrics;
mod namespace;
mod report;
pub mod rules;
mod run;
pub mod service;
pub mod serving;
mod signals;
mod sync;
pub mod tags;
pub mod template;
pub mod tracked_containers;
mod warnings;

//! The Kubernetes platform: the operator's controllers, its caches, and the objects that make up a cluster.
//!
//! [`run`] starts the operator. The functions of [`render`] are pure, and turn a custom resource into Kubernetes objects.
//!
//! ```
//! use quorate_api::{EtcdCluster, EtcdClusterSpec};
//! use quorate_kubernetes::render;
//!
//! let service = render::peer_service(&EtcdCluster::new("demo", EtcdClusterSpec::new(3)));
//! assert_eq!(service.metadata.name.as_deref(), Some("demo-peers"));
//! ```

pub mod admin;
pub mod api_server;
mod cache;
mod certificates;
pub mod controllers;
pub mod error;
pub mod events;
pub mod labels;
pub mod leader_election;
mod platform;
pub mod render;
mod resources;
#[cfg(test)]
mod tests;

pub use controllers::run::{Context, run};

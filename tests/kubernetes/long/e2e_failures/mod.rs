//! Lost Pods and volumes, invalid specs, and adoption.

mod adoption;
mod authority;
mod backups;
mod free_node;
mod invalid_specs;
mod lifecycle;
mod loss;
pub mod node_pools;
mod storage;
mod tls;
mod unready_pods;
mod velero;

//! The two platforms that run etcd members as child processes.
//!
//! [`process`] is local mode, in which `quorate up` runs every member on one machine. [`hosts`] runs an agent
//! on each of several hosts, and each agent uses [`process`] for its own member. [`daemon`] is the long-running
//! part of `quorate up`. [`restorer`] replaces the data of a cluster on either platform.
//!
//! ```
//! use std::path::Path;
//!
//! use quorate_hosts::process::cluster_dir::ClusterDir;
//!
//! // All state of a local cluster is in one directory.
//! let cluster = ClusterDir::new("/srv/demo");
//! assert_eq!(cluster.manifest(), Path::new("/srv/demo/cluster.yaml"));
//! ```

pub mod compat;
pub mod daemon;
pub mod hosts;
pub mod process;
pub mod restorer;
mod test_timers;

//! The two platforms that run etcd members as child processes.
//!
//! [`local`] is local mode, in which `quorate up` runs every member on one machine. [`hosts`] runs an agent
//! on each of several hosts. Neither uses the other. Both run their members with the [`supervisor`], and share the
//! [`backups`]. [`restorer`] replaces the data of a cluster on either platform.
//!
//! ```
//! use std::path::Path;
//!
//! use quorate_standalone::supervisor::cluster_dir::ClusterDir;
//!
//! // All state of a local cluster is in one directory.
//! let cluster = ClusterDir::new("/srv/demo");
//! assert_eq!(cluster.manifest(), Path::new("/srv/demo/cluster.yaml"));
//! ```

pub mod access;
pub mod backups;
mod error;
pub mod hosts;
pub mod local;
pub mod restorer;
pub mod supervisor;
mod test_timers;

//! Utilities that know nothing about etcd clusters: YAML, atomic file writes, child processes, cgroups,
//! schedules and stop signals.
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use quorate_util::yaml;
//!
//! type Spec = BTreeMap<String, u32>;
//!
//! assert_eq!(yaml::from_str::<Spec>("size: 3")?.get("size"), Some(&3));
//! // A duplicate key is an error. The last value does not silently win.
//! assert!(yaml::from_str::<Spec>("size: 3\nsize: 5").is_err());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod cgroup;
pub mod cron;
pub mod files;
pub mod shutdown;
pub mod subprocess;
pub mod text;
pub mod threads;
pub mod time;
pub mod yaml;

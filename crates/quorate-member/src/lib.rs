//! One etcd member: its command-line flags, its local snapshots, and the [`guard`] that supervises it in a
//! Pod.
//!
//! ```
//! use quorate_member::unknown_flag;
//!
//! // etcd exits on an unknown flag, so Quorate first checks the flag names for the minor version.
//! let flag = "experimental-compaction-batch-limit";
//! assert!(unknown_flag(flag, "3.5.35".parse()?).is_none());
//! assert!(unknown_flag(flag, "3.7.3".parse()?).is_some());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod binary;
pub mod check_log;
pub mod clean_stop;
pub mod damage;
pub mod data;
mod flags;
pub mod guard;
mod joining;
pub mod member_lists;
mod readyz;
mod snapshots;
mod space;
pub mod trial;
pub mod v2;
mod versioned_flags;

pub(crate) use data::has_log;
pub use data::{DatabaseCloseWatch, data_minor, data_present, newest_member_list};
pub use flags::{Addresses, CertificateFiles, Launch, render};
pub use joining::is_unresponsive;
pub use readyz::EtcdReadiness;
pub use snapshots::Snapshots;
pub use space::space;
pub use versioned_flags::{checked_flags, incompatibilities, unknown_flag};

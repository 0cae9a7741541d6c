//! The backup controller. It runs a Pod for each EtcdBackup (`pod`) and implements each cluster's
//! `spec.backup` (`policy`).

mod caches;
mod check;
mod liveness;
mod pod;
mod policy;
mod recorder;
pub(crate) mod run;
mod schedule;
mod slots;
mod status;

pub use self::progress::{PodProgress, progress};
use crate::cache::pod_progress as progress;

//! The backup controller. It runs a Pod for each EtcdBackup (`pod`) and implements each cluster's
//! `spec.backup` (`policy`).

mod pod;
mod policy;
pub mod run;
mod schedule;
mod status;

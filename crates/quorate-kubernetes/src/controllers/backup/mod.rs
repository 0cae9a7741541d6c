//! The backup controller: a Pod for each EtcdBackup (`pod`), and what `spec.backup` of each cluster asks for (`policy`).

mod pod;
mod policy;
pub mod run;
mod schedule;
mod status;

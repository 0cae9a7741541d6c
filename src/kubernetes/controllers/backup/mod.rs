//! The backup controller: a Pod for each EtcdBackup, what became of it, those that schedules ask for, and the recorders between
//! them.

mod recorders;
pub mod run;
pub mod schedule;
pub mod status;

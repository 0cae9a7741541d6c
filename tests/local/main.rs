//! Local mode, backups, the commands and the guard, against real etcd on this machine.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod administrator;
mod adoption;
mod backups;
mod bad_input;
mod clients;
mod commands;
mod crashes;
mod environment;
mod etcd_client;
mod etcd_flags;
mod etcd_impostor;
mod foreign_certificates;
mod fuzz;
mod guard;
mod isolation;
mod keys;
mod maintenance;
mod members;
mod migration;
mod monitoring;
mod old_kernel;
mod report;
mod scenario;
mod slow;
mod sweep;
mod tls;
mod tutorials;
mod updates;
mod users;
mod versions;

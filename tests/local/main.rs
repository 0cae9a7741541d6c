//! Local mode, backups, the commands and the guard, against real etcd on this machine.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod adoption;
mod backup;
mod bad_input;
mod clients;
mod commands;
mod divergence;
mod environment;
mod etcd_client;
mod etcd_flags;
mod etcd_impostor;
mod foreign_certificates;
mod fuzz;
mod guard;
mod isolation;
mod join;
mod keys;
mod long;
mod maintenance;
mod observability;
mod old_kernel;
mod passwords;
mod repair;
mod report;
mod resize;
mod rolling;
mod scaling;
mod scenario;
mod shrink;
mod tls;
mod tutorials;
mod users;
mod v2;

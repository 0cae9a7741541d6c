//! What several tests share. Each test program uses a part of it.

#![allow(dead_code, reason = "every test program compiles this module and uses a part of it")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is how a test says that it failed"
)]

pub mod cases;
pub mod clock;
pub mod cloud;
pub mod definition;
pub mod etcd;
pub mod guard;
pub mod hosts;
pub mod in_process;
pub mod keys;
pub mod kubectl;
pub mod leader;
pub mod load;
pub mod old;
pub mod pages;
pub mod ports;
pub mod readiness;
pub mod rows;
pub mod schema;
pub mod shell;
pub mod tree;
pub mod up;
pub mod users;
pub mod volumes;

use std::time::Duration;

pub const SECONDS: fn(u64) -> Duration = Duration::from_secs;
pub const MILLIS: fn(u64) -> Duration = Duration::from_millis;

/// Ends a wait for something that takes a few seconds. It detects a hang, and says nothing about speed.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(90);

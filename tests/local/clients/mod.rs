//! Real clients, with the users and settings that their guides in `docs/clients` show.

mod api_server;
mod apisix;
mod gateway;
mod patroni;

use std::time::{Duration, Instant};

use quorate_test::clients::CHANGE_TIMEOUT;

/// Waits until `done` returns true. It is called rarely, because most calls start a process.
pub fn poll(description: &str, mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(
            start.elapsed() < CHANGE_TIMEOUT,
            "timed out after {CHANGE_TIMEOUT:?} waiting for: {description}"
        );
        std::thread::sleep(Duration::from_millis(500));
    }
}

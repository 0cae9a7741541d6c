//! Fixtures for running the registrator: a fake Docker engine, an etcd client, and the process itself.

pub mod engine;
pub mod process;
pub mod registry;

use std::time::{Duration, Instant};

use crate::HANG_TIMEOUT;

/// Waits until a condition is true, and returns the elapsed time.
pub async fn eventually<F: Future<Output = bool>>(
    description: &str,
    mut done: impl FnMut() -> F,
) -> Duration {
    let start = Instant::now();
    while !done().await {
        assert!(
            start.elapsed() < HANG_TIMEOUT,
            "timed out after {HANG_TIMEOUT:?} waiting for: {description}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    start.elapsed()
}

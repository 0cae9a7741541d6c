//! The readiness probe, which is based on etcd's `/readyz`.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use quorate_etcd::http::Http;
use tokio::time::Instant;

use crate::EtcdReadiness;

/// How long a probe is held open while etcd is not ready for the first time. The kubelet's timeout is 3 s.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);
/// The initial poll interval while a probe is held. It backs off, because etcd logs every failed check.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const LONGEST_POLL_INTERVAL: Duration = Duration::from_millis(400);
/// The request timeout during startup. Without a leader, etcd takes seconds to report failure.
const STARTING_TIMEOUT: Duration = Duration::from_millis(500);
/// The request timeout after etcd has been ready once. It equals the kubelet's timeout.
const SERVING_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks whether etcd is serving.
#[derive(Debug)]
pub(super) struct Readiness {
    http: Http,
    url: String,
    /// Whether etcd is reachable from outside the Pod. It is not while it forces a new cluster.
    open: AtomicBool,
    /// Whether a probe has succeeded before.
    served: AtomicBool,
}

impl Readiness {
    /// Creates a check of the `/readyz` endpoint at `url`.
    pub(super) fn new(http: Http, url: String) -> Self {
        Self { http, url, open: AtomicBool::new(false), served: AtomicBool::new(false) }
    }

    /// Records that etcd has been started with its external listeners.
    pub(super) fn open(&self) {
        self.open.store(true, Ordering::Relaxed);
    }

    /// Returns whether a probe has succeeded.
    pub(super) fn has_served(&self) -> bool {
        self.served.load(Ordering::Relaxed)
    }

    /// Queries etcd's readiness once, with the startup timeout.
    pub(super) async fn query(&self) -> EtcdReadiness {
        self.query_within(STARTING_TIMEOUT).await
    }

    async fn query_within(&self, within: Duration) -> EtcdReadiness {
        EtcdReadiness::probe(&self.http, &self.url, within).await
    }

    /// Returns whether etcd is serving clients. Until the first success, this waits for up to
    /// [`HOLD_TIMEOUT`], so that the kubelet learns of the readiness without waiting for its next probe.
    pub(super) async fn probe(&self) -> bool {
        if self.has_served() {
            return self.query_within(SERVING_TIMEOUT).await == EtcdReadiness::Serves;
        }

        let start = Instant::now();
        let mut pause = POLL_INTERVAL;
        while start.elapsed() < HOLD_TIMEOUT {
            // The timeout grows, because a read through a distant leader always needs more than the first one.
            match self.query_within(STARTING_TIMEOUT.max(start.elapsed())).await {
                EtcdReadiness::Serves if self.open.load(Ordering::Relaxed) => {
                    self.served.store(true, Ordering::Relaxed);
                    return true;
                }
                EtcdReadiness::No | EtcdReadiness::Learns => pause = LONGEST_POLL_INTERVAL.min(2 * pause),
                EtcdReadiness::Serves | EtcdReadiness::NoResponse => {}
            }
            tokio::time::sleep(pause).await;
        }

        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_probe_waits_for_etcd_but_returns_before_the_kubelet_times_out() {
        let unresponsive = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let readiness =
            Readiness::new(Http::new(), format!("http://{}/readyz", unresponsive.local_addr().unwrap()));
        let start = Instant::now();
        assert!(!readiness.probe().await);
        assert!((HOLD_TIMEOUT..SERVING_TIMEOUT).contains(&start.elapsed()), "{:?}", start.elapsed());
    }
}

//! The readiness probe, which is based on etcd's `/readyz`.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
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

/// How long a member of a new cluster stays unready after etcd first serves. The operator opens its readiness gate in that
/// time. The kubelet syncs a Pod at most once a second, and a sync for the probe would otherwise delay that for the gate.
const GATE_LEAD: Duration = Duration::from_millis(600);

/// Checks whether etcd is serving.
#[derive(Debug)]
pub(super) struct Readiness {
    http: Http,
    url: String,
    /// Whether etcd forms a new cluster. It is set once etcd is reachable from outside the Pod, which it is not while it
    /// forces a new cluster.
    open: OnceLock<bool>,
    /// Whether a probe has succeeded before.
    served: AtomicBool,
}

impl Readiness {
    /// Creates a check of the `/readyz` endpoint at `url`.
    pub(super) fn new(http: Http, url: String) -> Self {
        Self { http, url, open: OnceLock::new(), served: AtomicBool::new(false) }
    }

    /// Records that etcd has been started with its external listeners. `forms_cluster` is true for the first start
    /// of an initial member.
    pub(super) fn open(&self, forms_cluster: bool) {
        self.open.get_or_init(|| forms_cluster);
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
                EtcdReadiness::Serves if let Some(forms_cluster) = self.open.get() => {
                    self.served.store(true, Ordering::Relaxed);
                    if *forms_cluster {
                        tokio::time::sleep(GATE_LEAD).await;
                    }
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
    use futures::FutureExt;

    use super::*;

    /// Returns the URL of a server that is always ready.
    async fn serving() -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/readyz", listener.local_addr().unwrap());
        let app = axum::Router::new().route("/readyz", axum::routing::get(async || "ok"));
        tokio::spawn(axum::serve(listener, app).into_future());
        url
    }

    #[tokio::test]
    async fn only_the_first_success_of_a_new_cluster_waits_for_the_gate() {
        for forms_cluster in [false, true] {
            let readiness = Readiness::new(Http::new(), serving().await);
            readiness.open(forms_cluster);

            // The probe notes the success, and then either returns or waits.
            let mut probe = std::pin::pin!(readiness.probe());
            let mut result = None;
            while !readiness.has_served() {
                assert_eq!(result, None);
                tokio::task::yield_now().await;
                result = probe.as_mut().now_or_never();
            }

            assert_eq!(result, (!forms_cluster).then_some(true));
            assert!(readiness.probe().await);
        }
    }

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

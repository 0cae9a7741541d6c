//! Whether etcd serves, by its own word.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use quorate_etcd::http::Http;
use tokio::time::Instant;

use crate::Word;

/// How long the first answer is held back until etcd serves. The kubelet waits for three seconds.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);
/// How often etcd is asked meanwhile. It logs an error at every question that it has to say no to, so the pause grows then.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const LONGEST_POLL_INTERVAL: Duration = Duration::from_millis(400);
/// How long it has to answer: one that looks for a leader takes seconds to say no.
const STARTING_TIMEOUT: Duration = Duration::from_millis(500);
/// How long it has once it served: as long as the kubelet waits.
const SERVING_TIMEOUT: Duration = Duration::from_secs(3);

/// What asks etcd whether it serves.
#[derive(Debug)]
pub(super) struct Readiness {
    http: Http,
    url: String,
    /// Whether others reach etcd. One that has to forget them first serves only its guard.
    open: AtomicBool,
    /// Whether it served others already.
    served: AtomicBool,
}

impl Readiness {
    /// Of an etcd that says at `url` whether it serves.
    pub(super) fn new(http: Http, url: String) -> Self {
        Self { http, url, open: AtomicBool::new(false), served: AtomicBool::new(false) }
    }

    /// Notes that the etcd which others reach is started.
    pub(super) fn open(&self) {
        self.open.store(true, Ordering::Relaxed);
    }

    /// What it says now.
    pub(super) async fn word(&self) -> Word {
        self.asked(STARTING_TIMEOUT).await
    }

    async fn asked(&self, within: Duration) -> Word {
        Word::asked(&self.http, &self.url, within).await
    }

    /// Whether it serves others. That it does for the first time is waited for, and so told at once.
    pub(super) async fn told(&self) -> bool {
        if self.served.load(Ordering::Relaxed) {
            return self.asked(SERVING_TIMEOUT).await == Word::Serves;
        }
        let (began, mut pause) = (Instant::now(), POLL_INTERVAL);
        while began.elapsed() < HOLD_TIMEOUT {
            match self.word().await {
                Word::Serves if self.open.load(Ordering::Relaxed) => {
                    self.served.store(true, Ordering::Relaxed);
                    return true;
                }
                Word::No | Word::Learns => pause = LONGEST_POLL_INTERVAL.min(2 * pause),
                Word::Serves | Word::Silent => {}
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
    async fn the_first_answer_waits_for_etcd_but_arrives_before_the_kubelet_gives_up() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let readiness =
            Readiness::new(Http::new(), format!("http://{}/readyz", silent.local_addr().unwrap()));
        let began = Instant::now();
        assert!(!readiness.told().await);
        assert!((HOLD_TIMEOUT..SERVING_TIMEOUT).contains(&began.elapsed()), "{:?}", began.elapsed());
    }
}

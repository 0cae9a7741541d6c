//! Watches that delay or drop events and end early.

use std::{io, time::Duration};

use axum::body::Body;
use fastrand::Rng;
use futures::{StreamExt, channel::mpsc};
use http_body_util::BodyExt;
use tokio::time::{Instant, sleep, sleep_until};

use super::script::Watches;

/// Longer than any test.
const FOREVER: Duration = Duration::from_secs(3600);

type Lines = mpsc::UnboundedSender<io::Result<Vec<u8>>>;

/// Forwards a watch event by event, injecting the faults in `watches`.
pub fn follow(body: kube::client::Body, watches: Watches, mut rng: Rng) -> Body {
    let (sender, lines) = mpsc::unbounded();
    tokio::spawn(async move {
        sleep(watches.initial_delay).await;

        let lifetime = if watches.cut {
            Duration::from_millis(rng.u64(2000..5000))
        } else {
            FOREVER
        };
        // The client resumes from the last event that it received, so the withheld events are only delayed.
        let silent_from = Instant::now() + lifetime - Duration::from_millis(rng.u64(0..1000)).min(lifetime);
        let end = Instant::now() + lifetime;
        let ends_with_reset = rng.bool();

        tokio::select! {
            () = pass(body, watches, rng, silent_from, &sender) => {}
            () = sleep_until(end) => {
                if ends_with_reset {
                    let _ = sender.unbounded_send(Err(io::ErrorKind::ConnectionReset.into()));
                }
            }
            // The client disconnected.
            () = closed(&sender) => {}
        }
    });
    Body::from_stream(lines)
}

async fn closed(sender: &Lines) {
    while !sender.is_closed() {
        sleep(Duration::from_millis(500)).await;
    }
}

async fn pass(
    body: kube::client::Body,
    watches: Watches,
    mut rng: Rng,
    silent_from: Instant,
    sender: &Lines,
) {
    let mut frames = body.into_data_stream();
    let mut rest = Vec::new();
    while let Some(Ok(bytes)) = frames.next().await {
        rest.extend_from_slice(&bytes);
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = rest.drain(..=end).collect();
            if rng.u64(..100) < watches.late {
                sleep(Duration::from_millis(rng.u64(0..1500))).await;
            }
            if rng.u64(..100) < watches.dropped {
                continue;
            }
            if watches.cut && Instant::now() > silent_from {
                return std::future::pending().await;
            }

            let _ = sender.unbounded_send(Ok(line));
        }
    }
}

//! Subscribes to Docker events, and resubscribes whenever the stream breaks.

use std::time::Duration;

use quorate_telemetry::last_error::LastError;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};

use super::{
    docker::{ContainerEvent, Engine, EngineError},
    metrics::Metrics,
};

/// A notification for the sync loop.
pub(super) enum Event {
    /// A container event.
    Container(ContainerEvent),
    /// A new subscription has started, so earlier events may have been missed.
    Subscribed,
    /// The subscription has ended.
    Disconnected,
}

/// Forwards events to the sync loop, and resubscribes with exponential backoff when the stream ends. Returns
/// only if the Docker socket is stale, because no retry can succeed then.
pub(super) async fn listen(
    engine: Engine,
    sender: mpsc::UnboundedSender<Event>,
    metrics: Metrics,
) -> EngineError {
    let mut pause = Duration::from_millis(100);
    let mut last_error = LastError::default();

    loop {
        let start = Instant::now();
        let mut events = engine.events();
        metrics.listening(true);
        // The receiver is only dropped together with this future, so a failed send needs no handling.
        let _ = sender.send(Event::Subscribed);

        let mut received_any = false;
        let reason = loop {
            match events.receive().await {
                Ok(Some(event)) => {
                    received_any = true;
                    metrics.heard();
                    let _ = sender.send(Event::Container(event));
                }
                Ok(None) => break "the server closed the stream".to_owned(),
                Err(error @ EngineError::OldSocket(_)) => return error,
                Err(error) => {
                    metrics.docker_error();
                    break error.to_string();
                }
            }
        };

        metrics.listening(false);
        let _ = sender.send(Event::Disconnected);

        if start.elapsed() > Duration::from_secs(10) {
            pause = Duration::from_millis(100);
        }

        // During a long Docker outage, log each distinct error once instead of on every retry.
        let is_new_error = last_error.is_new(&reason);
        if is_new_error || received_any {
            tracing::warn!(error = %reason, "lost the Docker event stream; reconnecting");
        }

        sleep(pause).await;
        pause = (pause * 2).min(Duration::from_secs(5));
    }
}

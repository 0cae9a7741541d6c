//! Subscribes to Docker events, and resubscribes whenever the stream breaks.

use std::time::Duration;

use quorate_telemetry::last_error::LastError;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use super::{
    docker::{ContainerEvent, Engine, EngineError},
    metrics::Metrics,
};

/// How long a subscription over TCP may be quiet before it is renewed. Docker sends no heartbeats, and a proxy responds to
/// TCP keepalives even if the engine behind it has vanished.
const QUIET_LIMIT: Duration = Duration::from_secs(30);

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
    let quiet_limit = if engine.tcp_host().is_some() {
        QUIET_LIMIT
    } else {
        Duration::MAX
    };

    loop {
        let start = Instant::now();
        let mut events = engine.events();
        metrics.listening(true);
        // The receiver is only dropped together with this future, so a failed send needs no handling.
        let _ = sender.send(Event::Subscribed);

        let mut received_any = false;
        let reason = loop {
            let Ok(received) = timeout(quiet_limit, events.receive()).await else {
                events = engine.events();
                let _ = sender.send(Event::Subscribed);
                continue;
            };

            match received {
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

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_quiet_subscription_over_tcp_is_renewed() {
    // The kernel accepts connections and responds to keepalives, as a proxy does.
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let access = crate::cli::DockerAccess {
        host: Some(proxy.local_addr().unwrap().to_string()),
        ..Default::default()
    };
    let engine = Engine::new(&access, crate::template::Template::parse("", false).unwrap(), None).unwrap();
    let (sender, mut events) = mpsc::unbounded_channel();

    let _ = timeout(QUIET_LIMIT * 3, listen(engine, sender, Metrics::default())).await;

    let received = Vec::from_iter(std::iter::from_fn(|| events.try_recv().ok()));
    assert!(received.iter().filter(|event| matches!(event, Event::Subscribed)).count() >= 3);
}

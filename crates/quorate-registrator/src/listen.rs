//! Listens to the engine's events, and begins again whenever the stream breaks.

use std::time::Duration;

use quorate_telemetry::complaint::Complaint;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};

use super::{
    docker::{Engine, EngineError, Heard},
    metrics::Metrics,
};

/// What was heard.
pub(super) enum Event {
    /// An event.
    Heard(Heard),
    /// The stream is new: anything may have happened before it.
    Subscribed,
}

/// Listens for as long as there is an engine to come back, and answers why there is none. A stream that ends is subscribed to
/// again, after a pause that grows while nothing comes of it.
pub(super) async fn listen(
    engine: Engine,
    tell: mpsc::UnboundedSender<Event>,
    metrics: Metrics,
) -> EngineError {
    let mut pause = Duration::from_millis(100);
    let mut complaint = Complaint::default();
    loop {
        let began = Instant::now();
        let mut events = engine.events();
        metrics.listening(true);
        // Who is told ends together with this function.
        let _ = tell.send(Event::Subscribed);
        let mut heard_any = false;
        let why = loop {
            match events.next().await {
                Ok(Some(heard)) => {
                    heard_any = true;
                    metrics.heard();
                    let _ = tell.send(Event::Heard(heard));
                }
                Ok(None) => break "it ended".to_owned(),
                Err(error @ EngineError::OldSocket(_)) => return error,
                Err(error) => {
                    metrics.docker_error();
                    break error.to_string();
                }
            }
        };
        metrics.listening(false);
        if began.elapsed() > Duration::from_secs(10) {
            pause = Duration::from_millis(100);
        }
        // An engine that is away for an hour is not worth a line for each try.
        if complaint.is_new(&why) || heard_any {
            tracing::warn!("the stream of events broke: {why}; subscribing again until it works");
        }
        sleep(pause).await;
        pause = (pause * 2).min(Duration::from_secs(5));
    }
}

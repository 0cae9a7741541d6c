//! Serves the HTTP endpoints of `quorate up` and of an agent. They are optional, so a failure stops nothing else.

use std::{convert::Infallible, time::Duration};

use quorate_plan::status::OptionalPart;
use quorate_standalone::supervisor::Failures;
use quorate_telemetry::http::{self, Monitored};
use tokio::{net::TcpListener, time::sleep};
use tracing::warn;

/// How long to wait before trying the address again.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Serves `pages` whenever `bind` succeeds, and reports its error in `failures` otherwise.
pub(super) async fn serve(
    bind: impl AsyncFn() -> Result<TcpListener, String>,
    pages: impl Monitored + Clone,
    failures: &Failures,
) -> Infallible {
    loop {
        let cause = match bind().await {
            Ok(listener) => {
                failures.set(OptionalPart::Metrics, "", None);
                let result = http::serve(listener, pages.clone()).await;
                result.err().map_or("the server exited".to_owned(), |error| error.to_string())
            }
            Err(cause) => cause,
        };

        let failure = format!("cannot serve metrics: {cause}");
        let is_new = failures.set(OptionalPart::Metrics, "", Some(failure.clone()));
        if is_new {
            warn!("{failure}");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

//! `--wait` and `--timeout`: their flags, the syntax of a duration, and the loop in which every command waits.

use std::{ops::ControlFlow, time::Duration};

use clap::Args;
use jiff::{Span, SpanRelativeTo};
use tokio::time::{Instant, sleep};

use super::exit::{CommandError, ExitCode};

/// How long a wait outlasts transient errors, such as the loss of an API server.
const OUTAGE_LIMIT: Duration = Duration::from_mins(2);

/// The flags that make a command wait for its request to complete.
#[derive(Debug, Clone, Args)]
pub(crate) struct WaitArgs {
    /// Show progress and wait until the operation is complete.
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long to wait with --wait, such as 90s or 5m. The operation continues after a timeout.
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = duration)]
    timeout: Duration,
}

impl WaitArgs {
    /// Starts the timeout, or returns `None` without `--wait`.
    pub(crate) fn deadline(&self) -> Option<Deadline> {
        self.wait.then(|| Deadline::after(self.timeout))
    }
}

/// Accepts `--wait` in a command that always waits, so that a script can pass it to every command.
#[derive(Debug, Args)]
pub(crate) struct AlwaysWaits {
    /// Has no effect, because the command always waits.
    #[arg(long, hide = true)]
    wait: bool,
}

/// Parses a duration such as `90s`, `5m` or `1h30m`, or a number of seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    if let Ok(seconds) = text.parse() {
        return Ok(Duration::from_secs(seconds));
    }
    duration_with_units(text).ok_or("expected a duration such as 90s, 5m or 1h30m, or a number of seconds")
}

fn duration_with_units(text: &str) -> Option<Duration> {
    let span: Span = text.parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

/// A timeout that has started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    start: Instant,
    limit: Option<Duration>,
}

impl Deadline {
    /// Starts a timeout. `None` never expires.
    pub(crate) fn after(limit: impl Into<Option<Duration>>) -> Self {
        Self { start: Instant::now(), limit: limit.into() }
    }

    /// Returns this timeout, or starts `default` if there is none.
    pub(crate) fn or(self, default: Duration) -> Self {
        if self.limit.is_some() {
            self
        } else {
            Self::after(default)
        }
    }

    /// Returns the time that is left.
    pub(crate) fn remaining(self) -> Duration {
        self.limit
            .map_or(Duration::MAX, |limit| limit.saturating_sub(self.start.elapsed()))
    }

    /// Returns the error for this timeout. `outcome` tells what became of the operation.
    pub(crate) fn error(self, outcome: &str) -> CommandError {
        let seconds = self.limit.unwrap_or_default().as_secs_f64();
        CommandError::new(ExitCode::TimedOut, format!("timed out after {seconds} s, {outcome}"))
    }
}

/// Calls `poll` until it breaks, and at least once. While it continues, it describes what it waits for.
pub(crate) async fn poll_until<T>(
    deadline: Deadline,
    interval: Duration,
    mut poll: impl AsyncFnMut() -> Result<ControlFlow<T, String>, CommandError>,
) -> Result<T, CommandError> {
    let mut succeeded_at = Instant::now();

    loop {
        let may_retry = |since: Instant| since.elapsed() < OUTAGE_LIMIT && !deadline.remaining().is_zero();
        let progress = match Box::pin(poll()).await {
            Err(error) if error.is_transient && may_retry(succeeded_at) => {
                sleep(interval).await;
                continue;
            }
            result => result?,
        };
        succeeded_at = Instant::now();

        match progress {
            ControlFlow::Break(result) => return Ok(result),
            ControlFlow::Continue(last) if deadline.remaining().is_zero() => {
                return Err(deadline.error(&format!("but the operation continues; last status: {last}")));
            }
            ControlFlow::Continue(_) => sleep(interval).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_units_or_is_in_seconds() {
        for (text, seconds) in
            [("0", 0), ("600", 600), ("90s", 90), ("5m", 300), ("1h30m", 5400), ("2d", 172_800)]
        {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
        for text in ["", "-1", "-5m", "5m ago", "m", "5x", "1mo", "1.5", "99999999999999999999h"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_expires_only_with_a_timeout() {
        let wait_an_hour = async |limit: Option<Duration>| {
            let start = Instant::now();
            let poll = async || match start.elapsed().as_secs() {
                3600.. => Ok(ControlFlow::Break(())),
                _ => Ok(ControlFlow::Continue("busy".to_owned())),
            };
            poll_until(Deadline::after(limit), Duration::from_secs(1), poll).await
        };
        assert!(wait_an_hour(None).await.is_ok() && wait_an_hour(Some(Duration::MAX)).await.is_ok());
        let error = wait_an_hour(Some(Duration::from_secs(300))).await.unwrap_err();
        assert_eq!(error.code, ExitCode::TimedOut);
        assert_eq!(
            error.to_string(),
            "timed out after 300 s, but the operation continues; last status: busy"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_outlasts_a_short_outage_of_the_api_server() {
        use quorate_kubernetes::admin::AdminError;

        let unavailable: fn(String) -> AdminError = AdminError::Unavailable;
        for (error, seconds, succeeds) in
            [(unavailable, 60, true), (unavailable, 180, false), (AdminError::Failed, 1, false)]
        {
            let end = Instant::now() + Duration::from_secs(seconds);
            let poll = async || {
                if Instant::now() < end {
                    return Err(error("no response".into()).into());
                }
                Ok(ControlFlow::Break(()))
            };

            let result = poll_until(Deadline::after(None), Duration::from_secs(1), poll).await;
            assert_eq!(result.is_ok(), succeeds, "{seconds} s");
        }
    }
}

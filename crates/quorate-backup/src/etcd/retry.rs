//! Retries requests to a slow member.
//!
//! The request deadlines suit a reconcile pass, which must decide without waiting for a slow member. A backup
//! or restore keeps the member's disk busy, and would lose minutes of work to one late response.

use quorate_etcd::{Class, Failure};
use tokio::time::Instant;

/// The maximum number of attempts.
const MAX_ATTEMPTS: usize = 20;

/// Makes a read-only or idempotent call, and retries it if it times out or its outcome is unknown. Any other
/// failure is returned immediately.
pub(crate) async fn retry_on_timeout<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    for _ in 1..MAX_ATTEMPTS {
        let start = Instant::now();
        let failure = match call().await {
            Ok(value) => return Ok(value),
            Err(failure) => failure,
        };

        let has_timed_out = start.elapsed() >= failure.call.deadline();
        if !has_timed_out && failure.class != Class::Ambiguous {
            return Err(failure);
        }
    }

    call().await
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn only_timeouts_are_retried_and_not_forever() {
    use quorate_etcd::{Call, RawError};

    let deadline = Call::Status.deadline();
    for (takes, tries) in [(deadline, MAX_ATTEMPTS), (deadline / 2, 1)] {
        let attempts = std::cell::Cell::new(0);
        let failed = retry_on_timeout(async || {
            attempts.set(attempts.get() + 1);
            tokio::time::sleep(takes).await;
            Err::<(), _>(Failure::new(Call::Status, "a", RawError::NoAnswer, String::new()))
        });
        assert!(failed.await.is_err());
        assert_eq!(attempts.get(), tries);
    }
}

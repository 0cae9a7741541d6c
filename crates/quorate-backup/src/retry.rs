//! Asking a slow member again.
//!
//! The deadlines of calls suit a pass, which has to decide without a slow member. A backup or a restore would lose minutes of work
//! to one late answer, at the very time when it keeps the member's disk busy.

use quorate_etcd::Failure;
use tokio::time::Instant;

/// How often a call may run into its deadline.
const TRIES: usize = 20;

/// Makes a call that only reads, and again while it runs into its deadline. A member that refuses or is gone is not waited for.
pub(super) async fn retry_on_timeout<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    for _ in 1..TRIES {
        let began = Instant::now();
        match call().await {
            Err(failure) if began.elapsed() >= failure.call.deadline() => {}
            answer => return answer,
        }
    }
    call().await
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn only_a_late_answer_is_asked_for_again_and_not_for_ever() {
    use quorate_etcd::{Answer, Call};

    let deadline = Call::Status.deadline();
    for (takes, tries) in [(deadline, TRIES), (deadline / 2, 1)] {
        let asked = std::cell::Cell::new(0);
        let failed = retry_on_timeout(async || {
            asked.set(asked.get() + 1);
            tokio::time::sleep(takes).await;
            Err::<(), _>(Failure::new(Call::Status, "a", Answer::NoAnswer, String::new()))
        });
        assert!(failed.await.is_err());
        assert_eq!(asked.get(), tries);
    }
}

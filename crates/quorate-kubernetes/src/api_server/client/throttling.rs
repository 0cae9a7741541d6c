//! Repeats a request that the API server has throttled. The server responds with 429 before it executes a request, so
//! even a write can be sent again.

use std::time::Duration;

use hyper::http::{Request, Response, StatusCode};
use kube::client::{Body, retry::RetryPolicy};
use tokio::time::Sleep;
use tower::{BoxError, retry::Policy};

/// The shortest and the longest backoff. A longer `Retry-After` takes precedence.
const FIRST_DELAY: Duration = Duration::from_millis(100);
const LONGEST_DELAY: Duration = Duration::from_secs(5);
/// These retries take at least half a minute, after which the status counts as outdated anyway.
const RETRIES: u32 = 12;

/// kube's retry policy without its retries after 503 and 504, which a write may have preceded.
#[derive(Clone)]
pub(super) struct RepeatThrottled(RetryPolicy);

impl Default for RepeatThrottled {
    fn default() -> Self {
        let follows_retry_after = true;
        Self(RetryPolicy::new(FIRST_DELAY, LONGEST_DELAY, RETRIES, follows_retry_after).unwrap_or_default())
    }
}

impl<B> Policy<Request<Body>, Response<B>, BoxError> for RepeatThrottled {
    type Future = Sleep;

    fn retry(
        &mut self,
        request: &mut Request<Body>,
        result: &mut Result<Response<B>, BoxError>,
    ) -> Option<Sleep> {
        if result.as_ref().ok()?.status() != StatusCode::TOO_MANY_REQUESTS {
            return None;
        }

        self.0.retry(request, result)
    }

    fn clone_request(&mut self, request: &Request<Body>) -> Option<Request<Body>> {
        Policy::<_, Response<B>, _>::clone_request(&mut self.0, request)
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_retry_waits_as_long_as_the_server_asks() {
    let response = Response::builder().status(429).header("retry-after", "7").body(());
    let delay =
        RepeatThrottled::default().retry(&mut Request::new(Body::empty()), &mut Ok(response.unwrap()));

    assert_eq!(delay.unwrap().deadline(), tokio::time::Instant::now() + Duration::from_secs(7));
}

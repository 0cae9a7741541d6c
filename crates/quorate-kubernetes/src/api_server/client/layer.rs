//! Middleware that records metrics for every API server request and enforces a deadline.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use hyper::{
    body::{Body, Frame, SizeHint},
    http::{Request, Response},
};
use quorate_telemetry::metrics::Metrics;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tower::{BoxError, Service};

use super::call::Call;

/// The deadline of a request, including its response body. Listing all objects of 300 clusters takes one or
/// two seconds.
const DEADLINE: Duration = Duration::from_secs(30);

/// The API server did not send a complete response within the deadline.
#[derive(Debug, thiserror::Error)]
#[error("the API server did not respond within {} s", DEADLINE.as_secs())]
pub(crate) struct DeadlineExceeded;

static PENDING_REQUESTS: AtomicUsize = AtomicUsize::new(0);

/// Returns how many requests of this process are waiting for the API server's response.
pub(crate) fn pending_requests() -> usize {
    PENDING_REQUESTS.load(Ordering::Relaxed)
}

/// Counts a request in [`pending_requests`] until it is dropped.
struct PendingRequest;

impl PendingRequest {
    fn begin() -> Self {
        PENDING_REQUESTS.fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        PENDING_REQUESTS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A service that counts requests and enforces [`DEADLINE`].
#[derive(Debug, Clone)]
pub(super) struct MeteredService<S> {
    inner: S,
    metrics: Arc<Metrics>,
}

impl<S> MeteredService<S> {
    pub(super) fn new(inner: S, metrics: Arc<Metrics>) -> Self {
        Self { inner, metrics }
    }
}

impl<S, A, B> Service<Request<A>> for MeteredService<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
{
    type Response = Response<DeadlineBody<B>>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        let call = Call::from_request(request.method().as_str(), request.uri().path(), request.uri().query());
        let start = Instant::now();
        let pending = self.inner.call(request);
        let metrics = Arc::clone(&self.metrics);

        Box::pin(async move {
            let _pending = PendingRequest::begin();

            // For a watch, the deadline covers only the response headers, which arrive immediately. kube's
            // watcher has its own timeout for an idle watch.
            let deadline = start + DEADLINE;
            let (code, result) = match timeout_at(deadline, pending).await {
                Ok(Ok(response)) => (response.status().as_str().to_owned(), Ok(response)),
                Ok(Err(error)) => ("error".to_owned(), Err(error.into())),
                Err(_) => ("timeout".to_owned(), Err(BoxError::from(DeadlineExceeded))),
            };
            metrics.operator().called(call.verb, call.kind, code, start.elapsed());
            let response = result?;

            let end = if call.verb == "watch" {
                None
            } else {
                Some(Box::pin(sleep_until(deadline)))
            };
            Ok(response.map(|body| DeadlineBody { body, end }))
        })
    }
}

/// A response body with an optional deadline.
#[derive(Debug)]
pub(super) struct DeadlineBody<B> {
    body: B,
    end: Option<Pin<Box<Sleep>>>,
}

impl<B> Body for DeadlineBody<B>
where
    B: Body + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = B::Data;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, BoxError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }

        match &mut self.end {
            Some(end) => {
                ready!(end.as_mut().poll(cx));
                Poll::Ready(Some(Err(DeadlineExceeded.into())))
            }
            None => Poll::Pending,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

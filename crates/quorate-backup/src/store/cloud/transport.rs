//! Adjusts which failures `object_store` retries, names the endpoint that did not respond, and hides foreign
//! keys that `object_store` cannot represent.
//!
//! `object_store` has one retry limit for all failures. A throttled store deserves minutes, but a wrong
//! endpoint should be reported within seconds.

use std::{error::Error, iter, sync::Arc, time::Duration};

use async_trait::async_trait;
use hyper::{Method, StatusCode, Uri};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
        ReqwestConnector,
    },
    path::Path,
};
use parking_lot::Mutex;

/// The pauses between attempts to reach an endpoint.
const PAUSES: [Duration; 4] =
    [Duration::from_millis(250), Duration::from_millis(500), Duration::from_secs(1), Duration::from_secs(2)];

/// A request without a complete response. It has no source, so that it is reported as the root cause.
#[derive(Debug, thiserror::Error)]
#[error("no response from {endpoint}: {cause}")]
struct NoResponse {
    endpoint: String,
    cause: String,
}

/// Creates the HTTP clients for a store and for its credentials.
#[derive(Debug, Clone, Default)]
pub(crate) struct Connector {
    /// The status of the last response, if `object_store` retries it. It reports that only after minutes.
    retried: Arc<Mutex<Option<StatusCode>>>,
}

impl Connector {
    /// Describes the last response, if it was a failure that is being retried.
    pub(crate) fn retried_failure(&self) -> Option<String> {
        self.retried.lock().map(|status| format!("the store answers {status}"))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Transport(ReqwestConnector::default().connect(options)?, self.clone())))
    }
}

#[derive(Debug)]
struct Transport(HttpClient, Connector);

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut pauses = PAUSES.into_iter();
        loop {
            let error = match self.send(request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            let kind = if is_unreachable(&error, request.method()) {
                if let Some(pause) = pauses.next() {
                    tokio::time::sleep(pause).await;
                    continue;
                }
                // object_store does not retry this kind.
                HttpErrorKind::Unknown
            } else {
                error.kind()
            };

            let endpoint = endpoint(request.uri());
            return Err(HttpError::new(kind, NoResponse { endpoint, cause: root_cause(&error) }));
        }
    }
}

impl Transport {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_listing = request.method() == Method::GET && request.uri().query().is_some();
        let (mut head, mut body) = self.0.execute(request).await?.into_parts();

        if is_listing {
            // object_store resumes the body of an object, but retries a listing only if it fails in this call.
            let bytes = body.bytes().await?;
            body = match str::from_utf8(&bytes) {
                Ok(listing) => without_invalid_keys(listing).into(),
                Err(_) => bytes.into(),
            };
        }

        if head.status == StatusCode::NOT_IMPLEMENTED {
            // This is permanent, but object_store retries every 5xx status.
            head.status = StatusCode::BAD_REQUEST;
        }

        let is_retried = head.status.is_server_error() || head.status == StatusCode::TOO_MANY_REQUESTS;
        *self.1.retried.lock() = is_retried.then_some(head.status);
        Ok(HttpResponse::from_parts(head, body))
    }
}

/// Returns the scheme, host and port of a URL. The rest may contain credentials.
fn endpoint(uri: &Uri) -> String {
    let port = uri.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default())
}

/// Removes the entries whose key is not a valid [`Path`], such as `a//b`. Quorate never writes such a key, and
/// `object_store` fails the whole listing because of one, even if the listing has a delimiter.
fn without_invalid_keys(listing: &str) -> String {
    // The elements of an entry and of its key: two for S3 and Google Cloud Storage, and two for Azure.
    let kinds = [("Contents", "Key"), ("CommonPrefixes", "Prefix"), ("Blob", "Name"), ("BlobPrefix", "Name")];
    kinds
        .into_iter()
        .fold(listing.to_owned(), |listing, (entry, key)| without_invalid_entries(&listing, entry, key))
}

/// Removes the elements named `entry` whose child element `key` is not a valid [`Path`].
fn without_invalid_entries(listing: &str, entry: &str, key: &str) -> String {
    let mut output = String::new();
    let mut rest = listing;
    while let Some((before, inside, after)) = element(rest, entry) {
        output.push_str(before);
        if element(inside, key).is_none_or(|(_, key, _)| Path::parse(key).is_ok()) {
            output.extend(["<", entry, ">", inside, "</", entry, ">"]);
        }
        rest = after;
    }

    output + rest
}

/// Splits XML into the text before, inside and after the first element with this name.
pub(super) fn element<'x>(xml: &'x str, name: &str) -> Option<(&'x str, &'x str, &'x str)> {
    let (before, rest) = xml.split_once(&format!("<{name}>"))?;
    let (inside, after) = rest.split_once(&format!("</{name}>"))?;
    Some((before, inside, after))
}

/// Returns whether the connection failed, and the request can safely be sent again.
fn is_unreachable(error: &HttpError, method: &Method) -> bool {
    match error.kind() {
        HttpErrorKind::Connect | HttpErrorKind::Request => true,
        HttpErrorKind::Interrupted | HttpErrorKind::Decode => method.is_idempotent(),
        // A connect timeout has the same kind as a stalled response.
        _ => causes(error)
            .filter_map(|cause| cause.downcast_ref())
            .any(reqwest::Error::is_connect),
    }
}

pub(super) fn causes<'e>(
    error: &'e (dyn Error + 'static),
) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// Returns the message of the innermost source of an error.
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

/// Returns whether a request failed because the store sent no complete response.
pub(super) fn is_no_response(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| cause.is::<NoResponse>())
}

#[cfg(test)]
#[test]
fn only_entries_with_invalid_keys_are_removed_from_a_listing() {
    let entries = |key: &str| {
        format!(
            "<Contents><Key>{key}</Key><Size>1</Size></Contents><CommonPrefixes><Prefix>{key}/</Prefix>\
             </CommonPrefixes><Blob><Name>{key}</Name></Blob><BlobPrefix><Name>{key}/</Name></BlobPrefix>"
        )
    };
    let listing = |keys: &[&str]| {
        format!("<Blobs>{}</Blobs><Next>a//b</Next>", keys.iter().map(|key| entries(key)).collect::<String>())
    };
    assert_eq!(without_invalid_keys(&listing(&["a//b", "a/b", "a/../b", "c"])), listing(&["a/b", "c"]));
}

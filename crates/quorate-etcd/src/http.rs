//! An HTTP/1 client for guards, and for a member's peer and metrics endpoints, which respond even when its
//! client port does not.

use std::{error::Error, sync::Arc, time::Duration};

use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, body::Bytes, header, http::uri::Scheme};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{
        Client,
        connect::{Connect, HttpConnector},
    },
    rt::{TokioExecutor, TokioTimer},
};
use jiff::Timestamp;
use quorate_plan::{Side, Sides};
use rustls::{ClientConfig, pki_types::ServerName};

use super::{
    causes::chain,
    connection::{connector, secured},
    credentials::Credentials,
};

/// The maximum size of a response body in bytes. The list of nine members takes 3 kB.
const BODY_LIMIT: usize = 1024 * 1024;
/// How long an idle connection stays open. Members of a settled cluster are polled at least once a minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// An HTTP client. It pools connections only if created with [`Http::keeping`].
///
/// Each connection uses 25 KiB, which would dominate the operator's memory while hundreds of clusters are
/// being created.
#[derive(Debug, Clone)]
pub struct Http {
    plain: Client<HttpConnector, Full<Bytes>>,
    /// The TLS clients for peer URLs and client URLs.
    secure: Sides<Option<Client<HttpsConnector<HttpConnector>, Full<Bytes>>>>,
    credentials: Credentials,
}

/// An HTTP response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The HTTP status code.
    pub status: u16,
    /// The complete body, at most 1 MiB.
    pub body: Bytes,
    /// The server's time from the `Date` header, in whole seconds.
    pub date: Option<Timestamp>,
    /// The hexadecimal cluster ID from the `X-Etcd-Cluster-ID` header, which etcd sends to peers.
    pub cluster_id: Option<String>,
}

/// The reason why an HTTP request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    /// The URL is invalid.
    #[error("{0:?} is not a valid URL")]
    Url(String),
    /// The connection could not be established.
    #[error("{0}")]
    NotSent(String),
    /// The deadline expired.
    #[error("no response within {0:?}")]
    NoAnswer(Duration),
    /// The connection was lost, or the response was not HTTP.
    #[error("{0}")]
    Lost(String),
    /// The response body exceeds the size limit.
    #[error("the response is larger than 1 MiB")]
    TooLarge,
}

impl Default for Http {
    fn default() -> Self {
        Self::new()
    }
}

impl Http {
    /// Creates a client without TLS.
    pub fn new() -> Self {
        Self::with(Credentials::default())
    }

    /// Creates a client that uses the TLS configuration in `credentials`.
    pub fn with(credentials: Credentials) -> Self {
        let tls_client = |config: &Option<Arc<ClientConfig>>, name: &Option<ServerName<'static>>| {
            config
                .as_ref()
                .map(|config| unpooled(secured(Arc::clone(config), name.as_ref())))
        };
        let secure = Sides {
            peer: tls_client(&credentials.peer, &credentials.names.peer),
            client: tls_client(&credentials.client, &credentials.names.client),
        };
        Self { plain: unpooled(connector()), secure, credentials }
    }

    /// Creates a client without TLS that keeps one idle connection to each host for 90 seconds.
    pub fn keeping() -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_max_idle_per_host(1)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new());
        Self { plain: builder.build(connector()), ..Self::new() }
    }

    /// Returns a client that verifies certificates against the host in the URL, as the source members of a
    /// migration require.
    pub fn by_url(&self) -> Self {
        Self::with(Credentials { names: Sides::default(), ..self.credentials.clone() })
    }

    /// Returns the credentials of this client.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Sends a GET request, without retries. HTTPS uses the peer TLS configuration.
    ///
    /// # Errors
    /// Fails if no complete response arrives before the deadline. An error status code is not a failure.
    pub async fn get(&self, url: &str, deadline: Duration) -> Result<Reply, HttpError> {
        self.get_as(Side::Peer, url, deadline).await
    }

    /// Like [`Self::get`], but HTTPS uses the TLS configuration of `side`.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub async fn get_as(&self, side: Side, url: &str, deadline: Duration) -> Result<Reply, HttpError> {
        let request = Request::builder()
            .uri(url)
            .body(Full::default())
            .map_err(|_| HttpError::Url(url.to_owned()))?;
        self.send_with_deadline(side, request, deadline).await
    }

    /// Sends a POST request with a JSON body and a bearer token, without retries.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub async fn post(
        &self,
        url: &str,
        token: &str,
        body: Vec<u8>,
        deadline: Duration,
    ) -> Result<Reply, HttpError> {
        let request = Request::builder()
            .method(Method::POST)
            .uri(url)
            .header(header::AUTHORIZATION, format!("Bearer {token}"))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::from(body))
            .map_err(|_| HttpError::Url(url.to_owned()))?;
        self.send_with_deadline(Side::Peer, request, deadline).await
    }

    pub(crate) async fn send_with_deadline(
        &self,
        side: Side,
        request: Request<Full<Bytes>>,
        deadline: Duration,
    ) -> Result<Reply, HttpError> {
        let pending = tokio::time::timeout(deadline, self.send(side, request));
        pending.await.unwrap_or(Err(HttpError::NoAnswer(deadline)))
    }

    async fn send(&self, side: Side, request: Request<Full<Bytes>>) -> Result<Reply, HttpError> {
        let pending = if request.uri().scheme() == Some(&Scheme::HTTPS) {
            let Some(client) = self.secure.get(side) else {
                return Err(HttpError::NotSent("no TLS credentials are configured".into()));
            };
            client.request(request)
        } else {
            self.plain.request(request)
        };

        let response = pending.await.map_err(|error| {
            if error.is_connect() {
                HttpError::NotSent(chain(&error))
            } else {
                HttpError::Lost(chain(&error))
            }
        })?;

        let status = response.status().as_u16();
        let header_value = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        let date = header_value("date").and_then(parse_date);
        let cluster_id = header_value("x-etcd-cluster-id").map(str::to_owned);

        match Limited::new(response.into_body(), BODY_LIMIT).collect().await {
            Ok(body) => Ok(Reply { status, body: body.to_bytes(), date, cluster_id }),
            Err(error) if error.is::<http_body_util::LengthLimitError>() => Err(HttpError::TooLarge),
            Err(error) => {
                let error: Box<dyn Error> = error;
                Err(HttpError::Lost(chain(&*error)))
            }
        }
    }
}

/// Parses an HTTP date, which has the same format as an email date (RFC 9110, section 5.6.7).
fn parse_date(date: &str) -> Option<Timestamp> {
    jiff::fmt::rfc2822::parse(date).ok().map(|date| date.timestamp())
}

fn unpooled<C: Connect + Clone>(connector: C) -> Client<C, Full<Bytes>> {
    Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector)
}

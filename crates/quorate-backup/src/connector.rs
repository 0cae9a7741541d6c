//! An HTTP connector for `object_store`, built on hyper and rustls. reqwest would add megabytes to the
//! binary.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::http::uri::Scheme;
use hyper_rustls::{ConfigBuilderExt, HttpsConnector};
use hyper_util::{
    client::legacy::{Client, Error, connect::HttpConnector as Tcp},
    rt::{TokioExecutor, TokioTimer},
};
use object_store::{
    ClientConfigKey, ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
        HttpResponseBody, HttpService,
    },
};
use quorate_etcd::tls_builder;
use rustls::RootCertStore;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time from the start of a request to its response. It allows for a 5 MiB part on a slow link.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// Creates HTTP clients that trust the system's CAs, or the CAs in the file that `SSL_CERT_FILE` names.
#[derive(Debug, Clone, Copy)]
pub(super) struct Connector;

#[derive(Debug)]
struct Service {
    client: Client<HttpsConnector<Tcp>, HttpRequestBody>,
    plain: bool,
}

/// A request error that the connector itself raises.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error(
        "plain HTTP would expose the credentials and the data; use https, or set AWS_ALLOW_HTTP, \
         AZURE_ALLOW_HTTP or GOOGLE_ALLOW_HTTP to true"
    )]
    Plain,
    #[error("the backup store did not respond within {} s", RESPONSE_TIMEOUT.as_secs())]
    Timeout,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |source| object_store::Error::Generic { store: "HTTP", source };
        let builder = tls_builder().map_err(|error| failed(error.into()))?;
        // Continue without system CAs, because plain HTTP still works.
        let config = match builder.clone().with_native_roots() {
            Ok(builder) => builder,
            Err(_) => builder.with_root_certificates(RootCertStore::empty()),
        };
        let mut tcp = Tcp::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnector::from((tcp, Arc::new(config.with_no_client_auth())));
        let client = Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector);
        let plain =
            options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|value| value == "true");
        Ok(HttpClient::new(Service { client, plain }))
    }
}

impl HttpService for Service {
    fn call<'s, 'f>(&'s self, request: HttpRequest) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        's: 'f,
        Self: 'f,
    {
        Box::pin(async move {
            if request.uri().scheme() != Some(&Scheme::HTTPS) && !self.plain {
                return Err(HttpError::new(HttpErrorKind::Unknown, RequestError::Plain));
            }
            let result = tokio::time::timeout(RESPONSE_TIMEOUT, self.client.request(request)).await;
            let response =
                result.map_err(|_| HttpError::new(HttpErrorKind::Timeout, RequestError::Timeout))?;
            let broken = |error| HttpError::new(HttpErrorKind::Interrupted, error);
            Ok(response.map_err(request_error)?.map(|body| HttpResponseBody::new(body.map_err(broken))))
        })
    }
}

fn request_error(error: Error) -> HttpError {
    let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Interrupted };
    HttpError::new(kind, error)
}

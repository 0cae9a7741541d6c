//! The HTTP of object stores, over the client and the TLS that are here anyway: reqwest would bring megabytes.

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

/// How long making a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a store may take to answer, from the first byte that it is sent: a part of 5 MiB on a slow line.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

/// Makes clients for stores. They trust the authorities that the system trusts, or those in the file that `SSL_CERT_FILE`
/// names.
#[derive(Debug, Clone, Copy)]
pub(super) struct Connector;

#[derive(Debug)]
struct Service {
    client: Client<HttpsConnector<Tcp>, HttpRequestBody>,
    plain: bool,
}

/// Why a request is not sent.
#[derive(Debug, thiserror::Error)]
enum Unsent {
    #[error(
        "plain HTTP would show keys and data to everybody in between: use https, or set AWS_ALLOW_HTTP, AZURE_ALLOW_HTTP or \
         GOOGLE_ALLOW_HTTP to true"
    )]
    Plain,
    #[error("the store did not answer within {} s", ANSWER_TIMEOUT.as_secs())]
    NoAnswer,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |source| object_store::Error::Generic { store: "HTTP", source };
        let builder = tls_builder().map_err(|error| failed(error.into()))?;
        // Without any authority, plain HTTP still works.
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
                return Err(HttpError::new(HttpErrorKind::Unknown, Unsent::Plain));
            }
            let asked = tokio::time::timeout(ANSWER_TIMEOUT, self.client.request(request)).await;
            let answered = asked.map_err(|_| HttpError::new(HttpErrorKind::Timeout, Unsent::NoAnswer))?;
            let broken = |error| HttpError::new(HttpErrorKind::Interrupted, error);
            Ok(answered.map_err(not_answered)?.map(|body| HttpResponseBody::new(body.map_err(broken))))
        })
    }
}

fn not_answered(error: Error) -> HttpError {
    let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Interrupted };
    HttpError::new(kind, error)
}

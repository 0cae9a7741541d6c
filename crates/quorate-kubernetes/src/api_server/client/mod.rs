//! The connection to the API server.
//!
//! Unlike kube's default client, this client repeats only a [throttled](throttling) request. After a lost response, a
//! write may or may not have been applied, and only the caller knows how to check.
//!
//! An API server can vanish without closing its connections. TCP keepalives detect that, unless a proxy in between keeps
//! responding to them. For that case, each request has a deadline, watches are short, and idle connections are closed.

mod call;
mod layer;
mod proxy;
mod throttling;

use std::{sync::Arc, time::Duration};

use hyper::http::header::{HeaderValue, USER_AGENT};
use hyper_timeout::TimeoutConnector;
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioTimer},
};
use kube::{
    Client, Config,
    client::ConfigExt,
    config::{InClusterError, KubeConfigOptions, Kubeconfig, KubeconfigError},
};
use tower::{BoxError, ServiceBuilder, retry::Retry};

pub(crate) use self::layer::pending_requests;
pub use self::{call::Call, proxy::config};
use self::{layer::MeteredService, throttling::RepeatThrottled};
use quorate_telemetry::metrics::Metrics;

/// The timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long an unused connection is kept. All connections to a lost API server must be gone before the last of the
/// leader's attempts to renew its Lease.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// An error from creating the API server client.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The Pod's ServiceAccount credentials cannot be loaded.
    #[error(
        "cannot load the Pod's ServiceAccount credentials: {0}; check that automountServiceAccountToken is \
         enabled"
    )]
    InCluster(#[source] InClusterError),
    /// The kubeconfig cannot be loaded.
    #[error("cannot load a kubeconfig: {0}; set KUBECONFIG, or run the operator in a Pod")]
    Kubeconfig(#[source] KubeconfigError),
    /// The configuration was loaded, but its certificates or credentials are unusable.
    #[error(
        "cannot create a client for API server {server}: {source}; check the certificates and credentials"
    )]
    Client {
        /// The URL of the API server.
        server: String,
        /// The underlying error.
        source: Box<kube::Error>,
    },
    /// The proxy URL is invalid. The message omits the URL because it may contain a password.
    #[error(
        "invalid proxy URL for the API server: the kubeconfig's proxy-url or HTTPS_PROXY must start with \
         http://, https:// or socks5://"
    )]
    Proxy,
}

impl ConnectError {
    fn for_client(config: &Config, source: kube::Error) -> Self {
        Self::Client { server: config.cluster_url.to_string(), source: Box::new(source) }
    }
}

/// Creates a client from `KUBECONFIG`, the Pod's ServiceAccount or `~/.kube/config`, in that order. Sends no
/// request.
///
/// # Errors
/// Returns an error if no configuration is found or the configuration is unusable.
pub async fn connect(metrics: Arc<Metrics>) -> Result<Client, ConnectError> {
    let has_kubeconfig = std::env::var_os("KUBECONFIG").is_some_and(|value| !value.is_empty());
    let is_in_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();

    let config = if is_in_pod && !has_kubeconfig {
        Config::incluster().map_err(ConnectError::InCluster)?
    } else {
        let read = async { config(Kubeconfig::read()?, &KubeConfigOptions::default()).await };
        read.await.map_err(ConnectError::Kubeconfig)?
    };

    client(config, metrics)
}

/// Creates a client from a configuration.
///
/// # Errors
/// Returns an error if the certificates, the credentials or the proxy URL are unusable.
pub fn client(mut config: Config, metrics: Arc<Metrics>) -> Result<Client, ConnectError> {
    let agent = HeaderValue::from_static(concat!("quorate/", env!("CARGO_PKG_VERSION")));
    config.headers.push((USER_AGENT, agent));

    let unusable = |source| ConnectError::for_client(&config, source);
    let connector = proxy::connector(&config)?;
    let connector = config.rustls_https_connector_with_connector(connector).map_err(unusable)?;

    // No read or write timeout: the middleware has a deadline for each request, and watches may be idle.
    let mut connector = TimeoutConnector::new(connector);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));

    let pool = legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .build(connector);

    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer().map_err(unusable)?)
        .layer(config.extra_headers_layer().map_err(unusable)?)
        .map_err(BoxError::from)
        .service(pool);
    let service = Retry::new(RepeatThrottled::default(), MeteredService::new(service, metrics));
    Ok(Client::new(service, config.default_namespace))
}

#[cfg(test)]
mod tests {
    use axum::{Router, http::HeaderMap, routing::any};
    use futures::TryStreamExt;
    use k8s_openapi::api::core::v1::Pod;
    use kube::{Api, api::PostParams};
    use tokio::net::TcpListener;

    use super::*;

    async fn client_for(app: Router) -> (Client, Arc<Metrics>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, app).await });
        let metrics = Arc::new(Metrics::for_operator());
        let client = client(Config::new(address.parse().unwrap()), Arc::clone(&metrics)).unwrap();
        (client, metrics)
    }

    #[tokio::test]
    async fn a_request_is_not_retried_and_has_a_user_agent() {
        let busy = |headers: HeaderMap| async move {
            let agent = headers.get(USER_AGENT).cloned().unwrap();
            (hyper::StatusCode::SERVICE_UNAVAILABLE, agent.to_str().unwrap().to_owned())
        };
        let (client, metrics) = client_for(Router::new().fallback(any(busy))).await;
        let pods: Api<Pod> = Api::namespaced(client, "a");
        let error = pods.create(&PostParams::default(), &Pod::default()).await.unwrap_err();
        assert!(error.to_string().contains(concat!("quorate/", env!("CARGO_PKG_VERSION"))), "{error}");
        assert!(pods.get("b").await.is_err());
        let text = metrics.render().unwrap();
        for verb in ["create", "get"] {
            let line =
                format!("quorate_kubernetes_calls_total{{verb=\"{verb}\",kind=\"pods\",code=\"503\"}} 1\n");
            assert!(text.contains(&line), "{line} is not in\n{text}");
        }
    }

    #[tokio::test]
    async fn a_throttled_write_is_repeated_with_its_body() {
        let bodies = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let received = Arc::clone(&bodies);
        let throttled_twice = move |body: String| async move {
            received.lock().push(body.clone());
            let is_throttled = received.lock().len() <= 2;
            let code = if is_throttled { 429 } else { 201 };
            (hyper::StatusCode::from_u16(code).unwrap(), [("retry-after", "0")], body)
        };
        let (client, metrics) = client_for(Router::new().fallback(any(throttled_twice))).await;

        let pods: Api<Pod> = Api::namespaced(client, "a");
        pods.create(&PostParams::default(), &Pod::default()).await.unwrap();

        assert_eq!(*bodies.lock(), vec![serde_json::to_string(&Pod::default()).unwrap(); 3]);
        assert!(metrics.render().unwrap().contains("code=\"429\"} 2\n"));
    }

    /// Returns a client whose server starts a response and never finishes it.
    fn endless(metrics: Arc<Metrics>) -> Client {
        let service = tower::service_fn(|_: hyper::http::Request<kube::client::Body>| async {
            let rest = futures::stream::pending::<Result<String, std::convert::Infallible>>();
            Ok::<_, tower::BoxError>(hyper::http::Response::new(axum::body::Body::from_stream(rest)))
        });
        Client::new(MeteredService::new(service, metrics), "default")
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_response_times_out_unless_it_is_a_watch() {
        let pods: Api<Pod> = Api::namespaced(endless(Arc::new(Metrics::for_operator())), "a");
        let start = tokio::time::Instant::now();
        assert!(pods.get("b").await.is_err());
        assert_eq!(start.elapsed().as_secs(), 30);
        let params = Default::default();
        let watch = async {
            let mut stream = std::pin::pin!(pods.watch(&params, "0").await.unwrap());
            stream.try_next().await
        };
        assert!(tokio::time::timeout(Duration::from_secs(200), watch).await.is_err(), "the watch ended");
    }
}

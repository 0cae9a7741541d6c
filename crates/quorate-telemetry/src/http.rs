//! The HTTP server for `/metrics`, `/healthz` and `/readyz`.

use std::{
    fmt, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
};

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use tokio::net::TcpListener;

use super::{health::Health, metrics::Metrics};

/// A source of metrics and health checks.
pub trait Monitored: Send + Sync + 'static {
    /// Returns the metrics in the OpenMetrics text format.
    ///
    /// # Errors
    /// Never fails in practice, because writing to a string cannot fail.
    fn metrics(&self) -> Result<String, fmt::Error>;

    /// Runs the liveness check for `/healthz`.
    ///
    /// # Errors
    /// Returns a message that describes the failure.
    fn healthy(&self) -> Result<(), String>;

    /// Runs the readiness check for `/readyz`.
    ///
    /// # Errors
    /// Returns a message that tells why the process is not ready.
    fn ready(&self) -> Result<(), String>;
}

/// The implementation for `quorate up` and the operator.
impl Monitored for (Arc<Metrics>, Arc<Health>) {
    fn metrics(&self) -> Result<String, fmt::Error> {
        self.0.render()
    }

    fn healthy(&self) -> Result<(), String> {
        self.1.healthy()
    }

    fn ready(&self) -> Result<(), String> {
        self.1.ready()
    }
}

/// Returns the wildcard addresses for a port, to be tried in order. The IPv6 socket also accepts IPv4
/// connections. The IPv4 address is the fallback for machines without IPv6.
pub const fn wildcard_addresses(port: u16) -> [SocketAddr; 2] {
    let v6 = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
    let v4 = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    [SocketAddr::new(v6, port), SocketAddr::new(v4, port)]
}

type ServerState = State<Arc<dyn Monitored>>;

/// Serves requests until the future is dropped. The caller binds the listener, so that a port conflict is a
/// startup error rather than a later log line.
///
/// # Errors
/// Returns an error if the listener fails.
pub async fn serve(listener: TcpListener, source: impl Monitored) -> io::Result<()> {
    let source: Arc<dyn Monitored> = Arc::new(source);
    let app = Router::new()
        .route("/metrics", get(async |State(source): ServerState| metrics_response(source.metrics())))
        .route("/healthz", get(async |State(source): ServerState| probe_response(source.healthy())))
        .route("/readyz", get(async |State(source): ServerState| probe_response(source.ready())))
        .with_state(source);

    axum::serve(listener, app).await
}

fn metrics_response(metrics: Result<String, fmt::Error>) -> Response {
    const TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    match metrics {
        Ok(text) => ([(header::CONTENT_TYPE, TYPE)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

fn probe_response(result: Result<(), String>) -> (StatusCode, String) {
    match result {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_wildcard_addresses_cover_both_ip_families() {
        let listener = TcpListener::bind(&wildcard_addresses(0)[..]).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        for address in [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)] {
            // Not every machine has both address families.
            if TcpListener::bind((address, 0)).await.is_ok() {
                TcpStream::connect((address, port)).await.unwrap();
            }
        }
    }
}

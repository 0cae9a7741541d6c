//! `/metrics`, `/healthz` and `/readyz` of a program, on an address of one's choice.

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

/// What a program tells of itself.
pub trait Program: Send + Sync + 'static {
    /// Its metrics, as text.
    ///
    /// # Errors
    /// Never in practice: writing to a string does not fail.
    fn metrics(&self) -> Result<String, fmt::Error>;

    /// Whether it works.
    ///
    /// # Errors
    /// What does not, in words.
    fn healthy(&self) -> Result<(), String>;

    /// Whether it does its part.
    ///
    /// # Errors
    /// What is missing, in words.
    fn ready(&self) -> Result<(), String>;
}

/// `quorate up` and the operator.
impl Program for (Arc<Metrics>, Arc<Health>) {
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

/// All addresses of this machine: a socket of IPv6 takes IPv4 as well, and where there is no IPv6, the other one is left.
/// The first that can be had is to be bound.
pub const fn everywhere(port: u16) -> [SocketAddr; 2] {
    let [v6, v4] = [IpAddr::V6(Ipv6Addr::UNSPECIFIED), IpAddr::V4(Ipv4Addr::UNSPECIFIED)];
    [SocketAddr::new(v6, port), SocketAddr::new(v4, port)]
}

type Asked = State<Arc<dyn Program>>;

/// Serves until the task is dropped. The port is bound before, so that a taken one is an error at the start and not a line
/// in a log later.
///
/// # Errors
/// When the listener breaks.
pub async fn serve(listener: TcpListener, program: impl Program) -> io::Result<()> {
    let program: Arc<dyn Program> = Arc::new(program);
    let app = Router::new()
        .route("/metrics", get(async |State(program): Asked| page(program.metrics())))
        .route("/healthz", get(async |State(program): Asked| verdict(program.healthy())))
        .route("/readyz", get(async |State(program): Asked| verdict(program.ready())))
        .with_state(program);
    axum::serve(listener, app).await
}

fn page(metrics: Result<String, fmt::Error>) -> Response {
    const TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    match metrics {
        Ok(text) => ([(header::CONTENT_TYPE, TYPE)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

fn verdict(said: Result<(), String>) -> (StatusCode, String) {
    match said {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn everywhere_is_both_families() {
        let listener = TcpListener::bind(&everywhere(0)[..]).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        for address in [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)] {
            // Not every machine has both.
            if TcpListener::bind((address, 0)).await.is_ok() {
                TcpStream::connect((address, port)).await.unwrap();
            }
        }
    }
}

//! The agent's HTTPS server.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Response,
    body::{Bytes, Incoming},
    header::HOST,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use serde_json::Value;
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

use super::{Agent, Sockets};
use crate::{
    error::{HostsError, Result},
    hosts::protocol::{BODY_LIMIT, PARTS, REQUESTS, Request},
};

/// How long a client has to complete the TLS handshake. A client gives up at the same time.
const HANDSHAKE_TIMEOUT: Duration = quorate_etcd::SLOW_PEER_TIMEOUT;
/// The maximum number of open connections. Unauthenticated clients must not exhaust the file descriptors that
/// the agent needs for the member's files.
const CONNECTIONS: usize = 512;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Agent {
    pub(super) async fn serve(&self, sockets: &Sockets, config: ServerConfig) -> Infallible {
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = sockets.accept(), if connections.len() < CONNECTIONS => match accepted {
                    Ok(stream) => connections.push(self.connection(&acceptor, stream)),
                    Err(_) => sleep(RETRY_INTERVAL).await,
                },
                Some(()) = connections.next() => {}
            }
        }
    }

    /// Serves one connection. Errors are not logged, because the client reports them.
    async fn connection(&self, acceptor: &TlsAcceptor, stream: TcpStream) {
        let _ = stream.set_nodelay(true);
        let Ok(caller) = stream.peer_addr() else {
            return;
        };
        let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await else {
            return;
        };

        let service = service_fn(async |request| {
            let response = Box::pin(self.route(request, caller)).await;
            serde_json::to_vec(&response).map(|json| Response::new(Full::<Bytes>::from(json)))
        });
        // With a timer, hyper closes a connection that has been idle for 30 s.
        let _ = http1::Builder::new()
            .timer(TokioTimer::new())
            .serve_connection(TokioIo::new(stream), service)
            .await;
    }

    async fn route(&self, request: hyper::Request<Incoming>, caller: SocketAddr) -> Result<Value> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, BODY_LIMIT).collect().await;
        let body = body.map_err(|error| HostsError::Failed(error.to_string()))?.to_bytes();

        if let Some(Ok(offset)) = head.uri.path().strip_prefix(PARTS).map(str::parse) {
            return self.receive(offset, &body).await.map(|()| Value::Null);
        }

        let request = match serde_json::from_slice(&body) {
            Ok(request) if head.uri.path() == REQUESTS => request,
            _ => {
                return Err(HostsError::Failed(
                    "the agent does not support this request: run `quorate up` to install the same version on \
                     all hosts"
                        .into(),
                ));
            }
        };

        if let Some(Ok(socket)) = head.headers.get(HOST).map(|socket| socket.to_str()) {
            self.confirm_socket(socket, caller, &request);
        }
        self.handle(request).await
    }

    /// Records that a request that was sent to `socket` has arrived here.
    fn confirm_socket(&self, socket: &str, caller: SocketAddr, request: &Request) {
        // On a clone too, /etc/hosts may map the name of the host to a loopback address.
        let is_local_caller = caller.ip().to_canonical().is_loopback();
        let is_dns_name = socket.parse::<SocketAddr>().is_err();
        if is_local_caller && is_dns_name && !matches!(request, Request::Order(..)) {
            return;
        }

        let is_new = self.confirmed.add(socket);
        if is_new {
            self.wake.notify_one();
        }
    }
}

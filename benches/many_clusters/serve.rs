//! Serves the guard, client, metrics and peer ports of each Pod with a single handler.

use std::{
    convert::Infallible,
    future::pending,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::{
    Method, Request, Response,
    body::{Bytes, Incoming},
    http::HeaderMap,
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use k8s_openapi::api::core::v1::Secret;
use quorate_member::guard::protocol::{CLIENT_TLS_PORT, GUARD_PORT, METRICS_PORT, PEER_TLS_PORT};
use quorate_plan::Side;
use tokio::{
    io,
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;

use crate::{etcd::GrpcError, pods::Pods, tls::acceptor};

type Reply = Response<BoxBody<Bytes, Infallible>>;

/// The length of the gRPC message prefix: a compression flag and a four-byte length.
const PREFIX: usize = 5;

/// Serves a Pod's address until the tasks are dropped.
pub async fn pod(pods: &Arc<Pods>, address: Ipv4Addr, secret: &Secret) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (port, side) in [
        (GUARD_PORT, None),
        (METRICS_PORT, None),
        (CLIENT_TLS_PORT, Some(Side::Client)),
        (PEER_TLS_PORT, Some(Side::Peer)),
    ] {
        let listener = TcpListener::bind(SocketAddr::from((address, port))).await.unwrap();
        tasks.spawn(accept(listener, side.map(|side| acceptor(secret, side)), Arc::clone(pods), address));
    }
    tasks
}

async fn accept(listener: TcpListener, tls: Option<TlsAcceptor>, pods: Arc<Pods>, address: Ipv4Addr) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            continue;
        };
        while connections.try_join_next().is_some() {}
        let _ = stream.set_nodelay(true);
        connections.spawn(connection(stream, tls.clone(), Arc::clone(&pods), address));
    }
}

async fn connection(mut stream: TcpStream, tls: Option<TlsAcceptor>, pods: Arc<Pods>, address: Ipv4Addr) {
    if !pods.is_reachable(address) {
        let _ = io::copy(&mut stream, &mut io::sink()).await;
        return;
    }

    let service = service_fn(move |request| handle(Arc::clone(&pods), address, request));
    let server = auto::Builder::new(TokioExecutor::new());
    // Connection errors do not affect the measurement.
    let _ = match tls {
        None => server.serve_connection(TokioIo::new(stream), service).await,
        Some(tls) => {
            let Ok(stream) = tls.accept(stream).await else {
                return;
            };
            server.serve_connection(TokioIo::new(stream), service).await
        }
    };
}

/// Handles a request. An error closes the connection.
async fn handle(
    pods: Arc<Pods>,
    address: Ipv4Addr,
    request: Request<Incoming>,
) -> Result<Reply, hyper::Error> {
    if !pods.is_reachable(address) {
        return pending().await;
    }

    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    Ok(match (&head.method, head.uri.path()) {
        (&Method::GET, "/state") => {
            json(serde_json::to_vec(&pods.guard(address).map(|report| report.to_json())).unwrap())
        }
        (&Method::GET, "/members") => json(serde_json::to_vec(&pods.peer_members(address)).unwrap()),
        (&Method::GET, "/metrics") => Response::new(Full::from(pods.metrics(address)).boxed()),
        (&Method::POST, "/start") if pods.start(address, &body) => plain(200, "ok"),
        (&Method::POST, "/start") => plain(409, "etcd is already running"),
        (&Method::GET, "/readyz") if pods.ready(address) => plain(200, "ok"),
        (&Method::GET, _) => plain(503, "not ready"),
        (_, path) => match pods.call(address, path, body.get(PREFIX..).unwrap_or_default()) {
            Some(Ok(message)) => grpc(Some(&message), 0, ""),
            Some(Err(GrpcError(code, text))) => grpc(None, code, text),
            None => grpc(None, 14, "etcd is not running"),
        },
    })
}

fn json(body: Vec<u8>) -> Reply {
    Response::new(Full::from(body).boxed())
}

fn plain(status: u16, text: &'static str) -> Reply {
    Response::builder().status(status).body(Full::from(text).boxed()).unwrap()
}

/// Builds a gRPC response from an optional message and a status.
fn grpc(message: Option<&[u8]>, code: u32, text: &'static str) -> Reply {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", code.into());
    if !text.is_empty() {
        trailers.insert("grpc-message", hyper::http::HeaderValue::from_static(text));
    }
    let mut framed = Vec::new();
    if let Some(message) = message {
        framed.push(0);
        framed.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
        framed.extend(message);
    }
    let body = Full::new(Bytes::from(framed)).with_trailers(async move { Some(Ok(trailers)) });
    Response::builder()
        .header("content-type", "application/grpc")
        .body(body.boxed())
        .unwrap()
}

//! bollard's custom transport: sends its requests over our connection, and normalizes the replies.

use std::{convert::Infallible, error::Error as _, future::ready, io, path::Path, sync::Arc};

use bollard::{API_DEFAULT_VERSION, BollardRequest, Docker, errors::Error};
use http_body_util::{BodyExt, Empty, Full};
use hyper::{
    Request, Response, StatusCode,
    body::{Bytes, Incoming},
    service::service_fn,
};
use hyper_util::{client::legacy, rt::TokioIo};
use quorate_etcd::chain;
use serde_json::Value;
use tower::ServiceExt;

use super::socket::Connection;
use crate::namespace;

/// bollard's timeout covers only the response headers, so callers set their own deadline for the whole call.
const NO_TIMEOUT: u64 = u64::MAX;

impl Connection {
    /// Returns a client whose successful replies pass through `normalize` before bollard parses them.
    pub(super) fn client(
        &self,
        normalize: impl Fn(&[u8]) -> serde_json::Result<Value> + Send + Sync + 'static,
    ) -> Result<Docker, Error> {
        let connection = self.clone();
        let normalize = Arc::new(normalize);
        let transport = move |request: BollardRequest| {
            let reply = connection.clone().send(request);
            let normalize = Arc::clone(&normalize);
            async move { rewrite(reply.await?, &*normalize).await }
        };

        Docker::connect_with_custom_transport(transport, Some(&self.base), NO_TIMEOUT, API_DEFAULT_VERSION)
    }

    /// Returns a client whose replies reach bollard unchanged, as the event stream requires.
    pub(super) fn streaming_client(&self) -> Result<Docker, Error> {
        let connection = self.clone();
        let transport = move |request: BollardRequest| connection.clone().send(request);
        Docker::connect_with_custom_transport(transport, Some(&self.base), NO_TIMEOUT, API_DEFAULT_VERSION)
    }

    async fn send(self, request: BollardRequest) -> Result<Response<Incoming>, Error> {
        // The registrator only sends `GET` requests, which have no body.
        let reply = self.http.oneshot(request.map(|_| Empty::new())).await;
        Ok(reply.map_err(|error| io::Error::other(describe(&error, self.socket.as_deref())))?)
    }
}

/// Describes a failed request, with a remedy if no connection was established.
fn describe(error: &legacy::Error, socket: Option<&Path>) -> String {
    let cause = match error.source() {
        Some(cause) if error.is_connect() => cause,
        _ => return chain(error),
    };

    let kind = cause.downcast_ref().map(io::Error::kind);
    let remedy = match (socket, kind) {
        (None, _) => "check DOCKER_HOST, and that Docker or its proxy is running",
        (Some(path), _) if path.is_dir() => {
            "this path is a directory instead of a socket, so check the host's path in -v"
        }
        (_, Some(io::ErrorKind::NotFound)) => {
            "check that Docker is running, and that -v mounts its socket at this path"
        }
        (Some(path), Some(io::ErrorKind::PermissionDenied)) if namespace::has_unmapped_group(path) => {
            "the socket's group does not exist in this user namespace; if Docker runs with userns-remap, add \
             --userns=host"
        }
        (_, Some(io::ErrorKind::PermissionDenied)) => {
            "run the registrator in the socket's group, as with --group-add $(stat -c %g /var/run/docker.sock)"
        }
        _ => "check that Docker is running",
    };
    format!("{}; {remedy}", chain(cause))
}

async fn rewrite(
    reply: Response<Incoming>,
    normalize: impl Fn(&[u8]) -> serde_json::Result<Value>,
) -> Result<Response<Incoming>, Error> {
    let status = reply.status();
    let body = reply.collect().await?.to_bytes();
    let body = if status.is_success() {
        normalize(&body)?.to_string().into()
    } else {
        body
    };

    Ok(replay(status, body).await?)
}

/// Turns bytes into the response type that bollard requires, which only a hyper connection can create.
///
/// The connection is in memory. Both of its tasks finish when the response has been read or dropped.
async fn replay(status: StatusCode, body: Bytes) -> hyper::Result<Response<Incoming>> {
    let (client, server) = tokio::io::duplex(16 * 1024);

    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let service = service_fn(move |_| ready(Ok::<_, Infallible>(response.clone())));
    tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(server), service));

    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(client)).await?;
    tokio::spawn(connection);
    sender.send_request(Request::new(Empty::<Bytes>::new())).await
}

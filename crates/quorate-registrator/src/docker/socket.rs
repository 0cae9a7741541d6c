//! Locates the container engine: `DOCKER_HOST`, or the first default socket that exists.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use http_body_util::Empty;
use hyper::{
    Request, Response, Uri,
    body::{Bytes, Incoming},
};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{
        Client, Error,
        connect::{Connect, HttpConnector},
    },
    rt::{TokioExecutor, TokioIo},
};
use quorate_etcd::connector;
use rustls::ClientConfig;
use tokio::net::UnixStream;
use tower::{service_fn, util::BoxCloneSyncService};

use super::EngineError;
use crate::{
    certificates,
    cli::{DockerAccess, uri::with_port},
};

/// The TCP keepalive time and interval. Without keepalives, a dead remote host looks like an idle event
/// stream.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// An HTTP client for a Unix socket, TCP or TLS.
pub(super) type HttpClient = BoxCloneSyncService<Request<Empty<Bytes>>, Response<Incoming>, Error>;

/// The address of a container engine, and an HTTP client for it.
#[derive(Debug, Clone)]
pub(super) struct Connection {
    pub(super) http: HttpClient,
    /// The scheme and authority of every request.
    pub(super) base: String,
    /// `DOCKER_HOST`, for messages.
    pub(super) host: String,
    /// The path of the Unix socket, if the connection uses one.
    pub(super) socket: Option<PathBuf>,
}

/// Returns the sockets to try, in order: the defaults of gliderlabs/registrator and Docker, the rootless
/// sockets, and Podman's system socket.
fn candidates(access: &DockerAccess) -> Vec<String> {
    let mut paths = vec!["/tmp/docker.sock".to_owned(), "/var/run/docker.sock".to_owned()];
    if let Some(dir) = &access.runtime_dir {
        paths.push(format!("{dir}/docker.sock"));
        paths.push(format!("{dir}/podman/podman.sock"));
    }
    paths.push("/run/podman/podman.sock".to_owned());
    paths
}

/// Returns the address of the first default socket that exists.
fn default_host(access: &DockerAccess) -> Result<String, EngineError> {
    let paths = candidates(access);
    match paths.iter().find(|path| Path::new(path).exists()) {
        Some(path) => Ok(format!("unix://{path}")),
        None => Err(EngineError::NoSocket(paths.join(", "))),
    }
}

/// Locates the container engine without connecting to it.
pub(super) fn find(access: &DockerAccess) -> Result<Connection, EngineError> {
    let host = match &access.host {
        Some(host) => host.clone(),
        None => default_host(access)?,
    };

    // Like the docker CLI, treat an address without a scheme as TCP.
    let (scheme, address) = host.split_once("://").unwrap_or(("tcp", &host));
    let address = address.trim_end_matches('/');
    let is_secure = access.tls || scheme == "https";

    let (http, base, socket) = match scheme {
        "unix" => {
            let path = PathBuf::from(address);
            (unix_client(path.clone()), "http://engine".to_owned(), Some(path))
        }
        "tcp" | "http" | "https" if is_secure => {
            let mut tcp = tcp();
            tcp.enforce_http(false);
            let client = client(HttpsConnector::from((tcp, tls(&access.certificates)?)));
            (client, format!("https://{}", with_port(address, 2376)), None)
        }
        "tcp" | "http" => (client(tcp()), format!("http://{}", with_port(address, 2375)), None),
        _ => return Err(EngineError::Host(host)),
    };

    Ok(Connection { http, base, host, socket })
}

/// Builds a client without a connection pool. A pooled connection could idle for a minute between requests,
/// and Docker may restart in that time.
fn client<C: Connect + Clone + Send + Sync + 'static>(connector: C) -> HttpClient {
    let unpooled = Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    BoxCloneSyncService::new(unpooled)
}

fn unix_client(path: PathBuf) -> HttpClient {
    client(service_fn(move |_: Uri| {
        let path = path.clone();
        Box::pin(async move { UnixStream::connect(path).await.map(TokioIo::new) })
    }))
}

fn tcp() -> HttpConnector {
    let mut tcp = connector();
    tcp.set_keepalive(Some(KEEPALIVE));
    tcp.set_keepalive_interval(Some(KEEPALIVE));
    tcp
}

/// Loads the same TLS files as the docker CLI. The client certificate is optional.
fn tls(dir: &str) -> Result<ClientConfig, EngineError> {
    let [ca, certificate, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| format!("{dir}/{name}"));
    let key_pair = Path::new(&certificate).exists().then_some((certificate.as_str(), key.as_str()));
    certificates::tls(&ca, key_pair).map_err(|error| EngineError::Certificates(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engine_is_found_as_the_docker_command_finds_it() {
        let base = |host: &str, tls: bool| {
            let certificates = "/nowhere".to_owned();
            find(&DockerAccess { host: Some(host.into()), tls, certificates, runtime_dir: None })
                .map(|connection| connection.base)
        };
        for (host, url) in [
            ("tcp://10.0.0.5:2375", "http://10.0.0.5:2375"),
            ("10.0.0.5:2375", "http://10.0.0.5:2375"),
            ("10.0.0.5", "http://10.0.0.5:2375"),
            ("http://[::1]/", "http://[::1]:2375"),
            ("unix:///tmp/docker.sock", "http://engine"),
        ] {
            assert_eq!(base(host, false).as_deref(), Ok(url), "{host}");
        }
        assert!(matches!(base("ssh://me@10.0.0.5", false), Err(EngineError::Host(_))));
        // Missing certificate files never cause a fallback to plain HTTP.
        for (host, tls) in [("10.0.0.5", true), ("tcp://10.0.0.5:2375", true), ("https://10.0.0.5", false)] {
            let Err(EngineError::Certificates(reason)) = base(host, tls) else {
                panic!("{host} without TLS")
            };
            assert!(reason.contains("/nowhere/ca.pem"), "{reason}");
        }
    }
}

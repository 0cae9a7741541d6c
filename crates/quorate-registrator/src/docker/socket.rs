//! Finds the engine and connects to it: `DOCKER_HOST`, or the first socket of those that people mount.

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

/// How long the connection to another machine may be silent before its system is asked for a sign. A machine that vanished
/// is as silent as an engine without events.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// An HTTP client for a Unix socket, TCP or TLS.
pub(super) type HttpClient = BoxCloneSyncService<Request<Empty<Bytes>>, Response<Incoming>, Error>;

/// The address of an engine, and an HTTP client for it.
#[derive(Debug, Clone)]
pub(super) struct Connection {
    pub(super) http: HttpClient,
    /// The scheme and authority of every request.
    pub(super) base: String,
    /// `DOCKER_HOST`, for messages.
    pub(super) host: String,
    /// The socket, if it is one.
    pub(super) socket: Option<PathBuf>,
}

/// The sockets that are tried: where the original looks, where Docker is, and where engines without root are.
fn candidates(access: &DockerAccess) -> Vec<String> {
    let mut all = vec!["/tmp/docker.sock".to_owned(), "/var/run/docker.sock".to_owned()];
    if let Some(folder) = &access.runtime_dir {
        all.push(format!("{folder}/docker.sock"));
        all.push(format!("{folder}/podman/podman.sock"));
    }
    all.push("/run/podman/podman.sock".to_owned());
    all
}

/// Finds the engine, without connecting to it yet.
pub(super) fn find(access: &DockerAccess) -> Result<Connection, EngineError> {
    let host = match &access.host {
        Some(host) => host.clone(),
        None => {
            let all = candidates(access);
            let found = all.iter().find(|path| Path::new(path).exists());
            format!("unix://{}", found.ok_or_else(|| EngineError::NoSocket(all.join(", ")))?)
        }
    };
    // The docker command takes what has no scheme for the address of a machine.
    let (scheme, place) = host.split_once("://").unwrap_or(("tcp", &host));
    let place = place.trim_end_matches('/');
    let is_secure = access.tls || scheme == "https";
    let (http, base, socket) = match scheme {
        "unix" => {
            let path = PathBuf::from(place);
            let socket = path.clone();
            let connector = service_fn(move |_: Uri| {
                let path = path.clone();
                Box::pin(async move { UnixStream::connect(path).await.map(TokioIo::new) })
            });
            (client(connector), "http://engine".to_owned(), Some(socket))
        }
        "tcp" | "http" | "https" if is_secure => {
            let mut tcp = tcp();
            tcp.enforce_http(false);
            let client = client(HttpsConnector::from((tcp, tls(&access.certificates)?)));
            (client, format!("https://{}", with_port(place, 2376)), None)
        }
        "tcp" | "http" => (client(tcp()), format!("http://{}", with_port(place, 2375)), None),
        _ => return Err(EngineError::Host(host)),
    };
    Ok(Connection { http, base, host, socket })
}

/// A client that keeps no connection: it may wait a minute for the next question, and lead to an engine that ended.
fn client<C: Connect + Clone + Send + Sync + 'static>(connector: C) -> HttpClient {
    let unpooled = Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    BoxCloneSyncService::new(unpooled)
}

fn tcp() -> HttpConnector {
    let mut tcp = connector();
    tcp.set_keepalive(Some(KEEPALIVE));
    tcp.set_keepalive_interval(Some(KEEPALIVE));
    tcp
}

/// With the files that the docker command looks for; an engine may want no certificate of those who ask.
fn tls(folder: &str) -> Result<ClientConfig, EngineError> {
    let [ca, certificate, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| format!("{folder}/{name}"));
    let own = Path::new(&certificate).exists().then_some((certificate.as_str(), key.as_str()));
    certificates::tls(&ca, own).map_err(|error| EngineError::Certificates(error.to_string()))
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
        // TLS is never left out because its files are not there.
        for (host, tls) in [("10.0.0.5", true), ("tcp://10.0.0.5:2375", true), ("https://10.0.0.5", false)] {
            let Err(EngineError::Certificates(why)) = base(host, tls) else { panic!("{host} without TLS") };
            assert!(why.contains("/nowhere/ca.pem"), "{why}");
        }
    }
}

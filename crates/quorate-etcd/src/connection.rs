//! The gRPC connection to a member. It is opened by the first call, and reopened by the next call if it
//! breaks.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use etcd_client::{
    AuthClient, Channel, Client, ClusterClient, Error, KvClient, LeaseClient, MaintenanceClient,
};
use http_body_util::Full;
use hyper::{Request, Response, body::Bytes, header::HeaderValue};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use quorate_plan::Scheme;
use rustls::{AlertDescription, ClientConfig, pki_types::ServerName};
use tokio::io::{copy_bidirectional_with_sizes, duplex};
use tonic::body::Body;
use tower::{BoxError, Service, ServiceExt, util::BoxCloneSyncService};

use super::{
    call::SLOW_PEER_TIMEOUT,
    credentials::{Credentials, speaking_h2},
    login::{Login, LoginError},
};

/// The TCP connect timeout. It outlasts two lost SYN packets, and is shorter than [`crate::SLOW_PEER_TIMEOUT`] and the deadline of a
/// membership change, so that such a call to a host that is down fails as "not sent" rather than as "no response".
const CONNECT_TIMEOUT: Duration = Duration::from_millis(3500);

/// The timeout for the TCP and TLS handshakes together. The kernel accepts connections for a frozen member, and the channel
/// would wait for its reply forever, even after the last client is gone.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long sent data may stay unacknowledged before the connection is closed. Without this limit, a
/// connection to a vanished host would last 15 minutes, even if the member is already running elsewhere.
/// It exceeds [`crate::SLOW_PEER_TIMEOUT`], so that no call is cut short.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of bytes that [`Connection::coalescing`] gathers.
const COALESCE_BYTES: usize = 64 * 1024;

/// The clients of etcd's gRPC services, which share one connection.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) cluster: ClusterClient,
    pub(super) maintenance: MaintenanceClient,
    pub(super) kv: KvClient,
    pub(super) lease: LeaseClient,
    /// Boxed, like `raw`, because every call holds a clone of this struct.
    pub(super) auth: Box<AuthClient>,
    /// The underlying channel, for calls that etcd-client lacks.
    pub(super) raw: Box<Interceptor>,
}

impl Connection {
    /// Creates a connection and logs in first. This is for streams, which are not retried after a login.
    pub(super) async fn logged_in(client_url: &str, credentials: &Credentials) -> Result<Self, Error> {
        let connection = Self::lazy(client_url, credentials).await?;
        // Authentication may be disabled. If it is not, etcd denies the stream.
        let _ = connection.log_in().await;
        Ok(connection)
    }

    /// Logs in with the password of the credentials.
    pub(super) async fn log_in(&self) -> Result<(), LoginError> {
        let login = self.raw.login.as_ref().ok_or(LoginError::NoValidPassword)?;
        Box::pin(login.renew(AuthClient::clone(&self.auth))).await
    }

    /// Creates a connection that is opened on first use.
    ///
    /// # Errors
    /// Fails if the URL is invalid, or uses HTTPS without TLS credentials.
    pub(super) async fn lazy(client_url: &str, credentials: &Credentials) -> Result<Self, Error> {
        let endpoint = endpoint(client_url)?;

        // etcd-client's balanced channel is avoided, because it backs off and hides that a member is down.
        let channel = match (Scheme::from_url(client_url), &credentials.client) {
            (Scheme::Https, Some(config)) => {
                let connector = secured(speaking_h2(config), credentials.names.client.as_ref());
                endpoint.connect_with_connector_lazy(connector)
            }
            (Scheme::Http, _) if client_url.starts_with("http://") => {
                endpoint.connect_with_connector_lazy(connector())
            }
            (Scheme::Https, None) => return Err(no_credentials(client_url)),
            _ => {
                return Err(Error::InvalidArgs(format!(
                    "{client_url:?} does not start with http:// or https://"
                )));
            }
        };

        Self::from_channel(channel, credentials).await
    }

    /// Like [`Self::lazy`], for TLS, but requests that are made together leave in one write to the socket. The HTTP/2
    /// library alone would write each request of more than 256 bytes separately.
    pub(super) async fn coalescing(client_url: &str, credentials: &Credentials) -> Result<Self, Error> {
        let config = credentials.client.as_ref().ok_or_else(|| no_credentials(client_url))?;
        let connector =
            secured(speaking_h2(config), credentials.names.client.as_ref()).map_response(|stream| {
                let (near, mut far) = duplex(COALESCE_BYTES);
                let mut stream = TokioIo::new(stream);
                // Like the channel's own tasks, this one ends with the connection.
                tokio::spawn(async move {
                    copy_bidirectional_with_sizes(&mut far, &mut stream, COALESCE_BYTES, COALESCE_BYTES).await
                });
                TokioIo::new(near)
            });

        let endpoint = endpoint(client_url)?;
        Self::from_channel(endpoint.connect_with_connector_lazy(connector), credentials).await
    }

    async fn from_channel(
        channel: tonic::transport::Channel,
        credentials: &Credentials,
    ) -> Result<Self, Error> {
        let raw = Box::new(Interceptor { inner: channel, login: credentials.login.clone() });
        let channel = Channel::Custom(BoxCloneSyncService::new(Interceptor::clone(&raw)));
        let client = Client::from_channel(channel, None).await?;

        Ok(Self {
            cluster: client.cluster_client(),
            maintenance: client.maintenance_client(),
            kv: client.kv_client(),
            lease: client.lease_client(),
            auth: Box::new(client.auth_client()),
            raw,
        })
    }
}

fn endpoint(client_url: &str) -> Result<tonic::transport::Endpoint, Error> {
    let endpoint = tonic::transport::Endpoint::from_shared(client_url.to_owned())?;
    Ok(endpoint.connect_timeout(HANDSHAKE_TIMEOUT))
}

fn no_credentials(client_url: &str) -> Error {
    Error::InvalidArgs(format!("no TLS credentials are configured for {client_url}"))
}

/// Returns the TCP connector for gRPC and HTTP connections to members.
pub fn connector() -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    #[cfg(target_os = "linux")]
    connector.set_tcp_user_timeout(Some(UNACKNOWLEDGED_TIMEOUT));
    connector.set_keepalive(Some(UNACKNOWLEDGED_TIMEOUT * 3));
    connector
}

/// Returns a connector that uses TLS for `https` URLs. If `name` is set, the server certificate is verified
/// against it instead of the host in the URL.
pub fn secured(
    config: Arc<ClientConfig>,
    name: Option<&ServerName<'static>>,
) -> HttpsConnector<HttpConnector> {
    let mut tcp = connector();
    tcp.enforce_http(false);

    match name {
        Some(name) => {
            HttpsConnector::new(tcp, config, false, Arc::new(FixedServerNameResolver::new(name.clone())))
        }
        None => HttpsConnector::from((tcp, config)),
    }
}

/// Makes a TLS handshake with `url`, and returns the alert with which the server refuses it. Returns `None` after any
/// other outcome, including a timeout.
pub async fn handshake_alert(url: &str, config: Arc<ClientConfig>) -> Option<AlertDescription> {
    let handshake = secured(config, None).call(url.parse().ok()?);
    let error = tokio::time::timeout(SLOW_PEER_TIMEOUT, handshake).await.ok()?.err()?;

    // `source` would skip the error that an I/O error wraps.
    let mut cause = &*error;
    while let Some(wrapper) = cause.downcast_ref::<io::Error>() {
        cause = wrapper.get_ref()?;
    }

    match cause.downcast_ref()? {
        rustls::Error::AlertReceived(alert) => Some(*alert),
        _ => None,
    }
}

/// A channel that adds the auth token and two options that etcd-client 0.21 does not set:
///
/// * MemberList is linearizable, instead of returning the member's possibly stale local list.
/// * A watch fails when the member has no leader, instead of staying silent.
#[derive(Clone)]
pub(super) struct Interceptor {
    login: Option<Login>,
    inner: tonic::transport::Channel,
}

const MEMBER_LIST: &str = "/etcdserverpb.Cluster/MemberList";
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// The gRPC encoding of `MemberListRequest { linearizable: true }`: uncompressed, length 2, field 1 = 1.
const LINEARIZABLE_REQUEST: &[u8] = &[0, 0, 0, 0, 2, 0x08, 0x01];

impl Service<Request<Body>> for Interceptor {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = futures::future::MapErr<
        <tonic::transport::Channel as Service<Request<Body>>>::Future,
        fn(tonic::transport::Error) -> BoxError,
    >;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if request.uri().path() != AUTHENTICATE
            && let Some(token) = self.login.as_ref().and_then(Login::token)
        {
            request.headers_mut().insert("token", token);
        }

        match request.uri().path() {
            MEMBER_LIST => *request.body_mut() = Body::new(Full::<Bytes>::from(LINEARIZABLE_REQUEST)),
            WATCH => {
                request.headers_mut().insert("hasleader", HeaderValue::from_static("true"));
            }
            _ => {}
        }

        futures::TryFutureExt::map_err(self.inner.call(request), BoxError::from)
    }
}

#[cfg(test)]
mod tests {
    use rustls::RootCertStore;
    use tokio::{io::AsyncReadExt, net::TcpListener, time::timeout};

    use super::*;
    use crate::{Endpoint, MemberClient, http::Http, tls_builder};

    #[tokio::test]
    async fn the_connection_to_a_frozen_member_does_not_outlive_its_client() {
        let frozen = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", frozen.local_addr().unwrap());
        let config = tls_builder()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let credentials = Credentials { client: Some(Arc::new(config)), ..Credentials::default() };

        let client = MemberClient::new(Endpoint::at(&url), Http::with(credentials), None);
        assert!(client.members().await.is_err());
        drop(client);

        let (mut stream, _) = frozen.accept().await.unwrap();
        let closed = timeout(HANDSHAKE_TIMEOUT * 6, stream.read_to_end(&mut Vec::new()))
            .await
            .is_ok();
        assert!(closed, "the connection has leaked");
    }
}

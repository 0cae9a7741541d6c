//! The one gRPC connection to a member: made at the first call, made anew at the next call after it broke.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use etcd_client::{
    AuthClient, Channel, Client, ClusterClient, Error, KvClient, LeaseClient, MaintenanceClient, WatchClient,
};
use http_body_util::Full;
use hyper::{Request, Response, body::Bytes, header::HeaderValue};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use hyper_util::client::legacy::connect::HttpConnector;
use quorate_plan::Scheme;
use rustls::{ClientConfig, pki_types::ServerName};
use tonic::body::Body;
use tower::{BoxError, Service, util::BoxCloneSyncService};

use super::{
    credentials::{Credentials, speaking_h2},
    login::Login,
};

/// How long making a TCP connection may take: less than any deadline, so that a call to a machine that is off fails as
/// "not sent" and not as "no answer".
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the other machine may leave data unacknowledged before the connection counts as broken. Without it a machine
/// that vanished would hold its connection for a quarter of an hour, also when the member is long back elsewhere.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(3);

/// The services of etcd over one connection.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) cluster: ClusterClient,
    pub(super) maintenance: MaintenanceClient,
    pub(super) kv: KvClient,
    pub(super) lease: LeaseClient,
    pub(super) watch: WatchClient,
    /// In a box, like the next: every call carries a clone of all these.
    pub(super) auth: Box<AuthClient>,
    /// For what etcd-client lacks.
    pub(super) bare: Box<Exact>,
}

impl Connection {
    /// One for a single stream, which can't be asked for again once it is refused.
    pub(super) async fn logged_in(client_url: &str, credentials: &Credentials) -> Result<Self, Error> {
        let connection = Self::lazy(client_url, credentials).await?;
        connection.log_in().await;
        Ok(connection)
    }

    /// Whether there is a password, and etcd took it.
    pub(super) async fn log_in(&self) -> bool {
        let Some(login) = &self.bare.login else { return false };
        Box::pin(login.renew(AuthClient::clone(&self.auth))).await
    }

    /// Prepares a connection; nothing is sent yet.
    ///
    /// # Errors
    /// When the URL can't be used.
    pub(super) async fn lazy(client_url: &str, credentials: &Credentials) -> Result<Self, Error> {
        let endpoint = tonic::transport::Endpoint::from_shared(client_url.to_owned())?;
        // Not etcd-client's own balanced channel: that one backs off, and hides from the caller that a member is down.
        let channel = match (Scheme::of(client_url), &credentials.client) {
            (Scheme::Https, Some(config)) => endpoint
                .connect_with_connector_lazy(secured(speaking_h2(config), credentials.names.client.as_ref())),
            (Scheme::Http, _) if client_url.starts_with("http://") => {
                endpoint.connect_with_connector_lazy(connector())
            }
            (Scheme::Https, None) => {
                return Err(Error::InvalidArgs(format!(
                    "there are no certificates to call {client_url} with"
                )));
            }
            _ => {
                return Err(Error::InvalidArgs(format!(
                    "{client_url:?} does not begin with http:// or https://"
                )));
            }
        };
        let bare = Box::new(Exact { inner: channel, login: credentials.login.clone() });
        let channel = Channel::Custom(BoxCloneSyncService::new(Exact::clone(&bare)));
        let client = Client::from_channel(channel, None).await?;
        Ok(Self {
            cluster: client.cluster_client(),
            maintenance: client.maintenance_client(),
            kv: client.kv_client(),
            lease: client.lease_client(),
            watch: client.watch_client(),
            auth: Box::new(client.auth_client()),
            bare,
        })
    }
}

/// How TCP connections to members are made, for gRPC and for plain HTTP.
pub fn connector() -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    #[cfg(target_os = "linux")]
    connector.set_tcp_user_timeout(Some(UNACKNOWLEDGED_TIMEOUT));
    connector.set_keepalive(Some(UNACKNOWLEDGED_TIMEOUT * 5));
    connector
}

/// The same under TLS, where the URL says so. With a name, the other side has to prove that one, whatever the URL names.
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

/// Asks for what etcd-client 0.21 leaves out: for a linearizable MemberList in place of the member's own, possibly old, one, and
/// that a watch ends when the member has no leader, in place of being silent. It adds the token too.
#[derive(Clone)]
pub(super) struct Exact {
    login: Option<Login>,
    inner: tonic::transport::Channel,
}

const MEMBER_LIST: &str = "/etcdserverpb.Cluster/MemberList";
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// `MemberListRequest { linearizable: true }` as gRPC sends it: not compressed, two bytes long, field 1 = 1.
const LINEARIZABLE_REQUEST: &[u8] = &[0, 0, 0, 0, 2, 0x08, 0x01];

impl Service<Request<Body>> for Exact {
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
        if let Some(token) =
            self.login.as_ref().and_then(Login::token).filter(|_| request.uri().path() != AUTHENTICATE)
        {
            request.headers_mut().insert("token", token);
        }
        match request.uri().path() {
            MEMBER_LIST => *request.body_mut() = Body::new(Full::<Bytes>::from(LINEARIZABLE_REQUEST)),
            WATCH => _ = request.headers_mut().insert("hasleader", HeaderValue::from_static("true")),
            _ => {}
        }
        futures::TryFutureExt::map_err(self.inner.call(request), BoxError::from)
    }
}

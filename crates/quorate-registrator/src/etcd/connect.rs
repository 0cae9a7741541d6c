//! Connects to one etcd endpoint, with TLS and authentication if they are configured.

use etcd_client::{Channel, Client, ConnectOptions, Error, ResponseHeader};
use hyper::Uri;
use quorate_etcd::{connector, secured, speaking_h2};
use rustls::ClientConfig;
use tower::{BoxError, Service, ServiceExt, service_fn, util::BoxCloneSyncService};

use super::{
    endpoints::Endpoint,
    error::{AUTHENTICATION_OFF, CallError},
};
use crate::{
    certificates::{self, FileError},
    cli::Access,
};

/// An error connecting to etcd.
#[derive(Debug, thiserror::Error)]
enum ConnectError {
    /// A certificate, key or password file cannot be loaded.
    #[error(transparent)]
    File(#[from] FileError),
    /// The URL is invalid, or authentication failed.
    #[error(transparent)]
    Client(#[from] Error),
    /// Another cluster uses the address of a former member.
    #[error("the endpoint now belongs to another cluster")]
    OtherCluster,
}

/// The system's CA bundle, used when `ETCD_CA_CERT_FILE` is not set.
const SYSTEM_CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// A client of one endpoint.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) client: Client,
    /// Whether the configured user is not logged in, because authentication was disabled.
    pub(super) skipped_login: bool,
}

/// Connects, and authenticates if a user is configured. Reads the files on every call, so that rotated
/// certificates and passwords take effect.
pub(super) async fn connect(access: &Access, endpoint: &Endpoint) -> Result<Connection, CallError> {
    const OPERATION: &str = "connect to etcd";
    Box::pin(open(access, endpoint)).await.map_err(|error| match error {
        ConnectError::Client(error) => CallError::from_client_error(OPERATION, &endpoint.url, &error),
        error => CallError::unavailable(OPERATION, &endpoint.url, error.to_string()),
    })
}

pub(super) fn load_tls(access: &Access) -> Result<ClientConfig, FileError> {
    let key_pair = access.cert_file.as_deref().zip(access.key_file.as_deref());
    certificates::tls(access.ca_file.as_deref().unwrap_or(SYSTEM_CA_BUNDLE), key_pair)
}

async fn open(access: &Access, endpoint: &Endpoint) -> Result<Connection, ConnectError> {
    let target = tonic::transport::Endpoint::from_shared(endpoint.url.clone()).map_err(Error::from)?;
    // etcd-client's balanced channel is not used, because it hides which endpoint is down.
    let channel = if endpoint.url.starts_with("https://") {
        let tls = load_tls(access)?;
        target.connect_with_connector_lazy(dialer(secured(speaking_h2(&tls), None), endpoint))
    } else {
        target.connect_with_connector_lazy(dialer(connector(), endpoint))
    };

    let connection = log_in(access, channel).await?;
    if endpoint.discovered_in.is_some() {
        let members = connection.client.cluster_client().member_list().await?;
        if members.header().map(ResponseHeader::cluster_id) != endpoint.discovered_in {
            return Err(ConnectError::OtherCluster);
        }
    }

    Ok(connection)
}

/// Limits a discovered endpoint to one connection. tonic would otherwise reconnect on its own, without a
/// check of the cluster ID.
fn dialer<C>(
    connector: C,
    endpoint: &Endpoint,
) -> impl Service<Uri, Response = C::Response, Error = BoxError, Future: Send> + use<C>
where
    C: Service<Uri, Error: Into<BoxError>, Future: Send> + Clone + Send,
{
    let mut connector = Some(connector);
    let is_discovered = endpoint.discovered_in.is_some();

    service_fn(move |uri| {
        let connector = if is_discovered {
            connector.take()
        } else {
            connector.clone()
        };
        async move {
            connector
                .ok_or("the connection was closed")?
                .oneshot(uri)
                .await
                .map_err(Into::into)
        }
    })
}

async fn log_in(access: &Access, channel: tonic::transport::Channel) -> Result<Connection, ConnectError> {
    let channel = Channel::Custom(BoxCloneSyncService::new(channel.map_err(BoxError::from)));
    let options = ConnectOptions::new().with_require_leader(true);

    if let Some((user, password)) = &access.credentials {
        let password = match &access.password_file {
            Some(path) => certificates::read("password file", path)?
                .trim_end_matches(['\r', '\n'])
                .to_owned(),
            None => password.clone(),
        };

        let options = options.clone().with_user(user, password).with_auto_token_refresh(true);
        match Client::from_channel(channel.clone(), Some(options)).await {
            Err(Error::GRpcStatus(status)) if status.message().contains(AUTHENTICATION_OFF) => {}
            client => return Ok(Connection { client: client?, skipped_login: false }),
        }
    }

    let client = Client::from_channel(channel, Some(options)).await?;
    Ok(Connection { client, skipped_login: access.credentials.is_some() })
}

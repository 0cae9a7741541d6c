//! Connects to one etcd endpoint, with TLS and authentication if they are configured.

use etcd_client::{Channel, Client, ConnectOptions};
use quorate_etcd::{connector, secured, speaking_h2};
use tower::util::BoxCloneSyncService;

use crate::{
    certificates::{self, FileError},
    cli::Access,
};

/// An error connecting to etcd.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    /// A certificate, key or password file cannot be loaded.
    #[error(transparent)]
    File(#[from] FileError),
    /// The URL is invalid, or authentication failed.
    #[error(transparent)]
    Client(#[from] etcd_client::Error),
}

/// The system's CA bundle, used when `ETCD_CA_CERT_FILE` is not set.
const SYSTEM_CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Connects, and authenticates if a user is configured. Reads the files on every call, so that rotated
/// certificates and passwords take effect.
pub(super) async fn connect(access: &Access, url: &str) -> Result<Client, ConnectError> {
    let endpoint =
        tonic::transport::Endpoint::from_shared(url.to_owned()).map_err(etcd_client::Error::from)?;
    // etcd-client's balanced channel is not used, because it hides which endpoint is down.
    let channel = match url.starts_with("https://") {
        false => endpoint.connect_with_connector_lazy(connector()),
        true => {
            let key_pair = access.cert_file.as_deref().zip(access.key_file.as_deref());
            let tls = certificates::tls(access.ca_file.as_deref().unwrap_or(SYSTEM_CA_BUNDLE), key_pair)?;
            endpoint.connect_with_connector_lazy(secured(speaking_h2(&tls), None))
        }
    };
    let channel = tower::ServiceExt::map_err(channel, tower::BoxError::from);
    let mut options = ConnectOptions::new().with_require_leader(true);
    if let Some((user, password)) = &access.credentials {
        let password = match &access.password_file {
            Some(path) => {
                certificates::read("password file", path)?.trim_end_matches(['\r', '\n']).to_owned()
            }
            None => password.clone(),
        };
        options = options.with_user(user, password).with_auto_token_refresh(true);
    }
    let channel = Channel::Custom(BoxCloneSyncService::new(channel));
    Ok(Client::from_channel(channel, Some(options)).await?)
}

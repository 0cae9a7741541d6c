//! A connection to one endpoint, with TLS and a login where they are asked for.

use etcd_client::{Channel, Client, ConnectOptions};
use quorate_etcd::{connector, secured, speaking_h2};
use tower::util::BoxCloneSyncService;

use crate::{
    certificates::{self, FileError},
    cli::Access,
};

/// Why no connection can be prepared.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    /// A certificate, a key or a password can't be had.
    #[error(transparent)]
    File(#[from] FileError),
    /// The URL is none, or the login failed.
    #[error(transparent)]
    Client(#[from] etcd_client::Error),
}

/// The certificates that the system trusts, for an etcd whose authority has no file of its own.
const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Connects, and logs in if there is a user. Files are read every time, so that new certificates and passwords are
/// taken up.
pub(super) async fn connect(access: &Access, url: &str) -> Result<Client, ConnectError> {
    let endpoint =
        tonic::transport::Endpoint::from_shared(url.to_owned()).map_err(etcd_client::Error::from)?;
    // Not etcd-client's own balanced channel: that one hides which endpoint is down.
    let channel = match url.starts_with("https://") {
        false => endpoint.connect_with_connector_lazy(connector()),
        true => {
            let own = access.cert_file.as_deref().zip(access.key_file.as_deref());
            let tls = certificates::tls(access.ca_file.as_deref().unwrap_or(SYSTEM_AUTHORITIES), own)?;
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

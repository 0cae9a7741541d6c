//! Finds out why an etcd endpoint does not work, by connecting to it one layer at a time.
//!
//! The error of a gRPC call does not show this. A rejected client certificate, for example, often appears as a
//! broken pipe.

use std::{error::Error, io, sync::Arc, time::Duration};

use hyper::Uri;
use hyper_util::rt::TokioIo;
use quorate_etcd::{secured, speaking_h2, tls_builder};
use rustls::{CertificateError, RootCertStore};
use tokio::{
    io::AsyncReadExt,
    net::{TcpStream, lookup_host},
    time::timeout,
};
use tower::ServiceExt;

use super::connect::load_tls;
use crate::{
    certificates::{self, FileError},
    cli::{Access, uri::with_port},
    layout::is_local,
};

const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// Why an endpoint does not work. Each message ends with the remedy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Diagnosis {
    #[error("the host or the port is invalid; write the URI as etcd://HOST:2379/PREFIX")]
    InvalidAddress,
    #[error("the host name does not resolve; check the host in the URI, as in etcd://HOST:2379/PREFIX")]
    UnknownHost,
    #[error("the host is unreachable; check the address in the URI, and any firewall in between")]
    Unreachable,
    #[error(
        "connection refused; check that etcd is running, and that its --listen-client-urls has this address"
    )]
    Refused,
    #[error(
        "this address is the registrator's own container; use the host's address, or run with --net=host"
    )]
    OwnContainer,
    #[error(
        "{0}; check the ETCD_*_FILE variables, and in a container, mount the files with -v, and give it their group \
         with --group-add"
    )]
    File(#[from] FileError),
    #[error(
        "the server expects TLS; use an etcds:// URI, and set ETCD_CA_CERT_FILE, ETCD_CERT_FILE and ETCD_KEY_FILE"
    )]
    ExpectsTls,
    #[error(
        "the TLS handshake failed; if etcd has no TLS, use an etcd:// URI without the certificate variables"
    )]
    NoHandshake,
    #[error(
        "etcd's certificate is from an unknown CA; set ETCD_CA_CERT_FILE to the cluster's CA certificate"
    )]
    UnknownCa,
    #[error("{0}; use an address that etcd's certificate lists, and check this host's clock")]
    ServerCertificate(CertificateError),
    #[error(
        "etcd requires a client certificate that it trusts; set ETCD_CERT_FILE and ETCD_KEY_FILE to a valid one"
    )]
    ClientCertificate,
    /// The connection works, so only the call's own error describes the failure.
    #[error("check that this is etcd's client port, usually 2379, and that the cluster has quorum")]
    NotServing,
}

impl Diagnosis {
    /// Returns whether an etcd that is restarting can be the cause. Docker then drops the container's DNS name,
    /// and its port proxy closes each connection.
    pub(crate) fn may_be_outage(&self) -> bool {
        matches!(
            self,
            Self::UnknownHost | Self::Unreachable | Self::Refused | Self::NoHandshake | Self::NotServing
        )
    }
}

/// Diagnoses an endpoint after a call to it has failed.
pub(crate) async fn diagnose(access: &Access, url: &str, has_own_network: bool) -> Diagnosis {
    match Box::pin(check(access, url)).await {
        Ok(()) => Diagnosis::NotServing,
        Err(Diagnosis::Refused) if has_own_network && is_local(url) => Diagnosis::OwnContainer,
        Err(diagnosis) => diagnosis,
    }
}

async fn check(access: &Access, url: &str) -> Result<(), Diagnosis> {
    if let (Some(_), Some(path)) = (&access.credentials, &access.password_file) {
        certificates::read("password file", path)?;
    }

    let uri: Uri = url.parse().map_err(|_| Diagnosis::InvalidAddress)?;
    if uri.scheme_str() == Some("https") {
        check_tcp(&uri, 443).await?;
        return check_tls(access, uri).await;
    }

    check_tcp(&uri, 80).await?;
    if expects_tls(url).await {
        return Err(Diagnosis::ExpectsTls);
    }
    Ok(())
}

async fn check_tcp(uri: &Uri, default_port: u16) -> Result<(), Diagnosis> {
    let authority = uri.authority().ok_or(Diagnosis::InvalidAddress)?;
    if authority.host().is_empty() {
        return Err(Diagnosis::InvalidAddress);
    }

    let lookup = lookup_host(with_port(authority.as_str(), default_port));
    let addresses = match timeout(STEP_TIMEOUT, lookup).await {
        Ok(Ok(addresses)) => Vec::from_iter(addresses),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => {
            return Err(Diagnosis::InvalidAddress);
        }
        _ => return Err(Diagnosis::UnknownHost),
    };

    match timeout(STEP_TIMEOUT, TcpStream::connect(addresses.as_slice())).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Err(Diagnosis::Refused),
        _ => Err(Diagnosis::Unreachable),
    }
}

async fn check_tls(access: &Access, uri: Uri) -> Result<(), Diagnosis> {
    let handshake = secured(speaking_h2(&load_tls(access)?), None).oneshot(uri);
    let stream = match timeout(STEP_TIMEOUT, handshake).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return Err(certificate_problem(&*error).unwrap_or(Diagnosis::NoHandshake)),
        Err(_) => return Err(Diagnosis::NoHandshake),
    };

    // In TLS 1.3, the server rejects a client certificate only after the client has finished its handshake.
    let mut stream = TokioIo::new(stream);
    if let Ok(Err(error)) = timeout(STEP_TIMEOUT, stream.read_u8()).await
        && let Some(diagnosis) = certificate_problem(&error)
    {
        return Err(diagnosis);
    }
    Ok(())
}

/// Returns whether the server at an `http` URL presents a certificate in a TLS handshake.
pub(super) async fn expects_tls(url: &str) -> bool {
    let Some(address) = url.strip_prefix("http://") else {
        return false;
    };
    let Ok(uri) = format!("https://{address}").parse::<Uri>() else {
        return false;
    };
    let Ok(builder) = tls_builder() else {
        return false;
    };

    let trusts_nobody = builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let handshake = secured(Arc::new(trusts_nobody), None).oneshot(uri);
    matches!(timeout(STEP_TIMEOUT, handshake).await, Ok(Err(error)) if certificate_problem(&*error).is_some())
}

fn certificate_problem(mut error: &(dyn Error + Send + Sync + 'static)) -> Option<Diagnosis> {
    use CertificateError::{BadSignature, UnknownIssuer};
    use rustls::{
        AlertDescription::{
            BadCertificate, CertificateExpired, CertificateRequired, DecryptError, UnknownCA,
        },
        Error::{AlertReceived, InvalidCertificate},
    };

    while let Some(inner) = error.downcast_ref().and_then(io::Error::get_ref) {
        error = inner;
    }

    match error.downcast_ref::<rustls::Error>()? {
        InvalidCertificate(UnknownIssuer | BadSignature) => Some(Diagnosis::UnknownCa),
        InvalidCertificate(problem) => Some(Diagnosis::ServerCertificate(problem.clone())),
        AlertReceived(
            BadCertificate | CertificateExpired | CertificateRequired | DecryptError | UnknownCA,
        ) => Some(Diagnosis::ClientCertificate),
        _ => None,
    }
}

//! Finds out which certificate a running member presents, and whether it accepts a client certificate.

use std::{io, sync::Arc, time::Duration};

use quorate_etcd::Identity;
use quorate_member::guard::protocol::{CLIENT_TLS_PORT, PEER_TLS_PORT};
use quorate_plan::Side;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

const TIMEOUT: Duration = quorate_etcd::SLOW_PEER_TIMEOUT;
/// How long to wait for an alert. After verifying a peer's certificate, etcd may spend seconds on a reverse DNS lookup.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of a TLS handshake with a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Handshake {
    /// The member did not respond, which says nothing about its certificate.
    Unreachable,
    /// One side rejected the other, with this error.
    Failed(String),
    /// Both sides accepted each other.
    Done {
        /// Whether the member presented the expected certificate.
        is_expected: bool,
    },
}

/// Connects to the member at `address` as `client`, and verifies the member as `name`. `expected` is PEM.
pub(super) async fn handshake(
    address: &str,
    side: Side,
    name: &str,
    client: &Identity,
    expected: &str,
) -> Handshake {
    let port = if side == Side::Peer {
        PEER_TLS_PORT
    } else {
        CLIENT_TLS_PORT
    };

    let attempt = async {
        let connector = TlsConnector::from(Arc::new(client.config().map_err(invalid)?));
        let name = ServerName::try_from(name.to_owned()).map_err(invalid)?;
        let mut stream = connector.connect(name, TcpStream::connect((address, port)).await?).await?;
        let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();

        // In TLS 1.3, a rejection of the client arrives after the handshake. A closed connection is no rejection: etcd
        // verifies a peer's certificate first, and then hangs up because the operator has another address.
        let _ = stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await;
        match timeout(ALERT_TIMEOUT, stream.read_u8()).await {
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => Err(error),
            _ => Ok(presented),
        }
    };

    match timeout(TIMEOUT, attempt).await {
        Ok(Ok(presented)) => Handshake::Done {
            is_expected: presented == CertificateDer::from_pem_slice(expected.as_bytes()).ok(),
        },
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => Handshake::Failed(error.to_string()),
        Ok(Err(_)) | Err(_) => Handshake::Unreachable,
    }
}

/// Gives an error the kind that tokio-rustls gives to TLS errors.
fn invalid(error: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}

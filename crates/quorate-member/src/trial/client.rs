//! The requests that etcd must serve in a trial.
//!
//! Only a refusal by etcd is a rejection. Any other failure may come from a slow machine, so the request is repeated.
//!
//! etcd has to serve a client, also over TLS 1.2 unless the options exclude that version. It must also accept what
//! Quorate itself needs: a lease, a transaction and a new learner.

use std::{sync::Arc, time::Duration};

use quorate_etcd::{
    Credentials, Endpoint, Failure, Key, MemberClient, SLOW_PEER_TIMEOUT, handshake_alert, http::Http,
};
use quorate_plan::TrialError;
use rustls::{AlertDescription, ClientConfig};
use tokio::time::sleep;

use super::tls::Clients;
use crate::readyz::EtcdReadiness;

/// The interval between attempts.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

const KEY: &str = "trial";
const LEASE_SECONDS: i64 = 600;
/// The peer URL of a learner that never starts. Nothing can listen on port 0.
const LEARNER_URL: &str = "http://127.0.0.1:0";

/// Waits until etcd is ready, and has served a client, a peer, a client without TLS 1.3, and Quorate's own requests.
pub(super) async fn until_serving(
    endpoint: &Endpoint,
    metrics_url: &str,
    clients: &Clients,
) -> Result<(), TrialError> {
    let Endpoint { client_url, peer_url, .. } = endpoint;
    let http = http_client(&clients.any_version);

    let readyz = format!("{metrics_url}/readyz");
    while EtcdReadiness::probe(&http, &readyz, SLOW_PEER_TIMEOUT).await != EtcdReadiness::Serves {
        sleep(POLL_INTERVAL).await;
    }

    // etcd sets up its client servers after it has become ready, and can still exit then.
    while !serves_read(endpoint, &clients.any_version).await {
        check_alert(handshake_alert(client_url, Arc::clone(&clients.any_version)).await, "clients")?;
        sleep(POLL_INTERVAL).await;
    }

    while http.get(&format!("{peer_url}/version"), SLOW_PEER_TIMEOUT).await.is_err() {
        check_alert(handshake_alert(peer_url, Arc::clone(&clients.any_version)).await, "peers")?;
        sleep(POLL_INTERVAL).await;
    }

    // `--cipher-suites` has no effect on TLS 1.3.
    while !serves_read(endpoint, &clients.tls_1_2).await {
        let alert = handshake_alert(client_url, Arc::clone(&clients.tls_1_2)).await;
        let is_version_excluded = alert == Some(AlertDescription::ProtocolVersion);
        if is_version_excluded {
            break;
        }

        check_alert(alert, "clients")?;
        sleep(POLL_INTERVAL).await;
    }
    let client = MemberClient::new(endpoint.clone(), http, None).with_long_deadlines();
    while let Err(failure) = send_own_requests(&client).await {
        if failure.is_refusal() {
            let Failure { call, message, .. } = failure;
            return Err(TrialError::Rejected(format!("Quorate cannot {call} with these options: {message}")));
        }
        sleep(POLL_INTERVAL).await;
    }

    Ok(())
}

/// Sends what an election of the agents and the replacement of a member need.
async fn send_own_requests(client: &MemberClient) -> Result<(), Failure> {
    let lease = client.new_lease(LEASE_SECONDS).await?;
    client.put_if((KEY, 0), KEY, Key { value: Vec::new(), lease }).await?;
    client.keep_alive(lease).await?;

    let (_, members) = client.members().await?;
    if members.iter().all(|member| !member.learner) {
        client.add_learner(LEARNER_URL).await?;
    }

    Ok(())
}

async fn serves_read(endpoint: &Endpoint, config: &Arc<ClientConfig>) -> bool {
    let client = MemberClient::new(endpoint.clone(), http_client(config), None).with_long_deadlines();
    let Ok((cluster, _)) = client.members().await else {
        return false;
    };
    client.key(cluster, KEY).await.is_ok()
}

fn http_client(config: &Arc<ClientConfig>) -> Http {
    let config = Some(Arc::clone(config));
    Http::with(Credentials { client: config.clone(), peer: config, ..Credentials::default() })
}

fn check_alert(alert: Option<AlertDescription>, callers: &str) -> Result<(), TrialError> {
    if alert == Some(AlertDescription::HandshakeFailure) {
        return Err(TrialError::Rejected(format!(
            "etcd refuses TLS 1.2 {callers} in a trial; add a suite for the type of the member's key to \
             cipher-suites, such as TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 for the keys that Quorate generates"
        )));
    }
    Ok(())
}

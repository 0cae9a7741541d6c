//! Works around a delay when a member joins a busy cluster.
//!
//! A starting member publishes its client URLs through raft, and opens its client port only after it has
//! applied that entry. If the snapshot that it receives already includes the entry, the member never applies
//! it. etcd then waits seven seconds and publishes again (`failed to publish local member to cluster through
//! raft`). After a restart, the member needs no snapshot and opens the port immediately.

use std::time::Duration;

use quorate_etcd::http::{Http, HttpError};
use quorate_plan::Side;

use super::EtcdReadiness;

/// How long the client port may be unresponsive after the member has caught up. On a very slow disk this restarts a learner
/// without need, which affects neither the quorum nor any client.
const CLIENT_PORT_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether a joining member needs a restart, because it has caught up but does not respond at
/// `client_url`. Returns `None` while that is not known yet.
pub async fn is_unresponsive(
    readiness: EtcdReadiness,
    http: impl FnOnce() -> Http,
    client_url: &str,
) -> Option<bool> {
    if matches!(readiness, EtcdReadiness::No | EtcdReadiness::NoResponse) {
        return None;
    }

    let response = http()
        .get_as(Side::Client, &format!("{client_url}/version"), CLIENT_PORT_TIMEOUT)
        .await;
    // A bound port accepts connections before etcd serves it, so the symptom is a timeout.
    let is_stalled = matches!(response, Err(HttpError::NoAnswer(_)));

    // A member that has not applied its snapshot does not know that it is a learner, so it can report itself as
    // ready once. Only the next response tells it from a voter, which must not be restarted.
    if is_stalled && readiness != EtcdReadiness::Learns {
        return None;
    }
    Some(is_stalled)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_silent_client_port_is_checked_again_until_the_member_reports_as_a_learner() {
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", port.local_addr().unwrap());
        assert_eq!(is_unresponsive(EtcdReadiness::No, Http::new, &url).await, None);
        assert_eq!(is_unresponsive(EtcdReadiness::Serves, Http::new, &url).await, None);
        assert_eq!(is_unresponsive(EtcdReadiness::Learns, Http::new, &url).await, Some(true));
    }
}

//! Works around a delay when a member joins a busy cluster.
//!
//! A starting member publishes its client URLs through raft, and opens its client port only after it has
//! applied that entry. If the snapshot that it receives already includes the entry, the member never applies
//! it. etcd then waits seven seconds and publishes again (`failed to publish local member to cluster through
//! raft`). After a restart, the member needs no snapshot and opens the port immediately.

use std::time::Duration;

use quorate_etcd::http::{Fault, Http};
use quorate_plan::Side;

use super::Word;

/// How long the client port may be unresponsive after the member has caught up.
const CLIENT_PORT_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether a joining member needs a restart, because it has caught up but does not respond at
/// `client_url`. Returns `None` while the member is still catching up.
pub async fn is_unheard(word: Word, http: impl FnOnce() -> Http, client_url: &str) -> Option<bool> {
    match word {
        Word::No | Word::Silent => None,
        Word::Serves => Some(false),
        Word::Learns => {
            let (http, version) = (http(), format!("{client_url}/version"));
            let answer = http.get_as(Side::Client, &version, CLIENT_PORT_TIMEOUT).await;
            // A bound port accepts connections before etcd serves it, so the symptom is a timeout.
            Some(matches!(answer, Err(Fault::NoAnswer(_))))
        }
    }
}

//! A member that joins a busy cluster.
//!
//! etcd opens its client port only once it has seen in the log where clients reach it, which it tells the others when it starts.
//! If the snapshot that it is sent has that already, it never sees it: it waits for seven seconds and tells it again
//! (`failed to publish local member to cluster through raft`). Started again on what it has by now, it needs no snapshot, and
//! opens its port at once.

use std::time::Duration;

use quorate_etcd::http::{Fault, Http};
use quorate_plan::Side;

use super::Word;

/// How long its client port may stay closed after it has caught up.
const CLIENT_PORT_TIMEOUT: Duration = Duration::from_millis(500);

/// Whether an etcd that joins has caught up and yet lets no client in at its URL, so that it has to be started again. `None`
/// while it catches up.
pub async fn is_unheard(word: Word, http: impl FnOnce() -> Http, client_url: &str) -> Option<bool> {
    match word {
        Word::No | Word::Silent => None,
        Word::Serves => Some(false),
        Word::Learns => {
            let (http, version) = (http(), format!("{client_url}/version"));
            let answer = http.get_as(Side::Client, &version, CLIENT_PORT_TIMEOUT).await;
            // A port that is bound takes connections before anybody answers there.
            Some(matches!(answer, Err(Fault::NoAnswer(_))))
        }
    }
}

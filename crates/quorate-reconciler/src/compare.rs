//! Checks data consistency by comparing the HashKV of every voter at the same revision.
//!
//! A hash from disk takes much longer than one from memory, so the member first reads its database into the page cache,
//! which blocks no client.

use std::time::Duration;

use futures::TryFutureExt;
use jiff::Timestamp;
use quorate_etcd::{Call, MemberClient};
use quorate_plan::{
    MemberName,
    divergence::{self, Comparison, Divergence, Hash, Outcome},
};
use tokio::{task::JoinHandle, time::Instant};
use tracing::{debug, error, info};

use super::observe::Clients;

/// Starts a comparison in the background. Returns `None` if a member has no client.
pub(super) fn start(comparison: Comparison, clients: &Clients) -> Option<JoinHandle<Divergence>> {
    let voters = comparison
        .members
        .iter()
        .map(|(name, _)| Some((name.clone(), clients.get(name)?.clone())))
        .collect::<Option<Vec<_>>>()?;

    // Boxed, because a finished task keeps the memory of its future until the next pass takes the result.
    Some(tokio::spawn(Box::pin(run(comparison, voters))))
}

/// Hashes one voter at a time. A member applies no writes while it hashes, so the others must form the
/// quorum.
async fn run(comparison: Comparison, voters: Vec<(MemberName, MemberClient)>) -> Divergence {
    let mut hashes = Vec::new();
    let mut elapsed = Duration::ZERO;
    for (name, client) in voters {
        let start = Instant::now();
        match client.read_database().and_then(|()| client.hash_kv(comparison.revision)).await {
            Ok((hash, compact_revision)) => hashes.push(Hash { name, hash, compact_revision }),
            Err(failure) if failure.is_forbidden() => {
                return comparison.answered(Timestamp::now(), elapsed, Outcome::Forbidden);
            }
            Err(error) => debug!(member = %name, %error, "failed to hash member data"),
        }

        elapsed = elapsed.max(start.elapsed());
        // etcd keeps hashing after the call times out, so the next voter must not start.
        if elapsed >= Call::HashKv.deadline() {
            break;
        }
    }

    let outcome = divergence::compare(&hashes, comparison.voters);
    comparison.answered(Timestamp::now(), elapsed, outcome)
}

/// Logs the result of a comparison. Only an inconsistency and its end are logged above debug level.
pub(super) fn log(before: Option<&Divergence>, now: &Divergence) {
    match &now.outcome {
        Outcome::Differ(hashes) => error!("{}", divergence::describe(hashes)),
        Outcome::Agree if before.is_some_and(|last| matches!(last.outcome, Outcome::Differ(_))) => {
            info!("member data is consistent again");
        }
        Outcome::Agree => debug!("member data is consistent"),
        Outcome::Unclear(reason) => debug!(reason, "cannot compare member data"),
        Outcome::Forbidden => debug!("cannot compare member data without the etcd root role"),
    }
}

#[cfg(test)]
mod tests {
    use quorate_etcd::{Endpoint, http::Http};
    use tokio::{net::TcpListener, time::timeout};

    use super::*;

    #[tokio::test]
    async fn only_one_voter_hashes_at_a_time() {
        let [first, second] = [
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
        ];
        let voters = [&first, &second].map(|listener| {
            let url = format!("http://{}", listener.local_addr().unwrap());
            let endpoint = Endpoint { client_url: url.clone(), peer_url: url.clone(), metrics_url: None };
            (MemberName(url), MemberClient::new(endpoint, Http::new(), None))
        });
        let comparison =
            tokio::spawn(run(Comparison { members: Vec::new(), voters: 2, revision: 1 }, voters.into()));
        let _busy = first.accept().await.unwrap();
        assert!(
            timeout(Duration::from_millis(100), second.accept()).await.is_err(),
            "both voters were queried"
        );
        tokio::time::pause();
        tokio::time::advance(Call::HashKv.deadline()).await;
        tokio::time::resume();
        tokio::select! {
            _ = second.accept() => panic!("queried while the first voter may still be hashing"),
            done = comparison => assert!(matches!(done.unwrap().outcome, Outcome::Unclear(_))),
        }
    }
}

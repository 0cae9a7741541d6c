//! Comparing the members' data: HashKV of every voter at one revision.

use std::time::Duration;

use futures::TryFutureExt;
use jiff::Timestamp;
use quorate_etcd::{Call, Class, Failure, MemberClient};
use quorate_plan::{
    MemberName,
    divergence::{self, Divergence, Hash, Outcome, Question},
};
use tokio::{task::JoinHandle, time::Instant};
use tracing::{debug, error, info};

use super::observe::Clients;

/// Begins a comparison beside the passes.
pub(super) fn begin(question: Question, clients: &Clients) -> Option<JoinHandle<Divergence>> {
    let asked: Option<Vec<_>> =
        question.members.iter().map(|(name, _)| Some((name.clone(), clients.get(name)?.clone()))).collect();
    Some(tokio::spawn(run(question, asked?)))
}

/// A member applies no write while it hashes, so that one is asked after the other: the rest is a quorum meanwhile.
async fn run(question: Question, asked: Vec<(MemberName, MemberClient)>) -> Divergence {
    let mut hashes = Vec::new();
    let mut took = Duration::ZERO;
    for (name, client) in asked {
        let began = Instant::now();
        match client.read_database().and_then(|()| client.hash_kv(question.revision)).await {
            Ok((hash, compact_revision)) => hashes.push(Hash { name, hash, compact_revision }),
            Err(Failure { class: Class::Forbidden, .. }) => {
                return question.answered(Timestamp::now(), took, Outcome::Forbidden);
            }
            Err(error) => debug!(%error, "no hash"),
        }
        took = took.max(began.elapsed());
        // etcd hashes on when its caller has given up.
        if took >= Call::HashKv.deadline() {
            break;
        }
    }
    let outcome = divergence::compare(&hashes, question.voters);
    question.answered(Timestamp::now(), took, outcome)
}

/// Says what changed since the last comparison.
pub(super) fn log(before: Option<&Divergence>, now: &Divergence) {
    match &now.outcome {
        Outcome::Differ(hashes) => error!("{}", divergence::describe(hashes)),
        Outcome::Agree if before.is_some_and(|last| matches!(last.outcome, Outcome::Differ(_))) => {
            info!("the members hold the same data again");
        }
        Outcome::Agree => debug!("the members hold the same data"),
        Outcome::Unclear(why) => debug!(why, "the members' data could not be compared"),
        Outcome::Forbidden => debug!("etcd's authentication keeps the members' data from being compared"),
    }
}

#[cfg(test)]
mod tests {
    use quorate_etcd::{Endpoint, http::Http};
    use tokio::{net::TcpListener, time::timeout};

    use super::*;

    #[tokio::test]
    async fn a_voter_is_left_to_its_writes_while_another_one_hashes() {
        let [first, second] = [
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
        ];
        let asked = [&first, &second].map(|listener| {
            let url = format!("http://{}", listener.local_addr().unwrap());
            let endpoint = Endpoint { client_url: url.clone(), peer_url: url.clone(), metrics_url: None };
            (MemberName(url), MemberClient::new(endpoint, Http::new(), None))
        });
        let comparison =
            tokio::spawn(run(Question { members: Vec::new(), voters: 2, revision: 1 }, asked.into()));
        let _busy = first.accept().await.unwrap();
        assert!(timeout(Duration::from_millis(100), second.accept()).await.is_err(), "it was asked, too");
        tokio::time::pause();
        tokio::time::advance(Call::HashKv.deadline()).await;
        tokio::time::resume();
        tokio::select! {
            _ = second.accept() => panic!("it was asked while the first one may hash on"),
            done = comparison => assert!(matches!(done.unwrap().outcome, Outcome::Unclear(_))),
        }
    }
}

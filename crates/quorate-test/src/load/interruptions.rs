//! Finds out why a member acknowledges no put.
//!
//! A timeout proves nothing, because a busy machine causes timeouts too. So the load asks the member itself, and records an
//! [`Interruption`] only on the evidence of its answers. A member that does not answer is never evidence.
//! The rounds of probes advance only while the disk syncs and the member answers.
//!
//! This detects a missing leadership transfer, quorum check or wait for DNS caches. `assert_drained` detects a missing drain.

use std::{
    collections::HashMap,
    io::ErrorKind,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::{net::TcpStream, time::timeout};

use super::{PUT_TIMEOUT, Shared};

/// How often the load looks for a new sample of the disk.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// After this many rounds without a commit, the member's leader must still exist. A leader that shuts down closes its
/// client port just before it hands over, so one round is too few. An election takes at least ten.
const ROUNDS_FOR_HANDOVER: u32 = 4;
/// After this many rounds without a commit, the cause is not an election that a busy machine provoked.
const ROUNDS_FOR_ELECTION: u32 = 50;

/// Something that no planned change may do to the clients of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interruption {
    /// The member still followed a leader that had been removed or stopped, so writes waited for an election timeout.
    LeaderLeftWithoutTransfer,
    /// The member kept answering and committed nothing, because it had no leader or the leader had no quorum.
    NoCommits,
}

/// Watches each endpoint for as long as it is offered to clients.
pub(super) async fn watch(shared: Arc<Shared>) {
    let mut watches = HashMap::new();
    loop {
        for url in shared.offered() {
            if watches.get(&url).is_none_or(tokio::task::JoinHandle::is_finished) {
                watches.insert(url.clone(), tokio::task::spawn_local(watch_member(Arc::clone(&shared), url)));
            }
        }
        next_round(&shared).await;
    }
}

async fn watch_member(shared: Arc<Shared>, url: String) {
    let mut committed = None;
    let mut rounds = 0;
    loop {
        let acknowledged = shared.acknowledged_by(&url);
        next_round(&shared).await;
        if !shared.offered().contains(&url) {
            return;
        }
        if shared.acknowledged_by(&url) > acknowledged {
            committed = None;
            rounds = 0;
            continue;
        }

        let Ok(Some(state)) = timeout(PUT_TIMEOUT, probe(&shared, &url)).await else {
            continue;
        };
        if committed == Some(state.committed) {
            rounds += 1;
        } else {
            committed = Some(state.committed);
            rounds = 0;
        }

        let interruption = match rounds {
            ROUNDS_FOR_HANDOVER.. if state.leader_has_left => Interruption::LeaderLeftWithoutTransfer,
            ROUNDS_FOR_ELECTION.. => Interruption::NoCommits,
            _ => continue,
        };
        let mut outcome = shared.outcome.lock().unwrap();
        outcome
            .interruptions
            .entry((url.clone(), interruption))
            .or_insert_with(jiff::Timestamp::now);
    }
}

/// Waits until the disk has synced another write, so that no round passes while the machine or its disk is stalled.
async fn next_round(shared: &Shared) {
    let syncs = || shared.target.syncs.load(Ordering::Relaxed);
    let before = syncs();
    while syncs() == before {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// What a member knows without asking its leader.
struct RaftState {
    /// The raft index of the last committed entry.
    committed: u64,
    leader_has_left: bool,
}

async fn probe(shared: &Shared, url: &str) -> Option<RaftState> {
    let mut client = shared.client(url).await?;
    // In this order, a leader that is missing from the list was still followed after its removal.
    let list = client.member_list().await.ok()?;
    let status = client.status().await.ok()?;

    let leader = status.leader();
    let is_removed = leader != 0 && list.members().iter().all(|member| member.id() != leader);
    let leader_url = shared.urls.lock().unwrap().get(&leader).cloned();
    let is_stopped = match leader_url {
        Some(url) if !is_removed => refuses_connections(&url).await,
        _ => false,
    };

    Some(RaftState { committed: status.raft_index(), leader_has_left: is_removed || is_stopped })
}

/// Connects to an endpoint that has just been withdrawn, like a client that has not noticed that yet.
pub(super) async fn check_drain(shared: Arc<Shared>, url: String) {
    let was_stopped = refuses_connections(&url).await;
    let mut outcome = shared.outcome.lock().unwrap();
    if was_stopped {
        outcome.undrained.push(url);
    } else {
        outcome.drained += 1;
    }
}

async fn refuses_connections(url: &str) -> bool {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let result = timeout(PUT_TIMEOUT / 4, TcpStream::connect(address)).await;
    matches!(result, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}

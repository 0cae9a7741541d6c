//! Transfers leadership before etcd stops. Otherwise, writes would stall until the next election.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_etcd::{Credentials, Endpoint, MemberClient, PeerMember, SLOW_PEER_TIMEOUT, http::Http};
use quorate_plan::{MemberId, Report, Scheme};
use tokio::time::{Instant, timeout_at};

use super::command::to_loopback;
use crate::Addresses;

/// The timeout for the whole transfer, which must fit into the Pod's grace period.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(8);
/// How long to wait for a better candidate, so that an unresponsive voter does not delay the transfer.
const CHOICE_TIMEOUT: Duration = Duration::from_millis(500);

/// Transfers leadership to a healthy voter if this member is the leader, and logs the result.
pub(super) async fn transfer(http: &Http, addresses: &Addresses) {
    match tokio::time::timeout(TRANSFER_TIMEOUT, try_transfer(http, addresses)).await {
        Ok(Ok(Some(to))) => tracing::info!(leader_id = %to, "transferred leadership"),
        Ok(Ok(None)) => {}
        Ok(Err(error)) => tracing::warn!(error, "failed to transfer leadership; stopping etcd anyway"),
        Err(_) => {
            tracing::warn!(timeout = ?TRANSFER_TIMEOUT, "leadership transfer timed out; stopping etcd");
        }
    }
}

async fn try_transfer(http: &Http, addresses: &Addresses) -> Result<Option<MemberId>, String> {
    let endpoint = Endpoint {
        client_url: to_loopback(first_url(&addresses.listen_client_url)),
        peer_url: to_loopback(first_url(&addresses.listen_peer_url)),
        metrics_url: Some(to_loopback(&addresses.listen_metrics_url)),
    };
    let members_url = format!("{}/members", endpoint.peer_url.trim_end_matches('/'));
    let client = MemberClient::new(endpoint, http.clone(), None).with_long_deadlines();

    // The member's own readiness is irrelevant, and checking it takes seconds without a quorum.
    let report = client.report_of_ready().await.map_err(|failure| failure.to_string())?;
    if report.leader != Some(report.id) {
        return Ok(None);
    }

    let reply = http
        .get(&members_url, SLOW_PEER_TIMEOUT)
        .await
        .map_err(|error| format!("{members_url}: {error}"))?;
    let list = PeerMember::list(&reply.body).map_err(|error| format!("{members_url}: {error}"))?;
    let others = list.iter().filter(|member| !member.is_learner && member.id != report.id.0);
    let queries = others.map(|member| query(http, member)).collect();
    let Some(to) = find_successor(&report, queries).await else {
        return Err("no other voter is healthy".into());
    };

    client.move_leader(to).await.map_err(|failure| failure.to_string())?;
    Ok(Some(to))
}

/// Chooses among the voters that respond promptly. On a slow node, that is none, and the first healthy voter is chosen.
async fn find_successor(
    own: &Report,
    mut queries: FuturesUnordered<impl Future<Output = Option<Report>>>,
) -> Option<MemberId> {
    let deadline = Instant::now() + CHOICE_TIMEOUT;
    let mut reports = Vec::new();
    while let Ok(Some(report)) = timeout_at(deadline, queries.next()).await {
        reports.extend(report);
    }

    let mut successor = choose(own, reports.into_iter());
    while successor.is_none() {
        successor = choose(own, queries.next().await?.into_iter());
    }

    successor
}

/// Returns a voter's status from its client URL, or `None` if it does not respond in time.
async fn query(http: &Http, member: &PeerMember) -> Option<Report> {
    let endpoint = Endpoint {
        client_url: first_usable_url(member.client_urls.iter().map(String::as_str), http.credentials())?
            .to_owned(),
        peer_url: member.peer_urls.first()?.clone(),
        metrics_url: None,
    };
    let client = MemberClient::new(endpoint, http.clone(), None).with_long_deadlines();

    let report = client.report().await.ok()?;
    if report.id.0 != member.id {
        return None;
    }
    Some(report)
}

/// Returns the ready follower with the highest raft index. Learners are excluded.
fn choose(own: &Report, others: impl Iterator<Item = Report>) -> Option<MemberId> {
    let candidates = others.filter(|member| {
        member.cluster_id == own.cluster_id
            && member.leader == Some(own.id)
            && member.ready
            && !member.learner
    });
    candidates
        .max_by_key(|member| (member.raft_index, member.id))
        .map(|member| member.id)
}

/// Returns the first URL of a comma-separated list.
pub(super) fn first_url(urls: &str) -> &str {
    urls.split(',').next().unwrap_or(urls)
}

/// Returns the first client URL that is usable with these credentials.
pub(super) fn first_usable_url<'u>(
    mut urls: impl Iterator<Item = &'u str>,
    credentials: &Credentials,
) -> Option<&'u str> {
    urls.find(|url| Scheme::from_url(url) == Scheme::Http || credentials.client.is_some())
}

#[cfg(test)]
mod tests {
    use quorate_plan::ClusterId;

    use super::*;

    fn report(id: u64, change: impl FnOnce(&mut Report)) -> Report {
        let mut report = Report {
            id: MemberId(id),
            cluster_id: ClusterId(7),
            leader: Some(MemberId(1)),
            term: 2,
            learner: false,
            raft_index: 100,
            applied_index: 100,
            db_size: 0,
            db_size_in_use: 0,
            version: "3.6.16".into(),
            storage: None,
            downgrade: None,
            cluster_version: None,
            raft_snapshots: None,
            revision: 50,
            alarms: Vec::new(),
            ready: true,
        };
        change(&mut report);
        report
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_voter_is_awaited_only_if_there_is_no_other() {
        let respond = async |(id, delay_ms)| {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            Some(report(id, |_| {}))
        };

        for (delays_ms, expected) in [([10, 20], 3), ([10, 3000], 2), ([2000, 3000], 2)] {
            let queries = (2..).zip(delays_ms).map(respond).collect();
            assert_eq!(find_successor(&report(1, |_| {}), queries).await, Some(MemberId(expected)));
        }
    }

    #[test]
    fn the_healthy_voter_with_the_highest_index_is_chosen() {
        let own = report(1, |_| {});
        let chosen = |others: Vec<Report>| choose(&own, others.into_iter()).map(|id| id.0);
        assert_eq!(chosen(vec![]), None);
        assert_eq!(chosen(vec![report(2, |_| {}), report(3, |member| member.raft_index = 101)]), Some(3));
        assert_eq!(
            chosen(vec![report(2, |member| member.ready = false), report(3, |member| member.raft_index = 1)]),
            Some(3)
        );
        assert_eq!(
            chosen(vec![
                report(2, |member| member.learner = true),
                report(3, |member| member.leader = None),
                report(4, |member| member.leader = Some(MemberId(2))),
                report(5, |member| member.cluster_id = ClusterId(8)),
            ]),
            None
        );
    }
}

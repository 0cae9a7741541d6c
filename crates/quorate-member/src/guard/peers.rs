//! Looks this member up in the member lists at `/members` of its peers, which works without a quorum.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use futures::future::join_all;
use quorate_etcd::{PeerMember, http::Http};
use quorate_plan::{Admission, Scheme};

use super::{
    names::Host,
    protocol::{Assignment, PEER_PORT, PEER_TLS_PORT},
    start_check::Peers,
};
use crate::member_lists::{are_quorum, member_list};

/// The timeout for the whole query, which delays the start of etcd.
const PEERS_TIMEOUT: Duration = Duration::from_secs(1);

/// The combined responses of the peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerReport {
    /// This member's state according to its peers.
    pub peers: Peers,
    /// Whether a quorum responded, so that the initial corruption check has peers to compare with.
    pub has_quorum: bool,
}

/// Queries all possible peer addresses concurrently.
pub(crate) async fn query(http: &Http, assignment: &Assignment, admission: Option<&Admission>) -> PeerReport {
    let queries = [Scheme::Http, Scheme::Https].map(async |scheme| {
        let lists = lists(http, scheme, hosts(assignment, admission, scheme)).await;
        combine(assignment, admission, &lists)
    });
    // A peer that serves both HTTP and HTTPS responds twice, so the quorum is counted for each scheme.
    let (mut results, source_lists) =
        tokio::join!(join_all(queries), source_member_lists(http, assignment, admission));
    results.push(combine(assignment, admission, &source_lists));

    PeerReport {
        peers: results.iter().map(|report| report.peers).max().unwrap_or(Peers::NoResponse),
        has_quorum: results.iter().any(|report| report.has_quorum),
    }
}

/// Returns the member lists of the source members of a migration that use TLS. They are queried separately,
/// because their certificates lack the DNS name that this cluster's members share.
async fn source_member_lists(
    http: &Http,
    assignment: &Assignment,
    admission: Option<&Admission>,
) -> Vec<Vec<PeerMember>> {
    let mut urls: Vec<_> = admission.into_iter().flat_map(urls).cloned().collect();
    urls.retain(|url| Scheme::from_url(url) == Scheme::Https && !url.contains(&assignment.peers));

    let http = http.by_url();
    let responses = join_all(urls.into_iter().map(|url| member_list(&http, url, PEERS_TIMEOUT))).await;
    responses.into_iter().flatten().collect()
}

/// Returns the member lists that `hosts` serve with `scheme`.
async fn lists(http: &Http, scheme: Scheme, hosts: BTreeSet<Host>) -> Vec<Vec<PeerMember>> {
    let deadline = Instant::now() + PEERS_TIMEOUT;
    let time_left = || deadline.saturating_duration_since(Instant::now());
    let lookups =
        join_all(hosts.iter().map(|host| tokio::time::timeout(time_left(), host.addresses()))).await;
    // Several names can resolve to the same member.
    let addresses: BTreeSet<SocketAddr> = lookups.into_iter().flatten().flatten().collect();

    let responses = join_all(
        addresses
            .into_iter()
            .map(|address| member_list(http, format!("{}://{address}", scheme.name()), time_left())),
    );
    responses.await.into_iter().flatten().collect()
}

/// Returns the hosts to query with `scheme`: the DNS name of all members, and the hosts of the initial
/// cluster.
fn hosts(assignment: &Assignment, admission: Option<&Admission>, scheme: Scheme) -> BTreeSet<Host> {
    let initial_hosts = admission
        .into_iter()
        .flat_map(urls)
        .filter(|url| Scheme::from_url(url) == scheme)
        .filter_map(|url| Host::from_url(url));
    let shared_hosts = std::iter::once(&assignment.peer_url)
        .chain(&assignment.second_peer_url)
        .filter(|url| Scheme::from_url(url) == scheme)
        .map(|url| Host { name: assignment.peers.clone(), port: port(url) });

    initial_hosts.chain(shared_hosts).collect()
}

fn port(url: &str) -> u16 {
    let default_port = if Scheme::from_url(url) == Scheme::Https {
        PEER_TLS_PORT
    } else {
        PEER_PORT
    };
    Host::from_url(url).map_or(default_port, |host| host.port)
}

/// Combines the member lists. One list is enough to prove an earlier start.
fn combine(assignment: &Assignment, admission: Option<&Admission>, lists: &[Vec<PeerMember>]) -> PeerReport {
    let results = lists.iter().map(|list| state_in_list(assignment, admission, list));
    PeerReport { peers: results.max().unwrap_or(Peers::NoResponse), has_quorum: are_quorum(lists) }
}

fn state_in_list(assignment: &Assignment, admission: Option<&Admission>, list: &[PeerMember]) -> Peers {
    let own_entry = list.iter().find(|entry| {
        entry.name == assignment.name.0 || entry.peer_urls.iter().any(|url| assignment.is_at(url))
    });
    let listed: BTreeSet<_> = list.iter().flat_map(|entry| &entry.peer_urls).collect();

    match own_entry {
        // An initial member is listed by name from the beginning, so only a client URL proves a start.
        Some(entry) if !entry.client_urls.is_empty() => Peers::Started,
        Some(_) if admission.is_some_and(|admission| urls(admission) != listed) => Peers::Otherwise,
        Some(_) => Peers::Unstarted,
        // A process that has not read its log yet lists no members.
        None if list.is_empty() => Peers::NoResponse,
        // The list is from the old cluster, which this member replaces with restored data.
        None if assignment.restores.is_some() => Peers::NoResponse,
        None => Peers::Absent,
    }
}

fn urls(admission: &Admission) -> BTreeSet<&String> {
    admission.initial_cluster.iter().map(|peer| &peer.url).collect()
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterState, Peer};

    use super::*;
    use crate::guard::protocol::MINIMAL;

    fn assignment() -> Assignment {
        serde_json::from_str(MINIMAL).unwrap()
    }

    fn member(name: &str, host: &str, started: bool) -> PeerMember {
        PeerMember {
            id: 1,
            name: name.into(),
            peer_urls: vec![format!("http://{host}.demo:2380")],
            client_urls: if started {
                vec![format!("http://{host}.demo:2379")]
            } else {
                Vec::new()
            },
            is_learner: false,
        }
    }

    #[test]
    fn a_restoring_member_ignores_its_absence_from_the_former_cluster() {
        let restores = serde_json::from_str(r#"{"own": "ns/demo", "url": "/backups"}"#).unwrap();
        let state = |entry| {
            state_in_list(&Assignment { restores: Option::clone(&restores), ..assignment() }, None, &[entry])
        };
        assert_eq!(state(member("demo-b", "b", true)), Peers::NoResponse);
        assert_eq!(state(member("demo-a", "a", true)), Peers::Started);
    }

    #[test]
    fn member_lists_are_combined() {
        let (b, c) = (member("demo-b", "b", true), member("demo-c", "c", true));
        let with = |entry: PeerMember| vec![entry, b.clone(), c.clone()];
        let without = vec![b.clone(), c.clone()];
        let initial_member = with(member("demo-a", "a", false));
        let learner = with(member("", "a", false));
        let started = with(member("demo-a", "a", true));
        let renamed = with(member("demo-a", "elsewhere", true));
        for (lists, peers, quorum) in [
            (vec![], Peers::NoResponse, false),
            (vec![vec![]], Peers::NoResponse, false),
            (vec![initial_member.clone()], Peers::Unstarted, false),
            (vec![initial_member.clone(), initial_member.clone()], Peers::Unstarted, true),
            (vec![learner.clone(), without.clone()], Peers::Unstarted, true),
            (vec![without.clone()], Peers::Absent, false),
            (vec![initial_member, started.clone()], Peers::Started, true),
            (vec![without, started, learner], Peers::Started, true),
            (vec![renamed], Peers::Started, false),
        ] {
            assert_eq!(
                combine(&assignment(), None, &lists),
                PeerReport { peers, has_quorum: quorum },
                "{lists:?}"
            );
        }
    }

    #[test]
    fn the_initial_cluster_must_match_the_member_list() {
        let list = vec![member("", "a", false), member("demo-b", "b", true), member("demo-c", "c", true)];
        for (admitted, expected) in [
            (&["a", "b", "c"][..], Peers::Unstarted),
            (&["c", "a", "b"], Peers::Unstarted),
            (&["a", "b"], Peers::Otherwise),
            (&["a", "b", "c", "d"], Peers::Otherwise),
            (&["a", "b", "d"], Peers::Otherwise),
        ] {
            let admission = admission(admitted);
            let older = vec![member("", "a", false), member("demo-b", "b", true)];
            let state = combine(&assignment(), Some(&admission), std::slice::from_ref(&list)).peers;
            assert_eq!(state, expected, "{admitted:?}");
            let together = combine(&assignment(), Some(&admission), &[list.clone(), older]).peers;
            assert_eq!(
                together == Peers::Unstarted,
                admitted.len() == 2 || expected == Peers::Unstarted,
                "{admitted:?}"
            );
        }
    }

    fn admission(hosts: &[&str]) -> Admission {
        let peer = |host: &&str| Peer { name: (*host).into(), url: format!("http://{host}.demo:2380") };
        Admission {
            state: ClusterState::Existing,
            initial_cluster: hosts.iter().map(peer).collect(),
            token: String::new(),
            id: None,
        }
    }

    #[test]
    fn each_host_is_queried_once() {
        let mut admission = admission(&["a", "b"]);
        admission
            .initial_cluster
            .push(Peer { name: "c".into(), url: "nonsense".into() });
        let names = |hosts: BTreeSet<Host>| -> Vec<_> {
            hosts.into_iter().map(|host| format!("{}:{}", host.name, host.port)).collect()
        };
        let (mut own_urls, http, https) = (assignment(), Scheme::Http, Scheme::Https);
        assert_eq!(
            names(hosts(&own_urls, Some(&admission), http)),
            ["a.demo:2380", "b.demo:2380", "demo:2380"]
        );
        assert_eq!(names(hosts(&own_urls, None, http)), ["demo:2380"]);
        assert_eq!(names(hosts(&own_urls, Some(&admission), https)), [""; 0]);
        own_urls.second_peer_url = Some("https://a.demo:2383".into());
        admission
            .initial_cluster
            .push(Peer { name: "d".into(), url: "https://d.demo:2383".into() });
        assert_eq!(names(hosts(&own_urls, Some(&admission), https)), ["d.demo:2383", "demo:2383"]);
    }
}

//! Inspects a source cluster and finds obstacles to its migration. Changes no key, user or member.

use std::collections::BTreeSet;

use futures::future::join_all;
use quorate_etcd::{Credentials, Endpoint, MemberClient, http::Http};
use quorate_plan::{
    ClusterId, EtcdVersion, MemberId, MemberListEntry, Report, Scheme, Side, Sides,
    auth::AuthStore,
    join::{CLAIM_KEY, LEADER},
};

use super::{Access, JoinError};

/// The observed state of a source cluster that has a quorum.
#[derive(Debug)]
pub struct Inspection {
    /// The etcd cluster ID.
    pub cluster_id: ClusterId,
    /// A client for the first endpoint, authenticated as the provided user.
    pub client: MemberClient,
    /// The members that etcd lists.
    pub members: Vec<Inspected>,
    /// Whether peer and client connections use TLS.
    pub tls: Sides<bool>,
    /// Whether the cluster accepts clients that present no certificate.
    pub takes_strangers: bool,
    /// The users and roles, and whether authentication is enabled.
    pub auth: AuthStore,
    /// The value of the claim key, which identifies the Quorate cluster that is already migrating this
    /// cluster.
    pub claim: Option<String>,
    /// The problems that block any migration, one message each.
    pub obstacles: Vec<String>,
}

/// A member of the source cluster.
#[derive(Debug)]
pub struct Inspected {
    /// The entry in etcd's member list.
    pub listed: MemberListEntry,
    /// A client for the URL at which the member responded, and its status. `None` if it is unreachable.
    pub answer: Option<(MemberClient, Report)>,
}

impl Inspection {
    /// Queries the endpoints and every member in their member list.
    ///
    /// # Errors
    /// Returns an error if an endpoint is unreachable, the endpoints belong to different clusters, the
    /// cluster has no quorum, or the provided user lacks the root role.
    pub async fn run(endpoints: &[String], access: &Access) -> Result<Self, JoinError> {
        let http = Http::with(access.credentials()?);
        let responses = join_all(endpoints.iter().map(|url| query_status(url, &http)))
            .await
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?;
        let client = first_client(&responses)?;
        let url = &client.endpoint().client_url;

        let (cluster_id, members) = find_members(&client, &responses, &http).await?;
        let has_peer_tls = members
            .iter()
            .flat_map(|member| &member.listed.peer_urls)
            .any(|url| Scheme::from_url(url) == Scheme::Https);
        let tls = Sides { client: Scheme::from_url(url) == Scheme::Https, peer: has_peer_tls };

        let mut obstacles = obstacles(&members);
        obstacles.extend(access_obstacles(&members, tls, access).await);
        if client.key(cluster_id, LEADER).await?.is_some_and(|key| key.lease != 0) {
            obstacles.push(format!(
                "the cluster is already managed by Quorate agents on hosts, which hold the key {LEADER}"
            ));
        }

        let mut auth = AuthStore::default();
        client.read_auth(&mut auth).await?;
        // etcd 3.4 lacks this call. Ignore the failure if an obstacle, such as the version, is already
        // reported.
        auth.enabled = match client.auth_status().await {
            Ok((enabled, _)) => enabled,
            Err(_) if !obstacles.is_empty() => false,
            Err(failure) => return Err(failure.into()),
        };

        let anonymous = Http::with(Credentials { client: access.anonymous(), ..Credentials::default() });
        let takes_strangers = MemberClient::new(Endpoint::at(url), anonymous, None)
            .cluster_version()
            .await
            .is_ok();

        let claim = client
            .key(cluster_id, CLAIM_KEY)
            .await?
            .map(|key| String::from_utf8_lossy(&key.value).into_owned());

        Ok(Self { cluster_id, client, members, tls, takes_strangers, auth, claim, obstacles })
    }

    /// Returns the status of each member that responded.
    pub fn reports(&self) -> impl Iterator<Item = &Report> {
        self.members
            .iter()
            .filter_map(|member| member.answer.as_ref().map(|(_, report)| report))
    }

    /// Returns whether all peer URLs use a loopback address.
    pub fn is_local(&self) -> bool {
        let mut urls = self.members.iter().flat_map(|member| &member.listed.peer_urls);
        urls.all(|url| is_loopback_url(url))
    }
}

fn is_loopback_url(url: &str) -> bool {
    ["://127.", "://localhost:", "://[::1]:"].iter().any(|host| url.contains(host))
}

async fn query_status(url: &str, http: &Http) -> Result<(MemberClient, Report), JoinError> {
    let client = MemberClient::new(Endpoint::at(url), http.clone(), None).with_long_deadlines();
    match client.report_of_ready().await {
        Ok(report) => Ok((client, report)),
        Err(failure) => Err(JoinError(format!("cannot reach etcd at {url}: {}", failure.message))),
    }
}

/// Returns the client of the first endpoint, provided that all endpoints belong to one cluster.
fn first_client(responses: &[(MemberClient, Report)]) -> Result<MemberClient, JoinError> {
    let Some((client, first)) = responses.first() else {
        return Err(JoinError("no endpoints were provided".into()));
    };

    if let Some((other, report)) = responses.iter().find(|(_, report)| report.cluster_id != first.cluster_id)
    {
        let url = &client.endpoint().client_url;
        let other = &other.endpoint().client_url;
        return Err(JoinError(format!(
            "the endpoints belong to different clusters: {url} is in cluster {}, and {other} is in \
             cluster {}",
            first.cluster_id, report.cluster_id
        )));
    }

    Ok(client.clone())
}

/// Reads the member list, and connects to each member in it.
async fn find_members(
    client: &MemberClient,
    responses: &[(MemberClient, Report)],
    http: &Http,
) -> Result<(ClusterId, Vec<Inspected>), JoinError> {
    let (cluster_id, list) = match client.members().await {
        Ok(membership) => membership,
        Err(failure) if failure.is_forbidden() => return Err(failure.into()),
        Err(failure) => return Err(JoinError(format!("the source cluster has no quorum: {failure}"))),
    };
    let advertised = client.client_urls().await?;

    // With fewer endpoints than members, an endpoint may be a Service that routes to any member.
    let responses = if responses.len() >= list.len() { responses } else { &[] };
    let scheme = Scheme::from_url(&client.endpoint().client_url);
    let lookups = list
        .into_iter()
        .map(|listed| find_member(listed, &advertised, responses, scheme, http));

    Ok((cluster_id, join_all(lookups).await))
}

/// Finds a client URL that reaches only this member. Helm charts often advertise a shared Service URL as
/// well.
async fn find_member(
    listed: MemberListEntry,
    advertised: &[(MemberId, String)],
    responses: &[(MemberClient, Report)],
    scheme: Scheme,
    http: &Http,
) -> Inspected {
    let reaches_member = |(client, report): &(MemberClient, Report)| {
        report.id == listed.id && Scheme::from_url(&client.endpoint().client_url) == scheme
    };

    let mut response = responses.iter().find(|candidate| reaches_member(candidate)).cloned();
    for (_, url) in advertised {
        let is_exclusive = advertised.iter().all(|(id, other)| other != url || *id == listed.id);
        if response.is_none() && is_exclusive {
            response = query_status(url, http).await.ok().filter(reaches_member);
        }
    }

    Inspected { listed, answer: response }
}

fn obstacles(members: &[Inspected]) -> Vec<String> {
    let mut obstacles = Vec::new();
    let mut minors = BTreeSet::new();
    for Inspected { listed: MemberListEntry { id, name, learner, .. }, answer: response } in members {
        let mut add = |problem: String| obstacles.push(format!("member {name:?} {problem}"));
        let Some((_, report)) = response else {
            add(format!(
                "is unreachable: provide a URL for every member, start the member, or run \
                 `etcdctl member remove {id}`"
            ));
            continue;
        };

        match report.version.parse::<EtcdVersion>() {
            Ok(version) => {
                minors.insert(version.minor());
            }
            Err(_) => add(format!(
                "runs etcd {}, but Quorate supports 3.5 to 3.7: upgrade it first",
                report.version
            )),
        }

        if *learner {
            add("is a learner, and etcd allows only one at a time: promote or remove it".into());
        } else if !report.ready {
            add("has no leader".into());
        }
        for alarm in &report.alarms {
            add(format!("has an active {alarm} alarm: resolve it first"));
        }
    }

    if minors.len() > 1 {
        obstacles.push("the members run different minor versions: finish the upgrade first".into());
    }

    let schemes: BTreeSet<_> = members
        .iter()
        .flat_map(|member| &member.listed.peer_urls)
        .map(|url| Scheme::from_url(url).name())
        .collect();
    if schemes.len() > 1 {
        obstacles.push("only some peer URLs use TLS: finish the change of peer TLS first".into());
    }

    obstacles
}

/// Returns what keeps new members from connecting to the source members with the provided CAs.
async fn access_obstacles(members: &[Inspected], tls: Sides<bool>, access: &Access) -> Vec<String> {
    let mut obstacles = Vec::new();
    for side in Side::ALL {
        if *tls.get(side)
            && let Err(JoinError(message)) = access.authorities(side)
        {
            obstacles.push(message);
        }
    }

    let http = Http::with(access.issue_credentials());
    let failures = join_all(members.iter().map(|member| check_connectivity(member, &http))).await;
    obstacles.extend(failures.into_iter().flatten());

    obstacles
}

/// Connects to a member's peer and client ports as a new member would. Returns a message if that fails.
async fn check_connectivity(
    Inspected { listed, answer: response }: &Inspected,
    http: &Http,
) -> Option<String> {
    let peer_url = listed.peer_urls.first()?.clone();
    let (client, _) = response.as_ref()?;
    let endpoint = Endpoint { peer_url, ..client.endpoint().clone() };

    // A missing CA is reported once for the cluster, not again for each member.
    let checks_peer_port =
        Scheme::from_url(&endpoint.peer_url) == Scheme::Http || http.credentials().peer.is_some();
    let checks_client_port = http.credentials().client.is_some();

    let client = MemberClient::new(endpoint, http.clone(), None).with_long_deadlines();
    let (as_peer, as_client) = tokio::join!(client.unconfirmed_members(), client.cluster_version());
    let failure = match (as_peer, as_client) {
        (Err(failure), _) if checks_peer_port => failure,
        (_, Err(failure)) if checks_client_port => failure,
        _ => return None,
    };

    Some(format!(
        "a new member cannot connect from here to member {:?} at {}: {}",
        listed.name, failure.member, failure.message
    ))
}

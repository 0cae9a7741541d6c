//! One look at an old cluster, and what stands in the way of joining it. No key, user or member is changed.

use std::collections::BTreeSet;

use futures::future::join_all;
use quorate_etcd::{Credentials, Endpoint, MemberClient, http::Http};
use quorate_plan::{
    ClusterId, EtcdVersion, Listed, MemberId, Report, Scheme, Side, Sides,
    auth::AuthStore,
    join::{CLAIM, LEADER},
};

use super::{Access, JoinError};

/// A cluster that has a quorum.
#[derive(Debug)]
pub struct Inspection {
    /// Its ID.
    pub cluster_id: ClusterId,
    /// The first endpoint, as the user that was given.
    pub client: MemberClient,
    /// Its members.
    pub members: Vec<Inspected>,
    /// Which sides are under TLS.
    pub tls: Sides<bool>,
    /// Whether it serves clients that show no certificate.
    pub takes_strangers: bool,
    /// Its users, and whether authentication is on.
    pub auth: AuthStore,
    /// The Quorate that is joining it.
    pub claim: Option<String>,
    /// What keeps every Quorate from joining it, a sentence each.
    pub obstacles: Vec<String>,
}

/// One of its members.
#[derive(Debug)]
pub struct Inspected {
    /// Its entry.
    pub listed: Listed,
    /// Where it answered, and what.
    pub answer: Option<(MemberClient, Report)>,
}

impl Inspection {
    /// Asks the endpoints, and all members that they list.
    ///
    /// # Errors
    /// When those are not all of one cluster that has a quorum and lets the caller in as root.
    pub async fn of(endpoints: &[String], access: &Access) -> Result<Self, JoinError> {
        let http = Http::with(access.credentials()?);
        let given = join_all(endpoints.iter().map(|url| ask(url, &http)))
            .await
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?;
        let (client, first) =
            given.first().cloned().ok_or_else(|| JoinError("there are no endpoints".into()))?;
        let url = &client.endpoint().client_url;
        if let Some((other, report)) = given.iter().find(|(_, report)| report.cluster_id != first.cluster_id)
        {
            let other = &other.endpoint().client_url;
            return Err(JoinError(format!(
                "these are two clusters: {url} is of {}, and {other} of {}",
                first.cluster_id, report.cluster_id
            )));
        }
        let (cluster_id, list) = client.members().await.map_err(|failure| match failure.is_forbidden() {
            true => failure.into(),
            false => JoinError(format!("the cluster has no quorum: {failure}")),
        })?;
        let advertised = client.client_urls().await?;
        // With fewer endpoints than members, one may be a Service that ends at any of them.
        let given = if given.len() >= list.len() { given } else { Vec::new() };
        let members = join_all(
            list.into_iter().map(|listed| find(listed, &advertised, &given, Scheme::of(url), &http)),
        )
        .await;
        let secured = |url: &String| Scheme::of(url) == Scheme::Https;
        let tls = Sides {
            client: secured(url),
            peer: members.iter().any(|one| one.listed.peer_urls.iter().any(secured)),
        };
        let mut obstacles = obstacles(&members);
        for side in Side::ALL.into_iter().filter(|side| *tls.get(*side)) {
            obstacles.extend(access.authorities(side).err().map(|error| error.0));
        }
        let signed = Http::with(access.signed());
        obstacles
            .extend(join_all(members.iter().map(|one| unreached(one, &signed))).await.into_iter().flatten());
        if client.key(cluster_id, LEADER).await?.is_some_and(|key| key.lease != 0) {
            obstacles.push("agents of another Quorate look after it".into());
        }
        let mut auth = AuthStore::default();
        client.read_auth(&mut auth).await?;
        // etcd 3.4 lacks the call, and is told to be too old.
        auth.enabled = client
            .auth_status()
            .await
            .map(|(enabled, _)| enabled)
            .or_else(|failure| obstacles.first().and(Some(false)).ok_or(failure))?;
        let stranger = Http::with(Credentials { client: access.anonymous(), ..Credentials::default() });
        let takes_strangers =
            MemberClient::new(Endpoint::at(url), stranger, None).cluster_version().await.is_ok();
        let claim =
            client.key(cluster_id, CLAIM).await?.map(|key| String::from_utf8_lossy(&key.value).into_owned());
        Ok(Self { cluster_id, client, members, tls, takes_strangers, auth, claim, obstacles })
    }

    /// What the members that answered say.
    pub fn reports(&self) -> impl Iterator<Item = &Report> {
        self.members.iter().filter_map(|one| one.answer.as_ref().map(|(_, report)| report))
    }

    /// Whether all its peer URLs are of the loopback address.
    pub fn is_local(&self) -> bool {
        let mut urls = self.members.iter().flat_map(|one| &one.listed.peer_urls);
        urls.all(|url| ["://127.", "://localhost:", "://[::1]:"].iter().any(|local| url.contains(local)))
    }
}

async fn ask(url: &str, http: &Http) -> Result<(MemberClient, Report), JoinError> {
    let client = MemberClient::new(Endpoint::at(url), http.clone(), None);
    let report = client.report_of_ready().await;
    Ok((
        client,
        report.map_err(|failure| JoinError(format!("no etcd answers at {url}: {}", failure.message)))?,
    ))
}

/// Looks for a URL that is this member's alone: charts advertise their Service too.
async fn find(
    listed: Listed,
    advertised: &[(MemberId, String)],
    given: &[(MemberClient, Report)],
    scheme: Scheme,
    http: &Http,
) -> Inspected {
    let fits = |(client, report): &(MemberClient, Report)| {
        report.id == listed.id && Scheme::of(&client.endpoint().client_url) == scheme
    };
    let mut answer = given.iter().find(|one| fits(one)).cloned();
    for (_, url) in advertised {
        if answer.is_none() && advertised.iter().all(|(id, other)| other != url || *id == listed.id) {
            answer = ask(url, http).await.ok().filter(fits);
        }
    }
    Inspected { listed, answer }
}

fn obstacles(members: &[Inspected]) -> Vec<String> {
    let (mut found, mut minors) = (Vec::new(), BTreeSet::new());
    for Inspected { listed: Listed { id, name, learner, .. }, answer } in members {
        let mut say = |what: String| found.push(format!("member {name:?} {what}"));
        let Some((_, report)) = answer else {
            say(format!(
                "does not answer: name a URL of every member, start it, or run `etcdctl member remove {id}`"
            ));
            continue;
        };
        match report.version.parse::<EtcdVersion>() {
            Ok(version) => _ = minors.insert(version.minor()),
            Err(_) => {
                say(format!("is etcd {}, and Quorate runs 3.5 to 3.7: upgrade it first", report.version))
            }
        }
        if *learner {
            say("is a learner, and etcd allows one: promote or remove it".into());
        } else if !report.ready {
            say("knows no leader".into());
        }
        report.alarms.iter().for_each(|alarm| say(format!("has the alarm {alarm}: end that first")));
    }
    found.extend(
        (minors.len() > 1)
            .then(|| "the members have several minor versions: finish their upgrade first".into()),
    );
    let schemes: BTreeSet<_> =
        members.iter().flat_map(|one| &one.listed.peer_urls).map(|url| Scheme::of(url).name()).collect();
    found.extend(
        (schemes.len() > 1)
            .then(|| "some peer URLs are under TLS and some are not: finish that move first".into()),
    );
    found
}

/// Tries a member's ports as the new members will.
async fn unreached(Inspected { listed, answer }: &Inspected, signed: &Http) -> Option<String> {
    let endpoint =
        Endpoint { peer_url: listed.peer_urls.first()?.clone(), ..answer.as_ref()?.0.endpoint().clone() };
    // That an authority is missing is told once, and not of each member.
    let peers = Scheme::of(&endpoint.peer_url) == Scheme::Http || signed.credentials().peer.is_some();
    let client = MemberClient::new(endpoint, signed.clone(), None);
    let (as_peer, as_client) = tokio::join!(client.hearsay(), client.cluster_version());
    let failure = as_peer
        .err()
        .filter(|_| peers)
        .or(as_client.err().filter(|_| signed.credentials().client.is_some()))?;
    Some(format!(
        "member {:?} is closed to a new member here, at {}: {}",
        listed.name, failure.member, failure.message
    ))
}

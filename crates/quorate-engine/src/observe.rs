//! What the members say, added to what the platform sees.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use quorate_etcd::{Class, Credentials, Endpoint, Failure, MemberClient, Observer, http::Http};
use quorate_pki::Password;
use quorate_plan::{
    ClusterId, EtcdVersion, Incarnation, Listed, MemberId, MemberName, Membership, MissingRole, Policy,
    Report, Scheme, Silence, World,
    auth::ADMIN,
    divergence::{Divergence, Outcome},
    join::Join,
    maintenance::Findings,
    version,
};
use quorate_telemetry::metrics::Metrics;

use super::{old, platform::Observed};

/// One client a member, kept while there is something to do as long as the member is there under the same addresses.
pub struct Clients {
    http: Http,
    observer: Observer,
    by_name: BTreeMap<MemberName, (Endpoint, MemberClient)>,
    /// In the order of [`World::old`].
    old: Vec<MemberClient>,
}

impl Clients {
    /// None yet. Every call is counted in `metrics`.
    pub fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            http: Http::new(),
            observer: metrics.call_observer(),
            by_name: BTreeMap::new(),
            old: Vec::new(),
        }
    }

    /// Closes the clients of members that are gone and opens those of new ones; all of them, when they are to be talked to
    /// with other certificates.
    pub(super) fn follow(&mut self, endpoints: &BTreeMap<MemberName, Endpoint>, credentials: Credentials) {
        if *self.http.credentials() != credentials {
            self.http = Http::with(credentials);
            self.hang_up();
        }
        self.by_name.retain(|name, (endpoint, _)| endpoints.get(name) == Some(endpoint));
        for (name, endpoint) in endpoints {
            if !self.by_name.contains_key(name) {
                let observer = Some(Arc::clone(&self.observer));
                let client = MemberClient::new(endpoint.clone(), self.http.clone(), observer);
                self.by_name.insert(name.clone(), (endpoint.clone(), client));
            }
        }
    }

    /// Closes all connections; the next look opens them anew. A comparison that is under way keeps its own.
    pub(super) fn hang_up(&mut self) {
        self.by_name.clear();
        self.old.clear();
    }

    /// Asks the members that others run: where the join found them, and those that are not there where etcd lists them.
    async fn ask_old(&mut self, join: &Join, own: &str, learner: Option<MemberId>) -> old::Answers {
        let client = |url: &String| {
            MemberClient::new(Endpoint::at(url), self.http.by_url(), Some(Arc::clone(&self.observer)))
        };
        self.old.truncate(join.endpoints.len());
        if !self.old.iter().map(|one| &one.endpoint().client_url).eq(&join.endpoints) {
            self.old = join.endpoints.iter().map(client).collect();
        }
        let mut answers = old::look(&self.old, join.cluster_id, learner).await;
        let more: Vec<_> = answers.unasked(&self.old, own).await.iter().flatten().map(client).collect();
        answers.members.extend(old::look(&more, join.cluster_id, learner).await.members);
        self.old.extend(more);
        answers
    }

    /// All members that answered in a look, the cluster's own first.
    pub(super) fn answering<'c, 'w>(
        &'c self,
        world: &'w World,
    ) -> impl Iterator<Item = (&'w Report, &'c MemberClient)> {
        let own = world.incarnations.iter().filter_map(|one| one.report.as_ref().zip(self.get(&one.name)));
        own.chain(
            world.old.iter().zip(&self.old).filter_map(|(one, client)| Some((one.report.as_ref()?, client))),
        )
    }

    /// The user that etcd takes the operator for; `None` in plain text without a password.
    pub(super) fn user(&self) -> Option<String> {
        let secured = |(endpoint, _): &(Endpoint, _)| Scheme::of(&endpoint.client_url) == Scheme::Https;
        self.http
            .credentials()
            .user()
            .filter(|_| self.by_name.values().all(secured))
            .or_else(|| self.password().map(|_| ADMIN.to_owned()))
    }

    /// That of the cluster's administrator.
    pub(super) fn password(&self) -> Option<Password> {
        Some(self.http.credentials().login.as_ref()?.password().clone())
    }

    /// The client of a member.
    pub(super) fn get(&self, name: &MemberName) -> Option<&MemberClient> {
        self.by_name.get(name).map(|(_, client)| client)
    }
}

/// Asks every member that runs, all at once, and reads the member list through one that knows. Whether it serves is not asked
/// of a member that the platform vouches for.
pub async fn look(
    observed: Observed,
    clients: &mut Clients,
    policy: Policy,
    divergence: Option<Divergence>,
) -> World {
    clients.follow(&observed.endpoints, observed.credentials);
    let (mut incarnations, mut successor) = (observed.incarnations, observed.successor);
    let wanted = observed.desired.version;
    let formed = observed.record.cluster_id.is_some();
    let asked = incarnations
        .iter()
        .chain(successor.iter().filter_map(|successor| successor.member.as_ref()))
        .map(|one| report(clients, one, wanted, observed.ready_by_kubelet.contains(&one.name), formed));
    let answers = join_all(asked).await;
    let mut silent = BTreeMap::new();
    let next = successor.iter_mut().filter_map(|successor| successor.member.as_mut());
    for (one, answer) in incarnations.iter_mut().chain(next).zip(answers) {
        match answer {
            Some(Ok(report)) => one.report = Some(report),
            Some(Err(silence)) => _ = silent.insert(one.name.clone(), silence),
            None => {}
        }
    }
    tell_leader(&mut incarnations);
    let learner = incarnations
        .iter()
        .find_map(|one| one.report.as_ref().filter(|report| report.learner).map(|report| report.id));
    let old::Answers { members: old, list } = match observed.record.open_join() {
        Some(join) => Box::pin(clients.ask_old(join, &observed.cluster, learner)).await,
        None => {
            clients.old.clear();
            old::Answers::default()
        }
    };
    let membership = match (list, observed.record.cluster_id) {
        (Some(list), _) => Membership::Known(list),
        (None, Some(id)) => membership(clients, &incarnations, &silent, id).await,
        (None, None) => {
            Membership::Unknown { why: "the cluster has not formed yet".into(), hearsay: Vec::new() }
        }
    };
    let reports = || incarnations.iter().filter_map(|one| one.report.as_ref());
    let forbidden = divergence.as_ref().is_some_and(|last| last.outcome == Outcome::Forbidden);
    // A member that does not serve can't be logged in to, whatever the password is.
    let refuses = |report: &Report| report.term == 0 && (report.ready || clients.password().is_none());
    let missing_role = forbidden || reports().any(refuses);
    World {
        cluster: observed.cluster,
        uid: observed.uid,
        desired: observed.desired,
        record: observed.record,
        incarnations,
        old,
        silent,
        missing_role: missing_role.then(|| MissingRole { user: clients.user() }),
        membership,
        certificates: observed.certificates,
        snapshots: observed.snapshots,
        divergence,
        orphaned_volumes: observed.orphaned_volumes,
        successor,
        backups: observed.backups,
        restored: observed.restored,
        domain: observed.domain,
        hosts: observed.hosts,
        auth: None,
        findings: Findings::default(),
        policy,
    }
}

/// Where etcd's authentication keeps Status from the operator, each member only says whether it leads itself.
fn tell_leader(incarnations: &mut [Incarnation]) {
    let mut reports: Vec<_> = incarnations.iter_mut().filter_map(|one| one.report.as_mut()).collect();
    let leader = reports.iter().find(|report| report.leader == Some(report.id)).map(|report| report.id);
    for report in reports.iter_mut().filter(|report| report.leader == Some(MemberId(0))) {
        report.leader = leader;
    }
}

/// What a member that runs says of itself, or why it does not; `None` of one that does not run.
async fn report(
    clients: &Clients,
    one: &Incarnation,
    wanted: EtcdVersion,
    ready_by_kubelet: bool,
    formed: bool,
) -> Option<Result<Report, Silence>> {
    let client = clients.get(&one.name).filter(|_| one.running())?;
    let answer = if ready_by_kubelet { client.report_of_ready().await } else { client.report().await };
    match answer {
        Ok(mut report) => {
            if version::asks_cluster_version(one.version, wanted) {
                report.cluster_version = client.cluster_version().await.ok();
            }
            if version::asks_raft_snapshots(one.version, wanted) {
                report.raft_snapshots = client.raft_snapshots().await.ok();
            }
            Some(Ok(report))
        }
        Err(error) => {
            tracing::debug!(member = %one.name, %error, "no report");
            // Later nothing depends on it, and whoever looks for a new leader is not to wait for one more answer.
            let leaderless = !formed && client.has_leader().await == Ok(false);
            let unheard = || Silence::Unheard(format!("{}: {}", error.member, error.message));
            Some(Err(if leaderless { Silence::NoLeader } else { unheard() }))
        }
    }
}

/// The member list, read linearizably: through the leader where it is known, else through any member that answers.
async fn membership(
    clients: &Clients,
    incarnations: &[Incarnation],
    silent: &BTreeMap<MemberName, Silence>,
    expected: ClusterId,
) -> Membership {
    let unheard = silent.iter().find_map(|(name, silence)| match silence {
        Silence::Unheard(why) => Some(format!("no member answers ({name} at {why})")),
        Silence::NoLeader => None,
    });
    let mut why = unheard.unwrap_or_else(|| "no member answers".to_owned());
    for one in in_order_of_asking(incarnations) {
        let Some(client) = clients.get(&one.name) else { continue };
        match client.members().await {
            Ok((cluster_id, list)) if cluster_id == expected => return Membership::Known(list),
            Ok((cluster_id, _)) => why = format!("{} belongs to another cluster, {cluster_id}", one.name),
            // Its `/readyz` has read linearizably just now, so that what it tells its peers since then is no older.
            Err(Failure { class: Class::Forbidden, .. }) if is_ready(one, expected) => {
                match client.hearsay().await {
                    Ok(list) => return Membership::Known(list),
                    Err(_) if clients.http.credentials().is_bound() => {
                        return Membership::Known(as_they_say(incarnations));
                    }
                    Err(error) => why = error.to_string(),
                }
            }
            Err(error) => why = error.to_string(),
        }
    }
    Membership::Unknown { why, hearsay: hearsay(clients, incarnations).await }
}

/// The members that were told how to enter the cluster, each as it says itself: all that is known where etcd tells its list to
/// members alone. One that a person added is not among them.
fn as_they_say(incarnations: &[Incarnation]) -> Vec<Listed> {
    let admitted = incarnations.iter().filter_map(|one| Some((one, one.admission.as_ref()?)));
    let listed = admitted.map(|(one, admission)| Listed {
        id: one.report.as_ref().map(|report| report.id).or(admission.id).unwrap_or(MemberId(0)),
        name: one.name.0.clone(),
        peer_urls: vec![one.peer_url.clone()],
        learner: one.report.as_ref().is_some_and(|report| report.learner),
    });
    listed.collect()
}

fn is_ready(one: &Incarnation, cluster_id: ClusterId) -> bool {
    one.report.as_ref().is_some_and(|report| report.ready && report.cluster_id == cluster_id)
}

/// Members that answered, the leader first. A learner can't be asked.
fn in_order_of_asking(incarnations: &[Incarnation]) -> Vec<&Incarnation> {
    let mut answering: Vec<_> = incarnations
        .iter()
        .filter_map(|one| {
            one.report.as_ref().filter(|r| !r.learner && r.leader.is_some()).map(|report| (one, report))
        })
        .collect();
    answering.sort_by_key(|(_, report)| report.leader != Some(report.id));
    // Two are enough: without a quorum none of them answers, and each takes its whole deadline.
    answering.into_iter().map(|(one, _)| one).take(2).collect()
}

/// What any running member says without a quorum, on its peer URL.
async fn hearsay(clients: &Clients, incarnations: &[Incarnation]) -> Vec<Listed> {
    let asked = incarnations.iter().filter(|one| one.running()).filter_map(|one| clients.get(&one.name));
    let answers = join_all(asked.map(MemberClient::hearsay)).await;
    answers.into_iter().flatten().max_by_key(Vec::len).unwrap_or_default()
}

/// The member to ask for a change of the membership: the leader, since etcd's own checks are those of whom one asks.
pub(super) fn spokesman<'c>(
    clients: &'c Clients,
    world: &World,
    not: Option<MemberId>,
) -> Option<&'c MemberClient> {
    clients
        .answering(world)
        .filter(|(report, _)| report.ready && Some(report.id) != not)
        .min_by_key(|(report, _)| report.leader != Some(report.id))
        .map(|(_, client)| client)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{io::AsyncReadExt, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn hanging_up_closes_the_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let endpoint = Endpoint { client_url: url.clone(), peer_url: url, metrics_url: None };
        let name = MemberName("a".to_owned());
        let mut clients = Clients::new(Arc::new(Metrics::of_operator()));
        clients.follow(&BTreeMap::from([(name.clone(), endpoint)]), Credentials::default());
        // Whoever listens never answers, so that the call ends by its deadline and the connection stays.
        let client = clients.get(&name).unwrap().clone();
        let (report, accepted) = tokio::join!(client.report(), listener.accept());
        assert!(report.is_err());
        let (mut stream, _) = accepted.unwrap();
        drop(client);
        clients.hang_up();
        let end = async { while stream.read(&mut [0; 1024]).await.unwrap() > 0 {} };
        tokio::time::timeout(Duration::from_secs(5), end).await.expect("the connection is closed");
    }
}

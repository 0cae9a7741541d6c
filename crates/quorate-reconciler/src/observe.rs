//! Queries the members and merges their reports with the platform's observation.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use quorate_etcd::{Class, Credentials, Endpoint, Failure, MemberClient, Observer, http::Http};
use quorate_pki::Password;
use quorate_plan::{
    ClusterId, EtcdVersion, Login, Member, MemberId, MemberListEntry, MemberName, Membership, MissingRole,
    PlatformKind, Policy, ProbeError, Report, Scheme, World,
    auth::ADMIN,
    divergence::{Divergence, Outcome},
    gateway,
    hosts::Host,
    join::Join,
    maintenance::Findings,
    quota, version,
};
use quorate_telemetry::metrics::Metrics;

use super::{bootstrap, platform::Observed, source_members};

/// The etcd clients of a cluster, one for each member. A client is reused while the member's endpoint and the
/// credentials stay the same, unless the reconciler closes its connections between reconcile passes.
pub struct Clients {
    http: Http,
    observer: Observer,
    /// The cluster that the clients were created for.
    cluster_id: Option<ClusterId>,
    by_name: BTreeMap<MemberName, (Endpoint, MemberClient)>,
    /// The clients of the source members of a migration, in the order of [`World::old`].
    source_clients: Vec<MemberClient>,
    /// The members that were serving in the last observation, if there was one.
    serving: Option<BTreeSet<MemberName>>,
}

impl Clients {
    /// Creates an empty set of clients that record every call in `metrics`.
    pub fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            http: Http::new(),
            observer: metrics.call_observer(),
            cluster_id: None,
            by_name: BTreeMap::new(),
            source_clients: Vec::new(),
            serving: None,
        }
    }

    /// Returns the client that probes a running member. A member gets more time before it is first reported as unhealthy,
    /// so that a lost packet is no fault, and less afterwards, so that it does not hold up the others.
    fn for_probe(&self, member: &Member, hosts: &[Host]) -> Option<MemberClient> {
        if !member.running() {
            return None;
        }
        let client = self.get(&member.name)?.clone();

        let was_serving = self.serving.as_ref().is_none_or(|serving| serving.contains(&member.name));
        let is_host_healthy = hosts.iter().all(|host| host.name != member.node || host.problem.is_none());
        let should_respond = self.cluster_id.is_some() && was_serving && is_host_healthy;
        Some(if should_respond {
            client.with_long_deadlines()
        } else {
            client
        })
    }

    /// Returns whether the clients belong to a cluster that has been replaced by the cluster `cluster_id`.
    pub(super) fn is_other_cluster(&self, cluster_id: Option<ClusterId>) -> bool {
        self.cluster_id.is_some() && self.cluster_id != cluster_id
    }

    /// Drops the clients of removed members and creates clients for new members. Recreates all clients if
    /// the credentials or the cluster have changed.
    ///
    /// An auth token must never reach another cluster, such as that of the member `successor`. The token contains
    /// a raft index, and etcd blocks the request until it reaches that index instead of rejecting the token.
    pub(super) fn sync_endpoints(
        &mut self,
        endpoints: &BTreeMap<MemberName, Endpoint>,
        credentials: Credentials,
        cluster_id: Option<ClusterId>,
        successor: Option<&MemberName>,
    ) {
        if *self.http.credentials() != credentials || self.is_other_cluster(cluster_id) {
            self.http = Http::with(credentials.without_token());
            self.disconnect();
        }
        self.cluster_id = cluster_id;

        self.by_name.retain(|name, (endpoint, _)| endpoints.get(name) == Some(endpoint));
        for (name, endpoint) in endpoints {
            if self.by_name.contains_key(name) {
                continue;
            }

            let observer = Some(Arc::clone(&self.observer));
            let http = if Some(name) == successor {
                Http::with(self.http.credentials().clone().without_token())
            } else {
                self.http.clone()
            };
            let client = MemberClient::new(endpoint.clone(), http, observer);
            self.by_name.insert(name.clone(), (endpoint.clone(), client));
        }
    }

    /// Closes all connections until the next observation. A running data comparison keeps its connections.
    pub(super) fn disconnect(&mut self) {
        self.by_name.clear();
        self.source_clients.clear();
    }

    /// Queries the source members at the endpoints recorded for the migration. Members that are not found
    /// there are queried at the client URLs in etcd's member list.
    async fn query_source_members(
        &mut self,
        join: &Join,
        cluster_name: &str,
        learner: Option<MemberId>,
    ) -> source_members::Responses {
        self.source_clients.truncate(join.endpoints.len());
        let is_up_to_date = self
            .source_clients
            .iter()
            .map(|client| &client.endpoint().client_url)
            .eq(&join.endpoints);
        if !is_up_to_date {
            self.source_clients = self.for_urls(&join.endpoints);
        }
        let mut responses = source_members::query_all(&self.source_clients, join.cluster_id, learner).await;

        let new_urls = responses.undiscovered_urls(&self.source_clients, cluster_name).await;
        let new_clients = self.for_urls(&new_urls.unwrap_or_default());
        let new_responses = source_members::query_all(&new_clients, join.cluster_id, learner).await;
        responses.members.extend(new_responses.members);
        self.source_clients.extend(new_clients);

        responses
    }

    fn for_urls(&self, urls: &[String]) -> Vec<MemberClient> {
        urls.iter()
            .map(|url| {
                MemberClient::new(Endpoint::at(url), self.http.by_url(), Some(Arc::clone(&self.observer)))
            })
            .collect()
    }

    /// Returns the report and client of each member that responded, with source members last.
    pub(super) fn responding<'c, 'w>(
        &'c self,
        world: &'w World,
    ) -> impl Iterator<Item = (&'w Report, &'c MemberClient)> {
        let own_members = world
            .members
            .iter()
            .filter_map(|member| member.report.as_ref().zip(self.get(&member.name)));
        let source_members = world
            .source_members
            .iter()
            .zip(&self.source_clients)
            .filter_map(|(member, client)| Some((member.report.as_ref()?, client)));
        own_members.chain(source_members)
    }

    /// Returns the etcd user of the operator, or `None` without client TLS and without a password.
    pub(super) fn user(&self) -> Option<String> {
        let all_use_tls = self
            .by_name
            .values()
            .all(|(endpoint, _)| Scheme::from_url(&endpoint.client_url) == Scheme::Https);
        if all_use_tls && let Some(user) = self.http.credentials().user() {
            return Some(user);
        }

        self.password().map(|_| ADMIN.to_owned())
    }

    /// Returns the admin password.
    pub(super) fn password(&self) -> Option<Password> {
        Some(self.http.credentials().login.as_ref()?.password().clone())
    }

    pub(super) fn get(&self, name: &MemberName) -> Option<&MemberClient> {
        self.by_name.get(name).map(|(_, client)| client)
    }
}

/// Builds the observed state. Queries all running members concurrently, then reads the member list.
///
/// The readiness check is skipped for members in [`Observed::ready_by_kubelet`].
pub async fn observe_world(
    observed: Observed,
    clients: &mut Clients,
    policy: Policy,
    divergence: Option<Divergence>,
) -> World {
    let next = observed
        .successor
        .as_ref()
        .and_then(|successor| Some(&successor.member.as_ref()?.name));
    clients.sync_endpoints(&observed.endpoints, observed.credentials, observed.record.cluster_id, next);

    let mut members = observed.members;
    let mut successor = observed.successor;
    let is_formed = observed.record.cluster_id.is_some();
    let is_starting = !is_formed && bootstrap::is_starting(&members, jiff::Timestamp::now());

    let mut unresponsive = BTreeMap::new();
    if !is_starting {
        let next = successor.as_mut().and_then(|successor| successor.member.as_mut());
        let queried = members.iter_mut().chain(next).collect();
        let version = observed.desired.version;
        unresponsive =
            query_members(clients, queried, &observed.hosts, &observed.ready_by_kubelet, version).await;
    }
    fill_in_leader(&mut members);

    // While a member serves, these calls would delay the detection of a new leader. On Kubernetes, the kubelet reports an outage.
    let is_any_ready = members
        .iter()
        .filter_map(|member| member.report.as_ref())
        .any(|report| report.ready);
    if !is_formed || (!is_any_ready && observed.platform != PlatformKind::Kubernetes) {
        Box::pin(find_leaderless(clients, &mut unresponsive)).await;
    }

    let serving = members
        .iter()
        .filter(|member| member.report.as_ref().is_some_and(|report| report.ready));
    clients.serving = Some(serving.map(|member| member.name.clone()).collect());

    let learner = members
        .iter()
        .filter_map(|member| member.report.as_ref())
        .find(|report| report.learner)
        .map(|report| report.id);
    let source_members::Responses { members: old, list } = match observed.record.open_join() {
        Some(join) => Box::pin(clients.query_source_members(join, &observed.cluster, learner)).await,
        None => {
            clients.source_clients.clear();
            source_members::Responses::default()
        }
    };

    let membership = match (list, observed.record.cluster_id) {
        (Some(list), _) => Membership::Known(list),
        (None, Some(id)) => membership(clients, &members, &observed.hosts, &unresponsive, id).await,
        (None, None) => Membership::Unknown {
            reason: "the cluster has not formed yet".into(),
            unconfirmed_members: Vec::new(),
        },
    };

    let mut world = World {
        cluster: observed.cluster,
        uid: observed.uid,
        configurations: observed.configurations,
        platform: observed.platform,
        user_cas: observed.user_cas,
        desired: observed.desired,
        record: observed.record,
        members,
        source_members: old,
        unresponsive,
        missing_role: None,
        login: if clients.user().is_some() {
            Login::Unconfirmed
        } else {
            Login::Anonymous
        },
        membership,
        certificates: observed.certificates,
        snapshots: observed.snapshots,
        divergence,
        orphaned_volumes: observed.orphaned_volumes,
        lacks_service: observed.lacks_service,
        pod_refusal: observed.pod_refusal,
        plaintext_volumes: observed.plaintext_volumes,
        successor,
        backups: observed.backups,
        restored: observed.restored,
        domain: observed.domain,
        hosts: observed.hosts,
        auth: None,
        rejected_logins: [].into(),
        attempts: None,
        failed_switch: Default::default(),
        trials: Default::default(),
        deferral: None,
        is_comparing: false,
        findings: Findings::default(),
        policy,
    };
    world.missing_role = missing_role(clients, &world);
    quota::restrict(&mut world);
    world
}

/// Queries the members concurrently and stores their reports. Returns the error of each member that did not report.
async fn query_members(
    clients: &Clients,
    members: Vec<&mut Member>,
    hosts: &[Host],
    ready_by_kubelet: &BTreeSet<MemberName>,
    desired: EtcdVersion,
) -> BTreeMap<MemberName, ProbeError> {
    let queries = members.iter().map(|member| {
        let client = clients.for_probe(member, hosts);
        report(client, member, desired, ready_by_kubelet.contains(&member.name))
    });
    let responses = join_all(queries).await;

    let mut unresponsive = BTreeMap::new();
    for (member, response) in members.into_iter().zip(responses) {
        match response {
            Some(Ok(report)) => member.report = Some(report),
            Some(Err(error)) => {
                unresponsive.insert(member.name.clone(), error);
            }
            None => {}
        }
    }

    unresponsive
}

/// Finds the members that are silent only because they have no leader. Such a member serves nothing but its metrics.
async fn find_leaderless(clients: &Clients, unresponsive: &mut BTreeMap<MemberName, ProbeError>) {
    let queries = unresponsive.iter_mut().map(|(name, error)| async move {
        if let Some(client) = clients.get(name)
            && client.has_leader().await == Ok(false)
        {
            *error = ProbeError::NoLeader;
        }
    });
    join_all(queries).await;
}

/// Returns the user that lacks the root role, if etcd has denied a data comparison or a Status call.
fn missing_role(clients: &Clients, world: &World) -> Option<MissingRole> {
    let members = &world.members;
    let is_comparison_denied =
        world.divergence.as_ref().is_some_and(|last| last.outcome == Outcome::Forbidden);
    // A login to a member that is not serving fails with any password, so it proves nothing about the role.
    let is_status_denied = members
        .iter()
        .filter_map(|member| member.report.as_ref())
        .any(|report| report.term == 0 && (report.ready || clients.password().is_none()));
    if !is_comparison_denied && !is_status_denied {
        return None;
    }

    let Some(user) = clients.user() else {
        return Some(MissingRole::NoUser);
    };
    let is_members_name = gateway::is_member_name(world, &user);
    let logs_in = user == ADMIN
        || members.iter().any(|member| member.server_only)
        || (is_members_name && clients.password().is_some());

    let login = clients.http.credentials().login.as_ref();
    Some(if logs_in && login.is_some_and(quorate_etcd::Login::is_undecided) {
        MissingRole::UnansweredLogin
    } else if logs_in {
        MissingRole::Password
    } else if is_members_name {
        MissingRole::MemberCertificate
    } else {
        MissingRole::Certificate(user)
    })
}

/// Fills in the leader when etcd's authentication denies the Status call. In that case each member reports
/// only whether it is the leader itself.
fn fill_in_leader(members: &mut [Member]) {
    let mut reports: Vec<_> = members.iter_mut().filter_map(|member| member.report.as_mut()).collect();
    let leader = reports
        .iter()
        .find(|report| report.leader == Some(report.id))
        .map(|report| report.id);

    for report in reports.iter_mut().filter(|report| report.leader == Some(MemberId(0))) {
        report.leader = leader;
    }
}

/// Returns a member's report or the reason why there is none. Returns `None` if the member is not running.
async fn report(
    client: Option<MemberClient>,
    member: &Member,
    desired: EtcdVersion,
    ready_by_kubelet: bool,
) -> Option<Result<Report, ProbeError>> {
    let client = client?;
    let response = if ready_by_kubelet {
        client.report_of_ready().await
    } else {
        client.report().await
    };

    match response {
        Ok(mut report) => {
            if version::should_query_cluster_version(member.version, desired)
                || version::is_storage_behind(member.version, report.storage)
            {
                report.cluster_version = client.cluster_version().await.ok();
            }
            if version::should_query_raft_snapshots(member.version, desired) {
                report.raft_snapshots = client.raft_snapshots().await.ok();
            }
            Some(Ok(report))
        }
        Err(error) => {
            tracing::debug!(member = %member.name, %error, "failed to read member status");
            Some(Err(ProbeError::Unresponsive(format!("{}: {}", error.member, error.message))))
        }
    }
}

/// Reads the member list linearizably, from the leader if possible and otherwise from another voter.
async fn membership(
    clients: &Clients,
    members: &[Member],
    hosts: &[Host],
    unresponsive: &BTreeMap<MemberName, ProbeError>,
    expected: ClusterId,
) -> Membership {
    let first_error = unresponsive.iter().find_map(|(name, error)| match error {
        ProbeError::Unresponsive(reason) => Some(format!("no member responds ({name} at {reason})")),
        ProbeError::NoLeader => None,
    });
    let mut reason = first_error.unwrap_or_else(|| "no member responds".to_owned());

    for member in voters_to_query(members) {
        let Some(client) = clients.get(&member.name).cloned() else {
            continue;
        };
        let client = if is_ready(member, expected) {
            client.with_long_deadlines()
        } else {
            client
        };

        match client.members().await {
            Ok((cluster_id, list)) if cluster_id == expected => return Membership::Known(list),
            Ok((cluster_id, _)) => {
                reason = format!("{} belongs to another cluster (ID {cluster_id})", member.name);
            }
            // The member's `/readyz` has just done a linearizable read, so its peer endpoint is up to date.
            Err(Failure { class: Class::Forbidden, .. }) if is_ready(member, expected) => {
                match client.unconfirmed_members().await {
                    Ok(list) => return Membership::Known(list),
                    Err(_) if clients.http.credentials().is_bound() => {
                        return Membership::Known(list_from_reports(members));
                    }
                    Err(error) => reason = error.to_string(),
                }
            }
            Err(error) => reason = error.to_string(),
        }
    }

    Membership::Unknown { reason, unconfirmed_members: unconfirmed_members(clients, members, hosts).await }
}

/// Builds a member list from the admitted members and their reports. This is the fallback when etcd serves
/// its list only to members. It omits any member that was added manually.
fn list_from_reports(members: &[Member]) -> Vec<MemberListEntry> {
    members
        .iter()
        .filter_map(|member| {
            let admission = member.admission.as_ref()?;
            let report = member.report.as_ref();
            Some(MemberListEntry {
                id: report.map(|report| report.id).or(admission.id).unwrap_or(MemberId(0)),
                name: member.name.0.clone(),
                peer_urls: vec![member.peer_url.clone()],
                learner: report.is_some_and(|report| report.learner),
            })
        })
        .collect()
}

fn is_ready(member: &Member, cluster_id: ClusterId) -> bool {
    member
        .report
        .as_ref()
        .is_some_and(|report| report.ready && report.cluster_id == cluster_id)
}

/// Returns up to two voters that have a leader, with the leader first. Learners do not serve the member list.
fn voters_to_query(members: &[Member]) -> Vec<&Member> {
    let mut responding: Vec<_> = members
        .iter()
        .filter_map(|member| Some((member, member.report.as_ref()?)))
        .filter(|(_, report)| !report.learner && report.leader.is_some())
        .collect();
    responding.sort_by_key(|(_, report)| report.leader != Some(report.id));

    // Two are enough: without a quorum, every attempt runs until its deadline and fails.
    responding.into_iter().map(|(member, _)| member).take(2).collect()
}

/// Returns the longest member list that a running member serves on its peer URL. This needs no quorum, so the
/// list may be stale.
async fn unconfirmed_members(clients: &Clients, members: &[Member], hosts: &[Host]) -> Vec<MemberListEntry> {
    let queries = members
        .iter()
        .filter(|member| member.running() && !is_machine_unreachable(member, hosts))
        .filter_map(|member| clients.get(&member.name));
    let responses = join_all(queries.map(MemberClient::unconfirmed_members)).await;
    responses.into_iter().flatten().max_by_key(Vec::len).unwrap_or_default()
}

/// Returns whether nothing on a member's machine has responded in this pass, so that another call would only time out.
fn is_machine_unreachable(member: &Member, hosts: &[Host]) -> bool {
    let has_trouble = hosts.iter().any(|host| host.name == member.node && host.problem.is_some());
    has_trouble && !member.supervisor_responded && member.report.is_none()
}

/// Returns the client of a ready member other than `excluded`. Prefers the leader, because the member that
/// receives a membership change runs etcd's safety checks.
pub(super) fn preferred_client<'c>(
    clients: &'c Clients,
    world: &World,
    excluded: Option<MemberId>,
) -> Option<&'c MemberClient> {
    clients
        .responding(world)
        .filter(|(report, _)| report.ready && Some(report.id) != excluded)
        .min_by_key(|(report, _)| report.leader != Some(report.id))
        .map(|(_, client)| client)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{io::AsyncReadExt, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn disconnect_closes_the_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let endpoint = Endpoint { client_url: url.clone(), peer_url: url, metrics_url: None };
        let name = MemberName("a".to_owned());
        let mut clients = Clients::new(Arc::new(Metrics::for_operator()));
        clients.sync_endpoints(
            &BTreeMap::from([(name.clone(), endpoint)]),
            Credentials::default(),
            None,
            None,
        );
        // The listener never responds, so the call times out and the connection stays open.
        let client = clients.get(&name).unwrap().clone();
        let (report, accepted) = tokio::join!(client.report(), listener.accept());
        assert!(report.is_err());
        let (mut stream, _) = accepted.unwrap();
        drop(client);
        clients.disconnect();
        let end = async { while stream.read(&mut [0; 1024]).await.unwrap() > 0 {} };
        tokio::time::timeout(Duration::from_secs(5), end)
            .await
            .expect("the connection is closed");
    }
}

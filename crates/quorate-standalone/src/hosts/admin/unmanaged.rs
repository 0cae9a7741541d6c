//! Adoption of an etcd cluster that was started manually. The initial cluster state lists the existing
//! members, and the planner replaces them one at a time.
//!
//! Of the settings of these members, Quorate reads only the listen URLs. An etcd process exits when its member
//! is removed, and the replacement member takes over its ports.

use std::{collections::BTreeSet, net::IpAddr};

use futures::future::{join_all, try_join_all};
use jiff::Timestamp;
use quorate_api::{
    PinnedDefaults,
    manifest::{Manifest, hosts::HostSpec},
    validate,
};
use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_join::{Access, Inspection, Joiner};
use quorate_plan::{
    Admission, EtcdVersion, MemberListEntry, MemberName, MemberTemplate, Report, Scheme, Side, Transport,
    configuration::{self, ConfigurationRecord},
    hosts::{Host, choose},
    quota,
    status::amount,
    transport::{Channel, Listen},
};

use super::{Admin, configure::shell, exposure, urls};
use crate::{
    error::{HostsError, Result},
    hosts::{
        host_dir::AGENT,
        own_ca::{NewCas, check_issuers},
        stored_state::{HostEntry, MemberEntry, Replica, StoredState},
    },
    supervisor::{required_space, state::RecordFile, tls::ensure_password},
};

/// A running, manually started cluster that can be adopted.
#[derive(Debug)]
pub struct UnmanagedCluster {
    /// The cluster record. Unless the manifest specifies otherwise, the cluster keeps its etcd version and
    /// automatic compaction is off.
    pub cluster: RecordFile,
    template: MemberTemplate,
    /// The members, each with the name of its host.
    members: Vec<(MemberListEntry, String)>,
    source: Inspection,
    server_names: BTreeSet<String>,
}

/// The member that responds on a host.
struct RunningMember<'h> {
    host: &'h HostSpec,
    client: MemberClient,
    report: Report,
}

impl RunningMember<'_> {
    fn uses_tls(&self) -> bool {
        Scheme::from_url(&self.client.endpoint().client_url) == Scheme::Https
    }
}

/// Queries etcd on each host and checks that the cluster can be adopted. Changes nothing.
///
/// # Errors
/// Returns the reason why the cluster cannot be adopted.
pub async fn adopt(manifest: &Manifest, hosts: &[HostSpec], access: &Access) -> Result<UnmanagedCluster> {
    let credentials = access.credentials()?;
    let running = find_members(hosts, &Http::with(credentials.clone())).await?;
    let endpoints: Vec<_> = running
        .iter()
        .map(|member| member.client.endpoint().client_url.clone())
        .collect();
    let source = Inspection::run(&endpoints, access).await.map_err(|error| refused(error.0))?;

    let version = running.first().map(|first| first.report.version.clone()).unwrap_or_default();
    let mut cluster = RecordFile::new(manifest, PinnedDefaults { version, compaction: None });
    cluster.record.cluster_id = Some(source.cluster_id);
    let desired = validate::check(&cluster.name, &cluster.spec).map_err(|problems| {
        refused(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    })?;
    let template = configuration::assumed(&desired, &ConfigurationRecord::default(), Transport::default());

    let mut server_names = BTreeSet::new();
    for member in &running {
        check_member(member, &source, &template).await?;
        if member.uses_tls()
            && let Some(config) = credentials.client.clone()
        {
            server_names.extend(exposure::server_names(member.host, config).await?);
        }
    }

    let members = place_members(&source, &running)?;
    let has_spares = usize::try_from(cluster.spec.size).is_ok_and(|size| hosts.len() > size);
    if has_spares {
        check_spares(hosts, &members)?;
    }

    // Without TLS, the checks above cover everything, and this machine need not resolve the peer URLs.
    if (source.tls.peer || source.tls.client) && !source.obstacles.is_empty() {
        return Err(refused(format!(
            "{} (the files go into tls.folder of EtcdHosts)",
            source.obstacles.join("; ")
        )));
    }

    Ok(UnmanagedCluster { cluster, template, members, source, server_names })
}

/// Checks that a member with this template can replace a running member.
async fn check_member(member: &RunningMember<'_>, old: &Inspection, template: &MemberTemplate) -> Result<()> {
    let refuse = |reason: &str| Err(refused(format!("etcd on {} {reason}", member.host.name)));

    if member.uses_tls() != old.tls.client {
        return refuse("does not use client TLS in the same way as the other members");
    }
    if member.client.serves_v2().await? {
        return refuse(
            "serves the v2 API, which the new members do not: move its clients to the v3 API, and restart \
             it without --enable-v2",
        );
    }
    if let Some(reason) = incompatibility(&member.report, template) {
        return refuse(&reason);
    }

    Ok(())
}

/// Returns the members that respond on the hosts' client ports, with TLS or without.
async fn find_members<'h>(hosts: &'h [HostSpec], http: &Http) -> Result<Vec<RunningMember<'h>>> {
    let mut running = Vec::new();
    let mut first_failure = None;
    for response in join_all(hosts.iter().map(|host| find_member(host, http))).await {
        match response {
            Ok(member) => running.push(member),
            Err(failure) => _ = first_failure.get_or_insert(failure),
        }
    }

    if running.is_empty() {
        return Err(refused(format!(
            "no host has an etcd member that responds ({}): in the EtcdHosts document, set tls.folder if the \
             members use TLS, and port if they use another client port",
            first_failure.unwrap_or_default()
        )));
    }
    Ok(running)
}

async fn find_member<'h>(host: &'h HostSpec, http: &Http) -> std::result::Result<RunningMember<'h>, String> {
    let schemes: &[Scheme] = if http.credentials().client.is_some() {
        &[Scheme::Https, Scheme::Http]
    } else {
        &[Scheme::Http]
    };

    let mut failures = Vec::new();
    for scheme in schemes {
        let url = format!("{}://{}", scheme.name(), host.socket(host.client_port()));
        let client = MemberClient::new(Endpoint::at(&url), http.clone(), None).with_long_deadlines();
        match client.report().await {
            Ok(report) => return Ok(RunningMember { host, client, report }),
            Err(failure) => failures.push(format!("{url}: {}", failure.message)),
        }
    }

    Err(failures.join("; "))
}

/// Returns each member in etcd's member list with the name of its host.
fn place_members(old: &Inspection, running: &[RunningMember<'_>]) -> Result<Vec<(MemberListEntry, String)>> {
    let mut members: Vec<(MemberListEntry, String)> = Vec::new();
    for listed in old.members.iter().map(|member| &member.listed) {
        let member = format!("member {} ({} at {})", listed.id, listed.name, listed.peer_urls.join(", "));
        let Some(RunningMember { host, .. }) =
            running.iter().find(|candidate| candidate.report.id == listed.id)
        else {
            return Err(refused(format!(
                "{member} does not respond on any of the hosts: list its host, start the member, or remove it"
            )));
        };

        if listed.peer_urls.len() != 1 {
            return Err(refused(format!("{member} must have exactly one peer URL")));
        }
        if listed.peer_urls.iter().any(|url| is_local(url)) && !host.address.is_loopback() {
            let scheme = if old.tls.peer { "https" } else { "http" };
            let url = format!("{scheme}://{}", host.socket(host.client_port().saturating_add(1)));
            return Err(refused(format!(
                "{member} has a peer URL that other hosts cannot reach: restart it with --listen-peer-urls={url}, and run \
                 `etcdctl member update {} --peer-urls={url}`",
                listed.id
            )));
        }
        if members.iter().any(|(other, _)| other.name == listed.name) {
            return Err(refused(format!(
                "{member} has the same name as another member: restart it with a unique --name"
            )));
        }

        members.push((listed.clone(), host.name.clone()));
    }

    Ok(members)
}

/// Checks that no spare is preferred to the host that a member vacates, whose clients would lose their endpoint.
fn check_spares(hosts: &[HostSpec], members: &[(MemberListEntry, String)]) -> Result<()> {
    for (_, vacated) in members {
        let after_removal: Vec<_> = hosts
            .iter()
            .map(|host| Host {
                name: host.name.clone(),
                zone: host.zone.clone().unwrap_or_default(),
                occupied: host.name != *vacated && members.iter().any(|(_, name)| *name == host.name),
                ..Host::default()
            })
            .collect();

        if let Ok(Host { name: spare, .. }) = choose(&after_removal)
            && spare != vacated
        {
            return Err(refused(format!(
                "the member on {vacated} would move to {spare}, away from its clients: remove {spare} from the \
                 manifest, and add it after the adoption"
            )));
        }
    }
    Ok(())
}

/// Returns whether a URL leads every machine to itself.
fn is_local(url: &str) -> bool {
    let host = url
        .split('/')
        .nth(2)
        .and_then(|socket| socket.rsplit_once(':'))
        .map_or("", |(host, _)| host);

    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

/// Checks that the successors of the running members get working certificates, and that they have room beside the old
/// data, which is kept. Needs SSH.
///
/// # Errors
/// Returns the reason why a successor would fail.
pub async fn check_successors(running: &UnmanagedCluster, hosts: &[HostSpec], access: &Access) -> Result<()> {
    let mut replica = Replica::from(StoredState::new(running.cluster.clone(), Vec::new()));
    replica.state.extras.optional_client_certificates = running.has_optional_client_certificates();
    replica.import_cas(access, Timestamp::now())?;
    check_issuers(&replica, &NewCas::default(), hosts, &running.cluster.spec)?;

    let db_size = running.source.reports().map(|report| report.db_size).max().unwrap_or_default();
    let occupied = hosts
        .iter()
        .filter(|host| running.members.iter().any(|(_, name)| *name == host.name));
    try_join_all(occupied.map(|host| check_disk_space(host, db_size)))
        .await
        .map(drop)
}

async fn check_disk_space(host: &HostSpec, db_size: i64) -> Result<()> {
    let dir = format!("{AGENT}/members");
    let script = r#"dir=$1; until [ -e "$dir" ]; do dir=$(dirname "$dir"); done; echo; echo $(($(stat -fc '%a * %S' "$dir")))"#;
    let output = shell(host, script, &[&dir]).await?;
    let Some(Ok(available)) = output.lines().last().map(str::parse::<i64>) else {
        return Err(HostsError::Failed(format!("{}: cannot determine the free space in {dir}", host.name)));
    };

    let needed = required_space(db_size.unsigned_abs()).cast_signed();
    if available < needed {
        return Err(refused(format!(
            "{dir} on {} has {} of free space, but a member with a database of {} needs {}: free some space, or mount \
             a larger disk there",
            host.name,
            amount(available),
            amount(db_size),
            amount(needed)
        )));
    }
    Ok(())
}

fn refused(reason: String) -> HostsError {
    HostsError::Refused(format!("spec.bootstrap.adopt: {reason}"))
}

/// Returns why the reporting member cannot be replaced by a member with this template, as the rest of a
/// sentence that begins with "etcd on HOST".
fn incompatibility(report: &Report, template: &MemberTemplate) -> Option<String> {
    let has_same_minor = report
        .version
        .parse::<EtcdVersion>()
        .is_ok_and(|version| version.minor() == template.version.minor());

    if !has_same_minor {
        Some(format!(
            "is version {}, but spec.version is {}: change the minor version before or after the adoption",
            report.version, template.version
        ))
    } else if !report.ready || !report.alarms.is_empty() {
        Some("is not a healthy voter: check `etcdctl endpoint status` and `etcdctl alarm list`".into())
    } else {
        let reason = quota::refusal(&template.options, report.db_size)?;
        Some(format!("has too much data for the spec, because {reason}"))
    }
}

impl UnmanagedCluster {
    /// Returns `hosts` with the listen addresses of the running members wherever the manifest sets none, so that
    /// the adoption does not expose the cluster more widely. Needs SSH.
    ///
    /// # Errors
    /// Returns an error if the listen addresses of a member cannot be determined.
    pub async fn keep_listen_addresses(&self, hosts: &[HostSpec]) -> Result<Vec<HostSpec>> {
        let occupied = hosts.iter().filter_map(|host| {
            let (listed, _) = self.members.iter().find(|(_, name)| *name == host.name)?;
            let (_, peer_port) = listed.peer_urls.first()?.rsplit_once(':')?;
            Some(exposure::with_listen_addresses(host.clone(), peer_port.parse().unwrap_or_default()))
        });
        let occupied = try_join_all(occupied).await?;

        hosts
            .iter()
            .map(|host| host.clone().completed(&occupied).map_err(refused))
            .collect()
    }

    /// Returns a warning for each URL that the running members listen on or advertise, and that their replacements
    /// will not. `specified` has the hosts of the manifest, and `hosts` the result of [`Self::keep_listen_addresses`].
    ///
    /// # Errors
    /// Returns an error if clients would lose a URL on a host whose `listen` field is not set.
    pub async fn compare_urls(&self, specified: &[HostSpec], hosts: &[HostSpec]) -> Result<Vec<String>> {
        let advertised = self.source.client.client_urls().await?;
        let scheme = if self.source.tls.client {
            Scheme::Https
        } else {
            Scheme::Http
        };

        let mut warnings = Vec::new();
        for (specified, host) in specified.iter().zip(hosts) {
            let Some((listed, name)) = self.members.iter().find(|(_, name)| *name == host.name) else {
                continue;
            };

            let own_url = format!("{}://{}", scheme.name(), host.socket(host.client_port()));
            let settings = urls::read(host).await?;
            if !settings.contains("listen-client-urls=") {
                warnings.push(format!(
                    "cannot read the listen URLs of etcd on {name}; check that clients use only {own_url}"
                ));
            }

            for urls::UnservedUrl { url, serves_clients } in urls::lost(&settings, host, self.source.tls) {
                if serves_clients && specified.listen.is_empty() {
                    return Err(refused(format!(
                        "etcd on {name} serves clients at {url}, which a new member cannot do: move these clients to \
                         {own_url}, and then set listen for this host to confirm the addresses to keep"
                    )));
                }
                warnings.push(format!("{name} will no longer listen on {url}"));
            }

            for (id, url) in &advertised {
                if *id == listed.id && *url != own_url {
                    warnings.push(format!("{name} will advertise {own_url}, and no longer {url}"));
                }
            }
        }

        Ok(warnings)
    }

    /// Builds the initial cluster state, with the CAs in `access`.
    ///
    /// # Errors
    /// Returns an error if a CA is unusable, or if `hosts` lacks a host on which a member was found.
    pub fn replica(&self, hosts: Vec<HostEntry>, access: &Access) -> Result<Replica> {
        let mut replica = Replica::from(StoredState::new(self.cluster.clone(), hosts));
        replica.import_cas(access, Timestamp::now())?;

        let mut template = self.template.clone();
        for side in Side::ALL.into_iter().filter(|side| *self.source.tls.get(*side)) {
            let trust = replica.authorities(side).observed().trusted();
            *template.transport.get_mut(side) = Channel { listen: Listen::Tls, trust };
        }

        let state = &mut replica.state;
        state.uses_tls = self.source.tls;
        state.extras.server_names.clone_from(&self.server_names);
        state.extras.optional_client_certificates = self.has_optional_client_certificates();
        state.extras.made_admin = self.source.auth.enabled;

        for (listed, host) in &self.members {
            let admission = Admission { id: Some(listed.id), ..Admission::over_data() };
            let name = MemberName(listed.name.clone());
            let agent = state.host(host)?.agent.clone();
            state.members.push(MemberEntry {
                admission: Some(admission),
                started: true,
                manual_peer_url: listed.peer_urls.first().cloned(),
                ..MemberEntry::new(name, agent, template.clone(), Timestamp::now())
            });
        }

        Ok(replica)
    }

    /// Returns whether the members accept TLS clients that have no certificate.
    pub fn has_optional_client_certificates(&self) -> bool {
        self.source.tls.client && self.source.takes_strangers
    }

    /// Creates the etcd user that the agents log in as, unless a certificate or nothing at all identifies them.
    /// This is the first write to the cluster.
    ///
    /// # Errors
    /// Returns an error if the user cannot be created.
    pub async fn admit_agents(&self, admin: &Admin, access: &Access) -> Result<()> {
        if !self.source.auth.enabled && !self.has_optional_client_certificates() {
            return Ok(());
        }

        let RecordFile { name, spec, .. } = &self.cluster;
        let joiner = Joiner { name, spec, password: ensure_password(&admin.dir)?, local: false };
        joiner.add_admin(&self.source, access).await.map_err(|error| refused(error.0))
    }
}

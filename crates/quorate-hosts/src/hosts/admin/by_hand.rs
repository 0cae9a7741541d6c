//! Adoption of an etcd cluster that was started manually. The initial cluster state lists the existing
//! members, and the planner replaces them one at a time.
//!
//! Quorate never reads the flags or data directories of these members. An etcd process exits when its member
//! is removed, and the replacement member takes over its ports.

use futures::future::join_all;
use jiff::Timestamp;
use quorate_api::{
    Kept,
    manifest::{Manifest, hosts::HostSpec},
    validate,
};
use quorate_etcd::{MemberClient, http::Http};
use quorate_plan::{
    Admission, EtcdVersion, Listed, MemberName, Recipe, Report, Scheme, Transport,
    maintenance::DEFAULT_QUOTA, status::amount,
};

use crate::{
    hosts::{
        error::{HostsError, Result},
        register::{HostEntry, MemberEntry, PORTS, Register},
    },
    process::state::{Ports, RecordFile},
};

/// A running, manually started cluster that can be adopted.
#[derive(Debug)]
pub struct ByHand {
    /// The cluster record. Unless the manifest specifies otherwise, the cluster keeps its etcd version and
    /// automatic compaction is off.
    pub cluster: RecordFile,
    recipe: Recipe,
    /// The members, each with the name of its host.
    members: Vec<(Listed, String)>,
}

/// Queries etcd on each host and checks that the cluster can be adopted. Changes nothing.
///
/// # Errors
/// Returns the reason why the cluster cannot be adopted.
pub async fn take_in(manifest: &Manifest, hosts: &[HostSpec]) -> Result<ByHand> {
    let refused = |why: String| HostsError::Refused(format!("spec.bootstrap.adopt: {why}"));
    let ask = async |host: &HostSpec| {
        let mut endpoint = Ports { address: Some(host.address), ..PORTS }.endpoint(&Transport::default());
        endpoint.metrics_url = None;
        let client = MemberClient::new(endpoint, Http::new(), None);
        Some((client.report().await.ok()?, client, host.name.clone()))
    };
    let running: Vec<_> = join_all(hosts.iter().map(ask)).await.into_iter().flatten().collect();
    let (first, client, _) = running
        .first()
        .ok_or_else(|| refused("no host has an etcd member that responds without TLS on port 2379".into()))?;
    let (cluster_id, list) = client.members().await.map_err(|error| refused(error.to_string()))?;
    // The agents need access to this prefix, which they do not have if etcd authentication is enabled.
    client.key(cluster_id, "/quorate/").await.map_err(|error| refused(error.to_string()))?;
    let mut cluster = RecordFile::new(manifest, Kept { version: first.version.clone(), compaction: None });
    cluster.record.cluster_id = Some(cluster_id);
    let desired = validate::check(&cluster.name, &cluster.spec).map_err(|problems| {
        refused(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    })?;
    let recipe =
        Recipe { version: desired.version, options: desired.options, transport: Transport::default() };
    for (report, _, host) in &running {
        let other = (report.cluster_id != cluster_id)
            .then(|| "belongs to a different cluster than etcd on the first host".into());
        if let Some(why) = other.or_else(|| unfit(report, &recipe)) {
            return Err(refused(format!("etcd on {host} {why}")));
        }
    }
    let mut members: Vec<(Listed, String)> = Vec::new();
    for listed in list {
        let member = format!("member {} ({} at {})", listed.id, listed.name, listed.peer_urls.join(", "));
        let Some((.., host)) = running.iter().find(|(report, ..)| report.id == listed.id) else {
            return Err(refused(format!(
                "{member} does not respond on any of the hosts: list its host, start the member, or remove it"
            )));
        };
        if !matches!(&listed.peer_urls[..], [url] if Scheme::of(url) == Scheme::Http) {
            return Err(refused(format!("{member} must have exactly one peer URL, without TLS")));
        }
        if members.iter().any(|(other, _)| other.name == listed.name) {
            return Err(refused(format!(
                "{member} has the same name as another member: restart it with a unique --name"
            )));
        }
        members.push((listed, host.clone()));
    }
    Ok(ByHand { cluster, recipe, members })
}

/// Returns why the reporting member cannot be replaced by a member with this template, as the rest of a
/// sentence that begins with "etcd on HOST".
fn unfit(report: &Report, recipe: &Recipe) -> Option<String> {
    let quota = recipe.options.quota_backend_bytes.filter(|quota| *quota != 0).unwrap_or(DEFAULT_QUOTA);
    if !report.version.parse::<EtcdVersion>().is_ok_and(|runs| runs.minor() == recipe.version.minor()) {
        Some(format!(
            "is version {}, but spec.version is {}: change the minor version before or after the adoption",
            report.version, recipe.version
        ))
    } else if !report.ready || !report.alarms.is_empty() {
        Some("is not a healthy voter: check `etcdctl endpoint status` and `etcdctl alarm list`".into())
    } else if quota > 0 && report.db_size > quota / 10 * 9 {
        Some(format!(
            "has a database of {}, which is over 90% of the quota: raise spec.etcd.quotaBackendBytes",
            amount(report.db_size)
        ))
    } else {
        None
    }
}

impl ByHand {
    /// Builds the initial cluster state.
    ///
    /// # Errors
    /// Returns an error if `hosts` lacks a host on which [`take_in`] found a member.
    pub fn register(self, hosts: Vec<HostEntry>) -> Result<Register> {
        let mut register = Register::new(self.cluster, hosts);
        for (mut listed, host) in self.members {
            let admission = Admission { id: Some(listed.id), ..Admission::over_data() };
            let agent = register.host(&host)?.agent.clone();
            register.members.push(MemberEntry {
                admission: Some(admission),
                started: true,
                by_hand: listed.peer_urls.pop(),
                ..MemberEntry::new(MemberName(listed.name), agent, self.recipe.clone(), Timestamp::now())
            });
        }
        Ok(register)
    }
}

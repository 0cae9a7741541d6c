//! Hosts whose etcd was started by hand: the first register lists its members, and the plan replaces them one by one.
//!
//! Their flags and data folders are never looked at. An etcd ends by itself when it is removed, and its successor gets its ports.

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

/// A cluster that runs, and can be taken in.
#[derive(Debug)]
pub struct ByHand {
    /// Its record. Where the manifest says nothing it keeps its version, and its history is not compacted.
    pub cluster: RecordFile,
    recipe: Recipe,
    /// Each with the name of its host.
    members: Vec<(Listed, String)>,
}

/// Asks the etcd on each host. It changes nothing.
///
/// # Errors
/// Why they can't be taken in.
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
        .ok_or_else(|| refused("no etcd answers in plain text on port 2379 of any host".into()))?;
    let (cluster_id, list) = client.members().await.map_err(|error| refused(error.to_string()))?;
    // The agents will need that, and etcd's authentication keeps it from them.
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
            .then(|| "belongs to another cluster than that on the first host".into());
        if let Some(why) = other.or_else(|| unfit(report, &recipe)) {
            return Err(refused(format!("the etcd on {host} {why}")));
        }
    }
    let mut members: Vec<(Listed, String)> = Vec::new();
    for listed in list {
        let member = format!("member {} ({} at {})", listed.id, listed.name, listed.peer_urls.join(", "));
        let Some((.., host)) = running.iter().find(|(report, ..)| report.id == listed.id) else {
            return Err(refused(format!(
                "{member} answers on none of the hosts: name its host, start it, or remove it"
            )));
        };
        if !matches!(&listed.peer_urls[..], [url] if Scheme::of(url) == Scheme::Http) {
            return Err(refused(format!("{member} needs one peer URL, in plain text")));
        }
        if members.iter().any(|(other, _)| other.name == listed.name) {
            return Err(refused(format!(
                "{member} has the name of another: restart it with a --name of its own"
            )));
        }
        members.push((listed, host.clone()));
    }
    Ok(ByHand { cluster, recipe, members })
}

/// Why a member made from this recipe can't take the place of one.
fn unfit(report: &Report, recipe: &Recipe) -> Option<String> {
    let quota = recipe.options.quota_backend_bytes.filter(|quota| *quota != 0).unwrap_or(DEFAULT_QUOTA);
    if !report.version.parse::<EtcdVersion>().is_ok_and(|runs| runs.minor() == recipe.version.minor()) {
        Some(format!(
            "is {}, and spec.version {}: change the minor version before or afterwards",
            report.version, recipe.version
        ))
    } else if !report.ready || !report.alarms.is_empty() {
        Some("is no healthy voter: see `etcdctl endpoint status` and `etcdctl alarm list`".into())
    } else if quota > 0 && report.db_size > quota / 10 * 9 {
        Some(format!("holds {}: raise spec.etcd.quotaBackendBytes", amount(report.db_size)))
    } else {
        None
    }
}

impl ByHand {
    /// The first register.
    ///
    /// # Errors
    /// When these are not the hosts that were asked.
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

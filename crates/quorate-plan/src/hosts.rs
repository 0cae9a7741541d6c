//! The machines that members run on: Linux hosts, each of which runs at most one member, or Kubernetes nodes.
//! Selects the host for the next member, and checks the spread across zones.

use super::quorum::quorum;

/// The observed state of a host or node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// The host name, which is also the `node` of its member.
    pub name: String,
    /// The failure domain of the host, such as a rack. Empty if unspecified.
    pub zone: String,
    /// Whether the host has a member.
    pub occupied: bool,
    /// Whether an administrator is removing the host, or draining a node whose members move with a drain.
    pub leaving: bool,
    /// Why the host cannot currently manage a member, and what to do about it.
    pub problem: Option<String>,
}

/// Returns the host for the next member: the first spare host in the zone with the fewest members.
///
/// # Errors
/// Returns a message if no spare host is available.
pub fn choose(hosts: &[Host]) -> Result<&Host, String> {
    let spares = || hosts.iter().filter(|host| !host.occupied && !host.leaving);
    let chosen = spares()
        .filter(|host| host.problem.is_none())
        .min_by_key(|host| members_in(hosts, &host.zone));
    if let Some(host) = chosen {
        return Ok(host);
    }

    let problems: String = spares()
        .filter_map(|host| Some(format!(" ({})", host.problem.as_ref()?)))
        .collect();
    Err(format!("no spare host is available{problems}; add a host with `quorate host add NAME=ADDRESS`"))
}

/// Returns the hosts as [`choose`] should see them for the successor of the member on `host`. That member no longer
/// counts toward its zone, but its host is not free yet.
pub fn vacating(hosts: &[Host], host: &str) -> Vec<Host> {
    let mut hosts = hosts.to_vec();
    for vacated in hosts.iter_mut().filter(|other| other.name == host) {
        vacated.occupied = false;
        vacated.leaving = true;
    }

    hosts
}

/// Returns a warning if losing a single zone would cost the cluster its quorum. Returns `None` if all hosts
/// are in the same zone.
pub fn zone_warning(hosts: &[Host]) -> Option<String> {
    let fullest = &hosts.iter().max_by_key(|host| members_in(hosts, &host.zone))?.zone;
    let has_other_zone = hosts.iter().any(|host| host.zone != *fullest);
    if !has_other_zone {
        return None;
    }

    let in_zone = members_in(hosts, fullest);
    let total = hosts.iter().filter(|host| host.occupied).count();
    if in_zone == 0 || total - in_zone >= quorum(total) {
        return None;
    }

    Some(format!(
        "zone {fullest:?} has {in_zone} of {total} members, so losing it causes quorum loss: use three \
         zones to tolerate a zone failure"
    ))
}

/// Returns the command that gives up Kubernetes nodes. After `kubectl delete node`, their disks would stay attached for six
/// minutes.
pub fn out_of_service(nodes: &str) -> String {
    format!("kubectl taint node {nodes} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
}

fn members_in(hosts: &[Host], zone: &str) -> usize {
    hosts.iter().filter(|host| host.occupied && host.zone == zone).count()
}

//! Hosts that have one member each: which of them gets the next one, and what their zones are worth.

use super::quorum::quorum;

/// A host, as a look shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// Its name: the `node` of its member.
    pub name: String,
    /// What fails together with it, such as a rack; empty where nobody said.
    pub zone: String,
    /// Whether it has a member.
    pub occupied: bool,
    /// Whether a person takes it out.
    pub leaving: bool,
    /// Why it can't look after a member now, in words.
    pub trouble: Option<String>,
}

/// The host for the next member: the first free one of the zone with the fewest.
///
/// # Errors
/// Why there is none, in words.
pub fn choose(hosts: &[Host]) -> Result<&Host, String> {
    let spares = || hosts.iter().filter(|one| !one.occupied && !one.leaving);
    let chosen = spares().filter(|one| one.trouble.is_none()).min_by_key(|one| members_in(hosts, &one.zone));
    chosen.ok_or_else(|| {
        let troubles: String =
            spares().filter_map(|one| Some(format!(" ({})", one.trouble.as_ref()?))).collect();
        format!("no host is free{troubles}: add one with `quorate host add NAME=ADDRESS`")
    })
}

/// The zone whose loss would stop the cluster, in words; nothing where all hosts are in one.
pub fn zone_warning(hosts: &[Host]) -> Option<String> {
    let fullest = &hosts.iter().max_by_key(|one| members_in(hosts, &one.zone))?.zone;
    let (there, all) = (members_in(hosts, fullest), hosts.iter().filter(|one| one.occupied).count());
    (there > 0 && all - there < quorum(all) && hosts.iter().any(|one| one.zone != *fullest)).then(|| {
        format!("zone {fullest:?} has {there} of {all} members, so its loss stops the cluster: it takes three zones to outlive one")
    })
}

fn members_in(hosts: &[Host], zone: &str) -> usize {
    hosts.iter().filter(|one| one.occupied && one.zone == zone).count()
}

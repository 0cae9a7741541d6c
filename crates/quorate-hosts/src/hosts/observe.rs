//! From the register and what the hosts said to what a platform sees. It touches nothing.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use quorate_engine::Observed;
use quorate_etcd::{Credentials, OperatorCredentials, OperatorIdentity};
use quorate_plan::{
    Data, Desired, Draining, Incarnation, Policy, Process, Side, Sides, Snapshot, SnapshotState,
    backups::Backups,
    certificates::Leaf,
    hosts::{Host, zone_warning},
};

use super::{
    client::Heard,
    error::{HostsError, Result},
    folder::AGENT,
    register::{HostEntry, MemberEntry, Register, Replica},
};
use crate::process::{applied::not_applied, backups::BackupsFile, folder::Folder, manifest::in_force};

/// How the members are talked to.
pub(super) fn credentials(replica: &Replica, made: &OperatorCredentials) -> Result<Credentials> {
    let own = Sides::each(|side| OperatorIdentity::Signed(Box::new(replica.authorities(side))));
    Ok(made
        .credentials(&own, &Sides::default(), Policy::default().leaf_life)?
        .with_password(replica.password.clone()))
}

/// `heard` is in the order of the register's hosts.
pub(super) fn observed(
    replica: &Replica,
    heard: &[Heard],
    credentials: Credentials,
    now: Timestamp,
) -> Result<Observed> {
    let register = &replica.register;
    let BackupsFile { newest, failure, .. } = register.backups.clone();
    let mut seen = Observed {
        cluster: register.cluster.name.clone(),
        uid: register.cluster.uid.clone(),
        generation: Some(register.cluster.generation),
        desired: desired(register, heard)?,
        record: register.cluster.record.clone(),
        incarnations: Vec::new(),
        certificates: Sides::each(|side| replica.authorities(side).observed()),
        snapshots: Vec::new(),
        orphaned_volumes: Vec::new(),
        successor: None,
        backups: Some(Backups { newest, failure, recording: None }),
        restored: register.cluster.restored.as_ref().map(|restored| restored.message.clone()),
        domain: None,
        hosts: register.hosts.iter().zip(heard).map(|(entry, heard)| host(register, entry, heard)).collect(),
        credentials,
        endpoints: BTreeMap::new(),
        ready_by_kubelet: BTreeSet::new(),
        first_starts: Vec::new(),
    };
    seen.desired.warnings.extend(zone_warning(&seen.hosts));
    for (host, heard) in register.hosts.iter().zip(heard) {
        let Some(member) = register.member_on(host) else { continue };
        let mut one = incarnation(register, member, host, heard, now);
        let mut endpoint = register.ports(host.spec.address).endpoint(&one.transport);
        if let Some(peer_url) = &member.by_hand {
            // Nobody can roll it, so it counts as having what the spec says.
            one.options = seen.desired.options.clone();
            one.peer_url.clone_from(peer_url);
            one.misplaced = Some("it was started by hand".into());
            endpoint.metrics_url = None;
        } else if one.data.started && (!member.started || one.recipe() != member.recipe) {
            seen.first_starts.push(one.name.clone());
        }
        seen.endpoints.insert(one.name.clone(), endpoint);
        seen.incarnations.push(one);
        let Ok((report, ahead)) = heard else { continue };
        seen.snapshots.extend(report.snapshots.iter().map(|one| snapshot_here(one.clone(), *ahead)));
        for side in Side::ALL {
            let converted = |leaf: &Leaf| Leaf { since: here(leaf.since, *ahead), ..leaf.clone() };
            seen.certificates.get_mut(side).leaves.extend(report.leaves.get(side).iter().map(converted));
        }
    }
    Ok(seen)
}

/// The spec in force.
pub(super) fn desired(register: &Register, heard: &[Heard]) -> Result<Desired> {
    let transports: Vec<_> = register.members.iter().map(|one| one.recipe.transport.clone()).collect();
    let mut desired = in_force(&register.cluster, &transports).map_err(HostsError::Failed)?;
    if register.takes_in() {
        // Those that were started by hand talk in plain text; the move to TLS begins when they are gone.
        desired.tls = Sides::default();
    }
    desired.rotate = register.rotate;
    desired.join_request = register.join_request;
    desired.replaces_misplaced = true;
    let version = desired.version;
    for (host, heard) in register.hosts.iter().zip(heard) {
        if heard.as_ref().is_ok_and(|(report, _)| !report.versions.contains(&version)) {
            desired.unfit.push(format!(
                "{} has no etcd {version}: `quorate up --etcd PATH` installs it",
                host.spec.name
            ));
        }
    }
    let mut spec = register.cluster.spec.clone();
    // `up` has followed it.
    spec.bootstrap = None;
    desired.not_applied =
        [desired.unfit.clone(), not_applied(&spec, &Folder::new(AGENT).members(), "on hosts")].concat();
    // `up` stops the members for that: without them there is no engine to wake them.
    desired.asleep = false;
    let url = spec.backup.and_then(|backup| backup.store.url);
    if let Some(url) = url.filter(|url| url.starts_with("file:")) {
        desired.warnings.push(format!(
            "backups go to {url} on whichever host runs the engine: mount the same folder on all"
        ));
    }
    Ok(desired)
}

fn host(register: &Register, entry: &HostEntry, heard: &Heard) -> Host {
    let name = entry.spec.name.clone();
    Host {
        zone: entry.spec.zone.clone().unwrap_or_default(),
        occupied: register.member_on(entry).is_some(),
        leaving: entry.leaving,
        trouble: match heard {
            Ok((report, _)) => report.trouble.as_ref().map(|why| format!("{name}: {why}")),
            Err(error) => Some(error.to_string()),
        },
        name,
    }
}

/// Every member of the register is one, whether its host answers or not: the plan replaces one that is missing.
fn incarnation(
    register: &Register,
    member: &MemberEntry,
    host: &HostEntry,
    heard: &Heard,
    now: Timestamp,
) -> Incarnation {
    let (name, address) = (&host.spec.name, host.spec.address);
    let ahead = heard.as_ref().ok().map(|(_, ahead)| *ahead);
    let told = heard
        .as_ref()
        .ok()
        .and_then(|(report, _)| report.member.as_ref())
        .filter(|told| told.name == member.name);
    let trouble = self::host(register, host, heard).trouble;
    let unusable = trouble.clone().filter(|_| member.admission.is_none());
    let (process, data) = match told {
        Some(told) => (process_here(told.process.clone(), ahead.unwrap_or_default()), told.data),
        // As it was last known: then the engine still asks its etcd.
        None if member.started => {
            (Process::Running { since: member.created }, Data { started: true, present: true })
        }
        None => {
            let why = trouble.unwrap_or_else(|| format!("{name} makes its folder"));
            (Process::Blocked { why, at: member.created }, Data { started: false, present: false })
        }
    };
    let (recipe, advertised) =
        told.and_then(|told| told.made.clone()).unwrap_or_else(|| (member.recipe.clone(), address));
    let ports = register.ports(address);
    let mut peer_urls = ports.urls(Side::Peer, recipe.transport.peer.listen).into_iter();
    Incarnation {
        peer_url: peer_urls.next().unwrap_or_default(),
        second_peer_url: peer_urls.next(),
        client_url: ports.endpoint(&recipe.transport).client_url,
        admission: member.admission.clone(),
        supervised: true,
        behind: (advertised != address).then(|| format!("address: {advertised} → {address}")),
        ahead,
        misplaced: host.leaving.then(|| format!("its host {name} leaves")).or(unusable),
        draining: member.draining.map(Draining::seen),
        returned: member.returned,
        // The request is taken out of the register when it is done: the clocks of two hosts can't tell that.
        restart_requested: member.restart.then_some(now),
        replace_requested: member.replace,
        node: name.clone(),
        ..Incarnation::new(member.name.clone(), recipe, member.created, process, data)
    }
}

/// A moment of a clock that is so far ahead, by this one.
fn here(moment: Timestamp, ahead: SignedDuration) -> Timestamp {
    moment.checked_sub(ahead).unwrap_or(moment)
}

fn process_here(mut process: Process, ahead: SignedDuration) -> Process {
    if let Process::Running { since: at } | Process::Exited { at, .. } | Process::Blocked { at, .. } =
        &mut process
    {
        *at = here(*at, ahead);
    }
    process
}

fn snapshot_here(mut snapshot: Snapshot, ahead: SignedDuration) -> Snapshot {
    if let SnapshotState::Taken { at } | SnapshotState::Failed { at, .. } = &mut snapshot.state {
        *at = here(*at, ahead);
    }
    snapshot
}

//! Builds the observed state from the cluster state and the hosts' reports. Performs no I/O.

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
use crate::process::{applied::not_applied, backups::BackupsFile, folder::Folder, manifest::effective_spec};

/// Returns the credentials for connecting to the members.
pub(super) fn credentials(replica: &Replica, made: &OperatorCredentials) -> Result<Credentials> {
    let own = Sides::each(|side| OperatorIdentity::Signed(Box::new(replica.authorities(side))));
    Ok(made
        .credentials(&own, &Sides::default(), Policy::default().leaf_life)?
        .with_password(replica.password.clone()))
}

/// Builds the observed state. `heard` has one entry per host, in the order of the cluster state.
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
        backups: Some(
            Backups { newest, failure, recording: None }.checked(register.cluster.record.cluster_id, None),
        ),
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
        let mut instance = incarnation(register, member, host, heard, now);
        let mut endpoint = register.ports(host.spec.address).endpoint(&instance.transport);
        if let Some(peer_url) = &member.by_hand {
            // A manually started member cannot be reconfigured, so its options are treated as matching the
            // spec.
            instance.options = seen.desired.options.clone();
            instance.peer_url.clone_from(peer_url);
            instance.misplaced = Some("it was started manually".into());
            endpoint.metrics_url = None;
        } else if instance.data.started && (!member.started || instance.recipe() != member.recipe) {
            seen.first_starts.push(instance.name.clone());
        }
        seen.endpoints.insert(instance.name.clone(), endpoint);
        seen.incarnations.push(instance);
        let Ok((report, ahead)) = heard else { continue };
        seen.snapshots
            .extend(report.snapshots.iter().map(|snapshot| snapshot_in_local_time(snapshot.clone(), *ahead)));
        for side in Side::ALL {
            let converted = |leaf: &Leaf| Leaf { since: to_local_time(leaf.since, *ahead), ..leaf.clone() };
            seen.certificates.get_mut(side).leaves.extend(report.leaves.get(side).iter().map(converted));
        }
    }
    Ok(seen)
}

/// Returns the desired state for the accepted spec.
pub(super) fn desired(register: &Register, heard: &[Heard]) -> Result<Desired> {
    let transports: Vec<_> = register.members.iter().map(|member| member.recipe.transport.clone()).collect();
    let mut desired = effective_spec(&register.cluster, &transports).map_err(HostsError::Failed)?;
    if register.has_manual_members() {
        // Manually started members do not use TLS. TLS is enabled after they have all been replaced.
        desired.tls = Sides::default();
    }
    desired.rotate = register.rotate;
    desired.join_request = register.join_request;
    desired.replaces_misplaced = true;
    let version = desired.version;
    for (host, heard) in register.hosts.iter().zip(heard) {
        if heard.as_ref().is_ok_and(|(report, _)| !report.versions.contains(&version)) {
            desired.unfit.push(format!(
                "etcd {version} is not installed on {}: install it with `quorate up --etcd PATH`",
                host.spec.name
            ));
        }
    }
    let mut spec = register.cluster.spec.clone();
    // `up` has already applied spec.bootstrap.
    spec.bootstrap = None;
    desired.not_applied =
        [desired.unfit.clone(), not_applied(&spec, &Folder::new(AGENT).members(), "on hosts")].concat();
    // `up` implements spec.asleep by stopping the members. Without members, no agent could lead and wake them
    // up.
    desired.asleep = false;
    let url = spec.backup.and_then(|backup| backup.store.url);
    if let Some(url) = url.filter(|url| url.starts_with("file:")) {
        desired.warnings.push(format!(
            "backups are written to {url} on the host of the leading agent, which can change: mount the same \
             directory on all hosts"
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

/// Returns the observed state of a member. A member is reported even if its host is unreachable, because the
/// planner would replace a missing member.
fn incarnation(
    register: &Register,
    member: &MemberEntry,
    host: &HostEntry,
    heard: &Heard,
    now: Timestamp,
) -> Incarnation {
    let (name, address) = (&host.spec.name, host.spec.address);
    let ahead = heard.as_ref().ok().map(|(_, ahead)| *ahead);
    let reported = heard
        .as_ref()
        .ok()
        .and_then(|(report, _)| report.member.as_ref())
        .filter(|reported| reported.name == member.name);
    let trouble = self::host(register, host, heard).trouble;
    let unusable = trouble.clone().filter(|_| member.admission.is_none());
    let (process, data) = match reported {
        Some(reported) => {
            (process_in_local_time(reported.process.clone(), ahead.unwrap_or_default()), reported.data)
        }
        // Assume the last known state, so that the reconciler still queries this member's etcd.
        None if member.started => {
            (Process::Running { since: member.created }, Data { started: true, present: true })
        }
        None => {
            let why = trouble.unwrap_or_else(|| format!("{name} is still creating the member's directory"));
            (Process::Blocked { why, at: member.created }, Data { started: false, present: false })
        }
    };
    let (recipe, advertised) = reported
        .and_then(|reported| reported.made.clone())
        .unwrap_or_else(|| (member.recipe.clone(), address));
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
        misplaced: host.leaving.then(|| format!("its host {name} is being removed")).or(unusable),
        draining: member.draining.map(Draining::seen),
        returned: member.returned,
        // The request is cleared from the cluster state after the restart, because timestamps from two hosts
        // cannot be compared reliably.
        restart_requested: member.restart.then_some(now),
        replace_requested: member.replace,
        node: name.clone(),
        ..Incarnation::new(member.name.clone(), recipe, member.created, process, data)
    }
}

/// Converts a timestamp from a clock that is `ahead` of the local clock to local time.
fn to_local_time(moment: Timestamp, ahead: SignedDuration) -> Timestamp {
    moment.checked_sub(ahead).unwrap_or(moment)
}

fn process_in_local_time(mut process: Process, ahead: SignedDuration) -> Process {
    if let Process::Running { since: at } | Process::Exited { at, .. } | Process::Blocked { at, .. } =
        &mut process
    {
        *at = to_local_time(*at, ahead);
    }
    process
}

fn snapshot_in_local_time(mut snapshot: Snapshot, ahead: SignedDuration) -> Snapshot {
    if let SnapshotState::Taken { at } | SnapshotState::Failed { at, .. } = &mut snapshot.state {
        *at = to_local_time(*at, ahead);
    }
    snapshot
}

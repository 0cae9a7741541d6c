//! Builds the observed state from the cluster state and the hosts' reports. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use quorate_engine::Observed;
use quorate_etcd::{Credentials, OperatorCredentials, OperatorIdentity};
use quorate_plan::{
    Blocker, Data, Desired, Draining, Drift, DriftCause, EtcdVersion, Incarnation, PlatformKind, Policy,
    Process, Resources, Side, Sides, Snapshot, SnapshotState,
    backups::Backups,
    certificates::{Leaf, Source},
    configuration,
    hosts::{Host, zone_warning},
    status::OptionalPart,
    transport::AuthorityId,
};

use super::{
    client::{CallError, ReportResult},
    error::{HostsError, Result},
    extras::drain_notice,
    host_dir::AGENT,
    protocol::Report,
    share::Share,
    stored_state::{HostEntry, MemberEntry, Replica, StoredState},
};
use crate::process::{
    applied::{added_not_applied, not_applied, unusable_schedule},
    backups::BackupsFile,
    cluster_dir::ClusterDir,
    manifest::effective_spec,
    network::Network,
};

/// Returns the credentials for connecting to the members.
pub(super) fn credentials(replica: &Replica, credentials: &OperatorCredentials) -> Result<Credentials> {
    let identities = Sides::each(|side| OperatorIdentity::Signed(Box::new(replica.authorities(side))));
    Ok(Credentials {
        login: replica.login(),
        ..credentials.credentials(&identities, &Sides::default(), Policy::default().leaf_life)?
    })
}

/// Builds the observed state. `reports` has one entry per host, in the order of the cluster state.
pub(super) fn observed(
    replica: &Replica,
    reports: &[ReportResult],
    credentials: Credentials,
    now: Timestamp,
) -> Result<Observed> {
    let stored_state = &replica.register;
    let BackupsFile { newest, failure, .. } = stored_state.backups.clone();
    let failure = unusable_schedule(&stored_state.cluster.spec).or(failure);
    let failure = failure.or_else(|| Share::of(stored_state, reports)?.problem());
    let mut desired = desired(stored_state, reports)?;
    let certificates = Sides::each(|side| replica.authorities(side).observed());
    desired.ca_changes = Sides::each(|side| stored_state.ca_change(side, certificates.get(side)));
    stored_state.logins().mark(&mut desired.users, replica.password.as_ref());
    let hosts = stored_state
        .hosts
        .iter()
        .zip(reports)
        .map(|(entry, response)| host(stored_state, entry, response, desired.version));
    let mut seen = Observed {
        hosts: hosts.collect(),
        cluster: stored_state.cluster.name.clone(),
        uid: stored_state.cluster.uid.clone(),
        generation: Some(stored_state.cluster.generation),
        platform: PlatformKind::Hosts,
        record: stored_state.cluster.record.clone(),
        configurations: stored_state.extras.configurations.clone(),
        user_cas: user_cas(stored_state, &desired),
        desired,
        incarnations: Vec::new(),
        certificates,
        snapshots: Vec::new(),
        orphaned_volumes: Vec::new(),
        successor: None,
        backups: Some(
            Backups { newest, failure, recording: None }
                .checked(stored_state.cluster.record.cluster_id, None),
        ),
        restored: stored_state.cluster.restored.as_ref().map(|restored| restored.message.clone()),
        domain: None,
        credentials,
        endpoints: BTreeMap::new(),
        ready_by_kubelet: BTreeSet::new(),
        first_starts: Vec::new(),
    };
    seen.desired.warnings.extend(zone_warning(&seen.hosts));
    for ((host, response), state) in stored_state.hosts.iter().zip(reports).zip(&seen.hosts) {
        let Some(member) = stored_state.member_on(host) else {
            continue;
        };
        let mut instance = incarnation(stored_state, member, host, response, state.trouble.clone(), now);
        let mut endpoint = stored_state.site(&host.spec).endpoint(&instance.transport);
        if let Some(peer_url) = &member.by_hand {
            // The options of a manually started member can be neither read nor changed.
            let assumed =
                configuration::assumed(&seen.desired, &seen.configurations, instance.transport.clone());
            instance.options = assumed.options;
            instance.server_only = seen.desired.server_only;
            instance.has_unknown_template = true;
            instance.peer_url.clone_from(peer_url);
            instance.misplaced = Some("it was started manually".into());
            instance.keeps_address = true;
            endpoint.metrics_url = None;
        } else if instance.data.started && (!member.started || instance.template() != member.recipe) {
            seen.first_starts.push(instance.name.clone());
        }
        seen.endpoints.insert(instance.name.clone(), endpoint);
        seen.incarnations.push(instance);
        let Ok((report, ahead)) = response else {
            continue;
        };
        seen.snapshots.extend(
            report
                .snapshots
                .iter()
                .map(|snapshot| snapshot_in_local_time(snapshot.clone(), *ahead)),
        );
        for side in Side::ALL {
            let converted = |leaf: &Leaf| Leaf { since: to_local_time(leaf.since, *ahead), ..leaf.clone() };
            let certificates = seen.certificates.get_mut(side);
            certificates.leaves.extend(report.leaves.get(side).iter().map(converted));
            if let Some(fault) = report.certificate_faults.get(side) {
                certificates
                    .shortcoming
                    .get_or_insert_with(|| format!("{}: {fault}", host.spec.name));
            }
        }
    }
    Ok(seen)
}

/// Returns the failures of optional parts in the hosts' reports, each with the name of its host.
pub(super) fn optional_failures(
    state: &StoredState,
    responses: &[ReportResult],
) -> Vec<(OptionalPart, String)> {
    let reports = state
        .hosts
        .iter()
        .zip(responses)
        .filter_map(|(host, response)| Some((host, &response.as_ref().ok()?.0)));
    reports
        .flat_map(|(host, report)| {
            report
                .failures
                .iter()
                .map(|(part, reason)| (*part, format!("{}: {reason}", host.spec.name)))
        })
        .collect()
}

/// Returns the user's own CAs while a rotation replaces them. A certificate named `client` from such a CA must not get
/// the `root` role.
fn user_cas(state: &StoredState, desired: &Desired) -> BTreeSet<AuthorityId> {
    let is_rotating = desired.tls.client != Source::Given && state.trusts_own_ca(Side::Client);
    if is_rotating {
        state.extras.own_cas.clone()
    } else {
        BTreeSet::new()
    }
}

/// Returns the desired state for the accepted spec.
pub(super) fn desired(state: &StoredState, reports: &[ReportResult]) -> Result<Desired> {
    let transports: Vec<_> = state.members.iter().map(|member| member.recipe.transport.clone()).collect();
    let mut desired = effective_spec(&state.cluster, &transports).map_err(HostsError::Failed)?;
    if state.has_manual_members() {
        // Manually started members cannot follow a change of TLS, so it waits until they have been replaced.
        desired.tls = Sides::each(|side| {
            if *state.secured.get(side) {
                Source::Given
            } else {
                Source::None
            }
        });
        desired.client_plaintext = false;
        desired.server_only = false;
    }
    for side in Side::ALL {
        // The user's own CA is replaced only on request.
        if desired.tls.get(side).under_tls() && state.trusts_own_ca(side) && state.rotate.is_none() {
            *desired.tls.get_mut(side) = Source::Given;
        }
    }
    desired.rotate = state.rotate;
    desired.join_request = state.join_request;
    desired.replaces_misplaced = true;
    let version = desired.version;
    for (host, response) in state.hosts.iter().zip(reports) {
        if response.as_ref().is_ok_and(|(report, _)| !report.versions.contains(&version)) {
            desired.unfit.push(not_installed(version, &host.spec.name));
        }
        let is_too_old = response.as_ref().is_ok_and(|(report, _)| report.network.is_none());
        if is_too_old && state.site(&host.spec).network != Network::default() {
            let name = &host.spec.name;
            desired
                .unfit
                .push(format!("the agent on {name} is too old for its network settings: upgrade it"));
        }
    }
    let mut spec = state.cluster.spec.clone();
    // `up` has already applied spec.bootstrap.
    spec.bootstrap = None;
    desired.not_applied =
        [desired.unfit.clone(), not_applied(&spec, &ClusterDir::new(AGENT).members(), "on hosts")].concat();
    desired
        .not_applied
        .extend(added_not_applied(&state.added_fields().spec, "on hosts"));
    // `up` implements spec.asleep by stopping the members. Without members, no agent could lead and wake them
    // up.
    desired.asleep = false;
    Ok(desired)
}

fn host(state: &StoredState, entry: &HostEntry, response: &ReportResult, desired: EtcdVersion) -> Host {
    Host {
        name: entry.spec.name.clone(),
        zone: entry.spec.zone.clone().unwrap_or_default(),
        occupied: state.member_on(entry).is_some(),
        leaving: entry.leaving,
        trouble: problem(state, entry, response, desired),
    }
}

/// Returns why a host cannot manage its member or take a new one, and what to do about it.
fn problem(
    state: &StoredState,
    entry: &HostEntry,
    response: &ReportResult,
    desired: EtcdVersion,
) -> Option<String> {
    let name = &entry.spec.name;
    let drained = state.is_drained(name).then(|| drain_notice(name));
    let report = match response {
        Ok((report, _)) => report,
        Err(error @ CallError::Unreachable { .. }) => {
            let silent = format!(
                "host {name} is silent ({error}); check that it is switched on; if its address has changed, run \
                 `quorate host add {name}=ADDRESS`; if it is permanently lost, run `quorate host forget {name}`"
            );
            return Some([silent].into_iter().chain(drained).collect::<Vec<_>>().join("; "));
        }
        Err(error) => return Some(error.to_string()),
    };
    if let Some(reason) = &report.trouble {
        return Some(format!("{name}: {reason}"));
    }
    // The state of an admitted member explains these problems.
    if state.member_on(entry).is_some_and(|member| member.admission.is_some()) {
        return None;
    }
    // A new member gets the lowest version that the cluster runs.
    let version = state
        .members
        .iter()
        .map(|member| member.recipe.version)
        .min()
        .unwrap_or(desired);
    drained.or_else(|| (!report.versions.contains(&version)).then(|| not_installed(version, name)))
}

fn not_installed(version: EtcdVersion, host: &str) -> String {
    format!("etcd {version} is not installed on {host}: install it with `quorate up --etcd PATH`")
}

/// Returns the observed state of a member. A member is reported even if its host is unreachable, because the
/// planner would replace a missing member.
fn incarnation(
    state: &StoredState,
    member: &MemberEntry,
    host: &HostEntry,
    response: &ReportResult,
    problem: Option<String>,
    now: Timestamp,
) -> Incarnation {
    let (name, site) = (&host.spec.name, state.site(&host.spec));
    let ahead = response.as_ref().ok().map(|(_, ahead)| *ahead);
    let reported = response
        .as_ref()
        .ok()
        .and_then(|(report, _)| report.member.as_ref())
        .filter(|reported| reported.name == member.name);
    let unusable = problem.clone().filter(|_| member.admission.is_none());
    let is_unusable = reported.is_none() && !member.started && problem.is_some();
    let (process, data) = match reported {
        Some(reported) => {
            let mut data = Data::from(reported.data);
            if let Ok((Report { data_fault: Some(fault), .. }, _)) = response {
                data.contents = fault.clone().into();
            } else if let Ok((Report { integrity: Some(integrity), .. }, _)) = response {
                data.contents = quorate_plan::Contents::Inspected(*integrity);
            }
            (process_in_local_time(reported.process.clone(), ahead.unwrap_or_default()), data)
        }
        // Assume the last known state, so that the reconciler still queries this member's etcd.
        None if member.started => (Process::Running { since: member.created }, Data::known(true, true)),
        None => {
            let reason =
                problem.unwrap_or_else(|| format!("{name} is still creating the member's directory"));
            (Process::Blocked { why: reason, at: member.created }, Data::known(false, false))
        }
    };
    let is_stopped = response.as_ref().is_ok_and(|(report, _)| report.is_down)
        || (state.is_drained(name) && matches!(process, Process::Blocked { .. }));
    let created = reported.and_then(|reported| reported.made.clone());
    let network = response.as_ref().ok().and_then(|(report, _)| report.network.as_ref());
    let drift = created.as_ref().and_then(|(_, address)| {
        // An agent that is too old to report its settings could not change them either.
        let own = network.unwrap_or(&site.network);
        let advertised = own.dns_name.clone().unwrap_or_else(|| address.to_string());
        if advertised != site.host() {
            let message = format!("address: {advertised} → {}", site.host());
            Some(Drift::new(DriftCause::Address(advertised), message))
        } else if own.listen != site.network.listen {
            Some(Drift::new(DriftCause::Listeners, "listen addresses"))
        } else {
            (*own != site.network)
                .then(|| Drift::new(DriftCause::ClientCertificates, "requireClientCertificates"))
        }
    });
    let template = created.map_or_else(|| member.recipe.clone(), |(template, _)| template);
    let resources = reported.and(response.as_ref().ok()).map(|(report, ahead)| Resources {
        oom_killed: report.oom_killed.map(|at| to_local_time(at, *ahead)),
        space: report.space,
        stall: report.stall,
        database_revision: report.database_revision,
        ..Resources::default()
    });
    let mut peer_urls = site.urls(Side::Peer, template.transport.peer.listen).into_iter();
    Incarnation {
        peer_url: peer_urls.next().unwrap_or_default(),
        second_peer_url: peer_urls.next(),
        client_url: site.endpoint(&template.transport).client_url,
        admission: member.admission.clone(),
        supervised: true,
        supervisor_responded: response.is_ok(),
        blocker: is_unusable
            .then_some(Blocker::Manual)
            .or(is_stopped.then_some(Blocker::Stopped)),
        resources: resources.unwrap_or_default(),
        drift,
        clock_offset: ahead,
        misplaced: host.leaving.then(|| format!("its host {name} is being removed")).or(unusable),
        draining: member.draining.map(Draining::seen),
        returned: member.returned,
        // The request is cleared from the cluster state after the restart, because timestamps from two hosts
        // cannot be compared reliably.
        restart_requested: member.restart.then_some(now),
        replace_requested: member.replace,
        node: name.clone(),
        ..Incarnation::new(member.name.clone(), template, member.created, process, data)
    }
}

/// Converts a timestamp from a clock that is `ahead` of the local clock to local time.
fn to_local_time(time: Timestamp, ahead: SignedDuration) -> Timestamp {
    time.checked_sub(ahead).unwrap_or(time)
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

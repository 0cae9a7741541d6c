//! Builds the observed state from the cluster state and the hosts' reports. Performs no I/O.

use std::{collections::BTreeSet, net::IpAddr};

use jiff::{SignedDuration, Timestamp};
use quorate_etcd::{Credentials, OperatorCredentials, OperatorIdentity};
use quorate_plan::{
    Blocker, Contents, Data, Desired, Draining, Drift, DriftCause, EtcdVersion, Member, PlatformKind, Policy,
    ProblemKind, Process, Resources, Side, Sides, Snapshot, SnapshotState,
    backups::Backups,
    certificates::{Leaf, Source},
    configuration,
    hosts::{Host, zone_warning},
    status::OptionalPart,
    transport::CaId,
};
use quorate_reconciler::Observed;

use super::{
    client::{CallError, ReportResult},
    extras::drain_notice,
    host_dir::AGENT,
    protocol::{MemberReport, Report},
    share::StoreVisibility,
    stored_state::{HostEntry, MemberEntry, Replica, StoredState},
};
use crate::{
    error::{HostsError, Result},
    supervisor::{
        applied::{not_applied, unusable_schedule, unused_drain_policy},
        backups::BackupsFile,
        cluster_dir::ClusterDir,
        network::{MemberAddresses, Network},
        spec::effective_spec,
    },
};

/// Returns the credentials for connecting to the members.
pub(super) fn credentials(replica: &Replica, credentials: &OperatorCredentials) -> Result<Credentials> {
    let identities = Sides::each(|side| OperatorIdentity::Signed(Box::new(replica.authorities(side))));
    Ok(Credentials {
        login: replica.login(),
        ..credentials.credentials(&identities, &Sides::default(), Policy::default().certificate_lifetime)?
    })
}

/// Builds the observed state. `reports` has one entry per host, in the order of the cluster state.
pub(super) fn observed(
    replica: &Replica,
    reports: &[ReportResult],
    credentials: Credentials,
    now: Timestamp,
) -> Result<Observed> {
    let stored_state = &replica.state;
    let mut desired = desired(stored_state, reports)?;
    let certificates = Sides::each(|side| replica.authorities(side).observed());
    desired.ca_changes = Sides::each(|side| stored_state.ca_change(side, certificates.get(side)));
    stored_state.logins().mark(&mut desired.users, replica.password.as_ref());

    let hosts = stored_state
        .hosts
        .iter()
        .zip(reports)
        .map(|(entry, response)| host(stored_state, entry, response, desired.version));
    let mut observed = Observed {
        hosts: hosts.collect(),
        generation: Some(stored_state.cluster.generation),
        record: stored_state.cluster.record.clone(),
        configurations: stored_state.cluster.configurations.clone(),
        user_cas: user_cas(stored_state, &desired),
        certificates,
        backups: Some(backups(stored_state, reports)),
        restored: stored_state.cluster.restored.as_ref().map(|restored| restored.message.clone()),
        credentials,
        optional_failures: optional_failures(stored_state, reports),
        replaced_exposed_members: stored_state.extras.replaced_exposed_members,
        user_passwords: stored_state.logins().passwords(replica.password.as_ref()),
        ..Observed::new(
            PlatformKind::Hosts,
            stored_state.cluster.name.clone(),
            stored_state.cluster.uid.clone(),
            desired,
        )
    };
    observed.desired.report(ProblemKind::Warning, zone_warning(&observed.hosts));

    for (host, response) in stored_state.hosts.iter().zip(reports) {
        let Some(member) = stored_state.member_on(host) else {
            continue;
        };

        add_member(&mut observed, stored_state, member, host, response, now);
        if let Ok((report, ahead)) = response {
            add_snapshots_and_certificates(&mut observed, host, report, *ahead);
        }
    }

    Ok(observed)
}

fn backups(state: &StoredState, reports: &[ReportResult]) -> Backups {
    let BackupsFile { newest, failure, .. } = state.backups.clone();
    let failure = unusable_schedule(&state.cluster.spec)
        .or(failure)
        .or_else(|| StoreVisibility::from_reports(state, reports)?.problem());

    Backups { access: None, newest, failure, recording: None }.checked(state.cluster.record.cluster_id, None)
}

fn add_member(
    observed: &mut Observed,
    state: &StoredState,
    member: &MemberEntry,
    host: &HostEntry,
    response: &ReportResult,
    now: Timestamp,
) {
    let problem = problem(state, host, response, observed.desired.version);
    let mut observation = member_from_report(state, member, host, response, problem, now);
    let mut endpoint = state.site(&host.spec).endpoint(&observation.transport);

    if let Some(peer_url) = &member.manual_peer_url {
        // The options of a manually started member can be neither read nor changed.
        let assumed = configuration::assumed(
            &observed.desired,
            &observed.configurations,
            observation.transport.clone(),
        );
        observation.options = assumed.options;
        observation.server_only = observed.desired.server_only;
        observation.has_unknown_template = true;
        observation.peer_url.clone_from(peer_url);
        observation.misplaced = Some("it was started manually".into());
        observation.keeps_address = true;
        endpoint.metrics_url = None;
    } else if observation.data.started && (!member.started || observation.template() != member.template) {
        observed.first_starts.push(observation.name.clone());
    }

    observed.endpoints.insert(observation.name.clone(), endpoint);
    observed.members.push(observation);
}

fn add_snapshots_and_certificates(
    observed: &mut Observed,
    host: &HostEntry,
    report: &Report,
    ahead: SignedDuration,
) {
    for snapshot in &report.snapshots {
        observed.snapshots.push(snapshot_in_local_time(snapshot.clone(), ahead));
    }

    for side in Side::ALL {
        let certificates = observed.certificates.get_mut(side);
        for leaf in report.leaf_certificates.get(side) {
            certificates
                .leaf_certificates
                .push(Leaf { since: to_local_time(leaf.since, ahead), ..leaf.clone() });
        }
        if let Some(fault) = report.certificate_faults.get(side) {
            certificates
                .defect
                .get_or_insert_with(|| format!("{}: {fault}", host.spec.name));
        }
    }
}

/// Returns the failures of optional parts in the hosts' reports, each with the name of its host.
fn optional_failures(state: &StoredState, responses: &[ReportResult]) -> Vec<(OptionalPart, String)> {
    let mut failures = Vec::new();
    for (host, response) in state.hosts.iter().zip(responses) {
        let Ok((report, _)) = response else {
            continue;
        };
        for (part, reason) in &report.failures {
            failures.push((*part, format!("{}: {reason}", host.spec.name)));
        }
    }
    failures
}

/// Returns the user's own CAs while a rotation replaces them. A certificate named `client` from such a CA must not get
/// the `root` role.
fn user_cas(state: &StoredState, desired: &Desired) -> BTreeSet<CaId> {
    let is_rotating = desired.tls.client != Source::Given && state.trusts_own_ca(Side::Client);
    if is_rotating {
        state.extras.own_cas.clone()
    } else {
        BTreeSet::new()
    }
}

/// Returns the desired state for the accepted spec.
pub(super) fn desired(state: &StoredState, reports: &[ReportResult]) -> Result<Desired> {
    let transports: Vec<_> = state.members.iter().map(|member| member.template.transport.clone()).collect();
    let mut desired = effective_spec(&state.cluster, &transports, state.cluster.configurations.security)
        .map_err(HostsError::Failed)?;

    if state.has_manual_members() {
        // Manually started members cannot follow a change of TLS, so it waits until they have been replaced.
        desired.tls = Sides::each(|side| {
            if *state.uses_tls.get(side) {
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
    desired.report(ProblemKind::Unfit, unmet_requirements(state, reports, desired.version));

    let mut spec = state.cluster.spec.clone();
    // `up` has already applied spec.bootstrap.
    spec.bootstrap = None;
    desired.report(ProblemKind::Invalid, not_applied(&spec, &ClusterDir::new(AGENT).members(), "on hosts"));
    desired.report(ProblemKind::Invalid, unused_drain_policy(&spec, "on hosts"));

    // `up` implements spec.asleep by stopping the members. Without members, no agent could lead and wake them
    // up.
    desired.asleep = false;
    Ok(desired)
}

/// Returns the reasons why hosts that respond cannot run the desired configuration.
fn unmet_requirements(state: &StoredState, reports: &[ReportResult], version: EtcdVersion) -> Vec<String> {
    let mut reasons = Vec::new();
    for (host, response) in state.hosts.iter().zip(reports) {
        let Ok((report, _)) = response else {
            continue;
        };

        if !report.versions.contains(&version) {
            reasons.push(not_installed(version, &host.spec.name));
        }
    }
    reasons
}

fn host(state: &StoredState, entry: &HostEntry, response: &ReportResult, desired: EtcdVersion) -> Host {
    Host {
        name: entry.spec.name.clone(),
        zone: entry.spec.zone.clone().unwrap_or_default(),
        occupied: state.member_on(entry).is_some(),
        leaving: entry.leaving,
        problem: problem(state, entry, response, desired),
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
    let report = match response {
        Ok((report, _)) => report,
        Err(error @ CallError::Unreachable { .. }) => {
            let mut message = format!(
                "host {name} is unreachable ({error}); check that it is switched on; if its address has changed, run \
                 `quorate host add {name}=ADDRESS`; if it is permanently lost, run `quorate host forget {name}`"
            );
            if state.is_drained(name) {
                message += &format!("; {}", drain_notice(name));
            }
            return Some(message);
        }
        Err(error) => return Some(error.to_string()),
    };

    if let Some(reason) = &report.problem {
        return Some(format!("{name}: {reason}"));
    }

    // The state of an admitted member explains these problems.
    if state.member_on(entry).is_some_and(|member| member.admission.is_some()) {
        return None;
    }
    if state.is_drained(name) {
        return Some(drain_notice(name));
    }

    // A new member gets the lowest version that the cluster runs.
    let version = state
        .members
        .iter()
        .map(|member| member.template.version)
        .min()
        .unwrap_or(desired);
    if !report.versions.contains(&version) {
        return Some(not_installed(version, name));
    }

    None
}

fn not_installed(version: EtcdVersion, host: &str) -> String {
    format!("etcd {version} is not installed on {host}: install it with `quorate up --etcd PATH`")
}

/// Returns the observed state of a member. A member is reported even if its host is unreachable, because the
/// planner would replace a missing member.
fn member_from_report(
    state: &StoredState,
    member: &MemberEntry,
    host: &HostEntry,
    response: &ReportResult,
    problem: Option<String>,
    now: Timestamp,
) -> Member {
    let name = &host.spec.name;
    let site = state.site(&host.spec);
    let report = response.as_ref().ok().map(|(report, _)| report);
    let ahead = response.as_ref().ok().map(|(_, ahead)| *ahead);
    let member_report = report
        .and_then(|report| report.member.as_ref())
        .filter(|reported| reported.name == member.name);

    let (process, data, resources) = match (response, member_report) {
        (Ok((report, ahead)), Some(member_report)) => (
            process_in_local_time(member_report.process.clone(), *ahead),
            reported_data(report, member_report),
            reported_resources(report, *ahead),
        ),
        // Such an agent carries out orders, so it may have started a member that is not recorded as started.
        (Err(error @ CallError::TooOld { .. }), _) if !member.started => (
            Process::Blocked { reason: error.to_string(), at: now },
            Data { started: false, contents: Contents::Unreadable(error.to_string()) },
            Resources::default(),
        ),
        _ => {
            let (process, data) = assumed_state(member, name, problem.clone());
            (process, data, Resources::default())
        }
    };

    let is_unusable = member_report.is_none() && !member.started && problem.is_some();
    let is_stopped = report.is_some_and(|report| report.is_down)
        || (state.is_drained(name) && matches!(process, Process::Blocked { .. }));
    let blocker = if is_unusable {
        Some(Blocker::Manual)
    } else if is_stopped {
        Some(Blocker::Stopped)
    } else {
        None
    };

    let is_agent_too_old = matches!(response, Err(CallError::TooOld { .. }));
    let misplaced = if host.leaving {
        Some(format!("its host {name} is being removed"))
    } else if member.admission.is_none() && !is_agent_too_old {
        problem
    } else {
        None
    };

    let (template, drift) = match (report, member_report.and_then(|reported| reported.config.clone())) {
        (Some(report), Some((template, address))) => (template, drift(&site, address, &report.network)),
        _ => (member.template.clone(), None),
    };
    let mut peer_urls = site.urls(Side::Peer, template.transport.peer.listen).into_iter();

    Member {
        peer_url: peer_urls.next().unwrap_or_default(),
        second_peer_url: peer_urls.next(),
        client_url: site.endpoint(&template.transport).client_url,
        admission: member.admission.clone(),
        supervised: true,
        supervisor_responded: response.is_ok(),
        blocker,
        resources,
        drift,
        clock_offset: ahead,
        misplaced,
        draining: member.draining.map(Draining::seen),
        returned: member.returned,
        // The request is cleared from the cluster state after the restart, because timestamps from two hosts
        // cannot be compared reliably.
        restart_requested: member.restart.then_some(now),
        replace_requested: member.replace,
        node: name.clone(),
        ..Member::new(member.name.clone(), template, member.created, process, data)
    }
}

fn reported_data(report: &Report, member: &MemberReport) -> Data {
    let mut data = Data::known(member.data.started, member.data.present);
    if let Some(fault) = &report.data_fault {
        data.contents = fault.clone().into();
    } else if let Some(integrity) = report.integrity {
        data.contents = Contents::Inspected(integrity);
    }
    data
}

fn reported_resources(report: &Report, ahead: SignedDuration) -> Resources {
    Resources {
        oom_killed: report.oom_killed.map(|at| to_local_time(at, ahead)),
        space: report.space,
        stall: report.stall,
        database_revision: report.database_revision,
        ..Resources::default()
    }
}

/// Returns the state of a member that its host has not reported.
fn assumed_state(member: &MemberEntry, host: &str, problem: Option<String>) -> (Process, Data) {
    // Assume the last known state, so that the reconciler still queries this member's etcd.
    if member.started {
        return (Process::Running { since: member.created }, Data::known(true, true));
    }

    let reason = problem.unwrap_or_else(|| format!("{host} is still creating the member's directory"));
    (Process::Blocked { reason, at: member.created }, Data::known(false, false))
}

/// Returns how the reported address and network settings of a member differ from the desired `site`.
fn drift(site: &MemberAddresses, address: IpAddr, network: &Network) -> Option<Drift> {
    let advertised = network.dns_name.clone().unwrap_or_else(|| address.to_string());

    if advertised != site.host() {
        let message = format!("address: {advertised} → {}", site.host());
        Some(Drift::new(DriftCause::Address(advertised), message))
    } else if network.listen != site.network.listen {
        Some(Drift::new(DriftCause::Listeners, "listen addresses"))
    } else if *network != site.network {
        Some(Drift::new(DriftCause::ClientCertificates, "requireClientCertificates"))
    } else {
        None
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

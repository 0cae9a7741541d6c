//! `quorate status` and `quorate member list`: the output formats.

mod summary;

use std::io::stdout;

use indicatif::HumanBytes;
use quorate_plan::{
    backups::Restorable,
    status::{
        ClusterStatus, Condition, ConditionType, MemberStatus, OperationStatus, Reason, Role, SideStatus,
    },
};
use quorate_util::yaml;
use serde::Serialize;

use super::{exit::CommandError, layout::Layout, table};
use crate::cli::{ListOutput, Output};

const LIST_HEADER: [&str; 6] = ["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"];
const CONDITION_HEADER: [&str; 4] = ["CONDITION", "STATUS", "REASON", "MESSAGE"];

/// Formats a status for output.
pub(crate) fn status_text(status: &ClusterStatus, output: Output) -> Result<String, CommandError> {
    Ok(match output {
        Output::Json => serde_json::to_string_pretty(status)? + "\n",
        Output::Yaml => yaml::to_string(status)?,
        Output::Table => match Layout::for_stdout() {
            Layout::Full => status_table(status, false),
            Layout::Fitted(width) => summary::text(status, width),
        },
        Output::Wide => status_table(status, true),
    })
}

/// Formats the member list with the columns of `etcdctl member list`.
pub(crate) fn list_text(status: &ClusterStatus, output: ListOutput) -> Result<String, CommandError> {
    let mut members: Vec<&MemberStatus> =
        status.members.iter().filter(|member| member.id.is_some()).collect();
    // etcdctl sorts by numeric ID. For hex strings without padding, that is by length and then by text.
    members.sort_by_key(|member| member.id.as_ref().map(|id| (id.len(), id)));

    let rows: Vec<Vec<String>> = members.iter().map(|member| etcdctl_row(member)).collect();
    Ok(match output {
        ListOutput::Simple => simple_list(&rows, Layout::for_stdout()),
        ListOutput::Table => table::framed(&LIST_HEADER, &rows),
        ListOutput::Json => {
            let list = etcdctl_list(status, &members);
            serde_json::to_string(&list)? + "\n"
        }
    })
}

/// Formats the lines of etcdctl, or a table if a terminal would wrap them.
fn simple_list(rows: &[Vec<String>], layout: Layout) -> String {
    let lines: String = rows.iter().map(|row| row.join(", ") + "\n").collect();
    if layout.has_room_for(&lines) {
        return lines;
    }
    layout.table(&LIST_HEADER, rows, &["CLIENT ADDRS", "IS LEARNER", "ID", "STATUS", "PEER ADDRS"])
}

fn etcdctl_row(member: &MemberStatus) -> Vec<String> {
    let started = member.role() != Some(Role::Unstarted);
    vec![
        member.id.clone().unwrap_or_default(),
        if started { "started" } else { "unstarted" }.to_owned(),
        if started { member.name.clone() } else { String::new() },
        member.peer_url.clone(),
        if started {
            member.client_url.clone()
        } else {
            String::new()
        },
        (member.role() == Some(Role::Learner)).to_string(),
    ]
}

/// The output of `etcdctl member list -w json`: the same fields in the same order, omitting false and empty
/// values.
#[derive(Serialize)]
struct EtcdctlList<'a> {
    header: EtcdctlHeader,
    members: Vec<EtcdctlMember<'a>>,
}

#[derive(Serialize)]
struct EtcdctlHeader {
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_id: Option<u64>,
    /// The list is read through the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    member_id: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    raft_term: Option<i64>,
}

#[derive(Serialize)]
struct EtcdctlMember<'a> {
    #[serde(rename = "ID")]
    id: Option<u64>,
    #[serde(skip_serializing_if = "str::is_empty")]
    name: &'a str,
    #[serde(rename = "peerURLs")]
    peer_urls: [&'a str; 1],
    #[serde(rename = "clientURLs", skip_serializing_if = "Option::is_none")]
    client_urls: Option<[&'a str; 1]>,
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
}

fn etcdctl_list<'a>(status: &'a ClusterStatus, members: &[&'a MemberStatus]) -> EtcdctlList<'a> {
    let leader = status.members.iter().find(|member| member.role() == Some(Role::Leader));
    EtcdctlList {
        header: EtcdctlHeader {
            cluster_id: parse_id(status.cluster_id.as_deref()),
            member_id: parse_id(leader.and_then(|member| member.id.as_deref())),
            raft_term: status.term,
        },
        members: members.iter().copied().map(etcdctl_member).collect(),
    }
}

fn etcdctl_member(member: &MemberStatus) -> EtcdctlMember<'_> {
    let has_started = member.role() != Some(Role::Unstarted);
    EtcdctlMember {
        id: parse_id(member.id.as_deref()),
        name: if has_started { &member.name } else { "" },
        peer_urls: [&member.peer_url],
        client_urls: has_started.then_some([&member.client_url]),
        is_learner: member.role() == Some(Role::Learner),
    }
}

fn parse_id(id: Option<&str>) -> Option<u64> {
    u64::from_str_radix(id?, 16).ok()
}

/// Returns the number of ready members, or `?` if the cluster could not be observed.
pub(crate) fn ready_members(status: &ClusterStatus) -> String {
    match status.reason(ConditionType::Available) {
        Some(Reason::NotObserved | Reason::Unreachable) => "?".to_owned(),
        _ => status.ready_members.to_string(),
    }
}

fn status_table(status: &ClusterStatus, wide: bool) -> String {
    let mut sections = vec![headline(status), members_table(&status.members, wide)];
    sections.extend(certificates_table(status, Layout::Full));
    sections.extend(restorable_table(status, Layout::Full));
    sections.push(conditions_table(&status.conditions));
    sections.extend(operation_line(status));
    sections.extend(defragmentation_line(status));
    sections.join("\n")
}

fn defragmentation_line(status: &ClusterStatus) -> Option<String> {
    Some(format!("Defragmentation is postponed until {}\n", status.next_defragmentation.as_ref()?))
}

fn headline(status: &ClusterStatus) -> String {
    format!(
        "cluster {}  version {}  ready {}/{}  leader {}  term {}\n",
        status.cluster_id.as_deref().unwrap_or("(forming)"),
        status.version.as_deref().unwrap_or("-"),
        ready_members(status),
        status.size,
        status.leader.as_deref().unwrap_or("-"),
        table::or_dash(status.term),
    )
}

fn members_table(members: &[MemberStatus], wide: bool) -> String {
    let mut header = vec![
        "NAME",
        "ID",
        "ROLE",
        "READY",
        "VERSION",
        "PEER URL",
        "CLIENT URL",
        "DB SIZE",
        "RAFT INDEX",
        "ALARMS",
    ];
    if wide {
        header.extend(["IN USE", "NODE", "MESSAGE"]);
    }

    let rows: Vec<_> = members.iter().map(|member| member_row(member, wide)).collect();
    table::columns(&header, &rows)
}

fn certificates_table(status: &ClusterStatus, layout: Layout) -> Option<String> {
    let certificates = status.certificates.as_ref()?;

    let mut rows = Vec::new();
    if let Some(side) = &certificates.peer {
        rows.push(certificates_row("peer", side));
    }
    if let Some(side) = &certificates.client {
        rows.push(certificates_row("client", side));
    }

    let header = ["CERTIFICATES", "SOURCE", "EXPIRES", "CA", "CA EXPIRES", "ROTATION"];
    Some(layout.table(&header, &rows, &["CA EXPIRES", "CA"]))
}

fn restorable_table(status: &ClusterStatus, layout: Layout) -> Option<String> {
    let range = status.backup.as_ref()?.restorable.as_deref()?;
    let Restorable { timeline, from, until, from_revision, until_revision, checked, .. } = range.clone();

    let header = ["TIMELINE", "RESTORABLE FROM", "UNTIL", "REVISIONS", "CHECKED"];
    let row = vec![timeline, from, until, format!("{from_revision}-{until_revision}"), checked];
    Some(layout.table(&header, &[row], &["REVISIONS", "TIMELINE", "CHECKED"]))
}

fn conditions_table(conditions: &[Condition]) -> String {
    let rows: Vec<_> = conditions
        .iter()
        .map(|condition| condition_row(condition, condition.message.clone()))
        .collect();
    table::columns(&CONDITION_HEADER, &rows)
}

fn condition_row(condition: &Condition, message: String) -> Vec<String> {
    vec![colored(condition), condition.status.clone(), condition.reason.clone(), message]
}

fn operation_line(status: &ClusterStatus) -> Option<String> {
    let operation = status.operation.as_ref()?;
    Some(format!("{}: {}\n", operation_title(operation), operation.reason))
}

fn operation_title(operation: &OperationStatus) -> String {
    let member = operation.member.as_deref().unwrap_or("-");
    let since = operation
        .since
        .as_deref()
        .map(|since| format!(" since {since}"))
        .unwrap_or_default();
    format!("operation {} of {member}{since}", operation.kind)
}

fn certificates_row(name: &str, side: &SideStatus) -> Vec<String> {
    vec![
        name.to_owned(),
        side.source.clone(),
        table::or_dash(side.expires.as_ref()),
        table::or_dash(side.authority.as_ref()),
        table::or_dash(side.authority_expires.as_ref()),
        table::or_dash(side.step.as_ref()),
    ]
}

fn member_row(member: &MemberStatus, wide: bool) -> Vec<String> {
    let dash = || "-".to_owned();

    let mut cells = vec![
        member.name.clone(),
        member.id.clone().unwrap_or_else(dash),
        member.role.clone(),
        member.ready.to_string(),
        member.version.clone().unwrap_or_else(dash),
        member.peer_url.clone(),
        member.client_url.clone(),
        bytes(member.db_size),
        member.raft_index.map_or_else(dash, |index| index.to_string()),
        if member.alarms.is_empty() {
            dash()
        } else {
            member.alarms.join(",")
        },
    ];

    if wide {
        cells.push(bytes(member.db_size_in_use));
        cells.push(if member.node.is_empty() {
            dash()
        } else {
            member.node.clone()
        });
        cells.push(member.message.clone().unwrap_or_else(dash));
    }
    cells
}

fn bytes(size: Option<i64>) -> String {
    table::or_dash(size.and_then(|size| u64::try_from(size).ok()).map(HumanBytes))
}

/// Colors a condition type: red if it indicates a problem, otherwise green.
fn colored(condition: &Condition) -> String {
    let kind = &condition.kind;
    if !table::use_colors(&stdout()) {
        return kind.to_owned();
    }

    if is_healthy(condition) {
        table::green(kind)
    } else {
        table::red(kind)
    }
}

fn is_healthy(condition: &Condition) -> bool {
    use ConditionType::{
        AtRisk, CpuPressure, Degraded, Evicted, MemoryPressure, Paused, Progressing, QuorumLost, Stalled,
    };

    match condition.kind() {
        Some(Progressing) => condition.reason() != Some(Reason::RolloutStopped),
        Some(Paused) => true,
        Some(Stalled) => !condition.is_true(),
        Some(Degraded | QuorumLost | AtRisk | MemoryPressure | CpuPressure | Evicted) => condition.is_false(),
        _ => condition.is_true(),
    }
}

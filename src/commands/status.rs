//! `quorate status` and `quorate member list`: the output formats, and the status file of local mode.

use std::io::stdout;

use indicatif::HumanBytes;
use jiff::Timestamp;
use quorate_hosts::process::{cluster_dir::ClusterDir, heartbeat, lock::Lock};
use quorate_plan::{
    backups::Restorable,
    status::{
        ClusterStatus, Condition, ConditionType, MAX_AGE, MemberStatus, Reason, Role, SideStatus, unobserved,
        with_age,
    },
};
use quorate_util::{files, yaml};
use serde::Serialize;

use super::{
    ListOutput, Output,
    exit::{CommandError, ExitCode},
    table,
};

/// Formats a status for output.
pub(super) fn status_text(status: &ClusterStatus, output: Output) -> Result<String, CommandError> {
    Ok(match output {
        Output::Json => serde_json::to_string_pretty(status)? + "\n",
        Output::Yaml => yaml::to_string(status)?,
        Output::Table => status_table(status, false),
        Output::Wide => status_table(status, true),
    })
}

/// Formats the member list with the columns of `etcdctl member list`.
pub(super) fn list_text(status: &ClusterStatus, output: ListOutput) -> Result<String, CommandError> {
    let mut members: Vec<&MemberStatus> =
        status.members.iter().filter(|member| member.id.is_some()).collect();
    // etcdctl sorts by numeric ID. For hex strings without padding, that is by length and then by text.
    members.sort_by_key(|member| member.id.as_ref().map(|id| (id.len(), id)));
    let rows: Vec<Vec<String>> = members.iter().map(|member| etcdctl_row(member)).collect();
    Ok(match output {
        ListOutput::Simple => rows.iter().map(|row| row.join(", ") + "\n").collect(),
        ListOutput::Table => {
            table::framed(&["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"], &rows)
        }
        ListOutput::Json => {
            let list = etcdctl_list(status, &members);
            serde_json::to_string(&list)? + "\n"
        }
    })
}

/// Like [`read`], but shows the status as unobserved if a running `quorate up` has stopped confirming it.
pub(super) fn current(dir: &ClusterDir) -> Result<ClusterStatus, CommandError> {
    let status = read(dir)?;
    let Some(age) = heartbeat::age(dir).filter(|age| *age > MAX_AGE && Lock::is_held(dir)) else {
        return Ok(status);
    };
    let cause = heartbeat::obstacle(dir).unwrap_or("`quorate up` makes no progress; check its log".into());
    Ok(unobserved(Some(&status), &with_age(&cause, age), Timestamp::now()))
}

/// Reads the status that `quorate up` last wrote.
pub(super) fn read(dir: &ClusterDir) -> Result<ClusterStatus, CommandError> {
    let status = files::read_yaml(&dir.status())?;
    status.ok_or_else(|| {
        let root = quorate_util::subprocess::quoted(dir.root().display());
        if Lock::is_held(dir) {
            return CommandError::failed(match heartbeat::obstacle(dir) {
                Some(obstacle) => format!("there is no status, because {obstacle}"),
                None => format!(
                    "`quorate up` is running in {root} but has not written a status yet; if this persists, check its log"
                ),
            });
        }
        if super::cluster_dir::is_unused(dir) {
            return CommandError::no_cluster(dir);
        }
        CommandError::new(
            ExitCode::NotFound,
            format!(
                "no cluster status found in {root}; start the cluster with `quorate up --dir {root}`, or specify \
                 another directory with --dir"
            ),
        )
    })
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
    let number = |id: Option<&String>| id.and_then(|id| u64::from_str_radix(id, 16).ok());
    let leader = status.members.iter().find(|member| member.role() == Some(Role::Leader));
    let member = |member: &&'a MemberStatus| {
        let started = member.role() != Some(Role::Unstarted);
        EtcdctlMember {
            id: number(member.id.as_ref()),
            name: if started { &member.name } else { "" },
            peer_urls: [&member.peer_url],
            client_urls: started.then_some([&member.client_url]),
            is_learner: member.role() == Some(Role::Learner),
        }
    };
    EtcdctlList {
        header: EtcdctlHeader {
            cluster_id: number(status.cluster_id.as_ref()),
            member_id: number(leader.and_then(|member| member.id.as_ref())),
            raft_term: status.term,
        },
        members: members.iter().map(member).collect(),
    }
}

/// Returns the number of ready members, or `?` if the cluster could not be observed.
pub(super) fn ready_members(status: &ClusterStatus) -> String {
    match status.reason(ConditionType::Available) {
        Some(Reason::NotObserved | Reason::Unreachable) => "?".to_owned(),
        _ => status.ready_members.to_string(),
    }
}

fn status_table(status: &ClusterStatus, wide: bool) -> String {
    let dash = || "-".to_owned();
    let mut text = format!(
        "cluster {}  version {}  ready {}/{}  leader {}  term {}\n\n",
        status.cluster_id.as_deref().unwrap_or("(forming)"),
        status.version.as_deref().unwrap_or("-"),
        ready_members(status),
        status.size,
        status.leader.as_deref().unwrap_or("-"),
        status.term.map_or_else(dash, |term| term.to_string()),
    );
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
    let rows: Vec<_> = status.members.iter().map(|member| row(member, wide)).collect();
    text.push_str(&table::columns(&header, &rows));
    if let Some(certificates) = &status.certificates {
        let sides = [("peer", &certificates.peer), ("client", &certificates.client)].into_iter();
        let rows: Vec<_> = sides
            .filter_map(|(name, side)| Some(certificates_row(name, side.as_ref()?)))
            .collect();
        text.push('\n');
        let header = ["CERTIFICATES", "SOURCE", "EXPIRES", "CA", "CA EXPIRES", "ROTATION"];
        text.push_str(&table::columns(&header, &rows));
    }
    if let Some(range) = status.backup.as_ref().and_then(|backup| backup.restorable.as_deref()) {
        let Restorable { timeline, from, until, from_revision, until_revision, checked, .. } = range.clone();
        let row = vec![timeline, from, until, format!("{from_revision}-{until_revision}"), checked];
        text.push('\n');
        text.push_str(&table::columns(
            &["TIMELINE", "RESTORABLE FROM", "UNTIL", "REVISIONS", "CHECKED"],
            &[row],
        ));
    }
    text.push('\n');
    let row = |condition: &Condition| {
        let Condition { status, reason, message, .. } = condition;
        vec![colored(condition), status.clone(), reason.clone(), message.clone()]
    };
    let rows: Vec<_> = status.conditions.iter().map(row).collect();
    text.push_str(&table::columns(&["CONDITION", "STATUS", "REASON", "MESSAGE"], &rows));
    if let Some(operation) = &status.operation {
        let member = operation.member.as_deref().unwrap_or("-");
        let since = operation
            .since
            .as_deref()
            .map(|since| format!(" since {since}"))
            .unwrap_or_default();
        text.push_str(&format!("\noperation {} of {member}{since}: {}\n", operation.kind, operation.reason));
    }
    text
}

fn certificates_row(name: &str, side: &SideStatus) -> Vec<String> {
    let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    vec![
        name.to_owned(),
        side.source.clone(),
        or_dash(&side.expires),
        or_dash(&side.authority),
        or_dash(&side.authority_expires),
        or_dash(&side.step),
    ]
}

fn row(member: &MemberStatus, wide: bool) -> Vec<String> {
    let dash = || "-".to_owned();
    let bytes = |size: Option<i64>| {
        size.and_then(|size| u64::try_from(size).ok())
            .map_or_else(dash, |size| HumanBytes(size).to_string())
    };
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

/// Colors a condition type: red if it indicates a problem, otherwise green.
///
/// Both colors add the same number of invisible characters, so the columns stay aligned.
fn colored(condition: &Condition) -> String {
    let kind = &condition.kind;
    if !table::use_colors(&stdout()) {
        return kind.to_owned();
    }
    let good = match condition.kind() {
        Some(ConditionType::Progressing | ConditionType::Paused) => true,
        Some(ConditionType::Degraded | ConditionType::QuorumLost) => condition.is_false(),
        _ => condition.is_true(),
    };
    if good { table::green(kind) } else { table::red(kind) }
}

//! The status on a terminal: the columns that fit, the conditions that need attention, and each message once.

use quorate_plan::status::{ClusterStatus, Condition, ConditionType, MemberStatus, Reason};

use super::{
    CONDITION_HEADER, bytes, certificates_table, condition_row, defragmentation_line, is_healthy,
    operation_title, ready_members, restorable_table,
};
use crate::cli::ui::{layout::Layout, table::or_dash};

/// Formats a status for a terminal with `width` columns.
pub(super) fn text(status: &ClusterStatus, width: usize) -> String {
    let layout = Layout::Fitted(width);

    let mut sections = vec![headline(status)];
    if !status.members.is_empty() {
        sections.push(members_table(&status.members, layout));
    }
    sections.extend(certificates_table(status, layout));
    sections.extend(restorable_table(status, layout));

    let mut messages = Messages::default();
    sections.push(conditions(&status.conditions, &mut messages, layout));
    if let Some(operation) = &status.operation {
        let mut text = operation_title(operation);
        if messages.source_of(&operation.reason).is_none() {
            text += &format!(": {}", operation.reason);
        }
        sections.push(layout.paragraph("", &text));
    }
    sections.extend(defragmentation_line(status));

    sections.join("\n")
}

fn headline(status: &ClusterStatus) -> String {
    format!(
        "cluster {}  version {}  ready {}/{}  term {}\n",
        status.cluster_id.as_deref().unwrap_or("(forming)"),
        or_dash(status.version.as_ref()),
        ready_members(status),
        status.size,
        or_dash(status.term),
    )
}

fn members_table(members: &[MemberStatus], layout: Layout) -> String {
    let header = ["NAME", "ID", "ROLE", "READY", "VERSION", "NODE", "CLIENT URL", "DB SIZE", "ALARMS"];
    let rows = Vec::from_iter(members.iter().map(member_row));
    layout.table(&header, &rows, &["CLIENT URL", "NODE", "ID"])
}

fn member_row(member: &MemberStatus) -> Vec<String> {
    let cells = [
        member.name.clone(),
        or_dash(member.id.as_ref()),
        member.role.clone(),
        member.ready.to_string(),
        or_dash(member.version.as_ref()),
        member.node.clone(),
        member.client_url.clone(),
        bytes(member.db_size),
        member.alarms.join(","),
    ];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).into()
}

/// Formats the conditions that need attention as a table, and then names the others that are true.
fn conditions<'a>(conditions: &'a [Condition], messages: &mut Messages<'a>, layout: Layout) -> String {
    let mut rows = Vec::new();
    let mut also_true = Vec::new();
    for condition in conditions {
        if needs_attention(condition) {
            rows.push(condition_row(condition, messages.show(condition)));
        } else if condition.is_true() {
            also_true.push(condition.kind.as_str());
        }
    }

    let mut text = layout.table(&CONDITION_HEADER, &rows, &[]);
    if !also_true.is_empty() {
        text += &layout.paragraph("Also true: ", &also_true.join(", "));
    }
    text
}

fn needs_attention(condition: &Condition) -> bool {
    match condition.kind() {
        // A newer operator may report a condition whose meaning is unknown here.
        Some(ConditionType::Ready | ConditionType::Asleep) | None => true,
        Some(ConditionType::Progressing) => condition.reason() != Some(Reason::Settled),
        Some(ConditionType::Paused) => !condition.is_false(),
        Some(_) => !is_healthy(condition),
    }
}

/// The conditions whose messages are on the screen. Several conditions often report the same cause.
#[derive(Default)]
struct Messages<'a>(Vec<&'a Condition>);

impl<'a> Messages<'a> {
    /// Returns the type of the condition that has already shown `message`.
    fn source_of(&self, message: &str) -> Option<&'a str> {
        if message.is_empty() {
            return None;
        }

        let source = self.0.iter().find(|shown| shown.message.contains(message))?;
        Some(&source.kind)
    }

    /// Returns the message of a condition, with a reference in the place of anything that has been shown.
    fn show(&mut self, condition: &'a Condition) -> String {
        if let Some(source) = self.source_of(&condition.message) {
            return format!("see {source}");
        }

        let mut message = condition.message.clone();
        for shown in self.0.iter().rev() {
            message = message.replace(&shown.message, &format!("see {}", shown.kind));
        }

        if !message.is_empty() {
            self.0.push(condition);
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
        json!({"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": ""})
    }

    /// Returns the status of a cluster on Kubernetes with TLS and a change log.
    fn status(size: usize, conditions: &[Value]) -> ClusterStatus {
        let time = "2026-11-22T15:00:00.000Z";
        let side = json!({"source": "Managed", "authority": "0123456789abcdef", "authorityExpires": time, "expires": time});
        let member = MemberStatus {
            name: "payments-x4k2p".into(),
            id: Some("8e9e05c52164694d".into()),
            role: "leader".into(),
            ready: true,
            version: Some("3.6.18".into()),
            client_url: "https://payments-x4k2p.payments-peers.production.svc:2379".into(),
            node: "worker-12".into(),
            db_size: Some(200 << 20),
            ..MemberStatus::default()
        };
        let status = json!({
            "clusterID": "cdf818194e3a8c32", "version": "3.6.18", "size": size, "readyMembers": size, "term": 12,
            "members": vec![member; size],
            "certificates": {"peer": side, "client": side},
            "backup": {"restorable": {
                "timeline": "cdf818194e3a8c32", "from": time, "until": time, "fromRevision": 1_200_000,
                "untilRevision": 1_300_000, "checked": time,
            }},
            "conditions": conditions,
        });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn a_healthy_cluster_with_every_feature_fits_a_small_screen() {
        let long = "a message that is long enough to need a line of its own on a small screen";
        let mut conditions = vec![
            condition("Ready", "True", "AllMembersReady", "7 of 7 members are ready"),
            condition("Progressing", "False", "Settled", long),
        ];
        for kind in [
            "Available",
            "SpecApplied",
            "CertificatesReady",
            "AuthReady",
            "BackedUp",
            "Recording",
            "Restored",
        ] {
            conditions.push(condition(kind, "True", "AsExpected", long));
        }
        for kind in ["Degraded", "QuorumLost", "Paused"] {
            conditions.push(condition(kind, "False", "AsExpected", long));
        }

        let text = text(&status(7, &conditions), 80);
        // The command and the next prompt take a line each.
        assert!(text.lines().count() <= 22, "{text}");
        assert!(text.lines().all(|line| console::measure_text_width(line) <= 80), "{text}");
        assert!(text.contains("worker-12") && text.contains("RESTORABLE FROM"), "{text}");
    }

    #[test]
    fn every_problem_is_shown_and_each_message_appears_once() {
        let conditions = [
            condition("Ready", "False", "InvalidSpec", "etcd rejects the flag"),
            condition("Progressing", "False", "RolloutStopped", "stopped: etcd rejects the flag"),
            condition("SpecApplied", "False", "InvalidSpec", "etcd rejects the flag"),
            condition("QuorumLost", "Unknown", "Unreachable", "no member responds"),
            condition("AtRisk", "True", "VulnerableVersion", "upgrade etcd"),
            condition("Paused", "True", "SpecPaused", "no changes are made"),
            condition("Newer", "True", "Unresponsive", "from a newer operator"),
        ];

        let text = text(&status(3, &conditions), 80);
        for condition in &conditions {
            assert!(text.contains(condition["reason"].as_str().unwrap()), "{text}");
        }
        for message in ["rejects the flag", "stopped: see Ready", "no member responds", "upgrade etcd"] {
            assert_eq!(text.matches(message).count(), 1, "{message}: {text}");
        }
    }
}

//! Redacts specs, statuses and Kubernetes objects. Field names, numbers, booleans and times remain.

use jiff::Timestamp;
use serde_json::Value;

use super::{
    flag::flag_value,
    log::log,
    message::{REDACTED, message},
};

/// The fields that keep their strings, wherever they are.
const FIELDS: &[&str] = &[
    // Quorate's resources and state.
    "alarms",
    "allowedNamespaces",
    "at",
    "authority",
    "autoCompactionMode",
    "autoCompactionRetention",
    "clientSecretName",
    "clientURL",
    "cluster",
    "clusterId",
    "clusterNamespace",
    "compression",
    "db",
    "defragment",
    "defragmentSchedule",
    "deletionPolicy",
    "dnsName",
    "drained",
    "endpoints",
    "extraNames",
    "id",
    "keep",
    "leader",
    "listen",
    "listenPeer",
    "logLevel",
    "makeSpace",
    "member",
    "mode",
    "node",
    "otherTimelines",
    "peerURL",
    "place",
    "ready",
    "replaceCorrupt",
    "replaces",
    "resizePolicy",
    "role",
    "rotationWindow",
    "rule",
    "schedule",
    "source",
    "state",
    "step",
    "timeline",
    "url",
    "version",
    "waitingOn",
    "warningUnaryRequestDuration",
    "watchProgressNotifyInterval",
    "zone",
    // Kubernetes objects.
    "accessModes",
    "address",
    "apiVersion",
    "claimName",
    "conditionType",
    "cpu",
    "dnsPolicy",
    "effect",
    "ephemeral-storage",
    "finalizers",
    "group",
    "hostIP",
    "image",
    "imageID",
    "imagePullPolicy",
    "ip",
    "kind",
    "medium",
    "memory",
    "message",
    "mountPath",
    "name",
    "namespace",
    "nodeName",
    "operator",
    "phase",
    "podIP",
    "priorityClassName",
    "protocol",
    "qosClass",
    "reason",
    "restartPolicy",
    "secretName",
    "serviceAccountName",
    "sizeLimit",
    "status",
    "storage",
    "storageClassName",
    "topologyKey",
    "type",
    "volumeMode",
    "whenUnsatisfiable",
];
/// The fields with arbitrary content. Below them, a field name says nothing, and a number can be a password.
const FREE_FORM: &[&str] = &[
    "access",
    "annotations",
    "args",
    "command",
    "extraEnv",
    "flexVolume",
    "labels",
    "logins",
    "matchLabels",
    "nodeSelector",
    "password",
    "passwords",
    "token",
    "value",
    "volumeAttributes",
];
/// The fields that keep their strings even there. Other annotations of Quorate contain or hash the Pod template.
const FREE_FORM_FIELDS: &[&str] = &[
    "may",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/name",
    "app.kubernetes.io/version",
    "quorate.dev/cluster",
    "quorate.dev/formed",
    "quorate.dev/member",
    "quorate.dev/replace-data-refused",
    "quorate.dev/replace-requested",
    "quorate.dev/restart-requested",
    "quorate.dev/restartedAt",
    "quorate.dev/rotateCertificates",
    "quorate.dev/serial",
    "quorate.dev/version",
];

/// How many bytes of a log the kubelet keeps as a termination message.
const TERMINATION_MESSAGE: usize = 2048;

/// Redacts an object or a list of objects.
pub fn object(value: &Value) -> Value {
    redact_field("", "", value)
}

/// Redacts the value of the field `name` in the field `parent`.
fn redact_field(parent: &str, name: &str, value: &Value) -> Value {
    match (parent, name, value) {
        ("extraArgs", _, Value::String(text)) => flag_value(name, text).into(),
        ("extraArgs", ..) => REDACTED.into(),
        // A container's termination message is the end of its log.
        ("terminated", "message", Value::String(text)) => log(text, TERMINATION_MESSAGE).into(),
        _ if FREE_FORM.contains(&name) => redact_free_form(name, value),
        (.., Value::String(text)) if FIELDS.contains(&name) => message(text).into(),
        (.., Value::String(text)) if text.parse::<Timestamp>().is_err() => REDACTED.into(),
        // Bytes are serialized as a list of numbers.
        (.., Value::Array(items)) if items.iter().any(Value::is_number) => REDACTED.into(),
        (.., Value::Array(items)) => items.iter().map(|item| redact_field(parent, name, item)).collect(),
        (.., Value::Object(fields)) => {
            let fields = fields.iter().filter(|(inner, _)| *inner != "managedFields");
            fields
                .map(|(inner, value)| (inner.clone(), redact_field(name, inner, value)))
                .collect()
        }
        _ => value.clone(),
    }
}

fn redact_free_form(name: &str, value: &Value) -> Value {
    match value {
        Value::Null | Value::Bool(_) => value.clone(),
        Value::String(text) if FREE_FORM_FIELDS.contains(&name) => message(text).into(),
        Value::String(_) | Value::Number(_) => REDACTED.into(),
        Value::Array(items) => items.iter().map(|item| redact_free_form(name, item)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name.clone(), redact_free_form(name, value)))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns an object that has `secret` and `number` in every place that can hold a secret.
    fn with(secret: &str, number: Value, last_line: &str) -> Value {
        json!({
            "metadata": {
                "name": "demo", "uid": secret, "creationTimestamp": "2026-01-01T00:00:00Z",
                "labels": {"quorate.dev/cluster": "demo", "name": secret},
                "annotations": {
                    "kubectl.kubernetes.io/last-applied-configuration": secret,
                    "quorate.dev/changed-in-place": secret, "quorate.dev/fingerprint": secret,
                },
            },
            "spec": {
                "size": 3, "version": "3.6.16", "fieldOfALaterVersion": secret,
                "bootstrap": {"token": secret},
                "backup": {"store": {"url": format!("s3://{secret}@bucket/a"), "secretName": "s3"}},
                "access": [{"prefix": secret, "may": "Read"}, {"from": secret, "to": secret}],
                "etcd": {"extraArgs": {"max-txn-ops": "256", "discovery-password": secret, "a": number}, "extraEnv": {"name": secret}},
                "podTemplate": {"spec": {"containers": [{
                    "name": "etcd", "args": [secret], "command": [number],
                    "env": [{"name": "A", "value": secret}, {"name": "B", "value": number}],
                    "readinessProbe": {"httpGet": {"path": secret, "httpHeaders": [{"name": "C", "value": secret}]}},
                }]}},
            },
            "status": {
                "conditions": [{"type": "Degraded", "message": format!("etcd exited; last log line: {secret}")}],
                "containerStatuses": [{"lastState": {"terminated": {"exitCode": 2, "message": last_line}}}],
            },
        })
    }

    #[test]
    fn secrets_are_removed_and_everything_else_remains() {
        let mut raw = with("hunter2", json!(1234), "hunter2\npanic: no\n");
        raw["metadata"]["managedFields"] = json!([{"manager": "kubectl"}]);
        raw["spec"]["fieldOfALaterVersion"] = json!(b"hunter2");
        assert_eq!(object(&raw), with(REDACTED, json!(REDACTED), "[1 line redacted]\npanic: no\n"));
    }
}

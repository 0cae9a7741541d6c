//! Removes the fields that the operator reserves from a user's template before the merge, and reports them.
//!
//! These fields determine which cluster a member belongs to, how it is reached, where its data is stored and
//! when it receives client traffic.

use quorate_member::guard::protocol::{self, CLIENT_PORT, CLIENT_TLS_PORT};
use serde_json::{Map, Value};

use super::{merge, names};
use crate::labels;

/// The reserved fields of a Pod spec, each with the reason and the remedy.
const POD_FIELDS: &[(&str, &str)] = &[
    ("hostname", "members find each other by hostname; remove the field"),
    ("hostnameOverride", "members find each other by hostname; remove the field"),
    ("setHostnameAsFQDN", "members find each other by hostname; remove the field"),
    ("subdomain", "members find each other through this subdomain; remove the field"),
    ("restartPolicy", "members are always restarted; remove the field"),
    (
        "automountServiceAccountToken",
        "members do not use the Kubernetes API; mount a projected token instead",
    ),
    ("activeDeadlineSeconds", "it would terminate a healthy member; remove the field"),
    ("ephemeralContainers", "a Pod cannot be created with ephemeral containers; use `kubectl debug`"),
];

/// The reserved fields of the etcd container, each with the reason and the remedy.
const ETCD_FIELDS: &[(&str, &str)] = &[
    ("image", "use spec.image"),
    ("imagePullPolicy", "use spec.imagePullPolicy"),
    (
        "command",
        "the guard starts etcd; specify only the absolute path of the binary, and use spec.etcd for flags",
    ),
    ("args", "the guard starts etcd; use spec.etcd.extraArgs"),
    ("readinessProbe", "the operator's probe controls client traffic to the member; remove the field"),
    ("terminationMessagePath", "the operator reads the termination message; remove the field"),
    ("terminationMessagePolicy", "the operator reads the termination message; remove the field"),
];

/// The reserved fields of a Service spec, each with the reason and the remedy.
const SERVICE_FIELDS: &[(&str, &str)] = &[
    ("selector", "the Service must select the members; create a separate Service"),
    ("publishNotReadyAddresses", "clients would be routed to unready members; remove the field"),
    ("externalName", "the Service would not point to the members; create a separate Service"),
];

/// Returns a message for each field of a Pod template that is not applied.
pub fn ignored(template: &Value) -> Vec<String> {
    strip_pod(template).1
}

/// Returns a message for each field of the client Service's template that is not applied.
pub(crate) fn ignored_of_service(template: &Value) -> Vec<String> {
    strip_service(template).1
}

/// Returns a Pod template without the reserved fields, and a message for each removed field.
pub(super) fn strip_pod(template: &Value) -> (Value, Vec<String>) {
    let mut strip = Strip::default();
    let mut template = template.clone();
    let root = "spec.podTemplate";

    strip.metadata(root, &mut template, &[]);
    if let Some(spec) = strip.object(root, &mut template, "spec") {
        let path = &format!("{root}.spec");
        strip.fields(path, spec, POD_FIELDS);
        strip.list(path, spec, "readinessGates", |_, _, _| true);

        strip.list(path, spec, "volumes", |strip, path, volume| {
            let is_reserved = has_name(volume, &names::VOLUMES);
            if is_reserved {
                strip.ignore(path, "the operator reserves this volume name; use another name");
            }
            !is_reserved
        });

        strip.list(path, spec, "initContainers", |strip, path, container| {
            if has_name(container, &[labels::INIT_CONTAINER]) {
                strip.keep_only(
                    path,
                    container,
                    &["name", "resources"],
                    "the operator manages this container",
                );
            }
            true
        });

        strip.list(path, spec, "containers", |strip, path, container| {
            if has_name(container, &[labels::CONTAINER]) {
                strip.etcd(path, container);
            }
            true
        });
    }

    (template, strip.ignored)
}

/// Returns the template of a backup Pod without the reserved metadata, and a message for each removed field.
///
/// NetworkPolicies admit these Pods by their labels, and a member's labels would attract client traffic.
pub(super) fn strip_backup_pod(template: &Value) -> (Value, Vec<String>) {
    let mut strip = Strip::default();
    let mut template = template.clone();
    strip.metadata(
        "spec.backup.podTemplate",
        &mut template,
        &[labels::BACKUP_OF, labels::RECORDS, labels::STORE],
    );
    (template, strip.ignored)
}

/// Returns the client Service's template without the reserved fields, and a message for each removed field.
pub(super) fn strip_service(template: &Value) -> (Value, Vec<String>) {
    let mut strip = Strip::default();
    let mut template = template.clone();
    let root = "spec.services.client";

    strip.metadata(root, &mut template, &[]);
    if let Some(spec) = strip.object(root, &mut template, "spec") {
        let path = &format!("{root}.spec");
        strip.fields(path, spec, SERVICE_FIELDS);

        if spec.get("type").and_then(Value::as_str) == Some("ExternalName") {
            spec.remove("type");
            strip.ignore(
                &format!("{path}.type"),
                "an ExternalName Service would not point to the members; use another type",
            );
        }

        strip.list(path, spec, "ports", |strip, path, port| {
            let number = port.get("port").and_then(Value::as_u64);
            let is_client_port = [CLIENT_PORT, CLIENT_TLS_PORT]
                .iter()
                .any(|reserved| Some(u64::from(*reserved)) == number);
            if is_client_port {
                let allowed = ["port", "nodePort", "appProtocol"];
                strip.keep_only(path, port, &allowed, "etcd clients connect through this port");
            }
            true
        });
    }

    (template, strip.ignored)
}

/// Removes reserved fields and collects a message for each.
#[derive(Default)]
struct Strip {
    ignored: Vec<String>,
}

impl Strip {
    fn ignore(&mut self, path: &str, reason: &str) {
        self.ignored.push(format!("{path} is not applied: {reason}"));
    }

    /// Returns the object in a field. Removes a deletion marker there, which would delete the operator's
    /// values.
    fn object<'a>(
        &mut self,
        path: &str,
        value: &'a mut Value,
        field: &str,
    ) -> Option<&'a mut Map<String, Value>> {
        let fields = value.as_object_mut()?;
        self.reject_deletion(path, fields, field);
        fields.get_mut(field)?.as_object_mut()
    }

    fn reject_deletion(&mut self, path: &str, fields: &mut Map<String, Value>, field: &str) {
        if fields.get(field).is_some_and(merge::is_deletion) {
            fields.remove(field);
            self.ignore(
                &format!("{path}.{field}: null"),
                "it would delete values that the operator needs; delete individual items instead",
            );
        }
    }

    /// Removes the reserved metadata. Only this kind of object reserves `extra_keys`.
    fn metadata(&mut self, root: &str, template: &mut Value, extra_keys: &[&str]) {
        let Some(metadata) = self.object(root, template, "metadata") else {
            return;
        };

        let path = &format!("{root}.metadata");
        metadata.retain(|field, _| {
            let keep = ["labels", "annotations"].contains(&field.as_str());
            if !keep {
                self.ignore(
                    &format!("{path}.{field}"),
                    "only labels and annotations can be set; remove the field",
                );
            }
            keep
        });

        for field in ["labels", "annotations"] {
            self.reject_deletion(path, metadata, field);
            let Some(entries) = metadata.get_mut(field).and_then(Value::as_object_mut) else {
                continue;
            };

            entries.retain(|key, _| {
                let is_reserved = labels::RESERVED.contains(&key.as_str())
                    || extra_keys.contains(&key.as_str())
                    || [labels::FINGERPRINT, labels::CHANGED_IN_PLACE].contains(&key.as_str());
                if is_reserved {
                    self.ignore(
                        &format!("{path}.{field}.{key}"),
                        "the operator reserves this key; use another key",
                    );
                }
                !is_reserved
            });
        }
    }

    fn fields(&mut self, path: &str, fields: &mut Map<String, Value>, reserved: &[(&str, &str)]) {
        for (field, reason) in reserved {
            if fields.remove(*field).is_some() {
                self.ignore(&format!("{path}.{field}"), reason);
            }
        }
    }

    /// Removes all fields of an object except the `allowed` ones.
    fn keep_only(&mut self, path: &str, value: &mut Value, allowed: &[&str], reason: &str) {
        let Some(fields) = value.as_object_mut() else {
            return;
        };

        fields.retain(|field, _| {
            let keep = allowed.contains(&field.as_str());
            if !keep {
                self.ignore(&format!("{path}.{field}"), &format!("{reason}; remove the field"));
            }
            keep
        });
    }

    /// Retains the items of a list for which `keep` returns true. `keep` may also modify them.
    fn list(
        &mut self,
        path: &str,
        fields: &mut Map<String, Value>,
        field: &str,
        mut keep: impl FnMut(&mut Self, &str, &mut Value) -> bool,
    ) {
        self.reject_deletion(path, fields, field);
        let Some(items) = fields.get_mut(field).and_then(Value::as_array_mut) else {
            return;
        };

        let mut index = 0;
        items.retain_mut(|item| {
            let path = match item.get("name").and_then(Value::as_str) {
                Some(name) => format!("{path}.{field}[{name}]"),
                None => format!("{path}.{field}[{index}]"),
            };
            index += 1;
            keep(self, &path, item)
        });
    }

    fn etcd(&mut self, path: &str, container: &mut Value) {
        let has_binary = etcd_path(container).is_some();
        let Some(fields) = container.as_object_mut() else {
            return;
        };

        if has_binary {
            // The path is passed to the guard as `--etcd` instead.
            fields.remove("command");
        }
        self.fields(path, fields, ETCD_FIELDS);

        self.list(path, fields, "env", |strip, path, variable| {
            let name = variable.get("name").and_then(Value::as_str).unwrap_or_default();
            let is_reserved = name.starts_with("ETCD_") || names::is_reserved_variable(name);
            if is_reserved {
                strip.ignore(path, "it would override the member's configuration; use spec.etcd");
            }
            !is_reserved
        });

        self.list(path, fields, "ports", |strip, path, port| {
            let number = port.get("containerPort").and_then(Value::as_u64);
            if names::PORTS.iter().any(|(_, reserved)| Some(u64::from(*reserved)) == number) {
                let allowed = ["containerPort", "hostPort", "hostIP"];
                strip.keep_only(path, port, &allowed, "the operator manages this port");
            }
            true
        });

        self.list(path, fields, "volumeMounts", |strip, path, mount| {
            let mount_path = mount.get("mountPath").and_then(Value::as_str).unwrap_or_default();
            // A mount at or below one of these paths would hide the member's files.
            let reserved = [protocol::VOLUME, protocol::POD_DIR, protocol::CERTIFICATES]
                .into_iter()
                .find(|reserved| is_at_or_below(mount_path, reserved));
            if let Some(reserved) = reserved {
                strip.ignore(
                    path,
                    &format!("the operator mounts a volume at {reserved}; use a path outside it"),
                );
            }
            reserved.is_none()
        });
    }
}

/// Returns the path of the etcd binary if the container's `command` is a single absolute path. Third-party
/// images keep the binary in a different directory.
pub(super) fn etcd_path(container: &Value) -> Option<&str> {
    match container.get("command")?.as_array()?.as_slice() {
        [path] => path.as_str().filter(|path| path.starts_with('/')),
        _ => None,
    }
}

fn is_at_or_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn has_name(item: &Value, names: &[&str]) -> bool {
    item.get("name")
        .and_then(Value::as_str)
        .is_some_and(|name| names.contains(&name))
}

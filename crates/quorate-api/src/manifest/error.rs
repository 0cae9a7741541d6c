//! Manifest errors. Each message names the field, its position and the fix.

use std::fmt;

use jiff::SignedDuration;
use quorate_plan::version::DEFAULT_VERSION;
use quorate_util::yaml::{self, ErrorKind, ParseError, Position, Shape};

use super::{API_VERSION, KIND, MAX_REPORTED, node_at};
use crate::{Quantity, rules, user_rules, validate::missing_patch};

/// The reason why a text is not a valid cluster manifest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The text contains no YAML document.
    #[error(
        "the manifest is empty: add a document with apiVersion: {API_VERSION}, kind: {KIND}, metadata and \
         spec"
    )]
    Empty,
    /// The only document is not an EtcdCluster.
    #[error(
        "{} is not an EtcdCluster: expected apiVersion: {API_VERSION} and kind: {KIND}",
        describe_kind(api_version, kind)
    )]
    WrongKind {
        /// The document's `apiVersion`, or an empty string.
        api_version: String,
        /// The document's `kind`, or an empty string.
        kind: String,
    },
    /// There are several documents, and none is an EtcdCluster.
    #[error(
        "none of the {} documents is an EtcdCluster ({}): expected apiVersion: {API_VERSION} and kind: \
         {KIND}",
        found.len(),
        found.iter().take(MAX_REPORTED).cloned().collect::<Vec<_>>().join(", ")
    )]
    NoCluster {
        /// The `apiVersion` and `kind` of each document.
        found: Vec<String>,
    },
    /// More than one document is an EtcdCluster.
    #[error("the manifest has {count} EtcdCluster documents: keep only one in this file")]
    SeveralClusters {
        /// The number of EtcdCluster documents.
        count: usize,
    },
    /// The cluster has no name.
    #[error("metadata.name is missing: give the cluster a name")]
    NoName,
    /// The cluster has no spec.
    #[error("spec is missing: add at least spec: {{size: 3}}")]
    NoSpec,
    /// The text is not valid YAML, or a field has an invalid value.
    #[error("{}", describe_invalid(*at, field, message))]
    Invalid {
        /// The position of the error, if known.
        at: Option<Position>,
        /// The field, such as `spec.size`. Empty if the error concerns the whole document.
        field: String,
        /// What is wrong and how to fix it.
        message: String,
    },
    /// The document has fields that are not in the EtcdCluster schema.
    #[error("{}", describe_unknown(.0))]
    UnknownFields(Vec<UnknownField>),
    /// `spec.size` is written in a way that cannot be edited automatically.
    #[error("cannot update spec.size because {reason}: edit the file manually")]
    SizeNotEditable {
        /// The reason, as a clause that follows "because".
        reason: String,
    },
}

/// A field that is not in the EtcdCluster schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownField {
    /// The path of the field, such as `spec.sise`.
    pub path: String,
    /// The position of the key, if known.
    pub at: Option<Position>,
    /// The valid fields of the parent object.
    pub known: Vec<String>,
}

impl fmt::Display for UnknownField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(at) = self.at {
            write!(f, "{at}: ")?;
        }
        write!(f, "{} is not a field of an EtcdCluster: correct or remove it", self.path)?;
        if !self.known.is_empty() {
            write!(f, "; valid fields are {}", self.known.join(", "))?;
        }
        Ok(())
    }
}

/// Converts a YAML error to a manifest error that names the affected field.
pub(super) fn from_yaml(ParseError { error, kind }: ParseError, document: &str) -> ManifestError {
    let nodes = yaml::outline(document).unwrap_or_default();
    let node = error.at.and_then(|at| node_at(&nodes, at));
    let field = node.map(yaml::Node::dotted).unwrap_or_default();

    if let Some(missing) = error.missing {
        let object = error.at.map(|at| object_at(&nodes, at)).unwrap_or_default();
        let field = if object.is_empty() {
            missing.to_owned()
        } else {
            format!("{object}.{missing}")
        };
        let message = format!("required field is missing{}", hint(&field));
        return ManifestError::Invalid { at: error.at, field, message };
    }

    if let ErrorKind::WrongType(expected) = &kind
        && let Some(node) = node
        && let Shape::Plain(text) | Shape::Text(text) = &node.shape
    {
        let is_empty = node.bytes.as_ref().is_some_and(std::ops::Range::is_empty);
        let advice = without_unit(&field, text).unwrap_or_else(|| hint(&field).to_owned());
        let text = if is_empty {
            "an empty value".to_owned()
        } else {
            format!("{text:?}")
        };
        let message = format!("{text} is not {expected}{advice}");

        // The parser may have reported the position of the key. Use the position of the value.
        return ManifestError::Invalid { at: Some(node.at), field, message };
    }

    let message = match (kind, node.map(|node| &node.shape)) {
        (ErrorKind::DuplicateKey, _) if ["apiVersion", "kind"].contains(&field.as_str()) => {
            format!("duplicate key {field}; if another document begins here, put a line with --- before it")
        }
        (ErrorKind::NeedsQuotes, Some(Shape::Plain(text))) => {
            not_a_string(&field, text).unwrap_or(error.message)
        }
        _ => error.message,
    };
    ManifestError::Invalid { at: error.at, field, message }
}

fn hint(field: &str) -> &'static str {
    if field == "spec.size" { "; use 3, 5, 7 or 9" } else { "" }
}

/// Advises the number for a value that has a unit, in an integer field that counts bytes or milliseconds.
fn without_unit(field: &str, text: &str) -> Option<String> {
    match field {
        "spec.etcd.quotaBackendBytes" | "spec.etcd.maxRequestBytes" => {
            if !text.ends_with(char::is_alphabetic) {
                return None;
            }

            let bytes = Quantity(text.trim_end_matches('B').replace(' ', "")).whole()?;
            Some(format!("; write the number of bytes, {bytes}"))
        }
        "spec.etcd.heartbeatInterval" | "spec.etcd.electionTimeout" => {
            let duration: SignedDuration = text.parse().ok()?;
            Some(format!("; write the number of milliseconds, {}", duration.as_millis()))
        }
        _ => None,
    }
}

/// Describes a number or a boolean in a string field, for the fields where advice to quote it is not enough.
fn not_a_string(field: &str, text: &str) -> Option<String> {
    let words: &[&str] = match field {
        "spec.version" => {
            let unknown =
                || format!("{text} is not a supported etcd version: use a version like {DEFAULT_VERSION}");
            return Some(missing_patch(text).unwrap_or_else(unknown));
        }
        "spec.backup.keep" => return Some(format!("{text} has no unit: {}", rules::RETENTION_FORMAT)),
        "spec.backup.schedule" | "spec.maintenance.defragmentSchedule" => {
            return Some(format!("{text} is not a schedule: {}", rules::SCHEDULE_FORMAT));
        }
        "spec.bootstrap.from.timeline" => {
            return Some(format!("YAML reads this timeline as a number: write it in quotes, \"{text}\""));
        }
        "spec.auth.mode" => &user_rules::MODES,
        "spec.tls.peer.mode" | "spec.tls.client.mode" => &rules::TLS_MODES,
        "spec.deletionPolicy" => &rules::DELETION_POLICIES,
        "spec.imagePullPolicy" => &rules::PULL_POLICIES,
        "spec.storage.resizePolicy" => &rules::RESIZE_POLICIES,
        _ if field.starts_with("spec.maintenance.") => &rules::MAINTENANCE_MODES,
        _ => return None,
    };

    Some(format!("{text} is not a valid value: use {}", rules::or(words)))
}

/// Returns the path of the object that starts at `at`, or of the object that contains the key at `at`.
fn object_at(nodes: &[yaml::Node], at: Position) -> String {
    if let Some(object) = nodes.iter().find(|node| node.at == at && node.shape == Shape::Object) {
        return object.dotted();
    }

    let field = nodes
        .iter()
        .find(|node| node.key == at)
        .map(yaml::Node::dotted)
        .unwrap_or_default();
    field.rsplit_once('.').map(|(object, _)| object.to_owned()).unwrap_or_default()
}

fn describe_invalid(at: Option<Position>, field: &str, message: &str) -> String {
    let position = at.map(|at| format!("{at}: ")).unwrap_or_default();
    let field = if field.is_empty() {
        String::new()
    } else {
        format!("{field}: ")
    };
    format!("{position}{field}{message}")
}

fn describe_kind(api_version: &str, kind: &str) -> String {
    match (api_version, kind) {
        ("", "") => "a document without apiVersion and kind".into(),
        ("", kind) => format!("{kind} without an apiVersion"),
        (api_version, "") => format!("{api_version} without a kind"),
        (api_version, kind) => format!("{kind} of {api_version}"),
    }
}

fn describe_unknown(fields: &[UnknownField]) -> String {
    fields.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

//! Reads manifests: the same YAML or JSON that `kubectl apply` accepts.

mod edit;
mod error;
pub mod hosts;
mod kinds;
mod users;

use serde::Deserialize;

pub use edit::with_size;
pub use error::ManifestError;
pub(crate) use error::UnknownField;
pub use users::{UserSpecs, read_users};

use quorate_util::yaml::{self, Node};

use super::{API_VERSION, EtcdClusterSpec, KIND, crds};

/// The maximum size of a manifest in bytes. 10,000 EtcdUsers take about a sixth of it.
pub const MAX_SIZE: usize = 16 << 20;
/// The maximum number of problems that are located in the text, each of which takes a pass over it.
pub const MAX_REPORTED: usize = 20;

/// Refuses a manifest of more than [`MAX_SIZE`] bytes.
///
/// # Errors
/// Returns an error that states the limit.
pub fn check_size(bytes: usize) -> Result<(), ManifestError> {
    if bytes <= MAX_SIZE {
        return Ok(());
    }

    let message =
        format!("the file exceeds the limit of {} MiB for a manifest: check its path", MAX_SIZE >> 20);
    Err(ManifestError::Invalid { at: None, field: String::new(), message })
}

/// The parsed content of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The name of the cluster.
    pub name: String,
    /// The namespace of the cluster. Ignored in local mode.
    pub namespace: Option<String>,
    /// The spec, not yet validated: see [`super::validate::check`].
    pub spec: EtcdClusterSpec,
    /// The EtcdUsers in the same manifest.
    pub users: UserSpecs,
}

/// Reads the EtcdCluster and the EtcdUsers of a manifest. Documents of other API groups are ignored.
///
/// # Errors
/// Returns an error if the text is not YAML, does not have exactly one EtcdCluster, has a value of the wrong
/// type, has an unknown or duplicate field, has an invalid EtcdUser, or has a Quorate document of an unknown
/// kind. Positions are relative to `text`.
pub fn read(text: &str) -> Result<Manifest, ManifestError> {
    let document = cluster_document(text)?;
    let (parsed, ignored) = match yaml::parse_with_ignored::<Document>(&document) {
        Ok(parsed) => parsed,
        Err(error) => {
            // A required field may be missing because it has another name, such as `replicas`.
            if error.error.missing.is_some() {
                reject_unknown_fields(&document, &unknown_spec_fields(&document))?;
            }
            return Err(error::from_yaml(error, &document));
        }
    };
    reject_unknown_fields(&document, &ignored)?;

    let metadata = parsed.metadata.unwrap_or_default();
    let name = metadata.name.filter(|name| !name.is_empty()).ok_or(ManifestError::NoName)?;
    let spec = parsed.spec.ok_or(ManifestError::NoSpec)?;
    let users = read_users(text, &name)?
        .into_iter()
        .map(|(name, user)| (name, user.access))
        .collect();

    kinds::check(text)?;
    Ok(Manifest { name, namespace: metadata.namespace, spec, users })
}

/// Returns the position of a field such as `spec.size`, or of its closest ancestor if the field is not in the
/// text. Returns `None` if the text is not a manifest. Used to locate the problems that [`super::validate`]
/// reports.
pub fn position(text: &str, field: &str) -> Option<yaml::Position> {
    let nodes = yaml::outline(&cluster_document(text).ok()?).ok()?;
    nodes
        .iter()
        .filter(|node| contains_field(node, field))
        .max_by_key(|node| node.path.len())
        .map(|node| node.at)
}

fn contains_field(node: &Node, field: &str) -> bool {
    let path = node.dotted();
    let is_ancestor =
        path.is_empty() || field.strip_prefix(&path).is_some_and(|rest| rest.starts_with(['.', '[']));
    path == field || is_ancestor
}

/// Returns a warning for each value of a valid manifest that was probably left empty by mistake.
pub fn warnings(text: &str, manifest: &Manifest) -> Vec<String> {
    const AT: &str = "spec.bootstrap.from.at";

    let restores_latest = manifest.spec.source().is_some_and(|from| from.at.is_none());
    if !restores_latest {
        return Vec::new();
    }
    let Ok(document) = cluster_document(text) else {
        return Vec::new();
    };

    let nodes = yaml::outline(&document).unwrap_or_default();
    nodes
        .iter()
        .filter(|node| node.dotted() == AT)
        .map(|node| {
            format!(
                "{}: {AT} is empty, so the latest data is restored; set a time, a revision or latest",
                node.key
            )
        })
        .collect()
}

/// Returns the paths of the unknown fields directly in `spec`.
fn unknown_spec_fields(document: &str) -> Vec<String> {
    let known = crds::fields("spec");
    let nodes = yaml::outline(document).unwrap_or_default();
    nodes
        .iter()
        .filter(
            |node| matches!(&node.path[..], [parent, field] if parent == "spec" && !known.contains(field)),
        )
        .map(Node::dotted)
        .collect()
}

fn reject_unknown_fields(document: &str, ignored: &[String]) -> Result<(), ManifestError> {
    // Metadata and status may contain anything that Kubernetes allows, so only the API server checks them.
    let unknown: Vec<_> = ignored
        .iter()
        .filter(|path| !path.starts_with("metadata."))
        .take(MAX_REPORTED)
        .collect();
    if unknown.is_empty() {
        return Ok(());
    }

    let nodes = yaml::outline(document).unwrap_or_default();
    let fields = unknown.iter().map(|path| unknown_field(path, &nodes)).collect();
    Err(ManifestError::UnknownFields(fields))
}

/// The top-level fields of an EtcdCluster document.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    #[serde(rename = "apiVersion")]
    _api_version: String,
    #[serde(rename = "kind")]
    _kind: String,
    metadata: Option<Metadata>,
    spec: Option<EtcdClusterSpec>,
    #[serde(rename = "status")]
    _status: Option<serde_json::Value>,
}

#[derive(Default, Deserialize)]
struct Metadata {
    name: Option<String>,
    namespace: Option<String>,
}

/// The fields that identify the kind of any document.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Header {
    api_version: Option<String>,
    kind: Option<String>,
}

/// Returns the kind of a document, or an empty string if the kind is missing or cannot be parsed.
fn kind_of(document: yaml::Document<'_>) -> String {
    yaml::from_str::<Header>(document.alone())
        .ok()
        .and_then(|header| header.kind)
        .unwrap_or_default()
}

/// Returns the only EtcdCluster document of `text`, padded so that positions match those in `text`.
fn cluster_document(text: &str) -> Result<String, ManifestError> {
    check_size(text.len())?;

    let mut clusters = Vec::new();
    let mut others = Vec::new();
    for document in yaml::split(text) {
        let header = yaml::parse::<Option<Header>>(document.alone())
            .or_else(|_| yaml::parse(&document.in_place()))
            .map_err(|error| error::from_yaml(error, &document.in_place()))?;
        let Some(header) = header else {
            continue;
        };

        let kind = header.kind.unwrap_or_default();
        let api_version = header.api_version.unwrap_or_default();
        if kind == KIND && api_version == API_VERSION {
            clusters.push(document);
        } else {
            others.push((api_version, kind));
        }
    }

    match (clusters.len(), others.as_slice()) {
        (0, []) => Err(ManifestError::Empty),
        (0, [(api_version, kind)]) => {
            Err(ManifestError::WrongKind { api_version: api_version.clone(), kind: kind.clone() })
        }
        (0, _) => Err(ManifestError::NoCluster {
            found: others
                .into_iter()
                .map(|(api_version, kind)| format!("{api_version} {kind}"))
                .collect(),
        }),
        (1, _) => clusters.pop().map(yaml::Document::in_place).ok_or(ManifestError::Empty),
        (count, _) => Err(ManifestError::SeveralClusters { count }),
    }
}

fn unknown_field(path: &str, nodes: &[Node]) -> UnknownField {
    let (parent, _) = path.rsplit_once('.').unwrap_or(("", path));
    UnknownField {
        path: path.to_owned(),
        at: nodes.iter().find(|node| node.dotted() == path).map(|node| node.key),
        known: match parent {
            "" => ["apiVersion", "kind", "metadata", "spec"].map(str::to_owned).to_vec(),
            parent => crds::fields(parent),
        },
    }
}

/// Returns whether a field is `parent` or lies below `parent`.
fn is_within(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns the innermost value that starts at `at`, or whose key starts there.
fn node_at(nodes: &[Node], at: yaml::Position) -> Option<&Node> {
    nodes.iter().rev().find(|node| node.at == at || node.key == at)
}

#[cfg(test)]
mod tests;

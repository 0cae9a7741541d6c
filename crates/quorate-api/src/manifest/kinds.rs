//! Refuses Quorate documents of an unknown kind. Ignoring a misspelled EtcdUser would delete the user.

use quorate_util::yaml;

use super::{Header, KIND, ManifestError};

const KINDS: [&str; 5] = [KIND, "EtcdUser", "EtcdHosts", "EtcdBackup", "EtcdMember"];

pub(super) fn check(text: &str) -> Result<(), ManifestError> {
    for document in yaml::split(text) {
        let Ok(Header { api_version, kind }) = yaml::from_str(document.alone()) else {
            continue;
        };

        let kind = kind.unwrap_or_default();
        let is_for_quorate = match &api_version {
            Some(version) => version.to_ascii_lowercase().starts_with("quorate."),
            // The key apiVersion may be misspelled too.
            None => {
                kind.to_ascii_lowercase().starts_with("etcd") || document.alone().contains("quorate.dev/v")
            }
        };
        if is_for_quorate && !KINDS.contains(&kind.as_str()) {
            return Err(unknown_kind(document, &kind));
        }
    }

    Ok(())
}

fn unknown_kind(document: yaml::Document<'_>, kind: &str) -> ManifestError {
    let nodes = yaml::outline(&document.in_place()).unwrap_or_default();
    let kind_node = nodes.iter().find(|node| node.dotted().eq_ignore_ascii_case("kind"));
    let problem = match kind_node.map(yaml::Node::dotted) {
        Some(key) if key != "kind" => format!("found the key {key}, which must be in lowercase"),
        _ if kind.is_empty() => "required field is missing".to_owned(),
        _ => format!("unknown kind {kind}"),
    };

    ManifestError::Invalid {
        at: kind_node.or(nodes.first()).map(|node| node.key),
        field: "kind".into(),
        message: format!("{problem}; use kind: {KIND}, EtcdUser or EtcdHosts"),
    }
}

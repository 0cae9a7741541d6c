//! Reads the [added fields](crate::added) of a document whose released fields have been read.

use std::collections::BTreeSet;

use quorate_util::yaml;
use serde::{Deserialize, de::DeserializeOwned};

use super::{ManifestError, error};

#[derive(Default, Deserialize)]
struct Document<Spec> {
    spec: Option<Spec>,
}

/// Parses the added fields of a document, and removes them from `unknown`, the paths that nothing has read yet.
pub(super) fn read<A: DeserializeOwned + Default>(
    document: &str,
    unknown: &mut Vec<String>,
) -> Result<A, ManifestError> {
    if unknown.iter().all(|path| is_within(path, "metadata")) {
        return Ok(A::default());
    }

    let (added, ignored) =
        yaml::parse_with_ignored(document).map_err(|error| error::from_yaml(error, document))?;

    // An ignored path stands for everything below it, so of two nested paths the inner one is unknown to both.
    let mut paths = paths_within(unknown, &ignored);
    paths.extend(paths_within(&ignored, unknown));

    let mut unique = BTreeSet::new();
    paths.retain(|path| unique.insert(*path));
    *unknown = paths.into_iter().cloned().collect();

    Ok(added)
}

/// Like [`read`], for the fields below `spec`.
pub(super) fn read_spec<A: DeserializeOwned + Default>(
    document: &str,
    unknown: &mut Vec<String>,
) -> Result<A, ManifestError> {
    Ok(read::<Document<A>>(document, unknown)?.spec.unwrap_or_default())
}

/// Returns those of `paths` that are one of `outer`, or below one.
fn paths_within<'p>(paths: &'p [String], outer: &[String]) -> Vec<&'p String> {
    let outer: BTreeSet<_> = outer.iter().map(String::as_str).collect();
    paths.iter().filter(|path| is_within_any(path, &outer)).collect()
}

fn is_within_any(path: &str, outer: &BTreeSet<&str>) -> bool {
    let mut parents = path.match_indices('.').filter_map(|(end, _)| path.get(..end));
    outer.contains(path) || parents.any(|parent| outer.contains(parent))
}

/// Returns whether a field is `parent` or lies below `parent`.
pub(super) fn is_within(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

#[cfg(test)]
#[test]
fn an_unknown_field_in_a_new_section_is_named() {
    #[derive(Default, Deserialize)]
    struct Added {
        key: Option<Document<String>>,
    }
    let mut unknown = vec!["key".to_owned(), "tls.typo".to_owned()];
    let added: Added = read("{key: {spec: a, sise: 1}, tls: {typo: 1}}", &mut unknown).unwrap();
    assert_eq!(added.key.unwrap().spec.unwrap(), "a");
    assert_eq!(unknown, ["tls.typo", "key.sise"]);
}

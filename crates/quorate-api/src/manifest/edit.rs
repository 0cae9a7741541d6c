//! Edits `spec.size` in the text of a manifest without changing anything else.

use quorate_util::yaml::{self, Shape};

use super::{ManifestError, cluster_document, read};

/// Returns `text` with `spec.size` set to `size`. Comments, formatting and other documents are preserved.
///
/// # Errors
/// Returns an error if the text is not a manifest, or if the size is not a plain number that can change on
/// its own, for example because it is an alias, comes from a merge key or is referenced by another field.
pub fn with_size(text: &str, size: i64) -> Result<String, ManifestError> {
    read(text)?;
    let document = cluster_document(text)?;
    let refuse = |reason: &str| ManifestError::SizeNotEditable { reason: reason.to_owned() };

    let nodes = yaml::outline(&document).map_err(|error| super::error::from_yaml(error.into(), &document))?;
    let node = nodes
        .iter()
        .find(|node| node.path == ["spec", "size"])
        .ok_or_else(|| refuse("the value comes from a YAML merge key"))?;
    let Shape::Plain(_) = node.shape else {
        return Err(refuse("the value is not a plain number"));
    };

    let bytes = node
        .bytes
        .clone()
        .ok_or_else(|| refuse("the position of the value is unknown"))?;
    let (Some(before), Some(after)) = (text.get(..bytes.start), text.get(bytes.end..)) else {
        return Err(refuse("the position of the value is unknown"));
    };

    let edited = format!("{before}{size}{after}");
    if differs_only_in_size(&document, &edited, size) {
        Ok(edited)
    } else {
        Err(refuse("other fields refer to the value"))
    }
}

/// Returns whether the edit changed the size and nothing else. Comparing the parsed documents makes the check
/// independent of the YAML syntax used.
fn differs_only_in_size(document: &str, edited: &str, size: i64) -> bool {
    let Ok(mut expected) = yaml::from_str::<serde_json::Value>(document) else {
        return false;
    };
    let Some(old) = expected.pointer_mut("/spec/size") else {
        return false;
    };
    *old = size.into();

    let Ok(document) = read(edited).and_then(|_| cluster_document(edited)) else {
        return false;
    };
    yaml::from_str::<serde_json::Value>(&document).is_ok_and(|found| found == expected)
}

//! Validation of `spec.commonMetadata`.

use super::{Problems, etcd::check_map};
use crate::common_metadata::{
    CommonMetadata, KEY_FORMAT, NAME_LENGTH, OWN_KEY, OWN_LABEL, OWN_LABELS, OWN_PREFIX, VALUE_FORMAT,
};

pub(super) fn check(metadata: &CommonMetadata, problems: &mut Problems) {
    check_map("spec.commonMetadata.labels", &metadata.labels, refused_label, problems);
    check_map("spec.commonMetadata.annotations", &metadata.annotations, |key, _| refused_key(key), problems);
}

fn refused_label(key: &str, value: &str) -> Option<String> {
    if OWN_LABELS.contains(&key) {
        return Some(OWN_LABEL.to_owned());
    }
    if !value.is_empty() && !is_name(value) {
        return Some(format!("{key:?}: {VALUE_FORMAT}"));
    }

    refused_key(key)
}

fn refused_key(key: &str) -> Option<String> {
    if key.starts_with(OWN_PREFIX) {
        return Some(OWN_KEY.to_owned());
    }

    let is_well_formed = match key.split_once('/') {
        Some((prefix, name)) => prefix.split('.').all(is_dns_label) && is_name(name),
        None => is_name(key),
    };
    if is_well_formed {
        None
    } else {
        Some(format!("{key:?}: {KEY_FORMAT}"))
    }
}

fn is_name(text: &str) -> bool {
    text.len() <= NAME_LENGTH && is_word(text, "-_.")
}

fn is_dns_label(text: &str) -> bool {
    is_word(text, "-") && !text.contains(|c: char| c.is_ascii_uppercase())
}

/// Returns whether `text` consists of letters and digits, with any of `separators` between them.
fn is_word(text: &str, separators: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || separators.contains(c))
}

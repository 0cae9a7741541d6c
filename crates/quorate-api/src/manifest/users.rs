//! Reads and validates the EtcdUser documents of a manifest, on platforms without an API server.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use quorate_plan::MemberName;
use quorate_util::yaml;
use serde::{Deserialize, de::IgnoredAny};

use super::{API_VERSION, ManifestError, Metadata, error, is_within, kind_of};
use crate::{Access, EtcdUserSpec, rules::NAME_LENGTH, user_rules as rules};

const KIND: &str = "EtcdUser";

/// The users of a manifest, by name.
pub type UserSpecs = BTreeMap<String, Vec<Access>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    api_version: Option<String>,
    #[serde(rename = "kind")]
    _kind: String,
    metadata: Metadata,
    spec: EtcdUserSpec,
    #[serde(rename = "status")]
    _status: Option<IgnoredAny>,
}

/// Returns the complete specs of the EtcdUsers of `cluster` in a manifest, by name.
///
/// # Errors
/// Returns an error if an EtcdUser is invalid.
pub fn read_users(text: &str, cluster: &str) -> Result<BTreeMap<String, EtcdUserSpec>, ManifestError> {
    let mut users = BTreeMap::new();
    for document in yaml::split(text) {
        let kind = kind_of(document);
        if !kind.trim_end_matches('s').eq_ignore_ascii_case(KIND) {
            continue;
        }

        let (user, ignored) = yaml::parse_with_ignored::<Document>(document.alone())
            .or_else(|_| yaml::parse_with_ignored(&document.in_place()))
            .map_err(|error| error::from_yaml(error, &document.in_place()))?;

        let name = user.metadata.name.clone().unwrap_or_default();
        let invalid = |message: &str| ManifestError::Invalid {
            at: None,
            field: format!("{KIND} {name:?}"),
            message: message.to_owned(),
        };

        check_document(&user, &kind, &ignored, cluster).map_err(|message| invalid(&message))?;
        if users.contains_key(&name) {
            return Err(invalid("the user is defined twice"));
        }
        check_name(&name, cluster).map_err(invalid)?;
        check_access(&user.spec.access).map_err(|message| invalid(&message))?;
        check_credentials(&user.spec).map_err(invalid)?;

        users.insert(name, user.spec);
    }

    Ok(users)
}

fn check_document(user: &Document, kind: &str, ignored: &[String], cluster: &str) -> Result<(), String> {
    let unknown = ignored
        .iter()
        .find(|field| !is_within(field, "metadata") && !is_within(field, "status"));
    if let Some(field) = unknown {
        return Err(format!("unknown field {field}"));
    }

    // Ignoring a misspelled kind or version like any other kind would delete the user.
    if kind != KIND || user.api_version.as_ref().is_some_and(|version| version != API_VERSION) {
        return Err(format!("expected apiVersion: {API_VERSION} and kind: {KIND}"));
    }

    if user.spec.cluster != cluster {
        return Err(format!(
            "spec.cluster is {:?}, but the cluster in this manifest is {cluster}",
            user.spec.cluster
        ));
    }

    Ok(())
}

/// Applies the CRD's rules for `metadata.name`.
fn check_name(name: &str, cluster: &str) -> Result<(), &'static str> {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_well_formed = name.len() <= 63
        && name.starts_with(is_alphanumeric)
        && name.chars().all(|c| is_alphanumeric(c) || ".-".contains(c));
    if !is_well_formed {
        return Err(rules::NAME_FORMAT);
    }

    if rules::RESERVED.contains(&name) || MemberName::is_of(cluster, name) {
        return Err(rules::NAME_RESERVED);
    }

    Ok(())
}

/// Applies the CRD's rules for `spec.access`.
fn check_access(access: &[Access]) -> Result<(), String> {
    let has_long_key = access
        .iter()
        .flat_map(|entry| [&entry.prefix, &entry.from, &entry.to])
        .flatten()
        .any(|key| key.chars().count() > rules::KEY_LENGTH);
    if !(1..=rules::ENTRIES).contains(&access.len()) || has_long_key {
        return Err(format!(
            "access must have 1 to {} entries, with keys of at most {} characters",
            rules::ENTRIES,
            rules::KEY_LENGTH
        ));
    }

    if !access.iter().all(is_prefix_or_range) {
        return Err(rules::PREFIX_OR_RANGE.to_owned());
    }
    if access.iter().any(|entry| entry.from.is_some() && entry.from >= entry.to) {
        return Err(rules::EMPTY_RANGE.to_owned());
    }
    if has_overlapping_prefixes(access) {
        return Err(rules::OVERLAP.to_owned());
    }

    Ok(())
}

fn is_prefix_or_range(entry: &Access) -> bool {
    matches!((&entry.prefix, &entry.from, &entry.to), (Some(_), None, None) | (None, Some(_), Some(_)))
}

fn has_overlapping_prefixes(access: &[Access]) -> bool {
    let prefixes = || access.iter().filter_map(|entry| entry.prefix.as_deref());
    // Each prefix also begins with itself.
    prefixes().any(|prefix| prefixes().filter(|other| prefix.starts_with(other)).count() > 1)
}

/// Returns the first problem with `spec.password` or `spec.secret`.
fn check_credentials(spec: &EtcdUserSpec) -> Result<(), &'static str> {
    let password = spec.password.clone().unwrap_or_default();
    if password.secret_name.is_some() && password.file.is_some() {
        return Err("set either password.secretName or password.file");
    }
    if password.key.is_some() && password.secret_name.is_none() {
        return Err(rules::KEY_NEEDS_SECRET);
    }
    if password.file.is_some_and(|file| Path::new(&file).is_relative()) {
        return Err("password.file must be an absolute path");
    }

    let keys = spec.secret.clone().unwrap_or_default().keys;
    if !keys.keys().all(|key| rules::FILES.contains(&key.as_str())) {
        return Err(rules::UNKNOWN_KEY);
    }
    if !keys.values().all(|name| is_key_name(name)) {
        return Err(rules::KEY_FORMAT);
    }

    let names = BTreeSet::from(rules::FILES.map(|file| keys.get(file).map_or(file, String::as_str)));
    if names.len() != rules::FILES.len() {
        return Err(rules::DUPLICATE_KEY);
    }

    Ok(())
}

fn is_key_name(name: &str) -> bool {
    (1..=NAME_LENGTH).contains(&name.len())
        && !name.starts_with('.')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

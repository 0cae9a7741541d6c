//! Reads and validates the EtcdUser documents of a manifest, on platforms without an API server.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use quorate_plan::MemberName;
use quorate_util::yaml;
use serde::{Deserialize, de::IgnoredAny};

use super::{API_VERSION, ManifestError, Metadata, added, error, kind_of};
use crate::{
    Access, EtcdUserSpec,
    added::{Extended, UserSpec},
    rules::NAME_LENGTH,
    user_rules as rules,
};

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
    Ok(read_extended(text, cluster)?
        .into_iter()
        .map(|(name, user)| (name, user.released))
        .collect())
}

/// Like [`read_users`], with the added fields.
pub(super) fn read_extended(
    text: &str,
    cluster: &str,
) -> Result<BTreeMap<String, Extended<EtcdUserSpec, UserSpec>>, ManifestError> {
    let mut users = BTreeMap::new();
    for document in yaml::split(text) {
        let kind = kind_of(document);
        if !kind.trim_end_matches('s').eq_ignore_ascii_case(KIND) {
            continue;
        }
        let (read, mut ignored) = yaml::parse_with_ignored::<Document>(document.alone())
            .or_else(|_| yaml::parse_with_ignored(&document.in_place()))
            .map_err(|error| error::from_yaml(error, &document.in_place()))?;
        let added = added::read_spec(document.alone(), &mut ignored)
            .or_else(|_| added::read_spec(&document.in_place(), &mut ignored))?;
        let name = read.metadata.name.unwrap_or_default();
        let unknown = ignored
            .iter()
            .find(|field| !field.starts_with("metadata") && !field.starts_with("status"));
        let problem = match unknown {
            Some(field) => Some(format!("unknown field {field}")),
            // Ignoring a misspelled kind or version like any other kind would delete the user.
            None if kind != KIND || read.api_version.is_some_and(|version| version != API_VERSION) => {
                Some(format!("expected apiVersion: {API_VERSION} and kind: {KIND}"))
            }
            None if read.spec.cluster != cluster => Some(format!(
                "spec.cluster is {:?}, but the cluster in this manifest is {cluster}",
                read.spec.cluster
            )),
            None if users.contains_key(&name) => Some("the user is defined twice".into()),
            None => problem(&name, &read.spec).or_else(|| credentials_problem(&read.spec).map(str::to_owned)),
        };
        if let Some(message) = problem {
            return Err(ManifestError::Invalid { at: None, field: format!("{KIND} {name:?}"), message });
        }
        users.insert(name, Extended { released: read.spec, added });
    }
    Ok(users)
}

/// Returns the message of the first CRD validation rule that the user violates.
fn problem(name: &str, EtcdUserSpec { cluster, access, .. }: &EtcdUserSpec) -> Option<String> {
    let letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let shaped =
        name.len() <= 63 && name.starts_with(letter) && name.chars().all(|c| letter(c) || ".-".contains(c));
    let mut keys = access
        .iter()
        .flat_map(|entry| [&entry.prefix, &entry.from, &entry.to])
        .flatten();
    let bounded = (1..=rules::ENTRIES).contains(&access.len())
        && keys.all(|key| key.chars().count() <= rules::KEY_LENGTH);
    let bounds = format!(
        "access must have 1 to {} entries, with keys of at most {} characters",
        rules::ENTRIES,
        rules::KEY_LENGTH
    );
    let either = |entry: &Access| {
        entry.from.is_some() == entry.to.is_some() && entry.prefix.is_some() != entry.from.is_some()
    };
    let prefixes = || access.iter().filter_map(|entry| entry.prefix.as_deref());
    let checks = [
        (shaped, rules::NAME_FORMAT),
        (!rules::RESERVED.contains(&name) && !MemberName::is_of(cluster, name), rules::NAME_RESERVED),
        (bounded, &bounds),
        (access.iter().all(either), rules::PREFIX_OR_RANGE),
        (access.iter().all(|entry| entry.from.is_none() || entry.from < entry.to), rules::EMPTY_RANGE),
        (
            !bounded
                || prefixes().all(|prefix| prefixes().filter(|other| prefix.starts_with(other)).count() == 1),
            rules::OVERLAP,
        ),
    ];
    checks
        .into_iter()
        .find(|(holds, _)| !holds)
        .map(|(_, message)| message.to_owned())
}

/// Returns the first problem with `spec.password` or `spec.secret`.
fn credentials_problem(spec: &EtcdUserSpec) -> Option<&'static str> {
    let password = spec.password.clone().unwrap_or_default();
    let keys = spec.secret.clone().unwrap_or_default().keys;
    let is_name = |name: &String| {
        (1..=NAME_LENGTH).contains(&name.len())
            && !name.starts_with('.')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    };
    let names = BTreeSet::from(rules::FILES.map(|file| keys.get(file).map_or(file, String::as_str)));
    let checks = [
        (
            password.secret_name.is_none() || password.file.is_none(),
            "set either password.secretName or password.file",
        ),
        (password.key.is_none() || password.secret_name.is_some(), rules::KEY_NEEDS_SECRET),
        (
            password.file.is_none_or(|file| Path::new(&file).is_absolute()),
            "password.file must be an absolute path",
        ),
        (keys.keys().all(|key| rules::FILES.contains(&key.as_str())), rules::UNKNOWN_KEY),
        (keys.values().all(is_name), rules::KEY_FORMAT),
        (names.len() == rules::FILES.len(), rules::DUPLICATE_KEY),
    ];
    checks.into_iter().find(|(holds, _)| !holds).map(|(_, message)| message)
}
